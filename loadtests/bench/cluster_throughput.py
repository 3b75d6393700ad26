"""Compares the throughput of a cluster, a single node and a multi-drive MinIO server."""

from collections.abc import Callable, Sequence
from contextlib import ExitStack
from dataclasses import replace
from itertools import groupby
from pathlib import Path

from loadtests.bench.arguments import parse_options
from loadtests.bench.cluster_members import Members
from loadtests.bench.figures import Ratio, Sample, Summary, compare, summarize
from loadtests.bench.processes import ProcessTree, own_rucket
from loadtests.bench.regions_minio import minio_server
from loadtests.bench.runner import Contestant, measure
from loadtests.bench.store import Store
from loadtests.bench.workloads import GetObjects, PutObjects, Workload

SIZES_BYTES = (1024, 64 * 1024, 1024 * 1024)
WORKLOADS: tuple[Workload, ...] = (*map(PutObjects, SIZES_BYTES), *map(GetObjects, SIZES_BYTES))
DRIVE_COUNT = 4


def measure_throughput(
    members: Members,
    minio: Path | None,
    folder: Path,
    round_count: int,
    seconds: float,
    say: Callable[[str], None],
) -> tuple[list[Summary], list[Ratio]]:
    """Run all workloads, and return the summaries and the cluster's ratio to each other store.

    Args:
        members: The nodes of the cluster.
        minio: The path of the MinIO binary, if available.
        folder: The directory for the data of the other stores.
        round_count: The number of rounds per workload.
        seconds: The duration of each round.
        say: Receives progress messages.

    Raises:
        EndpointError: A store could not be started.
        LoadError: A request failed.
    """
    members.await_caught_up()
    with ExitStack() as stack:
        region = ProcessTree(*(pid for target in members.targets for pid in target.pids))
        contestants = [Contestant(_opened(Store(members.endpoint())), region)]
        endpoint, pid = stack.enter_context(own_rucket(folder))
        alone = _opened(Store(replace(endpoint, name="one node")))
        contestants.append(Contestant(alone, ProcessTree(pid)))
        if minio is not None:
            server = stack.enter_context(minio_server(folder / "minio", minio, DRIVE_COUNT))
            peer = _opened(Store(replace(server.endpoint, name=f"MinIO with {DRIVE_COUNT} drives")))
            contestants.append(Contestant(peer, ProcessTree(server.pid)))
        options = parse_options(["--rounds", str(round_count), "--seconds", str(seconds)])
        samples = measure(contestants, WORKLOADS, options, say)
    return bring_together(samples, [contestant.store.name for contestant in contestants])


def _opened(store: Store) -> Store:
    store.open()
    return store


def bring_together(
    samples: Sequence[Sample], stores: Sequence[str]
) -> tuple[list[Summary], list[Ratio]]:
    """Summarize the samples by workload and store, and compare the first store with the rest."""
    summaries, ratios = [], []
    for _, same_workload in groupby(samples, key=lambda sample: sample.workload):
        found = sorted(same_workload, key=lambda sample: sample.round_index)
        own, *others = ([sample for sample in found if sample.store == store] for store in stores)
        summaries += [summarize(each) for each in (own, *others)]
        ratios += [compare(own, each) for each in others]
    return summaries, ratios
