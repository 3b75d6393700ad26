"""What becomes of regions that hold the same in cases that seeds seldom meet."""

from __future__ import annotations

import pytest

from tests.simulation.product.stories.scenario import QuietRegions, run_scenario

CORS = (
    "<CORSConfiguration><CORSRule><AllowedMethod>GET</AllowedMethod>"
    "<AllowedOrigin>*</AllowedOrigin></CORSRule></CORSConfiguration>"
)


async def _make_and_empty_buckets(regions: QuietRegions) -> None:
    """One is made again after that, without the settings that it had."""
    for name in ("gone", "again"):
        await regions.do("eu", f"PUT /{name}", *(f"PUT /{name}/{number}" for number in range(9)))
        assert (await regions.request("eu", f"PUT /{name}?cors=", CORS)).status == 200
    await regions.agree()
    regions.part()
    for name in ("gone", "again"):
        await regions.do("eu", *(f"DELETE /{name}/{number}" for number in range(9)))
        await regions.do("eu", f"DELETE /{name}")
    await regions.do("eu", "PUT /again", "PUT /again/new")


async def _check_that_they_are_gone(regions: QuietRegions) -> None:
    for name in regions.regions:
        assert (await regions.request(name, "GET /gone")).status == 404
        assert (await regions.request(name, "GET /again?cors=")).status == 404
        assert (await regions.request(name, "GET /again/1")).status == 404
        assert (await regions.request(name, "GET /again/new")).status == 200


@pytest.mark.parametrize("changes_per_batch", [3, 1000])
def test_a_bucket_that_was_emptied_and_removed_is_gone_everywhere(
    changes_per_batch: int, monkeypatch: pytest.MonkeyPatch
) -> None:
    """Though others hear of it all at once. One that is made again has nothing of the old one."""
    monkeypatch.setattr("rucket.service.geo.sending.outgoing._CHANGES_MAX", changes_per_batch)

    async def story(regions: QuietRegions) -> None:
        await _make_and_empty_buckets(regions)
        await regions.agree()
        await _check_that_they_are_gone(regions)

    run_scenario(story)


def test_a_bucket_that_was_removed_is_gone_where_the_log_doesnt_tell_of_it() -> None:
    """It is the same when all there is gets compared."""

    async def story(regions: QuietRegions) -> None:
        await _make_and_empty_buckets(regions)
        await regions.do("eu", "PUT /other", *(f"PUT /other/{number}" for number in range(60)))
        await regions.sleep(30.0)
        await regions.agree()
        assert regions.regions["eu"].observer.counts["stream is filling"] > 1
        await _check_that_they_are_gone(regions)

    run_scenario(story, backlog_bytes_max=8192)
