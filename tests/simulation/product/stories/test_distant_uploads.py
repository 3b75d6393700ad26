"""A multipart upload can be continued through any region."""

from __future__ import annotations

from dataclasses import replace
from typing import Any

import pytest

from rucket.model.errors import ServiceUnavailable
from rucket.service.context import ApiBehavior
from rucket.service.s3.multipart import abort_upload
from tests.simulation.product.conflicts.deployment import WitnessedServer
from tests.simulation.product.stories.coordinated import (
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


def _use_idempotent_aborts(monkeypatch: pytest.MonkeyPatch, names: tuple[str, ...]) -> None:
    settings_of = WitnessedServer._service_settings
    monkeypatch.setattr(
        WitnessedServer,
        "_service_settings",
        lambda region: replace(
            settings_of(region), api=ApiBehavior(idempotent_aborts=region.name in names)
        ),
    )


def test_an_idempotent_abort_needs_the_setting_only_in_the_clients_region(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    """The region of the upload may still run a release that lacks the setting."""
    _use_idempotent_aborts(monkeypatch, ("ap",))

    async def story(regions: CoordinatedRegions) -> None:
        await regions.do("us", "PUT /data")
        complete, _ = await regions.begin_upload("us", "/data/key", "part")
        abort = complete.replace("POST", "DELETE")
        statuses = [(await regions.send(name, abort)).status for name in ("ap", "ap", "eu")]
        assert statuses == [204, 204, 404]

    run_coordinated(story)


def test_an_idempotent_abort_fails_if_it_fails_in_the_region_of_the_upload(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    """Without a region tag, the regions that lack the upload report success."""
    _use_idempotent_aborts(monkeypatch, NAMES)
    monkeypatch.setattr("rucket.service.s3.multipart.tag_upload_id", lambda upload_id, _: upload_id)
    failing = {"us"}

    async def abort(context: Any, name: Any) -> None:
        if context.settings.region in failing:
            raise ServiceUnavailable
        await abort_upload(context, name)

    monkeypatch.setattr("rucket.wire.s3.operations.multipart_uploads.abort_upload", abort)

    async def story(regions: CoordinatedRegions) -> None:
        await regions.create_bucket("data", "Regional")
        await regions.converge()
        complete, document = await regions.begin_upload("us", "/data/key", "part")
        assert (await regions.send("ap", complete.replace("POST", "DELETE"))).status == 503
        failing.clear()
        await regions.do("ap", complete.replace("POST", "DELETE"))
        assert texts(await regions.send("us", complete, document), "Code") == ["NoSuchUpload"]

    run_coordinated(story)
