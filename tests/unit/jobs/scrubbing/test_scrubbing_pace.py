"""The scrubber's automatic rate, and its parallel reads on a node with several devices."""

from dataclasses import replace

import pytest

from rucket.jobs.scrubbing import blob_scrubbing, scrub_pace, scrubber
from rucket.jobs.scrubbing.row_scrubbing import OPEN_COST_BYTES
from rucket.jobs.scrubbing.scrubber import Scrubber, ScrubPace
from tests.unit.jobs.scrubbing.scrub_world import CYCLE_S, ScrubWorld


def test_the_automatic_rate_spreads_the_blobs_over_the_cycle(monkeypatch):
    scrub = ScrubWorld()
    for number in range(10):
        scrub.put(str(number), b"data")
    monkeypatch.setattr(blob_scrubbing, "BLOBS_PER_STEP", 1)
    monkeypatch.setattr(blob_scrubbing, "OPEN_COST_BYTES", OPEN_COST_BYTES << 20)
    pace = ScrubPace(CYCLE_S, 0, used_bytes=lambda: 10 * OPEN_COST_BYTES << 20)

    assert 0.6 * CYCLE_S < scrub.cycle(Scrubber(scrub.scrubber()._ports, pace)) < 0.8 * CYCLE_S


@pytest.mark.parametrize("first_share", [0.0, 0.5])
def test_parallel_reads_verify_every_byte_and_report_damage(monkeypatch, first_share):
    monkeypatch.setattr(blob_scrubbing, "BYTES_PER_STEP", 100)
    monkeypatch.delattr(scrubber, "scrub_blobs")
    scrub = ScrubWorld(first_share=first_share)
    for number in range(150):
        scrub.put(str(number), bytes(250))
    del scrub.world.blobs.finished[scrub.put("missing", b"data")]
    ports = replace(scrub.scrubber()._ports, device_of=lambda blob_id: blob_id[-1] % 12)

    scrub.cycle(Scrubber(ports, ScrubPace(CYCLE_S, 1 << 30)))

    assert (scrub.watcher.blobs, scrub.watcher.bytes) == (150, 150 * 250)
    assert scrub.watcher.kinds == [scrubber.FindingKind.BLOB_MISSING]


def _small_objects(count):
    scrub = ScrubWorld()
    for number in range(count):
        scrub.put(str(number), b"data")
    return scrub


@pytest.mark.thorough
def test_the_automatic_rate_allows_for_many_small_objects():
    scrub = _small_objects(1000)

    assert 1.0 < scrub.cycle(Scrubber(scrub.scrubber()._ports, ScrubPace(3.0, 0))) < 3.0
    assert max(scrub.watcher.durations) < 1


@pytest.mark.thorough
def test_a_cycle_that_is_running_late_speeds_up(monkeypatch):
    scrub = _small_objects(1000)
    monkeypatch.setattr(scrub_pace, "_VERSION_COST_BYTES", 110 * 1024)

    assert scrub.cycle(Scrubber(scrub.scrubber()._ports, ScrubPace(3.0, 0))) < 3.0


def test_a_missed_cycle_is_reported_until_a_cycle_completes_in_time():
    scrub = _small_objects(100)
    scrubber = Scrubber(scrub.scrubber()._ports, ScrubPace(5.0, 1 << 20))
    scrub.cycle(scrubber)
    assert scrub.watcher.durations[0] < 1 < scrub.watcher.durations[-2]

    for number in range(100):
        scrub.delete(str(number))
    scrub.watcher.durations.clear()
    scrub.cycle(scrubber)

    *running, completed = scrub.watcher.durations
    assert completed < 1 < min(running)
