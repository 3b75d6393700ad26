"""The history files stay small, survive restarts and tolerate damage."""

from __future__ import annotations

from typing import TYPE_CHECKING

from rucket.disk.os_disk import OsDisk
from rucket.ports.monitoring import RANGES, BucketSize, Traffic, Usage
from rucket.store.time_series import bucket_size_files
from rucket.store.time_series.bucket_size_files import RECORD_COUNT_MAX, BucketSizeFiles
from rucket.store.time_series.sample_files import SampleFiles

if TYPE_CHECKING:
    from pathlib import Path

    import pytest

_START_S = 20_000 * 86400


def _add(directory: Path, after_s: int, requests: int) -> None:
    files = SampleFiles(OsDisk(), str(directory))
    files.add(_START_S + after_s, 10_000, Traffic(requests), Usage(after_s))


def _read(directory: Path, range_name: str) -> list[tuple[int, int]]:
    samples = SampleFiles(OsDisk(), str(directory)).read(range_name)
    return [(each.start_s - _START_S, each.traffic.requests) for each in samples]


def test_a_longer_step_adds_up_the_requests_and_keeps_the_last_usage(tmp_path: Path) -> None:
    for after_s, requests in ((0, 1), (10, 2), (300, 4)):
        _add(tmp_path, after_s, requests)

    assert _read(tmp_path, "1h") == [(0, 1), (10, 2), (300, 4)]
    assert _read(tmp_path, "24h") == [(0, 3), (300, 4)]
    (week,) = SampleFiles(OsDisk(), str(tmp_path)).read("7d")
    assert (week.traffic.requests, week.covered_ms, week.usage.used_bytes) == (7, 30_000, 300)


def test_the_rings_never_exceed_their_documented_size(tmp_path: Path) -> None:
    for time_range in RANGES.values():
        for step in range(400):
            _add(tmp_path, step * time_range.step_s, 1)

    assert sum(path.stat().st_size for path in tmp_path.iterdir()) <= 256 * 1024


def test_a_step_replaces_the_one_from_the_previous_pass(tmp_path: Path) -> None:
    _add(tmp_path, 0, 1)
    _add(tmp_path, 3620, 2)

    assert _read(tmp_path, "1h") == [(3620, 2)]


def test_a_damaged_record_only_leaves_a_gap(tmp_path: Path) -> None:
    _add(tmp_path, 0, 1)
    _add(tmp_path, 10, 2)
    path = tmp_path / "1h.v1"
    path.write_bytes(path.read_bytes()[:-3])

    assert _read(tmp_path, "1h") == [(0, 1)]
    _add(tmp_path, 10, 5)
    assert _read(tmp_path, "1h") == [(0, 1), (10, 5)]


def test_unchanged_and_empty_buckets_cause_no_writes_even_after_a_restart(tmp_path: Path) -> None:
    for time_s in (1, 2):
        files = BucketSizeFiles(OsDisk(), str(tmp_path))
        files.record({1: BucketSize(time_s, 5), 2: BucketSize(time_s)})

    assert files.read(1) == [BucketSize(1, 5)]
    assert [path.name for path in tmp_path.iterdir()] == ["1.v1"]
    files.record({1: BucketSize(3)})
    assert files.read(1) == [BucketSize(1, 5), BucketSize(3)]


def test_a_busy_bucket_keeps_a_month_in_a_bounded_file(tmp_path: Path) -> None:
    files = BucketSizeFiles(OsDisk(), str(tmp_path))
    end_s = _START_S + 40 * 86400
    for time_s in range(_START_S, end_s + 1, 1800):
        files.record({1: BucketSize(time_s, time_s)})

    times = [each.time_s for each in files.read(1)]
    assert len(times) <= RECORD_COUNT_MAX
    assert times == sorted(times)
    assert times[0] <= end_s - 30 * 86400
    assert times[-48:] == list(range(end_s - 47 * 1800, end_s + 1, 1800))


def test_a_deleted_bucket_makes_way_for_the_largest_untracked_bucket(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(bucket_size_files, "BUCKET_COUNT_MAX", 1)
    files = BucketSizeFiles(OsDisk(), str(tmp_path))
    others = {2: BucketSize(2, 7), 3: BucketSize(2, 9)}
    files.record({1: BucketSize(1, 5)})

    files.record({1: BucketSize(2, 5), **others})
    assert [path.name for path in tmp_path.iterdir()] == ["1.v1"]
    files.record(others)
    assert [path.name for path in tmp_path.iterdir()] == ["3.v1"]


def test_an_idle_period_fills_every_step_without_changing_the_requests(tmp_path: Path) -> None:
    files = SampleFiles(OsDisk(), str(tmp_path))
    _add(tmp_path, 0, 3)

    files.add_idle(_START_S + 10, _START_S + 7200, Usage(5))

    assert _read(tmp_path, "1h") == [(after_s, 0) for after_s in range(3600, 7200, 10)]
    day = files.read("24h")
    assert [each.traffic.requests for each in day] == [3] + [0] * 23
    assert {(each.covered_ms, each.usage.used_bytes) for each in day} == {(300_000, 5)}
