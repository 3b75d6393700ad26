"""Uploads by a signed URL that says more than where: its parameters count as headers."""

from __future__ import annotations

import asyncio
from typing import TYPE_CHECKING
from urllib.parse import urlsplit

import pytest
from botocore.auth import HmacV1QueryAuth
from botocore.awsrequest import AWSRequest
from botocore.credentials import Credentials
from hypothesis import given
from hypothesis import strategies as st

from rucket.model.errors import S3Error
from rucket.wire.http.percent_encoding import uri_encode
from rucket.wire.http.url_headers import headers_from_query
from rucket.wire.sigv4.canonical_request import SignedRequest
from rucket.wire.sigv4.signer import SigningCredentials, presign_query
from tests.unit.fakes import ALICE, NOW_MS
from tests.unit.in_process_client import HOST
from tests.unit.wire.app_setting import Setting

if TYPE_CHECKING:
    from collections.abc import Mapping

    from tests.unit.in_process_client import Answer

VERSIONS = pytest.mark.parametrize("version", [4, 2])


def signed_by_version_4(method: str, path: str, query: str, headers: Mapping[str, str]) -> str:
    """The target of a URL whose query is signed as it stands, and `headers` by their names."""
    request = SignedRequest(method, path.encode(), query.encode(), {"host": HOST, **headers})
    credentials = SigningCredentials(ALICE.access_key_id, ALICE.secret_access_key)
    return f"{path}?{presign_query(request, credentials, NOW_MS, 60).decode()}"


def signed_by_version_2(method: str, path: str, headers: Mapping[str, str]) -> str:
    """The target of a URL as boto3 makes them unasked: it writes the headers into the query."""
    request = AWSRequest(method, f"http://{HOST}{path}", dict(headers))
    HmacV1QueryAuth(Credentials(ALICE.access_key_id, ALICE.secret_access_key)).add_auth(request)
    parts = urlsplit(request.url)
    return f"{parts.path}?{parts.query}"


def signed(version: int, carried: Mapping[str, str], method: str = "PUT") -> str:
    """The target of a URL that carries headers."""
    if version == 2:
        return signed_by_version_2(method, "/bucket/key", carried)
    query = "&".join(f"{name}={uri_encode(value.encode())}" for name, value in carried.items())
    return signed_by_version_4(method, "/bucket/key", query, {})


def follow(
    target: str, headers: Mapping[str, str] | None = None, method: str = "PUT"
) -> tuple[Answer, Answer]:
    """What somebody is answered who uploads to a URL where an object is, and the object then."""

    async def scenario() -> tuple[Answer, Answer]:
        setting = Setting()
        await setting.alice.request("PUT", "/bucket")
        await setting.alice.request("PUT", "/bucket/key", b"before")
        answer = await setting.nobody.request(method, target, b"after", headers)
        return answer, await setting.alice.request("GET", "/bucket/key")

    return asyncio.run(scenario())


@VERSIONS
def test_what_a_url_says_is_kept(version: int) -> None:
    """Metadata in any case and script, and the storage class."""
    carried = {
        "x-amz-meta-owner": "anna b+c",
        "X-Amz-Meta-Town": "Köln",
        "x-amz-storage-class": "STANDARD_IA",
        "x-amz-tagging": "a=b",
        "x-amz-acl": "private",
    }

    answer, stored = follow(signed(version, carried))

    assert answer.status == 200
    assert stored.body == b"after"
    assert stored.headers["x-amz-meta-owner"] == "anna b+c"
    assert "x-amz-meta-town" in stored.headers
    assert stored.headers["x-amz-storage-class"] == "STANDARD_IA"
    assert stored.headers["x-amz-tagging-count"] == "1"


@VERSIONS
async def test_an_acl_in_a_url_is_in_force(version: int) -> None:
    """Whoever is granted something has it."""
    setting = Setting()
    await setting.alice.request("PUT", "/bucket")
    await setting.nobody.request("PUT", signed(version, {"x-amz-acl": "public-read"}), b"body")

    assert (await setting.nobody.request("GET", "/bucket/key")).body == b"body"


def test_names_may_be_encoded() -> None:
    """They are the same names, and a plus is a space."""
    target = signed_by_version_4("PUT", "/bucket/key", "x%2Damz%2Dmeta%2Da=b+c", {})

    assert follow(target)[1].headers["x-amz-meta-a"] == "b c"


@VERSIONS
@pytest.mark.parametrize(
    ("carried", "code"),
    [
        ({"x-amz-acl": "everybody"}, "InvalidArgument"),
        ({"x-amz-grant-read": "id=1"}, "InvalidArgument"),
        ({"x-amz-tagging": "a=b&a=c"}, "InvalidArgument"),
        ({"x-amz-object-lock-legal-hold": "ON"}, "InvalidRequest"),
        ({"x-amz-server-side-encryption": "aws:kms"}, "NotImplemented"),
        ({"X-Amz-Storage-Class": "COLD"}, "InvalidStorageClass"),
        ({"x-amz-expected-bucket-owner": "somebody"}, "InvalidBucketOwnerAWSAccountID"),
        ({"x-amz-copy-source": "bucket/key"}, "InvalidRequest"),
        ({"x-amz-rename-source": "bucket/key"}, "NotImplemented"),
    ],
    ids=lambda value: next(iter(value)) if isinstance(value, dict) else value,
)
def test_what_is_refused_in_a_header_is_refused_in_a_url(
    version: int, carried: dict[str, str], code: str
) -> None:
    """And so is a copy's source, which S3 takes from a header alone: nothing is written."""
    answer, stored = follow(signed(version, carried))

    assert answer.error_code == code
    assert stored.body == b"before"


@VERSIONS
def test_checksums_in_a_url_are_ignored(version: int) -> None:
    """The SDK for JavaScript writes that of an empty body there."""
    carried = {"x-amz-checksum-crc32": "AAAAAA==", "x-amz-sdk-checksum-algorithm": "CRC32"}

    answer, stored = follow(signed(version, carried))

    assert (answer.status, stored.body) == (200, b"after")


@pytest.mark.parametrize(("version", "code"), [(4, "AccessDenied"), (2, "SignatureDoesNotMatch")])
def test_a_header_that_says_otherwise_is_refused(version: int, code: str) -> None:
    """Who follows a URL can't change what it says."""
    answer, stored = follow(signed(version, {"x-amz-meta-a": "b"}), {"x-amz-meta-a": "c"})

    assert (answer.status, answer.error_code) == (403, code)
    assert stored.body == b"before"


def test_a_signed_header_goes_before_its_parameter() -> None:
    """Both are signed; S3 looks for the parameter where there is no header."""
    target = signed_by_version_4(
        "PUT", "/bucket/key", "x-amz-meta-a=url", {"x-amz-meta-a": "header"}
    )

    assert follow(target, {"x-amz-meta-a": "header"})[1].headers["x-amz-meta-a"] == "header"


def test_a_signed_header_may_stand_in_the_url() -> None:
    """Some clients name it among the signed headers, and carry it in the query."""
    target = signed_by_version_4("PUT", "/bucket/key", "x-amz-meta-a=b", {"x-amz-meta-a": "b"})

    answer, stored = follow(target)

    assert (answer.status, stored.headers["x-amz-meta-a"]) == (200, "b")
    assert follow(target.replace("x-amz-meta-a=b", "x-amz-meta-a=c"))[0].status == 403


@pytest.mark.parametrize(
    "condition", ["If-None-Match=*", "if-none-match=%2A", "If-Match=%22other%22"]
)
def test_a_condition_in_a_url_holds(condition: str) -> None:
    """Such a URL is for a new object, or for the one that its maker knows."""
    answer, stored = follow(signed_by_version_4("PUT", "/bucket/key", condition, {}))

    assert (answer.status, answer.error_code) == (412, "PreconditionFailed")
    assert stored.body == b"before"


def test_who_follows_a_url_may_say_what_they_would_sign() -> None:
    """Many clients send this header with every request."""
    target = signed_by_version_4("PUT", "/bucket/key", "", {})

    for payload in ("UNSIGNED-PAYLOAD", "0" * 64):
        answer, stored = follow(target, {"x-amz-content-sha256": payload})
        assert (answer.status, stored.body) == (200, b"after")


def test_content_headers_of_a_version_2_url_count() -> None:
    """boto3 writes them there, and AWS takes them where they aren't sent."""
    carried = {"Content-Type": "text/plain", "Content-MD5": "jLtuFrf30hEy1i4rvlAcnQ=="}
    target = signed_by_version_2("PUT", "/bucket/key", carried)

    answer, stored = follow(target)
    other, _ = follow(target, {"content-type": "text/html"})

    assert answer.error_code == "BadDigest"
    assert stored.body == b"before"
    assert other.error_code == "SignatureDoesNotMatch"


async def test_parameters_count_for_who_signs_a_header_as_well() -> None:
    """By version 4, which signs the query; version 2 doesn't, and anybody could have added them."""
    setting = Setting()
    await setting.alice.request("PUT", "/bucket")
    await setting.alice.request("PUT", "/bucket/key?x-amz-meta-a=b", b"body")

    stored = await setting.alice.request("GET", "/bucket/key")

    assert stored.headers["x-amz-meta-a"] == "b"


@pytest.mark.parametrize("query", ["x-amz-meta-a=1%0Ax-amz-acl:private", "x-amz-meta-a%3Ab=c"])
def test_a_parameter_cannot_pass_for_several_headers(query: str) -> None:
    """A line break or a colon would make one line of a string to sign look like another."""
    with pytest.raises(S3Error):
        headers_from_query(query.encode())

    assert follow(signed_by_version_4("PUT", "/bucket/key", query, {}))[0].status == 400


@given(st.binary())
def test_arbitrary_queries_only_raise_s3_errors(query: bytes) -> None:
    """Names are lower case, and all of them headers."""
    try:
        names = headers_from_query(b"x-amz-meta-a=1&" + query).keys()
    except S3Error:
        return
    assert all(name.startswith(("x-amz-", "content-")) for name in names)
