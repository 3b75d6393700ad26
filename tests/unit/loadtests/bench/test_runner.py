"""The warm-up, the order and the spread of a benchmark's rounds."""

from collections import Counter
from types import SimpleNamespace

from loadtests.bench.rebuild import combine_rounds
from loadtests.bench.runner import Rounds, run_rounds
from loadtests.bench.workloads.basic_workloads import GetObjects, StagedRun


def test_slow_and_fast_stores_get_the_same_warm_up_and_then_alternate():
    runs = []

    class Reads(GetObjects):
        def prepare(self, store):
            pass

        def stage(self, store):
            def run(seconds):
                latencies_s = {"GET": [0.1] * int(store.rate * seconds)}
                runs.append((store.name, len(latencies_s["GET"])))
                return SimpleNamespace(latencies_s=latencies_s, bytes_moved=0, elapsed_s=seconds)

            return StagedRun(run)

    targets = [
        SimpleNamespace(store=SimpleNamespace(name=name, rate=rate), processes=None)
        for name, rate in (("slow", 100), ("fast", 1000))
    ]

    samples = run_rounds(targets, [Reads(1024)], Rounds(2, 1, 0))

    assert [each.store for each in samples] == ["slow", "fast", "fast", "slow"]
    warm_up = Counter()
    for name, count in runs[: -len(samples)]:
        warm_up[name] += count
    assert all(0 <= warm_up[name] - 3 * 16 * 1023 <= 1000 for name in ("slow", "fast"))


def test_one_slow_rebuild_changes_the_range_but_not_the_rate():
    rows = [{"Store": "MinIO", "Clients": 0, "MiB/s": rate} for rate in (20, 90, 100)]

    assert list(combine_rounds(rows)) == [{**rows[1], "Range": "20..100"}]
