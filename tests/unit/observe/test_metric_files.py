"""Metrics where the disk refuses their files."""

from __future__ import annotations

import subprocess
import sys
from typing import TYPE_CHECKING

if TYPE_CHECKING:
    from pathlib import Path

_START = """
import sys
from pathlib import Path
from prometheus_client import Counter
from rucket.observe.metric_files import join_metric_files

join_metric_files(sys.argv[1], "gateway-0", "gateway")
"""
_COUNT_THREE = """
counter = Counter("rucket_things_total", "Things.")
counter.inc(3)
print(counter._value.get())
"""
_COUNT_MORE_THAN_FITS = """
counter = Counter("rucket_things_total", "Things.", ["kind"])
counter.labels("first").inc(3)
path = Path(sys.argv[1], "counter_gateway-0.db")
path.unlink()
path.mkdir()
for number in range(5000):
    counter.labels(f"kind {number}").inc()
print(counter.labels("first")._value.get(), counter.labels("kind 4999")._value.get())
"""


def _run(program: str, directory: Path) -> subprocess.CompletedProcess[str]:
    return subprocess.run(
        [sys.executable, "-c", program, str(directory)], capture_output=True, text=True, check=True
    )


def test_a_process_works_without_its_files(tmp_path: Path) -> None:
    """It says so, and counts in memory."""
    ended = _run(_START + _COUNT_THREE, tmp_path / "missing")

    assert ended.stdout == "3.0\n"
    assert "cannot write the metric files" in ended.stderr


def test_a_disk_that_fails_between_two_files_leaves_the_second_in_memory(tmp_path: Path) -> None:
    """As when it becomes read-only while a process starts."""
    (tmp_path / "counter_gateway-0.db").mkdir()

    ended = _run(_START + _COUNT_THREE, tmp_path)

    assert ended.stdout == "3.0\n"
    assert (tmp_path / "gauge_livesum_gateway-0.db").is_file()


def test_a_file_that_cant_grow_loses_no_count_of_its_process(tmp_path: Path) -> None:
    """A directory in its place stands for a full disk."""
    ended = _run(_START + _COUNT_MORE_THAN_FITS, tmp_path)

    assert ended.stdout == "3.0 1.0\n"
    assert "cannot write the metric files" in ended.stderr
