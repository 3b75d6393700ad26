"""A deletion that names an imported version by its original ID succeeds only if it takes effect."""

import json

import pytest

from tests.simulation.product.stories.coordinated import run_coordinated, texts
from tests.support.object_import import changes_body, control_body, version

_VERSIONING = "<VersioningConfiguration><Status>Enabled</Status></VersioningConfiguration>"
_DELETE = "<Delete><Object><Key>key</Key><VersionId>original</VersionId></Object></Delete>"


class _Raw(str):
    """A request body that need not be UTF-8."""

    __slots__ = ()

    def encode(self, *_):
        return bytes.fromhex(self)


async def _import_into_eu_only(regions):
    await regions.do("eu", "PUT /data")
    await regions.do("eu", "PUT /data?versioning=", _VERSIONING)
    begun = await regions.do("eu", "POST /data?x-rucket-import=", control_body("begin").decode())
    pass_id = json.loads(begun.body)["pass_id"]
    await regions.converge()
    regions.links.late_rate = regions.streams.late_rate = 0.0
    regions.stall_replication()
    body = _Raw(changes_body(version("key", "original")).hex())
    await regions.do("eu", f"POST /data?x-rucket-import-changes=&pass={pass_id}", body)
    await regions.do("eu", "POST /data?x-rucket-import=", control_body("finish", pass_id).decode())


@pytest.fixture(autouse=True)
def lagging(monkeypatch):
    """Stalled streams stand for a backlog, so their peers still count as reachable."""
    monkeypatch.setattr("rucket.service.geo.sending.reachability.UNREACHABLE", "never")


def test_delete_objects_fetches_an_imported_version_that_has_not_arrived():
    async def story(regions):
        await _import_into_eu_only(regions)

        for _ in range(2):
            response = await regions.do("us", "POST /data?delete=", _DELETE)
            assert texts(response, "VersionId") == ["original"]
            regions.isolate("us")  # The repetition needs no other region.

        await regions.converge()
        assert texts(await regions.do("eu", "GET /data?versions="), "Key") == []

    run_coordinated(story)


def test_a_region_that_is_cut_off_refuses_to_delete_an_unknown_imported_version():
    async def story(regions):
        await _import_into_eu_only(regions)
        regions.isolate("us")

        listed = await regions.send("us", "POST /data?delete=", _DELETE)
        single = await regions.send("us", "DELETE /data/key?versionId=original")

        assert texts(listed, "Code") == texts(single, "Code") == ["ServiceUnavailable"]

    run_coordinated(story)
