"""What becomes of the metrics of a process that has ended."""

from __future__ import annotations

from typing import TYPE_CHECKING

from rucket.observe.metric_directory import remove_live_gauges

if TYPE_CHECKING:
    from pathlib import Path

    import pytest


def test_what_is_true_of_living_processes_only_goes_with_them(tmp_path: Path) -> None:
    """Counters stay, and what others say."""
    for name in ("gauge_livesum_node.db", "counter_node.db", "gauge_livesum_gateway-0.db"):
        (tmp_path / name).touch()

    remove_live_gauges(tmp_path, "node")

    left = {path.name for path in tmp_path.iterdir()}
    assert left == {"counter_node.db", "gauge_livesum_gateway-0.db"}


def test_what_cant_be_removed_stops_nobody(
    tmp_path: Path, caplog: pytest.LogCaptureFixture
) -> None:
    """As on a disk that has become read-only: the supervisor, who asks, has work to do."""
    (tmp_path / "gauge_livesum_node.db").mkdir()

    remove_live_gauges(tmp_path, "node")

    assert "cannot remove a stale metric file of process node" in caplog.text
