"""Runs workloads against several stores, rotating the order of the stores in each round."""

import argparse
import gc
import re
import time
from collections.abc import Iterator, Sequence
from contextlib import contextmanager
from dataclasses import dataclass
from typing import Protocol, Self

import psutil

from loadtests.bench.clients.endpoints import EndpointError
from loadtests.bench.clients.store import Store
from loadtests.bench.hardware.processes import ProcessTree
from loadtests.bench.program import log
from loadtests.bench.reporting.figures import Sample
from loadtests.bench.units import number_between
from loadtests.bench.workloads.basic_workloads import Workload, pass_request_count

ROUNDS_MIN_PUBLISHED = 5
ROUNDS_MAX = 50
WARM_UP_PASSES = 3
"""A gateway caches a response from the third read of its object."""

SECONDS_MAX = 120.0


class StoreUnderTest(Protocol):
    """A `Deployment`, or a store that the benchmark did not start."""

    @property
    def store(self) -> Store:
        """The bucket to use."""

    @property
    def processes(self) -> ProcessTree | None:
        """The processes whose CPU time is measured, if they are known."""


@dataclass(frozen=True, slots=True)
class Rounds:
    """How often and for how long each store runs each workload.

    Attributes:
        warm_up_passes: How often each store serves `pass_request_count` requests before
            the first round. A warm-up by time would leave the caches of a slow machine half empty.
    """

    count: int
    seconds: float
    warm_up_s: float
    warms_up_once: bool = False
    warm_up_passes: int = WARM_UP_PASSES

    def add_arguments(self, parser: argparse.ArgumentParser) -> None:
        """Add the flags that override these defaults."""
        duration = number_between(float, 0.001, SECONDS_MAX)
        for flag, kind, text, default in (
            ("--rounds", number_between(int, 1, ROUNDS_MAX), "number of rounds", self.count),
            ("--seconds", duration, "duration of each run", self.seconds),
            ("--warm-up", duration, "seconds of warm-up before each run", self.warm_up_s),
        ):
            parser.add_argument(flag, type=kind, metavar="N", help=f"{text} (default: {default:g})")
        parser.add_argument(
            "--warm-up-once", action="store_true", help="warm up only in the first round"
        )
        parser.add_argument(
            "--warm-up-passes",
            type=number_between(int, 0, ROUNDS_MAX),
            metavar="N",
            help="how often a GET workload reads its objects before the first round "
            f"(default: {self.warm_up_passes}, or 0 with --warm-up)",
        )

    def overridden(self, options: argparse.Namespace) -> Self:
        """Apply the flags of `add_arguments`."""
        passes = 0 if options.warm_up else self.warm_up_passes
        return type(self)(
            options.rounds or self.count,
            options.seconds or self.seconds,
            options.warm_up or self.warm_up_s,
            options.warm_up_once,
            passes if options.warm_up_passes is None else options.warm_up_passes,
        )


def select(
    workloads: Sequence[Workload], pattern: re.Pattern[str] | None, flag: str
) -> list[Workload]:
    """Return the workloads whose names match the pattern that was given with `flag`.

    Raises:
        EndpointError: No workload matches.
    """
    chosen = [each for each in workloads if pattern is None or pattern.search(each.name)]
    if not chosen:
        raise EndpointError(f"{flag} matches no workload. Try a name like '{workloads[0].name}'.")
    return chosen


def run_rounds(
    targets: Sequence[StoreUnderTest], workloads: Sequence[Workload], rounds: Rounds
) -> list[Sample]:
    """Run all workloads, and return the samples in the order in which they were taken.

    Raises:
        LoadError: A request failed or returned wrong data. This invalidates all results.
    """
    samples = []
    for workload in workloads:
        log(workload.name)
        for target in targets:
            workload.prepare(target.store)
        for target in targets if rounds.warm_up_passes else ():
            _fill_caches(target.store, workload, rounds)
        for round_index in range(rounds.count):
            for target in rotated(targets, round_index):
                if rounds.warm_up_s and not (round_index and rounds.warms_up_once):
                    workload.stage(target.store).run(rounds.warm_up_s)
                samples.append(_sample(target, workload, round_index, rounds.seconds))
    return samples


def rotated[T](stores: Sequence[T], round_index: int) -> list[T]:
    """Return the stores in the order for a round, so that no store always runs first."""
    first = round_index % len(stores)
    return [*stores[first:], *stores[:first]]


def _fill_caches(store: Store, workload: Workload, rounds: Rounds) -> None:
    remaining, seconds = rounds.warm_up_passes * pass_request_count(workload), rounds.seconds
    while remaining > 0:
        measured = workload.stage(store).run(seconds)
        count = max(1, sum(map(len, measured.latencies_s.values())))
        remaining -= count
        # Each run starts with the first object again, so short runs would never reach the last.
        seconds = min(max(rounds.seconds, measured.elapsed_s * remaining / count), SECONDS_MAX)


def _sample(target: StoreUnderTest, workload: Workload, round_index: int, seconds: float) -> Sample:
    store, processes = target.store, target.processes
    staged = workload.stage(store)
    with _gc_disabled():
        server_before = processes.cpu_s() if processes else 0.0
        loopback_before, client_before = _loopback_bytes(), time.process_time()
        measured = staged.run(seconds)
        client_cpu_s = time.process_time() - client_before
        loopback_bytes = _loopback_bytes() - loopback_before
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
        loopback_bytes=loopback_bytes,
    )


def _loopback_bytes() -> int:
    return psutil.net_io_counters(pernic=True)["lo"].bytes_sent


@contextmanager
def _gc_disabled() -> Iterator[None]:
    """Prevent Python's garbage collection pauses from inflating the measured latencies."""
    gc.disable()
    try:
        yield
    finally:
        gc.enable()
