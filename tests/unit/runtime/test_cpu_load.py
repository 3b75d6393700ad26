"""Saturation of processors, by the counters of the kernel."""

import os

from rucket.runtime.cpu_load import SAMPLE_S, CpuLoad
from tests.unit.fakes import FakeClock


def _count(path, *, user, idle, iowait=0):
    own = os.sched_getaffinity(0)
    lines = [f"cpu{number} {user} 0 0 {idle} {iowait} 0 0 0 0 0" for number in own]
    another = f"cpu{max(own) + 1} 0 0 0 {1000 * (user + idle)} 0 0 0 0 0 0"
    path.write_text("\n".join(["cpu  1 2 3 4 5 6 7 8 9 10", *lines, another, "ctxt 17"]))


def test_processors_are_saturated_while_they_have_no_idle_time(tmp_path):
    """Only the time since the last sample counts, and only the processors of this process."""
    clock, path = FakeClock(), tmp_path / "stat"
    load = CpuLoad(clock, path)
    seen = []
    for user, idle, iowait in ((100, 9000, 0), (148, 9002, 0), (158, 9042, 0), (168, 9042, 40)):
        _count(path, user=user, idle=idle, iowait=iowait)
        seen.append(load.is_saturated())
        clock.now_ms += round(SAMPLE_S * 1000)

    assert seen == [False, True, False, False]


def test_a_system_that_hides_its_counters_is_never_saturated(tmp_path):
    """As under `ProcSubset=pid` of systemd."""
    assert not CpuLoad(FakeClock(), tmp_path / "missing").is_saturated()
