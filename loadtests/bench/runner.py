"""Runs the workloads against all stores, rotating the order of the stores in each round."""

import gc
import time
from collections.abc import Callable, Iterator, Sequence
from contextlib import contextmanager
from dataclasses import dataclass

from loadtests.bench.arguments import Options
from loadtests.bench.boto3_workloads import Boto3Requests
from loadtests.bench.figures import Sample
from loadtests.bench.listing_workloads import ListPages, Page
from loadtests.bench.processes import ProcessTree
from loadtests.bench.store import Store
from loadtests.bench.workloads import (
    MIB,
    ChunkedPuts,
    DeleteObjects,
    GetObjects,
    Mixed,
    MultipartUploads,
    PutObjects,
    Workload,
)

LARGE_SIZE_BYTES = 64 * MIB
WARP_BATCH_COUNT = 100
BOTO3_METHODS = ("PUT", "GET", "HEAD", "DELETE")


@dataclass(frozen=True, slots=True)
class StoreUnderTest:
    """A store under test and, if known, the processes whose CPU time is measured."""

    store: Store
    processes: ProcessTree | None


def workloads(options: Options) -> list[Workload]:
    """Return the workloads selected by the options, in report order."""
    found: list[Workload] = [
        Boto3Requests(method, size) for size in options.sizes_bytes for method in BOTO3_METHODS
    ]
    found += [PutObjects(size) for size in options.sizes_bytes]
    found += [GetObjects(size) for size in options.sizes_bytes]
    found += [
        GetObjects(1024, "HEAD"),
        DeleteObjects(options.deleted_count),
        ChunkedPuts(MIB),
        DeleteObjects(2_000 if options.quick else 10_000, batch_count=WARP_BATCH_COUNT),
        Mixed(),
        GetObjects(LARGE_SIZE_BYTES),
        MultipartUploads(),
    ]
    found += [ListPages(count, page) for count in options.listed_counts for page in Page]
    only = options.only
    return [workload for workload in found if only is None or only.search(workload.name)]


def measure(
    targets: Sequence[StoreUnderTest],
    chosen: Sequence[Workload],
    options: Options,
    progress: Callable[[str], None],
) -> list[Sample]:
    """Run all workloads, and return the samples ordered by workload, round and store.

    Raises:
        LoadError: A request failed or returned wrong data. This invalidates all results.
    """
    samples = []
    for workload in chosen:
        for target in targets:
            progress(f"{workload.name}: preparing {target.store.name}")
            workload.prepare(target.store)
        for round_index in range(options.round_count):
            rotation = round_index % len(targets)
            for target in [*targets[rotation:], *targets[:rotation]]:
                name = target.store.name
                progress(f"{workload.name}: round {round_index + 1}, {name}")
                samples.append(_sample(target, workload, round_index, options))
    return samples


def _sample(
    target: StoreUnderTest, workload: Workload, round_index: int, options: Options
) -> Sample:
    store, processes = target.store, target.processes
    workload.stage(store).run(options.warm_up_s)
    staged = workload.stage(store)
    server_before = processes.cpu_s() if processes else 0.0
    client_before = time.process_time()
    with _gc_disabled():
        measured = staged.run(options.seconds)
    client_cpu_s = time.process_time() - client_before
    server_cpu_s = processes.cpu_s() - server_before if processes else None
    pss_bytes = processes.pss_bytes() if processes else None
    staged.verify()
    return Sample(
        store=store.name,
        workload=workload.name,
        round_index=round_index,
        latencies_s=tuple(time for times in measured.latencies_s.values() for time in times),
        bytes_moved=measured.bytes_moved,
        elapsed_s=measured.elapsed_s,
        client_cpu_s=client_cpu_s,
        server_cpu_s=server_cpu_s,
        server_pss_bytes=pss_bytes,
    )


@contextmanager
def _gc_disabled() -> Iterator[None]:
    """Prevent Python's garbage collection pauses from inflating the measured latencies."""
    gc.collect()
    gc.disable()
    try:
        yield
    finally:
        gc.enable()
