"""Imported versions keep their identity, are verified, and work like all other versions."""

import base64
import json
import random
import zlib
from urllib.parse import quote

import pytest

from rucket.model.objects.imports import ImportedPart
from rucket.model.records import Checksum, Retention
from rucket.ports.index import Table
from rucket.service.encryption.object_encryption import ObjectEncryption
from tests.support.object_import import DATE_MS, changes_body, marker, md5, multipart, version
from tests.unit.fakes import NOW_MS
from tests.unit.service.encryption.keys import ring

IDS = ["5b4e1c1e-7d0a-4c58-9d55-0c6f4f1b2a3d", "6" * 32, "A" * 32, "3/L4kq+l" * 4, "x" * 255]
PARTS = [b"a" * 150_000, b"b" * 70_001, b"c"]
DATA = b"".join(PARTS)


def _crc(data):
    return base64.b64encode(zlib.crc32(data).to_bytes(4)).decode()


COMPOSITE = Checksum(
    "CRC32", _crc(b"".join(zlib.crc32(p).to_bytes(4) for p in PARTS)) + "-3", "COMPOSITE"
)


@pytest.mark.parametrize("name", IDS, ids=range(len(IDS)))
async def test_a_foreign_id_works_in_every_operation(begin, name):
    bucket, escaped = await begin(), quote(name, safe="")
    query, after = f"versionId={escaped}", f"&key-marker=a&version-id-marker={escaped}"
    await bucket.apply(version("a", name), version("a", "old", order=1), marker("b", name))
    await bucket.control("finish")
    newest = (await bucket.ok("PUT", "/a", b"later")).headers["x-amz-version-id"]

    assert await bucket.ids() == [newest, name, "old", name]
    assert await bucket.ids(after) == ["old", name]
    for request in ("GET ", "HEAD ", "GET &tagging", "DELETE &tagging", "GET &attributes"):
        method, more = request.split(" ")
        headers = {"x-amz-object-attributes": "ETag"} if "attributes" in more else {}
        response = await bucket.ok(method, f"/a?{query}{more}", headers=headers)
        assert response.headers["x-amz-version-id"] == name
    await bucket.ok("PUT", f"/a?acl&{query}", headers={"x-amz-acl": "private"})
    copied = await bucket.ok("PUT", "/c", headers={"x-amz-copy-source": f"data/a?{query}"})
    assert copied.headers["x-amz-copy-source-version-id"] == name
    await bucket.ok("POST", f"/a?x-rucket-revert&{query}")
    assert (await bucket.ok("GET", "/a")).body == b"data"
    for _ in range(2):
        assert (await bucket.ok("DELETE", f"/a?{query}")).headers["x-amz-version-id"] == name
    assert (await bucket.send("GET", f"/a?{query}")).error_code == "NoSuchVersion"
    assert "old" in await bucket.ids(after)
    document = f"<Delete><Object><Key>b</Key><VersionId>{name}</VersionId></Object></Delete>"
    assert (await bucket.ok("POST", "?delete", document)).texts("*/DeleteMarkerVersionId") == [name]
    assert bucket.count() == 1


async def test_a_policy_condition_matches_a_foreign_id(begin):
    bucket = await begin()
    await bucket.apply(version("a", "open"), version("a", "secret", order=1))
    statement = {
        "Effect": "Deny",
        "Principal": "*",
        "Action": "s3:GetObjectVersion",
        "Resource": "arn:aws:s3:::data/*",
        "Condition": {"StringEquals": {"s3:VersionId": "secret"}},
    }
    await bucket.ok("PUT", "?policy", json.dumps({"Statement": [statement]}))

    await bucket.ok("GET", "/a?versionId=open")
    assert (await bucket.send("GET", "/a?versionId=secret")).status == 403


async def test_dates_are_kept_even_if_they_contradict_the_order(begin):
    bucket, headers = await begin(), {"content-type": "a/b", "x-amz-meta-long": "x" * 4000}
    await bucket.apply(
        version("a", "newest", order=3, headers=headers),
        version("a", "future", order=1, modified_ms=4 * DATE_MS),
        version("a", "null", order=2, modified_ms=DATE_MS + 123),
    )

    dates = ["2001-09-09T01:46:40.000Z", "2001-09-09T01:46:40.123Z", "2096-10-02T07:06:40.000Z"]
    assert await bucket.ids() == ["newest", "null", "future"]
    assert (await bucket.ok("GET", "?versions")).texts("*/LastModified") == dates
    assert (await bucket.ok("GET", "?list-type=2")).texts("*/LastModified") == dates[:1]
    headers["last-modified"] = "Sun, 09 Sep 2001 01:46:40 GMT"
    assert headers.items() <= (await bucket.ok("HEAD", "/a")).headers.items()


@pytest.mark.parametrize("is_encrypted", [False, True])
@pytest.mark.parametrize("checksum", [COMPOSITE, Checksum("CRC32", _crc(DATA))])
@pytest.mark.parametrize("pieces", [None, PARTS, [DATA[:9], DATA[9:]]])
async def test_parts_and_checksums_survive_every_way_of_sending(
    begin, pieces, checksum, is_encrypted
):
    bucket = await begin(encryption=ObjectEncryption(ring(1), is_enabled=is_encrypted))
    put, data = multipart("a", "1", PARTS, checksum=checksum)
    change = await bucket.upload(put, pieces) if pieces else (put, data)

    assert await bucket.apply(change) + await bucket.apply(change) == ["changed", "unchanged"]
    assert bucket.count(Table.UPLOADS) == bucket.count(Table.PARTS) == 0
    await bucket.control("finish")
    whole = await bucket.ok("GET", "/a", headers={"x-amz-checksum-mode": "ENABLED"})
    assert (whole.body, whole.headers["etag"]) == (data, f'"{put.etag}"')
    assert whole.headers["x-amz-checksum-crc32"] == checksum.value
    assert any(b"b" * 99 in each for each in bucket.context.blobs.blobs.values()) != is_encrypted
    assert (await bucket.ok("GET", "/a?partNumber=2")).body == PARTS[1]
    await bucket.ok("PUT", "/copy", headers={"x-amz-copy-source": "data/a"})
    assert (await bucket.ok("GET", "/copy")).body == data


@pytest.mark.parametrize("fields", [{}, {"etag_is_md5": False, "checksum": COMPOSITE}])
async def test_corrupt_data_is_not_stored(begin, fields):
    bucket, (put, _) = await begin(), multipart("a", "1", PARTS, **fields)

    assert await bucket.apply((put, DATA[:-1] + b"x")) == ["BadDigest"]
    assert await bucket.apply((put, DATA[:-1])) == ["IncompleteBody"]
    assert await bucket.apply(await bucket.upload(put, [*PARTS[:2], b"x"])) == ["BadDigest"]
    for change in ((put, DATA), version("b", "1")):
        response = await bucket.post(changes_body(change), {"content-md5": "A" * 22 + "=="})
        assert b"BadDigest" in response.body
    assert await bucket.ids() == []


async def test_an_opaque_etag_is_reported_as_unverified_and_never_used_as_an_md5(begin):
    bucket = await begin()
    response = await bucket.post(changes_body(version("a", "1", etag="opaque"), version("b", "1")))
    assert [each.get("is_verified") for each in json.loads(response.body)] == [None, True]
    await bucket.control("finish")
    await bucket.ok("POST", "/a?x-rucket-revert&versionId=1")

    copied = await bucket.ok("PUT", "/copy", headers={"x-amz-copy-source": "data/a"})
    assert copied.texts("ETag") == [f'"{md5(b"data").hexdigest()}"']


@pytest.mark.parametrize(
    ("change", "code"),
    [
        (version("a", "<id>"), "InvalidArgument"),
        (version("a", "1"), "InvalidBucketState"),
        (marker("a", "null"), "InvalidBucketState"),
        (version("a", "null", modified_ms=NOW_MS + 1000), "InvalidBucketState"),
        (version("", "null"), "InvalidArgument"),
        (version("a", "null", etag="0" * 32), "BadDigest"),
        (version("a", "null", headers={"x-amz-meta-a": "\r\n"}), "InvalidArgument"),
        (version("a", "null", parts=(ImportedPart(1, 3),)), "InvalidArgument"),
        (version("a", "null", checksum=Checksum("CRC8", "")), "InvalidArgument"),
        (version("a", "null", retention=Retention("COMPLIANCE", 1)), "InvalidRequest"),
        (version("a", "null", storage_class="TAPE"), "InvalidStorageClass"),
        (version("a", "null", upload_id="0" * 32)[0], "NoSuchUpload"),
    ],
)
async def test_an_invalid_change_fails_alone(begin, change, code):
    bucket = await begin("")

    assert await bucket.apply(change, version("b", "null", b"")) == [code, "changed"]


async def test_a_mutated_request_never_causes_a_server_error(begin):
    bucket, source = await begin(), random.Random(1)
    put = multipart("a", "1", [b"ab", b"c"], checksum=Checksum("CRC32", _crc(b"abc")))
    for _ in range(400):
        body = bytearray(changes_body(put, marker("a", "2")))
        body[source.randrange(len(body))] = source.choice(b'09-"<\\\xff\0a')
        assert (await bucket.post(bytes(body))).status in (200, 400)
    assert await bucket.ids()
    assert bucket.context.upload_memory.held_bytes == 0
