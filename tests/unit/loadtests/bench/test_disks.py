"""The layouts, targets and I/O limits of the benchmark for several disks."""

import argparse
from pathlib import Path

import pytest

from loadtests.bench.clients.endpoints import EndpointError
from loadtests.bench.disks import Layout, Row, parse_layouts, used_bytes
from loadtests.bench.hardware.hard_disks import IoGroup
from loadtests.bench.reporting.figures import Ratio


def test_a_layout_gives_each_node_its_own_disks() -> None:
    assert parse_layouts("1x8,3x4") == [Layout(1, 8), Layout(3, 4)]
    nodes = Layout(3, 4).directories(Path("/d"))
    assert (len(nodes), len({disk for node in nodes for disk in node})) == (3, 12)


@pytest.mark.parametrize("text", ["", "2x4", "1x3", "1x17", "3x4,"])
def test_a_layout_that_one_of_the_stores_cannot_run_is_refused(text: str) -> None:
    with pytest.raises(argparse.ArgumentTypeError, match="is not a layout"):
        parse_layouts(text)


def test_a_target_is_missed_only_by_a_measured_ratio() -> None:
    values = {"Rucket": 3.0, "MinIO": 2.0}

    assert Row("space", values, ratio_max=1.05).misses_target
    assert Row("rate", values, ratio_min=2).misses_target
    assert not Row("rate", values, ratio_min=0.8).misses_target
    assert not Row("no target", values).misses_target
    assert not Row("alone", {"Rucket": 3.0}, ratio_max=1.05).misses_target


def test_a_group_limits_reads_and_writes_of_only_the_given_device(tmp_path: Path) -> None:
    with pytest.raises(EndpointError, match="cannot create a cgroup"):
        IoGroup(tmp_path)
    (tmp_path / "blkio").mkdir()

    IoGroup(tmp_path).limit("7:3")

    assert {each.name: each.read_text() for each in tmp_path.glob("blkio/*/*")} == {
        f"blkio.throttle.{direction}_{unit}_device": f"7:3 {limit}"
        for direction in ("read", "write")
        for unit, limit in (("iops", 150), ("bps", 200_000_000))
    }


def test_only_the_unwritten_end_of_a_large_file_is_left_out_of_the_space(tmp_path: Path) -> None:
    preallocated, fragment = tmp_path / "spare", tmp_path / "part.1"
    preallocated.write_bytes(b"data" + bytes(32 << 20))
    fragment.write_bytes(b"data" + bytes(8188))

    assert used_bytes(preallocated, preallocated.stat()) == 4
    assert used_bytes(fragment, fragment.stat()) == 512 * fragment.stat().st_blocks


def test_a_rate_is_judged_by_its_rounds_and_shows_their_range() -> None:
    rounds = [Ratio("GET", "Rucket", peer, 0.6, 0.5, 1.3, 2.0) for peer in ("baseline", "MinIO")]
    row = Row("rate", {"Rucket": 13.0, "MinIO": 10.0}, ratio_min=0.7, rounds=rounds)

    assert row.misses_target
    assert row.cells("")["Rucket ÷ MinIO"] == "0.60 (0.50..1.30)"
    assert row.cells("")["CPU time ÷ baseline"] == 2.0
