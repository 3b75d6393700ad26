"""A multipart upload can be continued through any region."""

from __future__ import annotations

import pytest

from tests.simulation.geo.coordinated import (
    NAMES,
    CoordinatedRegions,
    completion,
    run_coordinated,
    texts,
)


@pytest.mark.parametrize("consistency", ["Regional", "Global"])
def test_every_step_of_an_upload_works_in_another_region(consistency: str) -> None:
    """The region that completes the upload shows the object at once."""

    async def story(regions: CoordinatedRegions) -> None:
        await regions.create_bucket("data", consistency)
        await regions.converge()
        regions.stall_replication()
        (upload_id,) = texts(await regions.do("us", "POST /data/key?uploads="), "UploadId")
        upload = f"/data/key?uploadId={upload_id}"
        await regions.do("eu", f"PUT {upload}&partNumber=2", "unused")
        await regions.do("ap", "PUT /data/source", "copied")
        source = {"x-amz-copy-source": "data/source"}
        copied = await regions.do("ap", f"PUT {upload}&partNumber=1", headers=source)
        assert texts(await regions.do("eu", f"GET {upload}"), "PartNumber") == ["1", "2"]
        for name in NAMES:
            await regions.do(name, f"POST {upload}", completion(texts(copied, "ETag")[0]))
            assert (await regions.do(name, "GET /data/key")).body == b"copied"

    run_coordinated(story)


def test_an_upload_can_be_aborted_in_a_region_that_lacks_the_bucket() -> None:
    """The upload ID alone identifies the region. Afterwards no region finds the upload."""

    async def story(regions: CoordinatedRegions) -> None:
        regions.stall_replication()
        await regions.do("us", "PUT /data")
        complete, document = await regions.begin_upload("us", "/data/key", "part")
        await regions.do("ap", complete.replace("POST", "DELETE"))
        for name in NAMES:
            assert texts(await regions.send(name, complete, document), "Code") == ["NoSuchUpload"]

    run_coordinated(story)


def test_an_upload_without_a_region_tag_is_found(monkeypatch: pytest.MonkeyPatch) -> None:
    """The previous release creates such IDs."""
    monkeypatch.setattr("rucket.service.s3.multipart.tag_upload_id", lambda upload_id, _: upload_id)

    async def story(regions: CoordinatedRegions) -> None:
        await regions.create_bucket("data", "Regional")
        await regions.converge()
        await regions.do("ap", *await regions.begin_upload("us", "/data/key", "part"))
        assert (await regions.do("ap", "GET /data/key")).body == b"part"
        unknown = await regions.send("ap", f"GET /data/key?uploadId={'0' * 32}")
        assert texts(unknown, "Code") == ["NoSuchUpload"]

    run_coordinated(story)


def test_an_upload_in_an_unreachable_region_causes_a_retryable_error() -> None:
    """NoSuchUpload would make the client give up an upload that still exists."""

    async def story(regions: CoordinatedRegions) -> None:
        await regions.create_bucket("data", "Regional")
        await regions.converge()
        complete = await regions.begin_upload("us", "/data/key", "part")
        regions.isolate("us")
        assert (await regions.send("eu", *complete)).status == 503
        await regions.converge()
        await regions.do("eu", *complete)

    run_coordinated(story)
