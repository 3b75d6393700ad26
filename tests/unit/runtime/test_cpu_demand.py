"""Telling a process that lacks CPU time from a process that waits for something else."""

import time
from types import SimpleNamespace

import pytest

from rucket.runtime.cpu_demand import CpuDemand


@pytest.mark.parametrize(
    ("loop_s", "waited_s", "is_bound"), [(0.01, 0.01, False), (0.09, 0, True), (0.01, 0.09, True)]
)
def test_a_busy_loop_or_a_wait_for_a_cpu_is_cpu_bound(
    tmp_path, monkeypatch, loop_s, waited_s, is_bound
):
    now = SimpleNamespace(wall_s=0.0, loop_s=0.0)
    monkeypatch.setattr(time, "thread_time", lambda: now.loop_s)
    for name in ("1", "2"):  # The second thread has exited, so it has no counters.
        (tmp_path / name).mkdir()
    counters = tmp_path / "1" / "schedstat"
    counters.write_text("5 0 1\n")
    demand = CpuDemand(SimpleNamespace(monotonic_s=lambda: now.wall_s), tmp_path)
    demand.is_cpu_bound()

    now.wall_s, now.loop_s = 0.1, loop_s
    counters.write_text(f"5 {round(waited_s * 1e9)} 1\n")

    assert demand.is_cpu_bound() == is_bound
