"""Requests for objects that need another region wait for it during a short outage."""

from __future__ import annotations

import pytest

from tests.simulation.product.stories.coordinated import run_coordinated

_HOLD = "<LegalHold><Status>ON</Status></LegalHold>"
_REQUESTS = {
    "Global write": ("Global", "PUT /state/key", "new"),
    "Global deletion": ("Global", "DELETE /state/key", ""),
    "legal hold": ("Regional", "PUT /state/key?legal-hold=", _HOLD),
}


@pytest.mark.parametrize("name", _REQUESTS)
def test_a_request_waits_only_at_the_start_of_an_outage(name):
    consistency, *request = _REQUESTS[name]

    async def story(regions):
        await regions.create_bucket("state", consistency, is_locked=consistency == "Regional")
        await regions.do("eu", "PUT /state/key", "old")
        await regions.converge()

        regions.isolate("us")
        sending = regions.tasks.spawn(regions.do("us", *request), "request")
        await regions.tasks.sleep(3)
        regions.links.cut.clear()
        await sending

        regions.isolate("us")
        assert (await regions.send("us", *request)).status == 503
        assert (await regions.tasks.within(3, regions.send("us", *request))).status == 503

    run_coordinated(story)


def test_a_request_waits_again_in_an_outage_that_closely_follows_another():
    async def story(regions):
        await regions.do("eu", "PUT /state")
        await regions.converge()
        regions.isolate("us")
        assert (
            await regions.send("us", "PUT /_geo/buckets/state", '{"reads": "Any"}')
        ).status == 503
        await regions.converge()

        regions.isolate("us")
        sending = regions.tasks.spawn(
            regions.do("us", "PUT /_geo/buckets/state", '{"reads": "Any"}'), "retry"
        )
        await regions.tasks.sleep(1.5)
        regions.links.cut.clear()
        await sending

    run_coordinated(story)
