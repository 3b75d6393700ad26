"""Replicas that another Rucket brings: once, though it may not know that they have arrived."""

from __future__ import annotations

import asyncio

import pytest

from tests.unit.wire.app_setting import Setting

VERSIONING = b"<VersioningConfiguration><Status>Enabled</Status></VersioningConfiguration>"
REPLICA = {"x-amz-replication-status": "REPLICA"}


def original(number: int) -> dict[str, str]:
    return {**REPLICA, "x-rucket-original": f"{number:032x}"}


async def versions(setting: Setting) -> list[str]:
    """The ids of all versions and delete markers."""
    answer = await setting.alice.request("GET", "/bucket?versions")
    assert b"<Upload>" not in (await setting.alice.request("GET", "/bucket?uploads")).body
    return [*answer.texts("DeleteMarker/VersionId"), *answer.texts("Version/VersionId")]


async def make_bucket(setting: Setting) -> None:
    await setting.alice.request("PUT", "/bucket")
    await setting.alice.request("PUT", "/bucket?versioning", VERSIONING)


@pytest.mark.parametrize("size_bytes", [10, 100_000], ids=["inline", "in a blob"])
async def test_a_replica_that_is_sent_again_is_one_version(size_bytes: int) -> None:
    """Also where all of them are under way at the same time. The next original is another one."""
    setting = Setting()
    await make_bucket(setting)
    client, body = setting.alice, b"x" * size_bytes
    both = [client.request("PUT", "/bucket/key", body, original(1)) for _ in range(5)]
    answers = await asyncio.gather(*both)
    assert {answer.status for answer in answers} <= {200, 409}

    again = await client.request("PUT", "/bucket/key", body, original(1))

    assert await versions(setting) == [again.headers["x-amz-version-id"]]
    seen = [await client.request("HEAD", "/bucket/key", b"", each) for each in (REPLICA, {})]
    assert [each.headers.get("x-rucket-original") for each in seen] == [f"{1:032x}", None]
    await client.request("PUT", "/bucket/key", body, original(2))
    await client.request("PUT", "/bucket/key", body, REPLICA)
    assert len(await versions(setting)) == 3


async def test_a_replica_in_parts_that_is_sent_again_is_one_version() -> None:
    """And leaves no upload behind."""
    setting = Setting()
    await make_bucket(setting)
    client, ids = setting.alice, []
    for _ in range(2):
        begun = await client.request("POST", "/bucket/key?uploads", b"", original(1))
        (upload,) = begun.texts("UploadId")
        place = f"/bucket/key?partNumber=1&uploadId={upload}"
        etag = (await client.request("PUT", place, b"part")).headers["etag"]
        part = f"<Part><PartNumber>1</PartNumber><ETag>{etag}</ETag></Part>"
        document = f"<CompleteMultipartUpload>{part}</CompleteMultipartUpload>".encode()
        answer = await client.request("POST", f"/bucket/key?uploadId={upload}", document)
        assert answer.texts("Key") == ["key"]
        ids.append(answer.headers.get("x-amz-version-id"))

    assert ids[0] == ids[1]
    assert len(await versions(setting)) == 1


async def test_an_object_that_is_hidden_elsewhere_is_hidden_once() -> None:
    """However often that is asked for."""
    setting = Setting()
    await make_bucket(setting)
    client = setting.alice
    await client.request("PUT", "/bucket/key", b"data")
    both = [client.request("DELETE", "/bucket/key", b"", REPLICA) for _ in range(5)]
    assert {answer.status for answer in await asyncio.gather(*both)} <= {204, 409}

    assert (await client.request("DELETE", "/bucket/key", b"", REPLICA)).status == 204

    assert len(await versions(setting)) == 2


async def test_an_original_has_the_id_of_a_version() -> None:
    """Anything else is a mistake."""
    setting = Setting()
    await make_bucket(setting)
    headers = {**REPLICA, "x-rucket-original": "first"}
    answer = await setting.alice.request("PUT", "/bucket/key", b"data", headers)
    assert (answer.status, answer.texts("Code")) == (400, ["InvalidArgument"])
