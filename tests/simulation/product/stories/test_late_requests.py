"""A tombstone keeps a late copy of a request from bringing a deleted version back."""

from tests.simulation.product.sabotage import ignore_tombstones
from tests.simulation.product.stories.scenario import run_scenario

_VERSIONING = "<VersioningConfiguration><Status>Enabled</Status></VersioningConfiguration>"


def _status_after_a_late_transfer():
    statuses = []

    async def story(regions):
        await regions.do("eu", "PUT /bucket")
        await regions.request("eu", "PUT /bucket?versioning=", _VERSIONING)
        await regions.agree()
        ways, sent = regions.deployment.ways, []
        deliver = ways.request

        async def record(source, target, request):
            if source == "eu" and request.raw_path.endswith(b"/changes"):
                sent.append(request)
            return await deliver(source, target, request)

        ways.request = record
        written = await regions.request("eu", "PUT /bucket/key", "data")
        await regions.agree()
        ways.request = deliver
        await regions.do(
            "eu", f"DELETE /bucket/key?versionId={written.headers['x-amz-version-id']}"
        )
        await regions.agree()
        for request in sent:
            await deliver("eu", "us", request)
        statuses.append((await regions.request("us", "GET /bucket/key")).status)

    run_scenario(story)
    return statuses[0]


def test_a_late_transfer_does_not_bring_a_deleted_version_back():
    assert _status_after_a_late_transfer() == 404


def test_a_merge_that_ignores_tombstones_is_found(monkeypatch):
    ignore_tombstones(monkeypatch.setattr)

    assert _status_after_a_late_transfer() == 200
