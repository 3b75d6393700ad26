"""Tests metrics across processes that are killed and restarted."""

import subprocess
import sys

_PRELUDE = """
import os, signal
from prometheus_client import Counter, Histogram
from rucket.observe.metrics.metric_memory import MetricMemory

memory = MetricMemory(["gateway-0", "gateway-1"], 64 * 1024)

def count(slot, labels):
    if not os.fork():
        memory.join(slot, "gateway")
        counter = Counter("things", "Things.", ["kind"])
        Histogram("sizes", "Sizes.").observe(2)
        for label in labels:
            counter.labels(label).inc()
        os.kill(os.getpid(), signal.SIGKILL)
    assert os.wait()[1] == signal.SIGKILL

def values(name):
    return [one.value for metric in memory.collect() for one in metric.samples if one.name == name]
"""


def _run(program):
    done = subprocess.run(
        [sys.executable, "-c", _PRELUDE + program], capture_output=True, text=True, check=False
    )
    assert done.returncode == 0, done.stderr
    return done


def test_counters_survive_their_process_but_live_gauges_do_not():
    done = _run("""
def show():
    print(*values("things_total"), *values("sizes_sum"), *values("rucket_process_up"))

count("gateway-0", ["é a"] * 5)
count("gateway-1", ["é a"] * 7)
show()
memory.remove_live_gauges("gateway-0")
show()
count("gateway-0", ["é a"])
show()
""")

    assert done.stdout.splitlines() == ["12.0 4.0 2.0", "12.0 4.0 1.0", "13.0 6.0 2.0"]


def test_existing_series_keep_counting_when_the_memory_is_full():
    done = _run("""
count("gateway-0", [*range(5000), 0])
print(max(values("things_total")), 100 < len(values("things_total")) < 5000)
""")

    assert done.stdout == "2.0 True\n"
    assert done.stderr.count("too many metric series") == 1
