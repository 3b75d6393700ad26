"""The layouts and the used space of stores on several disks."""

import argparse
from pathlib import Path

import pytest

from loadtests.bench.servers.on_disks import Layout, parse_layouts, used_bytes


def test_a_layout_gives_each_node_its_own_disks() -> None:
    assert parse_layouts("1x8,3x4") == [Layout(1, 8), Layout(3, 4)]
    nodes = Layout(3, 4).directories(Path("/d"))
    assert (len(nodes), len({disk for node in nodes for disk in node})) == (3, 12)


@pytest.mark.parametrize("text", ["", "2x4", "1x3", "1x17", "3x4,"])
def test_a_layout_that_one_of_the_stores_cannot_run_is_refused(text: str) -> None:
    with pytest.raises(argparse.ArgumentTypeError, match="is not a layout"):
        parse_layouts(text)


def test_only_the_unwritten_end_of_a_large_file_is_left_out_of_the_space(tmp_path: Path) -> None:
    preallocated, fragment = tmp_path / "spare", tmp_path / "part.1"
    preallocated.write_bytes(b"data" + bytes(32 << 20))
    fragment.write_bytes(b"data" + bytes(8188))

    assert used_bytes(preallocated) == 4
    assert used_bytes(fragment) == 512 * fragment.stat().st_blocks
