"""Each extension that MinIO's SDKs send either works or is refused."""

import gzip
import io
import random
import tarfile
from collections import Counter
from dataclasses import replace

import pytest

from rucket.model.errors import InvalidRequest
from rucket.service.data.upload_memory import UploadMemory
from rucket.wire.app import make_app
from rucket.wire.s3.objects.tar_archive import read_entries
from rucket.wire.sigv4.canonical_request import SignedRequest
from rucket.wire.sigv4.signer import SigningCredentials, presign_query
from tests.unit.in_process_client import HOST
from tests.unit.service.sessions.store import policy
from tests.unit.wire.audited_world import World

_EXTRACT = {"x-amz-meta-snowball-auto-extract": "true"}
_OPTION = "x-amz-meta-minio-snowball-"


def _tar(*files, **attributes):
    output = io.BytesIO()
    with tarfile.open(fileobj=output, mode="w") as archive:
        for name, data in files:
            entry = tarfile.TarInfo(name)
            entry.size = len(data)
            entry.type = tarfile.DIRTYPE if name.endswith("/") else tarfile.REGTYPE
            for attribute, value in attributes.items():
                setattr(entry, attribute, value)
            archive.addfile(entry, io.BytesIO(data))
    return output.getvalue()


_TWO = _tar(("x", b"1"), ("y", b"2"))


def _extract(caller, archive, headers=()):
    return caller.request("PUT", "/data/s.tar", archive, **_EXTRACT, **dict(headers)).code


def _new_keys(store):
    return set(store.root.request("GET", "/data").texts("Key")) - {"a/1", "b/1"}


@pytest.mark.parametrize("encode", [bytes, gzip.compress])
def test_an_archive_has_the_effect_of_uploading_its_files_in_order(store, encode):
    rng = random.Random(1)
    sizes = [300_000, *rng.choices([0, 1, 511, 512, 513], k=60)]
    files = [(f"k/{rng.randrange(25)}", rng.randbytes(size)) for size in reversed(sizes)]
    assert _extract(store.root, encode(_tar(*files))) == "ok"
    stored = {k: store.root.request("GET", f"/data/{k}").answer.body for k in _new_keys(store)}
    assert stored == dict(files)
    assert store.gateway.upload_memory.held_bytes == 0


def test_entries_get_the_requested_prefix_metadata_and_tags(store):
    records = {"minio.metadata.Content-Type": "text/plain"}
    archive = _tar(("./", b""), ("d/", b""), ("./d/x", b"1"), pax_headers=records)
    _extract(store.root, archive, {f"{_OPTION}prefix": "p", "x-amz-tagging": "a=b"})
    _extract(store.root, archive, {f"{_OPTION}ignore-dirs": "true"})
    assert _new_keys(store) == {"p/d/", "p/d/x", "d/x"}
    listing = store.root.request("GET", "/data?list-type=2&metadata=true&prefix=p/d/x")
    assert (listing["content-type"], listing["UserTags"]) == ("text/plain", "a=b")
    assert b"Snowball" not in listing.answer.body


@pytest.mark.parametrize("name", ["b/2", "/b/2", "./b//2"])
def test_every_entry_needs_permission(store, name):
    denial = {"Effect": "Deny", "Action": "s3:*", "Resource": "arn:aws:s3:::data/b/*"}
    app = store.user("app", policy({"Action": "s3:PutObject", "Resource": "*"}, denial))
    archive = _tar(("x", b"1"), (name, b"2"))
    assert (_extract(app, archive), _new_keys(store)) == ("AccessDenied", set())
    assert _extract(app, archive, {f"{_OPTION}ignore-errors": "true"}) == "ok"
    assert _new_keys(store) == {"x"}


def test_a_presigned_url_cannot_write_other_keys(store):
    request = SignedRequest("PUT", b"/data/s.tar", b"", {"host": HOST, **_EXTRACT})
    credentials = SigningCredentials(store.root.key, store.root.secret)
    query = presign_query(request, credentials, store.node.clock.now_ms, 60).decode()
    response = store.nobody.request("PUT", f"/data/s.tar?{query}", _TWO, **_EXTRACT)
    assert (response.code, _new_keys(store)) == ("NotImplemented", set())


_REFUSED = {
    "checksum": (_TWO, {"x-amz-checksum-crc32": "AAAAAA=="}, "BadDigest"),
    "other format": (b"BZh" * 400, {}, "InvalidRequest"),
    "truncated file": (_TWO[:1536], {}, "InvalidRequest"),
    "damaged header": (_TWO[:1024] + b"z" + _TWO[1025:], {}, "InvalidRequest"),
    "truncated gzip": (gzip.compress(_TWO)[:-4], {}, "InvalidRequest"),
    "large header": (_tar(("x" * 20_000, b"")), {}, "InvalidRequest"),
    "invalid UTF-8": (_tar(("\udcff", b"")), {}, "InvalidRequest"),
    "large expansion": (gzip.compress(_tar(("x", bytes(600_000)))), {}, "EntityTooLarge"),
    "long key": (_tar(("x", b""), ("y" * 1025, b"")), {}, "KeyTooLongError"),
    "parent": (_tar(("x", b""), ("../y", b"")), {}, "InvalidArgument"),
    "link": (_tar(("x", b""), type=tarfile.SYMTYPE), {}, "NotImplemented"),
    "version ID": (_tar(("x", b""), pax_headers={"minio.versionId": "1"}), {}, "NotImplemented"),
}


@pytest.mark.parametrize("name", _REFUSED)
def test_an_unusable_archive_stores_nothing(store, name):
    archive, headers, code = _REFUSED[name]
    memory = UploadMemory(1 << 20)
    store.application = make_app(replace(store.gateway, upload_memory=memory))
    assert _extract(store.root, archive, headers) == code
    assert (_new_keys(store), memory.held_bytes) == (set(), 0)


def test_mutated_archives_are_parsed_or_refused():
    rng = random.Random(2)
    original = _tar(("ü" * 80, b"1"), ("d/", b""), pax_headers={"size": "1"})[:4096]
    outcomes, expected = Counter(), list(read_entries(original))
    for _ in range(1500):
        data, start = bytearray(original), rng.choice([0, 512, 1024, 2048])
        for _ in range(rng.randint(1, 3)):
            offset = rng.choice([124, 134, 156, 482, rng.randrange(200)])
            data[start + offset] = rng.choice(b"\0\x80\xff-0179 =SLKxg")
        if start != 512:  # Repair the header's checksum, so that the parser sees the mutation.
            checksum = tarfile.calc_chksums(data[start : start + 512])[0]
            data[start + 148 : start + 156] = b"%06o\0 " % checksum
        try:
            entries = list(read_entries(bytes(data)))
        except InvalidRequest:
            outcomes["refused"] += 1
            continue
        outcomes["unchanged" if entries == expected else "changed"] += 1
        assert sum(len(each.content or b"") for each in entries) < len(data)

    assert len(expected) == 2
    assert min(outcomes[each] for each in ("refused", "unchanged", "changed")) > 100, outcomes


async def test_the_audit_log_names_the_extracted_keys():
    world = World()
    await world.root.request("PUT", "/data")
    await world.root.request("PUT", "/data/s.tar", _TWO, _EXTRACT)
    assert sorted((await world.requests())[-1]["result"]["extracted"]) == ["x", "y"]


@pytest.mark.parametrize("listing", ["list-type=2", "versions", "marker="])
def test_listed_metadata_and_tags_need_permission_for_each_object(store, listing):
    for key in "xyz":
        headers = {
            "x-amz-meta-owner": f"<{key}>",
            "x-amz-meta-a*b": "1",
            "x-amz-tagging": key + "=1",
        }
        store.root.request("PUT", f"/data/{key}", b"1", **headers)
    document = policy(
        {"Action": "s3:ListBucket*", "Resource": "*"},
        {"Action": ["s3:GetObject", "s3:GetObjectVersion"], "Resource": "arn:aws:s3:::data/x"},
        {"Action": "s3:GetObject*Tagging", "Resource": "arn:aws:s3:::data/y"},
    )
    page = store.user("app", document).request("GET", f"/data?{listing}&metadata=true")
    assert (page.texts("X-Amz-Meta-Owner"), page.texts("UserTags")) == (["<x>"], ["y=1"])
    assert store.root.request("GET", f"/data?{listing}").texts("UserMetadata") == []


@pytest.mark.parametrize(
    ("request_line", "headers"),
    [
        ("GET /data?list-type=2", {"x-minio-extract": "true"}),
        ("GET /data/a/1?lambdaArn=function", {}),
        ("PUT /data/x", {"x-minio-source-mtime": "2001-01-01T00:00:00Z"}),
        ("POST /data/x?uploads", _EXTRACT),
    ],
)
def test_other_extensions_are_refused(store, request_line, headers):
    assert store.root.request(*request_line.split(), **headers).code == "NotImplemented"


def test_a_fan_out_upload_is_refused(store):
    part = '--b\r\nContent-Disposition: form-data; name="{}"\r\n\r\nx\r\n'
    form = "".join(map(part.format, ("key", "x-minio-fanout-list", "file"))) + "--b--\r\n"
    headers = {"content-type": "multipart/form-data; boundary=b"}
    assert store.nobody.request("POST", "/data", form.encode(), **headers).code == "NotImplemented"
