"""Measures requests and background jobs on an aged store, with default settings.

A million objects need 20 GB of disk space.
"""

import random
import sys
import time
from contextlib import ExitStack
from statistics import median

from loadtests.bench.clients.endpoints import EndpointError
from loadtests.bench.program import Benchmark, log, require_free_space
from loadtests.bench.reporting.results import Result, table_of
from rucket_platform.reports.content import Verdict
from tests.benchmarks.aged import store
from tests.benchmarks.aged.budgets import await_redundancy
from tests.benchmarks.aged.nodes import WAIT_S, Node
from tests.support.cluster import Cluster
from tests.support.polling import wait_until
from tests.support.server import RucketProcess, start_together

_COUNT_MIN = 20_000
_BYTES_PER_OBJECT = 20_000
_ROUND_COUNT = 3
_SAMPLE_COUNT = 2000
_PUT_COUNT = 20_000
_RANGE_BYTES = 4096
_RATIO_MAX = 1.5
_OK_TO_STOP_S_MAX = 10
_SCRUB_S = 20
_CONFIG = {"logging": {"log_requests": False}}
_LIFECYCLE = {"lifecycle": {"day_s": 1}}


def measure(options, folder):
    """Builds the store, measures it as a single server, and then as a cluster."""
    if options.objects < _COUNT_MIN or options.objects % 100:
        raise EndpointError(f"--objects must be a multiple of 100, and at least {_COUNT_MIN:,}")
    require_free_space(folder, options.objects * _BYTES_PER_OBJECT, "--objects")
    shape, small = store.Shape(options.objects), store.Shape(_COUNT_MIN)
    aged, fresh = (RucketProcess(folder / name, _CONFIG) for name in ("aged", "fresh"))
    log(f"Writing {shape.count:,} objects.")
    store.fill(aged, shape)
    store.fill(fresh, small, is_aged=False)
    aged.config["storage"] |= _LIFECYCLE
    with aged, fresh:
        node = Node(aged)
        log("Collecting and compacting.")
        collected_s, compacted_s = store.age(node, shape)
        log("Comparing requests with a fresh store.")
        costs = _compare_requests({"aged": (node, shape), "fresh": (Node(fresh), small)})
        costs["Range read in many parts"] = _compare_ranges(node, shape)
        puts_per_s, expired_per_s = _put_and_expire(node)
        rates = {
            "Garbage collection": (shape.count // 2 / collected_s, puts_per_s),
            "Compaction": (shape.count // 2 / compacted_s, puts_per_s),
            "Expiry with collection": (expired_per_s, puts_per_s),
            "Scrubbing": (_scrub(node), None),
        }
    log("Converting the server into a cluster.")
    times_s = _measure_cluster(folder, aged, shape, rates)
    return _result(shape, costs, rates, times_s)


def _compare_requests(stores):
    """Returns the CPU time for one object on each store, as the median of alternating rounds."""
    found = {title: {name: [] for name in stores} for title in ("GET", "DELETE", "Collection")}
    paths = {
        name: shape.compacted_paths(random.Random(0), _ROUND_COUNT * _SAMPLE_COUNT)
        for name, (_, shape) in stores.items()
    }
    for number in range(_ROUND_COUNT):
        for name, (node, _) in stores.items():
            some = paths[name][number::_ROUND_COUNT]
            node.pause("garbage", "compaction")
            found["GET"][name].append(node.send("GET", some)[1])
            found["DELETE"][name].append(node.send("DELETE", some, 204)[1])
            found["Collection"][name].append(_collect(node, len(some)))
            node.pause("compaction", is_paused=False)
    return {
        title: [median(cpu_s) / _SAMPLE_COUNT for cpu_s in by_store.values()]
        for title, by_store in found.items()
    }


def _collect(node, count):
    goal, began_cpu_s = node.done_count("garbage") + count, node.cpu_s()
    node.pause("garbage", is_paused=False)
    wait_until(lambda: node.done_count("garbage") >= goal, "all is collected", WAIT_S)
    return node.cpu_s() - began_cpu_s


def _compare_ranges(node, shape):
    def cpu_s(key, part_count):
        def details(number):
            start = random.Random(number).randrange(part_count * store.PART_SIZE_BYTES - 5000)
            return {"headers": {"range": f"bytes={start}-{start + _RANGE_BYTES - 1}"}}

        paths = [f"/{store.PLAIN}/{key}"] * _SAMPLE_COUNT
        return node.send("GET", paths, 206, details=details)[1] / _SAMPLE_COUNT

    objects = (store.MANY_PARTS, shape.part_count), (store.ONE_PART, 1)
    rounds = [[cpu_s(*each) for each in objects] for _ in range(_ROUND_COUNT)]
    return [median(values) for values in zip(*rounds, strict=True)]


def _put(node, prefix, size_bytes):
    paths = [f"/{store.PLAIN}/{prefix}/{number:06}" for number in range(_PUT_COUNT)]
    return _PUT_COUNT / node.send("PUT", paths, body=bytes(size_bytes))[0]


def _put_and_expire(node):
    """Returns the highest PUT rate, and the rate of expiring and collecting small blobs."""
    puts_per_s = max(_put(node, "inline", 1024), _put(node, "expiring", 9000))
    time.sleep(2 * _LIFECYCLE["lifecycle"]["day_s"])
    rule = {"Status": "Enabled", "Filter": {"Prefix": "expiring/"}, "Expiration": {"Days": 1}}
    goal, began_s = node.done_count("garbage") + _PUT_COUNT, time.perf_counter()
    node.s3.put_bucket_lifecycle_configuration(
        Bucket=store.PLAIN, LifecycleConfiguration={"Rules": [rule]}
    )
    node.run("lifecycle")
    wait_until(lambda: node.done_count("garbage") >= goal, "all is collected", WAIT_S)
    return puts_per_s, _PUT_COUNT / (time.perf_counter() - began_s)


def _scrub(node):
    """Returns the blobs per second of a scrubber whose cycle is too short for any pause."""
    node.server.stop()
    node.server.config["storage"]["scrub"] = {"cycle_days": 1e-5}
    node.server.start()
    node.pause("scrub", is_paused=False)
    wait_until(lambda: node.metric("scrub_blobs_verified_total"), "blobs are verified", WAIT_S)
    began = node.metric("scrub_blobs_verified_total"), time.perf_counter()
    time.sleep(_SCRUB_S)
    count = node.metric("scrub_blobs_verified_total") - began[0]
    duration_s = time.perf_counter() - began[1]
    node.pause("scrub")
    return count / duration_s


def _measure_cluster(folder, first, shape, rates):
    """Adds the rates of the cluster's jobs to `rates`, and returns some durations."""
    cluster = Cluster(folder, first)
    for server in cluster.servers.values():
        server.config["logging"]["log_requests"] = False
    nodes = [Node(server) for server in cluster.servers.values()]
    with ExitStack() as stack:
        start_together(cluster.servers.values(), stack, WAIT_S)
        began_s, node = time.perf_counter(), nodes[0]

        def fetched_count():
            return sum(each.metric("repair_fetched_blobs_total") or 0 for each in nodes)

        wait_until(lambda: fetched_count() >= shape.live_count, "the refill runs", WAIT_S, 2.0)
        await_redundancy(nodes, WAIT_S)
        rates["Refilling two nodes"] = fetched_count() / (time.perf_counter() - began_s), None
        wait_until(lambda: node.metric("upgrade_unfinished") == 0, "the cluster has formed")
        node.pause("repair")
        puts_per_s = _put(node, "records", 1024)
        began_s = time.perf_counter()
        node.pause("repair", is_paused=False)
        node.run("repair")
        await_redundancy(nodes, WAIT_S)
        rates["Repair's reading of the log"] = (
            _PUT_COUNT / (time.perf_counter() - began_s),
            puts_per_s,
        )
        began_s = time.perf_counter()
        reasons = node.admin.run_check("ok-to-stop", ["three"])
        assert reasons == (), reasons
        times_s = {"ok-to-stop": time.perf_counter() - began_s}
        nodes[2].server.kill()
        began_s = time.perf_counter()
        nodes[2].server.start(ready_timeout_s=WAIT_S)
        times_s["A killed node is ready again"] = time.perf_counter() - began_s
        await_redundancy(nodes, WAIT_S)
        times_s["The node has checked its blobs"] = time.perf_counter() - began_s
    return times_s


def _result(shape, costs, rates, times_s):
    slow_requests = [aged > _RATIO_MAX * fresh for aged, fresh in costs.values()]
    slow_jobs = [rate < (puts or 0) for rate, puts in rates.values()]
    slow_checks = [name == "ok-to-stop" and s >= _OK_TO_STOP_S_MAX for name, s in times_s.items()]
    tables = [
        table_of(
            f"CPU time on a store that has received {shape.count:,} objects",
            (
                {"Work": name, "µs": aged * 1e6, "Fresh, µs": fresh * 1e6, "Ratio": aged / fresh}
                for name, (aged, fresh) in costs.items()
            ),
            slow_requests,
        ),
        table_of(
            "Rates of jobs",
            (
                {"Job": name, "Objects/s": rate, "PUTs/s": puts, "Ratio": puts and rate / puts}
                for name, (rate, puts) in rates.items()
            ),
            slow_jobs,
        ),
        table_of(
            "Three nodes",
            ({"Step": name, "Seconds": s} for name, s in times_s.items()),
            slow_checks,
        ),
    ]
    missed = sum(slow_requests + slow_jobs + slow_checks)
    sentence = f"Missed targets: {missed}." if missed else "All targets were met."
    return Result("An aged store", tables, Verdict(not missed, sentence))


def main():
    """Runs the benchmark."""
    parser = Benchmark("tests.benchmarks.aged", __doc__)
    parser.add_count("--objects", 1_000_000, "number of objects, of which 60%% remain")
    return parser.run(measure)


if __name__ == "__main__":
    sys.exit(main())
