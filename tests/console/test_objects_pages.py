"""The object pages without a browser."""

import asyncio
import base64
import html
import io
import json
import re
import uuid
import zipfile
import zlib
from collections.abc import AsyncIterator, Callable
from typing import Any

import httpx
import pytest

from rucket.console.pages.objects import archives
from rucket.console.pages.objects.archives import ArchivePaths
from tests.console.client import ConsoleClient, text_of
from tests.console.html_forms import Form
from tests.unit.wire.s3.extensions.requests import AWKWARD_KEYS

_KEYS = [*AWKWARD_KEYS, "return\r\n", "control\x01", "../up", "back\\slash"]


class Pages:
    """The object pages of one bucket."""

    def __init__(self, console: ConsoleClient, bucket: str) -> None:
        self.console, self.base = console, f"/buckets/{bucket}/objects"

    def get(self, action: str = "", **query: str) -> httpx.Response:
        return self.console.get(f"{self.base}/{action}".rstrip("/"), params=query)

    def post(self, action: str, data: dict[str, Any] | None = None, **query: str) -> httpx.Response:
        return self.console.post(f"{self.base}/{action}", params=query, data=data)

    def upload(self, key: str, body: bytes, **query: str) -> httpx.Response:
        query = {"key": key, "crc32": _crc32(body), **query}
        return self.console.put(f"{self.base}/upload", params=query, content=body)


@pytest.fixture
def pages(console: ConsoleClient, bucket: str) -> Pages:
    return Pages(console, bucket)


@pytest.fixture
def restricted(
    sign_in: Callable[..., ConsoleClient], iam: Any, bucket: str
) -> Callable[[str, str], Pages]:
    """Signs in a user who may do everything except one action on some keys."""

    def create(action: str, keys: str) -> Pages:
        name = f"user-{uuid.uuid4().hex[:8]}"
        resource = f"arn:aws:s3:::{bucket}/{keys}".removesuffix("/")
        statements = [
            {"Effect": "Allow", "Action": "s3:*", "Resource": "*"},
            {"Effect": "Deny", "Action": action, "Resource": resource},
        ]
        document = json.dumps({"Version": "2012-10-17", "Statement": statements})
        iam.create_user(UserName=name)
        iam.put_user_policy(UserName=name, PolicyName="limits", PolicyDocument=document)
        key = iam.create_access_key(UserName=name)["AccessKey"]
        return Pages(sign_in(key["AccessKeyId"], key["SecretAccessKey"]), bucket)

    return create


def _crc32(body: bytes) -> str:
    return base64.b64encode(zlib.crc32(body).to_bytes(4)).decode()


def _urls(response: httpx.Response, pattern: str) -> list[str]:
    found = re.findall(r'(?:href|hx-post|hx-get)="([^"]*)"', response.text)
    return [url for url in dict.fromkeys(map(html.unescape, found)) if pattern in url]


def _revision(pages: Pages) -> str:
    return re.findall(r'name="revision" value="(\w+)"', pages.get("details", key="a").text)[0]


def _keys(s3: Any, bucket: str) -> list[str]:
    return [each["Key"] for each in s3.list_objects_v2(Bucket=bucket).get("Contents", [])]


def _enable_versioning(s3: Any, bucket: str, status: str = "Enabled") -> None:
    s3.put_bucket_versioning(Bucket=bucket, VersioningConfiguration={"Status": status})


def test_awkward_keys_can_be_uploaded_browsed_downloaded_shared_and_deleted(
    pages: Pages, s3: Any, bucket: str
) -> None:
    for key in _KEYS:
        assert pages.upload(key, key.encode()).status_code == 200
    assert _keys(s3, bucket) == sorted(_KEYS)

    folders, downloaded, selection = [pages.base], [], []
    for folder in folders:
        listing = pages.console.get(folder)
        assert '<script>"' not in listing.text
        folders += [url for url in _urls(listing, "objects?prefix=") if url not in folders]
        selection += re.findall(r'name="key" value="([^"]*)"', listing.text)
        for url in _urls(listing, "/details?"):
            details = pages.console.get(url)
            assert '<script>"' not in details.text
            downloaded.append(pages.console.get(_urls(details, "/download?")[0]).content.decode())
            shared = pages.console.post(_urls(details, "/share?")[0], data={"expires": "900"})
            link = html.unescape(re.findall(r'data-copy="([^"]*)"', shared.text)[0])
            assert pages.console.http.get(link).content.decode() == downloaded[-1]
    assert sorted(downloaded) == sorted(_KEYS)

    pages.post("delete-selected", {"key": selection})
    assert _keys(s3, bucket) == []


def test_a_folder_is_paged_and_a_search_covers_every_page(
    pages: Pages, s3: Any, bucket: str
) -> None:
    for key in [*(f"logs/{number:03}" for number in range(101)), "logs/z/Größe 1", "other/größe"]:
        s3.put_object(Bucket=bucket, Key=key)

    first = pages.get(prefix="logs/")
    second = pages.console.get(_urls(first, "after=")[0])
    step = pages.get("search/step", prefix="logs/", q="1 GRÖSSE").json()

    assert [len(_urls(page, "/details?")) for page in (first, second)] == [100, 1]
    assert len(_urls(pages.get(prefix="logs/09"), "/details?")) == 10
    assert [match["name"] for match in step["matches"]] == ["z/Größe 1"]
    assert (step["scanned_count"], step["next_token"]) == (102, None)


def test_a_user_who_may_not_list_a_folder_can_enter_another(
    restricted: Callable[[str, str], Pages],
) -> None:
    shown = text_of(restricted("s3:ListBucket", "").get())
    assert "s3:ListBucket" in shown
    assert "Open another folder" in shown


def test_a_new_folder_is_empty_and_is_never_overwritten(pages: Pages) -> None:
    assert "This folder is empty" in text_of(pages.post("folder", {"name": "new"}))
    assert "already exists" in text_of(pages.post("folder", {"name": "new"}))
    assert pages.post("folder", {"name": "a/.."}).status_code == 400


@pytest.mark.parametrize("content_type", ["text/html", "image/svg+xml", "application/xhtml+xml"])
def test_an_uploaded_page_is_sandboxed(
    pages: Pages, s3: Any, bucket: str, content_type: str
) -> None:
    body = b"<script>alert(1)</script>"
    s3.put_object(Bucket=bucket, Key="page", Body=body, ContentType=content_type)

    for query in ({}, {"inline": "1"}):
        headers = pages.get("download", key="page", **query).headers
        assert headers["content-security-policy"].startswith("sandbox;")
        assert "html" not in headers["content-type"]
    assert "&lt;script&gt;" in pages.get("text", key="page").text


def test_a_download_serves_ranges_and_a_preview_is_cut(pages: Pages) -> None:
    pages.upload("big.txt", "é€".encode() * 20_000)

    part = pages.console.get(f"{pages.base}/download?key=big.txt", headers={"range": "bytes=2-4"})
    preview = text_of(pages.get("text", key="big.txt"))

    assert (part.status_code, part.content) == (206, "€".encode())
    assert part.headers["content-range"] == "bytes 2-4/100000"
    assert preview.endswith("€ The preview shows the first 64 KiB.")


def test_an_upload_is_verified_and_replaces_an_object_only_on_request(pages: Pages) -> None:
    assert pages.upload("a", b"first").status_code == 200
    assert pages.upload("a", b"second").json()["error"]["code"] == "PreconditionFailed"
    assert pages.upload("a", b"damaged", replace="1", crc32=_crc32(b"")).status_code == 400
    assert pages.get("download", key="a").content == b"first"
    assert pages.upload("a", b"second", replace="1").status_code == 200


def test_a_request_without_a_key_or_upload_never_deletes_something_else(
    pages: Pages, s3: Any, bucket: str
) -> None:
    assert pages.post("delete").status_code == 400
    assert pages.post("delete-selected", {"key": ""}).status_code == 400
    pages.upload("a", b"data")
    assert pages.console.delete(f"{pages.base}/upload?key=a").status_code == 400
    assert pages.post("empty").status_code == 400
    assert _keys(s3, bucket) == ["a"]


def test_a_zip_has_every_object_under_a_safe_name(pages: Pages) -> None:
    keys = [*_KEYS, "a", "A", "folder/"]
    for key in keys:
        pages.upload(f"top/{key}", key.encode())
    pages.upload("top/empty/", b"")

    archive = zipfile.ZipFile(io.BytesIO(pages.get("zip", prefix="top/").content))

    files = [name for name in archive.namelist() if name != "empty/"]
    assert sorted(archive.read(name).decode() for name in files) == sorted(keys)
    assert all({"", ".."}.isdisjoint(name.split("/")) and "\\" not in name for name in files)


@pytest.mark.parametrize(
    ("paths", "names"),
    [
        (["../a", "/a", "a//b", ".. /c"], ["__/a", "_/a", "a/_/b", "___/c"]),
        (["C:\\a", "nul.txt", "a\n"], ["C__a", "_nul.txt", "a_"]),
        (["a.txt", "A.txt", "a (2).txt"], ["a.txt", "A (2).txt", "a (2) (2).txt"]),
        (["a", "a/b", "a/c"], ["a", "a (2)/b", "a (2)/c"]),
    ],
)
def test_member_names_are_relative_and_distinct(paths: list[str], names: list[str]) -> None:
    assert list(map(ArchivePaths().name_of, paths)) == names


def test_a_failed_zip_does_not_end_with_the_directory_of_a_member() -> None:
    member, received = io.BytesIO(), io.BytesIO()
    with zipfile.ZipFile(member, "w") as archive:
        archive.writestr("inner", b"data")

    async def failing() -> AsyncIterator[bytes]:
        yield member.getvalue()
        raise EOFError

    async def download() -> None:
        async for chunk in archives._body(b"", failing(), asyncio.Event()):
            received.write(chunk)

    with pytest.raises(EOFError):
        asyncio.run(download())
    assert not zipfile.is_zipfile(received)


def test_versions_are_paged_restored_and_undeleted(pages: Pages, s3: Any, bucket: str) -> None:
    _enable_versioning(s3, bucket)
    for number in range(21):
        s3.put_object(Bucket=bucket, Key="a", Body=str(number).encode())
    s3.put_object(Bucket=bucket, Key="ab")

    older = pages.console.get(_urls(pages.get("versions", key="a"), "after=")[0])
    (restore,) = _urls(older, "/restore?")
    assert "was restored" in text_of(pages.console.post(restore))
    assert "has changed since" in text_of(pages.console.post(restore))

    pages.post("delete", key="a")
    _enable_versioning(s3, bucket, "Suspended")
    pages.post("delete", key="a")
    assert "This object does not exist" in text_of(pages.get("details", key="a"))
    (undelete,) = _urls(pages.get(deleted="1"), "/undelete?")
    pages.console.post(undelete)
    assert pages.get("download", key="a").content == b"0"


def test_deleting_the_null_version_spares_a_newer_one(pages: Pages, s3: Any, bucket: str) -> None:
    _enable_versioning(s3, bucket, "Suspended")
    pages.upload("a", b"seen")
    (stale,) = _urls(pages.get("versions", key="a"), "/delete?")
    pages.upload("a", b"unseen", replace="1")

    assert pages.console.post(stale).status_code == 412
    pages.console.post(_urls(pages.get("versions", key="a"), "/delete?")[0])
    assert _keys(s3, bucket) == []


def test_tags_and_metadata_are_edited_separately(pages: Pages, s3: Any, bucket: str) -> None:
    lines = {"lines": "=?UTF-8?Q?a=0Ab=00?="}
    s3.put_object(Bucket=bucket, Key="a", Body=b"x", Metadata=lines, StorageClass="STANDARD_IA")
    tagging = {"revision": _revision(pages), "name": ["team", ""], "value": ["grün", ""]}
    pages.post("tags", tagging, key="a")
    form = {"revision": _revision(pages), "content-type": "text/csv"}
    form |= {"name": ["lines", "by"], "value": ["ab\ufffd", "ann"]}

    assert "The metadata was saved" in text_of(pages.post("metadata", form, key="a"))

    head = s3.head_object(Bucket=bucket, Key="a")
    assert (head["ContentType"], head["StorageClass"]) == ("text/csv", "STANDARD_IA")
    assert head["Metadata"] == {**lines, "by": "ann"}
    tags = s3.get_object_tagging(Bucket=bucket, Key="a")["TagSet"]
    assert tags == [{"Key": "team", "Value": "grün"}]
    assert pages.post("metadata", form, key="a").status_code == 412
    assert "has changed since" in text_of(pages.post("tags", tagging, key="a"))
    twice = {"revision": _revision(pages), "name": ["a", "a"], "value": ["", ""]}
    assert "used twice" in text_of(pages.post("tags", twice, key="a"))


def test_retention_and_legal_holds_are_edited(console: ConsoleClient, s3: Any) -> None:
    bucket = f"locked-{uuid.uuid4().hex[:8]}"
    s3.create_bucket(Bucket=bucket, ObjectLockEnabledForBucket=True)
    pages = Pages(console, bucket)
    pages.upload("a", b"data")
    details = pages.get("details", key="a")
    (retention,), (hold,) = _urls(details, "/retention?"), _urls(details, "/legal-hold?")

    def save(**fields: str) -> Any:
        shown = Form(console, str(details.url), "/retention?").fields
        return console.post(retention, data={"revision": shown["revision"], **fields})

    stale = Form(console, str(details.url), "/retention?")
    saved = save(mode="GOVERNANCE", until="2099-01-02T03:04")

    assert "Retain until 2099-01-02 03:04 UTC" in text_of(saved)
    assert "has changed" in stale.error(mode="", bypass="on")
    assert save(mode="").status_code == 403
    assert save(mode="COMPLIANCE", until="soon").status_code == 400
    assert "Retention None" in text_of(save(mode="", bypass="on"))
    assert "Release hold" in text_of(console.post(hold))


def test_a_refusal_affects_only_its_part_of_a_page(
    pages: Pages, restricted: Callable[[str, str], Pages], s3: Any, bucket: str
) -> None:
    for key in ("a", "b"):
        pages.upload(key, b"data")

    details = restricted("s3:GetObjectTagging", "*").get("details", key="a")
    deleted = restricted("s3:DeleteObject", "a").post("delete-selected", {"key": ["a", "b"]})

    assert (details.status_code, "s3:GetObjectTagging" in text_of(details)) == (200, True)
    assert "Deleted 1 of 2" in text_of(deleted)
    assert _keys(s3, bucket) == ["a"]
