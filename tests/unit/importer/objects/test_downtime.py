"""A pass predicts the duration of the last pass."""

import pytest


@pytest.mark.parametrize("rechecks", [False, True])
async def test_the_estimate_matches_the_last_pass(stores, rechecks):
    for number in range(40):
        stores.source.put(f"{number:02}")

    def take_time(_, query, __):
        is_page = 1 < int(query.get("max-keys", 0)) <= 8  # The probes do not grow with the bucket.
        stores.clock.now_ms += 1000 if is_page else 200 * ("tagging" in query)

    stores.source.alter = take_time
    options = {"page_size": 8, "concurrency": 2}
    report = await stores.run(estimates_downtime=True, **options)
    started_s = stores.clock.monotonic_s()
    assert (await stores.run(finishes=True, rechecks=rechecks, **options)).finished

    estimate_s = report.downtime_s if rechecks else report.downtime_without_recheck_s
    assert estimate_s == pytest.approx(stores.clock.monotonic_s() - started_s, rel=0.1)
