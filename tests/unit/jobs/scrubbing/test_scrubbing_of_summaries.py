"""Each scrub cycle verifies the summaries of the segments."""

from __future__ import annotations

from tests.unit.jobs.scrubbing.scrub_world import BYTES_PER_S_MAX, ScrubWorld


def test_each_cycle_verifies_all_summaries_within_the_rate_limit():
    world, verified = ScrubWorld(), []

    def verify_summaries():
        for number in range(3):
            verified.append(number)
            yield BYTES_PER_S_MAX

    world.verify_summaries = verify_summaries
    scrubber = world.scrubber()

    assert world.cycle(scrubber) >= 2.9
    world.cycle(scrubber)

    assert verified == [0, 1, 2] * 2
