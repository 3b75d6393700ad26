"""Benchmarks a cluster's throughput against MinIO, Garage and baseline Rucket deployments."""

import re
from collections.abc import Callable, Sequence
from contextlib import ExitStack
from dataclasses import dataclass, replace
from itertools import groupby
from pathlib import Path

from loadtests.bench.arguments import Options
from loadtests.bench.cluster.nodes import BenchCluster, running_cluster
from loadtests.bench.endpoints import Endpoint
from loadtests.bench.figures import Ratio, Sample, Summary, compare, summarize
from loadtests.bench.peers.garage import CLUSTER_NODE_COUNT, running_garage
from loadtests.bench.peers.minio import DISTRIBUTED_NODE_COUNT, running_minio
from loadtests.bench.processes import ProcessTree, local_rucket
from loadtests.bench.runner import StoreUnderTest, measure
from loadtests.bench.store import Store
from loadtests.bench.workloads import GetObjects, PutObjects, Workload

SIZES_BYTES = (1024, 64 * 1024, 1024 * 1024)
CLIENT_COUNTS = (16, 256)
MINIO = f"MinIO, {DISTRIBUTED_NODE_COUNT} nodes"
GARAGE = f"Garage, {CLUSTER_NODE_COUNT} nodes"
BASELINE = "baseline Rucket"
SINGLE_NODE = "one node"


@dataclass(frozen=True, slots=True)
class Peers:
    """The stores to compare a cluster with. Stores without an executable are skipped.

    Attributes:
        baseline: Another `rucket` executable, which runs a cluster of the same size.
        has_single_node: Whether to include a single server of this version.
    """

    minio: Path | None
    garage: Path | None
    baseline: Path | None
    has_single_node: bool


def throughput_workloads(
    client_counts: Sequence[int], only: re.Pattern[str] | None
) -> list[Workload]:
    """Return a PUT and a GET workload for each object size and client count, filtered by name."""
    found: list[Workload] = [
        kind(size, connection_count=count)
        for count in dict.fromkeys(client_counts)
        for kind in (PutObjects, GetObjects)
        for size in SIZES_BYTES
    ]
    return [workload for workload in found if only is None or only.search(workload.name)]


def measure_throughput(
    members: BenchCluster,
    peers: Peers,
    workloads: Sequence[Workload],
    folder: Path,
    options: Options,
    log: Callable[[str], None],
) -> tuple[list[Summary], list[Ratio]]:
    """Run the workloads, and return the summaries and the throughput ratios to other stores.

    Args:
        members: The nodes of the cluster.
        folder: The directory for the data of the other stores.
        options: The number and duration of the rounds.
        log: Receives progress messages.

    Raises:
        EndpointError: A store could not be started.
        LoadError: A request failed.
    """
    members.await_caught_up()
    with ExitStack() as stack:
        stores = [_open_store(members.endpoint(), members.pids())]
        if peers.has_single_node:
            endpoint, pid = stack.enter_context(local_rucket(folder))
            stores.append(_open_store(replace(endpoint, name=SINGLE_NODE), [pid]))
        if peers.baseline is not None:
            log(f"starting {BASELINE}")
            count = len(members.targets)
            prefixes = [_executable_override(peers.baseline)] * count
            baseline = stack.enter_context(running_cluster(count, folder, None, prefixes))
            baseline.await_caught_up()
            stores.append(_open_store(replace(baseline.endpoint(), name=BASELINE), baseline.pids()))
        for name, program, running, node_count in (
            (MINIO, peers.minio, running_minio, DISTRIBUTED_NODE_COUNT),
            (GARAGE, peers.garage, running_garage, CLUSTER_NODE_COUNT),
        ):
            if program is not None:
                log(f"starting {name}")
                home = folder / name.partition(",")[0]
                peer = stack.enter_context(running(program, home, name, node_count))
                stores.append(_open_store(peer.endpoint, peer.pids))
        samples = measure(stores, workloads, options, log)
    return summarize_samples(samples, [each.store.name for each in stores])


def _executable_override(program: Path) -> tuple[str, ...]:
    """Return a command prefix that replaces the three words `python -m rucket` with `program`."""
    return "sh", "-c", 'shift 3 && exec "$0" "$@"', str(program.absolute())


def _open_store(endpoint: Endpoint, pids: Sequence[int]) -> StoreUnderTest:
    store = Store(endpoint)
    store.open()
    return StoreUnderTest(store, ProcessTree(*pids))


def summarize_samples(
    samples: Sequence[Sample], stores: Sequence[str]
) -> tuple[list[Summary], list[Ratio]]:
    """Summarize the samples by workload and store, and compare the first store with the rest."""
    summaries, ratios = [], []
    for _, same_workload in groupby(samples, key=lambda sample: sample.workload):
        found = sorted(same_workload, key=lambda sample: sample.round_index)
        target, *peers = ([sample for sample in found if sample.store == store] for store in stores)
        summaries += [summarize(each) for each in (target, *peers)]
        ratios += [compare(target, each) for each in peers]
    return summaries, ratios
