"""Selects the checks for a deployment, and runs them in phases."""

from __future__ import annotations

import gc
import math
import time
from dataclasses import dataclass, field
from functools import partial
from itertools import permutations
from typing import TYPE_CHECKING

from rucket_platform.command_line import interrupts_deferred
from rucket_platform.s3model.means import Means
from rucket_platform.verify import node_checks
from rucket_platform.verify.certificate_checks import check_certificate
from rucket_platform.verify.client_checks import check_retries, check_sdk_checksums
from rucket_platform.verify.declared_checks import DeclaredChecks
from rucket_platform.verify.guarantees.grading import PATIENCE_S, Grading, GuaranteeChecks
from rucket_platform.verify.guarantees.trials import Permit
from rucket_platform.verify.kit_checks import Suite, check_conformance, check_load
from rucket_platform.verify.replication_checks import Direction
from rucket_platform.verify.requirements import Requirements
from rucket_platform.verify.results import Area, Check, Evidence, Result, Status
from rucket_platform.verify.runner import Runner
from rucket_platform.verify.s3_checks import Limits, S3Checks
from rucket_platform.verify.scratch import Scratch
from rucket_platform.verify.time_limits import time_limits
lazy from rucket_platform.verify.health_checks import health_checks

if TYPE_CHECKING:
    from collections.abc import Callable, Iterator

    from rucket_platform.clients.connection import Connection
    from rucket_platform.tools.progress import Progress
    from rucket_platform.verify.subject import Subject

# An unresponsive store is unlikely to recover during the cleanup.
_SILENT_CLEANUP_IDLE_S = 10
# The model keeps every response, so frequent collections would find almost nothing.
_COLLECTOR_THRESHOLD = 50_000


@dataclass(frozen=True, slots=True)
class Options:
    """The settings of a run. With `suite`, s3-tests runs last and has no time limit.

    Attributes:
        timeout_s: The time limit. Without it, every check runs to its end.
        bucket: An existing bucket, in which the run uses only a new prefix below `prefix`.
        permits: What the checks of the guarantees may create on a store that is not a stack.
    """

    timeout_s: float | None = None
    load_s: int = 10
    certificate_days: int = 21
    suite: Suite | None = None
    bucket: str = ""
    prefix: str = ""
    requirements: Requirements = field(default_factory=Requirements)
    stops_at_failure: bool = False
    shrink_s: int = 15
    means: Means = field(default_factory=Means)
    permits: frozenset[Permit] = frozenset()


class Verification:
    """One run of all checks.

    Attributes:
        unselected: The checks that the user has excluded.

    Raises:
        TargetError: The requirements name a check that does not exist.
    """

    def __init__(self, subject: Subject, options: Options, progress: Progress) -> None:
        self._subject = subject
        self._options = options
        self._progress = progress
        requirements = options.requirements
        self._times = times = time_limits(options.timeout_s, options.load_s)
        self._runner = runner = Runner(
            requirements, stops_at_failure=options.stops_at_failure, limit_s=times.overall_s
        )
        self._scratch = Scratch(
            subject, runner.stopping, requirements, options.bucket, options.prefix, runner.watchdog
        )
        limits = Limits(
            runner.remaining_s, options.shrink_s, options.stops_at_failure, times.margin_s
        )
        self._s3 = [
            S3Checks(one, self._scratch, progress, limits, options.means) for one in subject.regions
        ]
        self._access = [[check] for check in self._access_checks()]
        # Every bucket of a replicating stack must be created and deleted in every region.
        protected = self._s3[:1] if subject.replicates else self._s3
        self._protections = [[check] for s3 in protected for check in s3.protection_checks()]
        self._behavior = self._behavior_checks()
        self._loads = [[check] for check in self._load_checks()]
        self._delayed = [[s3.last_check()] for s3 in self._s3]
        self._guarantees = [[check] for check in self._guarantee_checks()]
        self._suites = [list(self._suite_checks())]
        retries = partial(check_retries, subject, self._scratch)
        self._retries = Check(Area.ACCESS, "", "Retries", retries)
        sequences = (
            *self._access,
            *self._protections,
            *self._behavior,
            *self._loads,
            *self._delayed,
            *self._guarantees,
        )
        sequences += (*self._suites, [self._retries])
        checks = [check for sequence in sequences for check in sequence]
        requirements.validate(checks)
        self.unselected = [check for check in checks if not requirements.selects(check)]
        self.is_interrupted = False

    def run(
        self, started_s: float, before_cleanup: Callable[[list[Result]], None] = lambda _: None
    ) -> list[Result]:
        """Run the checks and clean up, even after Ctrl-C. The limit counts from `started_s`."""
        runner, scratch = self._runner, self._scratch
        names = f"temporary names start with {scratch.existing or scratch.prefix}"
        # After `kill -9`, this line may be the only record of the names.
        self._progress.log(names)
        cleanup = partial(Result, Area.CLEANUP, "", "Temporary data")
        thresholds = gc.get_threshold()
        gc.set_threshold(_COLLECTOR_THRESHOLD)
        try:
            try:
                self._run_phases(started_s + self._times.checks_s)
                self.is_interrupted = runner.stopping.is_set()
                text = f"This report was saved before the cleanup. All {names}."
                with interrupts_deferred():
                    before_cleanup([*runner.results, cleanup(Evidence(text, Status.UNCHECKED))])
            finally:
                with interrupts_deferred():
                    cleanup_s = time.monotonic()
                    evidence = self._clean_up()
                    runner.results.append(cleanup(evidence, time.monotonic() - cleanup_s))
        except KeyboardInterrupt:
            self.is_interrupted = True
            evidence = Evidence("The run was interrupted.", Status.UNCHECKED)
            runner.results.append(Result(Area.CLEANUP, "", "End of the run", evidence))
        finally:
            gc.set_threshold(*thresholds)
        return runner.results

    def _clean_up(self) -> Evidence:
        runner, idle_s = self._runner, self._times.cleanup_idle_s
        unresponsive = runner.watchdog.unresponsive_endpoints()
        runner.stop(self._times.stop_s)
        for s3 in self._s3:
            s3.close()
        for region in (*self._subject.regions, *self._subject.further_sites):
            region.responding.sort(key=unresponsive.__contains__)
        if runner.silence:
            idle_s = min(idle_s, _SILENT_CLEANUP_IDLE_S)
        with self._progress.step("cleaning up", typical_duration="seconds"):
            return self._scratch.remove_all(idle_s)

    def _run_phases(self, deadline_s: float) -> None:
        options, runner, requirements = self._options, self._runner, self._options.requirements
        times = self._times

        def selected(sequences: list[list[Check]]) -> list[list[Check]]:
            return [list(filter(requirements.selects, checks)) for checks in sequences]

        def run(
            title: str, usual: str, sequences: list[list[Check]], limit_s: float = math.inf
        ) -> None:
            sequences, timeout_s = selected(sequences), min(limit_s, deadline_s - time.monotonic())
            if not (runner.is_active and any(sequences)):
                runner.run(sequences, timeout_s)
                return
            with self._progress.step(title, typical_duration=usual, keep_detail=True) as show:
                runner.run(sequences, timeout_s, show)

        run("checking access", "seconds", self._access, times.access_s)
        # The brief retentions then end during the other checks, and do not delay the cleanup.
        started_s = time.monotonic()
        limit_s = times.protection_s if any(selected(self._behavior)) else times.model_s
        run("checking protections", "under a minute", self._protections, limit_s)
        limit_s = min(times.behavior_s, times.model_s - (time.monotonic() - started_s))
        run("checking behavior", "about a minute", self._behavior, limit_s)
        run("running a light load", f"{options.load_s + 5} s", self._loads)
        run("reading the earlier objects again", "seconds", self._delayed)
        # The other checks would disturb these races, and must not lose time to them.
        run("grading the guarantees", "10 to 30 s", self._guarantees)
        if any(suites := selected(self._suites)):
            with self._progress.step("running s3-tests", typical_duration="5 to 10 minutes"):
                runner.run(suites, None, is_watched=False)
        runner.run([[self._retries]], None, is_watched=False)
        if runner.is_active and (warning := requirements.review(runner.results, self.unselected)):
            runner.results.append(Result(Area.BEHAVIOR, "", "Requirements file", warning))

    def _behavior_checks(self) -> list[list[Check]]:
        """Return sequences of checks. The sequences run concurrently."""
        sequences = [[check] for s3 in self._s3 for check in s3.checks()]
        for region in self._subject.regions:
            run = partial(check_sdk_checksums, region, self._scratch)
            check = partial(Check, Area.BEHAVIOR, region.name, is_optional=not region.name)
            sequences.append([check("SDK checksums", run)])
        return sequences + [[check] for check in self._durability_checks()]

    def _load_checks(self) -> Iterator[Check]:
        stopping, duration_s = self._runner.stopping, self._options.load_s
        for region in self._subject.regions:
            run = partial(check_load, region, self._scratch, stopping, duration_s)
            yield Check(Area.LOAD, region.name, "Mixed load", run)

    def _guarantee_checks(self) -> list[Check]:
        options = self._options
        # Skipping the protections is how a user keeps public buckets and locks out of a stack.
        is_free = self._subject.is_stack and not options.requirements.skips(Area.PROTECTION)
        grading = Grading(
            frozenset(Permit) if is_free else options.permits,
            max(self._times.convergence_s, options.means.propagation_s),
            options.means.propagation_s or PATIENCE_S,
        )
        return GuaranteeChecks(self._subject, self._scratch, grading).checks

    def _suite_checks(self) -> Iterator[Check]:
        subject, suite = self._subject, self._options.suite
        if suite is not None:
            for region in subject.regions[:1] if subject.replicates else subject.regions:
                run = partial(
                    check_conformance, region, self._scratch, self._runner.stopping, suite
                )
                yield Check(Area.CONFORMANCE, region.name, "s3-tests", run)

    def _access_checks(self) -> Iterator[Check]:
        def certificate(region: str, owner: str, connection: Connection) -> Check:
            run = partial(check_certificate, connection, self._options.certificate_days)
            return Check(Area.CERTIFICATES, region, f"Certificate of {owner}", run)

        for region in (*self._subject.regions, *self._subject.further_sites):
            if region.pods is not None or not self._subject.is_stack:
                run = partial(node_checks.check_endpoint, region, self._scratch)
                yield Check(Area.ACCESS, region.name, "Endpoint", run)
                yield certificate(region.name, "the endpoint", region.target.connection())
            for name, url in region.nodes.items():
                if region.pods is not None:
                    yield Check(
                        Area.NODES, region.name, name, partial(node_checks.check_pod, region, name)
                    )
                    continue
                run = partial(node_checks.check_node, region, name, self._scratch)
                yield Check(Area.NODES, region.name, name, run, Status.FAILED)
                yield certificate(region.name, name, region.target.connection(endpoint=url))
        for connection in self._subject.load_balancers:
            run = partial(node_checks.check_load_balancer, connection, self._scratch)
            yield Check(Area.ACCESS, "", f"Load balancer {connection.endpoint}", run, Status.FAILED)
            yield certificate("", connection.endpoint, connection)

    def _durability_checks(self) -> Iterator[Check]:
        subject, scratch, runner = self._subject, self._scratch, self._runner
        timeout_s = self._times.convergence_s
        pairs = list(permutations(subject.regions, 2)) if subject.replicates else []
        for region in subject.regions if subject.is_stack else ():
            check = partial(Check, Area.REDUNDANCY, region.name)
            if len(region.nodes) == 1:
                yield check(
                    "Stored data",
                    partial(node_checks.describe_single_server, replicates=bool(pairs)),
                )
                continue
            yield check(
                "Stored data", partial(node_checks.check_stored_data, region, runner, timeout_s)
            )
            yield check(
                "New data", partial(node_checks.check_new_data, region, scratch, runner, timeout_s)
            )
        for source, destination in pairs:
            direction = Direction(source, destination, scratch, runner, timeout_s)
            check = partial(Check, Area.REPLICATION, source.name)
            yield check(f"Backlog for {destination.name}", direction.check_backlog)
            yield check(f"Delivery to {destination.name}", direction.check_delivery)
        yield from DeclaredChecks(subject, scratch, runner, timeout_s).checks()
        if subject.is_stack:
            yield from health_checks(subject, runner, timeout_s)
