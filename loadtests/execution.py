"""Runs a load test or a rate search against a target. Imports Locust."""

from __future__ import annotations

import os
import platform
from contextlib import ExitStack, contextmanager
from dataclasses import dataclass, replace
from datetime import UTC, datetime
from typing import TYPE_CHECKING

from loadtests.bucket import run_bucket
from loadtests.manifest.entries import FORMAT_VERSION, Header
from loadtests.outcome import FIXED_RATE, Outcome
from loadtests.plan import READ_BACK_S_DEFAULT, Plan
from loadtests.rate_search import Trial
from loadtests.recording import NOT_SENT, merged
from loadtests.samples import Sampler
from loadtests.shapes import Knee, ShapeName, make_shape
from loadtests.swarm import running_swarm
from loadtests.thresholds import PERCENTILES, check_thresholds, with_defaults
from loadtests.verdict import generator_bottleneck
from rucket_platform.reports.page import format_cell
from rucket_platform.targets.reachability import connection_problem

if TYPE_CHECKING:
    from collections.abc import Callable, Iterator

    from loadtests.bucket import RunBucket
    from loadtests.manifest.entries import ManifestWriter
    from loadtests.rate_search import RateSearch
    from loadtests.recording import Recording
    from loadtests.shapes import Shape
    from loadtests.swarm import Swarm
    from loadtests.thresholds import Limits
    from loadtests.worker_processes import Placement
    from loadtests.workload import Workload
    from rucket_platform.targets.target import Target
    from rucket_platform.tools.progress import Progress

UNLIMITED_RATE = 1e7


@dataclass(frozen=True, slots=True)
class LoadTest:
    """The definition of a run. In a search, `duration_s` applies to each step or trial."""

    name: str
    workload: Workload
    placement: Placement
    thresholds: dict[str, Limits]
    concurrency: int
    duration_s: int
    timeout_s: float = 30.0
    shape: ShapeName = ShapeName.STEADY
    rate: float | None = None
    search: RateSearch | None = None
    has_retries: bool = False
    read_back_s: float = READ_BACK_S_DEFAULT

    @property
    def rate_max(self) -> float | None:
        """The requests per second that no phase may exceed, or None without a limit."""
        rate = self.search.rate_max if self.search else self.rate
        return rate if rate and rate < UNLIMITED_RATE else None

    def settings(self) -> dict[str, str]:
        """Describe everything that must be equal for two runs to be comparable."""
        load = f"{self.shape.value}, {self.duration_s} s"
        if self.search:
            load = f"search for a {self.search.target}, {self.duration_s} s per trial"
        elif self.rate:
            load += f", {self.rate:,g} {FIXED_RATE}"
        load += ", with retries" * self.has_retries
        counts = {"concurrency": str(self.concurrency), "workers": str(self.placement.count)}
        return {"load": load, **counts, **self.workload.settings()}


@dataclass(slots=True)
class PreparedRun:
    """A test whose workers are running, and whose objects are preloaded."""

    test: LoadTest
    target: Target
    bucket: RunBucket
    swarm: Swarm
    preload: Recording
    workers: ExitStack

    def measure(self, shape: Shape, rate: float | None, show: Callable[[str], None]) -> Outcome:
        """Generate load. A run can have several measurements."""
        test, target = self.test, self.target
        started = datetime.now(UTC).isoformat(timespec="seconds")
        sampler = Sampler(target.pids, target.metrics)
        sampler.start()
        try:
            result = self.swarm.measure(shape, rate, show)
        finally:
            sampler.stop()
        machine = f"{platform.platform()}, {os.cpu_count()} cores"
        return Outcome(
            target=target.name,
            profile=test.name,
            shape="rate search" if test.search else test.shape.value,
            started=started,
            duration_s=result.duration_s,
            warm_up_s=shape.warm_up_s,
            worker_count=test.placement.count,
            machine=", ".join(test.placement.hosts) or machine,
            recording=result.recording,
            samples=sampler.samples(result.start_s, result.duration_s),
            users=tuple(result.users),
            steps=tuple(shape.steps) if isinstance(shape, Knee) else (),
            knee=shape.knee if isinstance(shape, Knee) else None,
            product=target.product,
            settings=test.settings(),
            required=test.workload.required_requests(),
        )

    def finish(
        self, outcome: Outcome, progress: Progress, manifest: ManifestWriter | None = None
    ) -> Outcome:
        """Read the objects back, stop the workers, and check the thresholds.

        If the run completes `manifest`, it keeps its objects.
        """
        test, target, bucket, swarm = self.test, self.target, self.bucket, self.swarm
        outcome.recording.add(self.preload)
        with progress.step("reading back", typical_duration="seconds"):
            outcome.recording.add(swarm.read_back())
        if manifest is not None:
            place = bucket.name, bucket.prefix, not test.workload.bucket
            manifest.begin(Header(FORMAT_VERSION, target.name, outcome.started, *place))
            manifest.add(swarm.entries())
            if manifest.entry_count and not swarm.problem:
                manifest.finish()
                bucket.is_kept = True
                progress.log(f"keeping s3://{bucket.name}/{bucket.prefix}")
        self.workers.close()
        gone = connection_problem(target, test.workload.bucket or None, bucket.prefix)
        outcome = replace(
            outcome, aborted=swarm.problem, wrong_features=bucket.wrong_features, gone=gone
        )
        return _checked(outcome, test)


@contextmanager
def prepared_run(
    test: LoadTest, target: Target, progress: Progress, on_leftovers: Callable[[str], None]
) -> Iterator[PreparedRun]:
    """Start the workers and preload. The cleanup follows the block. See also `run_bucket`.

    Raises:
        LoadTestError: The measurement could not start.
    """
    with (
        run_bucket(target.connection(), test.workload, progress, on_leftovers) as bucket,
        ExitStack() as stack,
    ):
        plan = Plan(
            workload=test.workload,
            endpoints=target.endpoints,
            s3_region=target.s3_region,
            bucket=bucket.name,
            prefix=bucket.prefix,
            concurrency=test.concurrency,
            timeout_s=test.timeout_s,
            authority=target.authority,
            worker_count=test.placement.count,
            has_retries=test.has_retries,
            read_back_s=test.read_back_s,
            addressing_style=target.addressing_style,
            rate_max=test.rate_max,
        )
        with progress.step("starting workers and preloading", typical_duration="seconds") as show:
            swarm = stack.enter_context(running_swarm(test.placement, target.accounts[0]))
            preload = swarm.preload(plan, show)
        yield PreparedRun(test, target, bucket, swarm, preload, stack)


@contextmanager
def executed(
    test: LoadTest,
    target: Target,
    progress: Progress,
    manifest: ManifestWriter | None = None,
    on_leftovers: Callable[[str], None] = lambda _: None,
) -> Iterator[Outcome]:
    """Preload, measure and read back. The cleanup follows the block, which saves the outcome.

    Raises:
        LoadTestError: The measurement could not start.
    """
    with prepared_run(test, target, progress, on_leftovers) as run:
        if test.search:
            outcome = _search(run, test.search, progress)
        else:
            outcome = _measure(run, test.rate, progress)
        yield run.finish(outcome, progress, manifest)


def _measure(run: PreparedRun, rate: float | None, progress: Progress) -> Outcome:
    test = run.test
    shape = make_shape(test.shape, test.concurrency, test.duration_s)
    load = f"{rate:,g} per second" if rate else test.shape.value
    duration = "minutes" if isinstance(shape, Knee) else f"{shape.duration_s:.0f} s"
    title = f"{test.name}, {load}, on {run.target.name}"
    with progress.step(title, typical_duration=duration) as show:
        return run.measure(shape, rate, show)


def _search(run: PreparedRun, search: RateSearch, progress: Progress) -> Outcome:
    """Return the best trial. Wrong data or a stall ends the search, unlike mere errors."""
    best, swarm = None, run.swarm
    while True:
        rate = search.next_rate()
        assert rate is not None
        outcome = _checked(_measure(run, rate, progress), run.test)
        total = merged(outcome.operations().values())
        fatal = [swarm.problem] if swarm.problem else outcome.recording.wrong_bytes
        # A minimum throughput applies to the result, and would fail the first trials.
        missed = [c for c in outcome.checks if not c.kept and c.what != "throughput_min"]
        trial = Trial(
            rate,
            total.latency.count / max(outcome.measured_s, 1),
            total.waits.percentile_ms(PERCENTILES[search.percentile]),
            problem="; ".join(fatal[:1] or [*map(str, missed), *(total.errors if missed else ())]),
            is_overloaded=NOT_SENT in total.errors,
            is_generator_bound=bool(generator_bottleneck(outcome)),
        )
        latency = f"p{search.percentile} {format_cell(trial.latency_ms)} ms"
        progress.log(f"  failed: {trial.problem}" if trial.problem else f"  passed: {latency}")
        search = replace(search, trials=(*search.trials, trial))
        if fatal or outcome.has_stalled:
            return replace(outcome, search=search)
        if not trial.problem:
            best = outcome
        if search.next_rate() is None:
            return replace(best or outcome, search=search)


def _checked(outcome: Outcome, test: LoadTest) -> Outcome:
    operations, stall = outcome.operations(), outcome.longest_stall
    limits = with_defaults(test.thresholds, operations)
    stall_s = stall.duration_s if stall else None
    checks = check_thresholds(limits, operations, outcome.measured_s, stall_s)
    return replace(outcome, checks=tuple(checks))
