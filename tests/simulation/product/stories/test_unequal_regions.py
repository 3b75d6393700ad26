"""Coordination between regions that differ in their settings or in what they have received."""

from __future__ import annotations

import pytest

from rucket.model.errors import RegionUnreachableError
from rucket.ports.index import Table
from rucket.service.encryption.object_encryption import ObjectEncryption
from tests.simulation.product.stories.coordinated import (
    CoordinatedRegions,
    completion,
    run_coordinated,
    texts,
)
from tests.simulation.product.stories.divergence import stop_waiting
from tests.simulation.product.world.peers import Way
from tests.unit.service.encryption.keys import ring

HOLD = "<LegalHold><Status>ON</Status></LegalHold>"
LARGE = "".join(f"{number:08}" for number in range(20_000))
ONLY_AP_ENCRYPTS = {
    "eu": ObjectEncryption(ring(1)),
    "ap": ObjectEncryption(ring(2), is_enabled=True),
}


@pytest.fixture
def _broken_transfer(monkeypatch: pytest.MonkeyPatch) -> None:
    """Send `LARGE` in three pieces, of which only the first gets from us to eu."""
    for module in ("sending.outgoing", "requests.key_sync"):
        monkeypatch.setattr(f"rucket.service.geo.{module}.SMALL_SIZE_BYTES_MAX", 2000)
    monkeypatch.setattr("rucket.service.geo.sending.piece_sending.PIECE_SIZE_BYTES", 65_536)
    send_piece = Way.send_piece

    async def send_first(way: Way, name: str, upload_id: bytes, number: int, data: bytes) -> None:
        if (way._source, way.name) == ("us", "eu") and number > 1:
            raise RegionUnreachableError("the connection broke")
        await send_piece(way, name, upload_id, number, data)

    monkeypatch.setattr(Way, "send_piece", send_first)


async def write_large_and_fail(regions: CoordinatedRegions, *, is_locked: bool) -> str:
    """Write an object that only us and ap store completely, then isolate us. Return the ETag."""
    await regions.create_bucket("state", "Global", is_locked=is_locked)
    await regions.converge()
    regions.streams.cut.add(("ap", "eu"))  # Otherwise a background job may forward the object.
    etag = (await regions.do("us", "PUT /state/key", LARGE)).headers["etag"]
    await regions.tasks.sleep(2)
    regions.isolate("us")
    assert (await regions.send("eu", "HEAD /state/key")).status == 404
    return etag


@pytest.mark.usefixtures("_broken_transfer")
def test_a_transfer_never_mixes_the_pieces_of_two_regions() -> None:
    """A legal hold makes ap send its encrypted replica to eu, which has a plaintext piece."""

    async def story(regions: CoordinatedRegions) -> None:
        await write_large_and_fail(regions, is_locked=True)
        await regions.do("ap", "PUT /state/key?legal-hold=", HOLD)
        assert (await regions.do("eu", "GET /state/key")).body == LARGE.encode()
        index = regions.regions["eu"].new_onlooker().index
        assert not index.read(lambda snapshot: snapshot.scan(Table.UPLOADS, b"", None, 1))

    run_coordinated(story, encryption=ONLY_AP_ENCRYPTS)


@pytest.mark.usefixtures("_broken_transfer")
def test_a_large_object_can_be_replaced_conditionally_while_its_writer_is_down() -> None:
    """The home region gets the object from the third region, whose stream never sends it."""

    async def story(regions: CoordinatedRegions) -> None:
        etag = await write_large_and_fail(regions, is_locked=False)
        assert (
            await regions.send("eu", "PUT /state/key", "", {"if-none-match": "*"})
        ).status == 412
        assert (await regions.do("eu", "GET /state/key")).body == LARGE.encode()
        await regions.do("ap", "PUT /state/key", "next", {"if-match": etag})

    run_coordinated(story, encryption=ONLY_AP_ENCRYPTS)


def test_a_forwarded_request_keeps_the_bucket_that_its_host_names() -> None:
    """The home region does not know the domain, and must not take the key for a bucket name."""

    async def story(regions: CoordinatedRegions) -> None:
        await regions.create_bucket("locked", "Regional", "HomeRegion", is_locked=True)
        await regions.do("eu", "PUT /logs")
        (upload_id,) = texts(await regions.do("eu", "POST /locked/logs?uploads="), "UploadId")
        await regions.converge()
        host, upload = {"host": "locked.us.s3.test"}, f"/logs?uploadId={upload_id}"
        part = await regions.do("us", f"PUT {upload}&partNumber=1", "data", host)
        done = await regions.do("us", f"POST {upload}", completion(part.headers["etag"]), host)
        await regions.converge()
        assert (await regions.do("us", "GET /logs", headers=host)).body == b"data"
        path_style = {"host": "other.eu.s3.test"}
        assert (await regions.do("us", "GET /locked/logs", headers=path_style)).body == b"data"
        version = done.headers["x-amz-version-id"]
        await regions.do("us", f"DELETE /logs?versionId={version}", headers=host)
        await regions.do("eu", "HEAD /logs")
        assert (await regions.send("us", "HEAD /locked/logs")).status == 404

    run_coordinated(story)


def test_a_former_home_region_deletes_no_version() -> None:
    """Only the new home region knows of the legal hold, and us has not heard of the move."""

    async def story(regions: CoordinatedRegions) -> None:
        await regions.create_bucket("locked", "Regional", is_locked=True)
        version = (await regions.do("eu", "PUT /locked/key", "data")).headers["x-amz-version-id"]
        await regions.converge()
        regions.stall_replication()
        regions.links.cut = {("ap", "us"), ("us", "ap")}
        await stop_waiting(regions, "ap", "us")
        await regions.do("ap", "PUT /_geo/buckets/locked", '{"home_region": "ap"}')
        await regions.do("ap", "PUT /locked/key?legal-hold=", HOLD)
        deletion = await regions.send("us", f"DELETE /locked/key?versionId={version}")
        await regions.converge()
        assert (await regions.send("ap", "GET /locked/key")).body == b"data"
        assert deletion.status == 503

    run_coordinated(story)


def test_a_client_sees_its_delete_of_a_key_with_many_deleted_versions() -> None:
    """The tombstone that the home region lacks is not among those of the newest versions."""

    async def story(regions: CoordinatedRegions) -> None:
        await regions.create_bucket("far", "Regional", "HomeRegion")
        enabled = "<VersioningConfiguration><Status>Enabled</Status></VersioningConfiguration>"
        await regions.do("eu", "PUT /far?versioning=", enabled)
        oldest, *newer = [
            (await regions.do("eu", "PUT /far/key", "data")).headers["x-amz-version-id"]
            for _ in range(5)
        ]
        for version in newer:
            await regions.do("eu", f"DELETE /far/key?versionId={version}")
        await regions.converge()
        regions.stall_replication()
        await regions.do("us", f"DELETE /far/key?versionId={oldest}")
        assert (await regions.send("us", "GET /far/key")).status == 404

    run_coordinated(story)
