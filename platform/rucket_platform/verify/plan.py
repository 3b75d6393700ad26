"""Selects the checks for a deployment, and divides the time limit among them."""

from __future__ import annotations

import time
from dataclasses import dataclass
from functools import partial
from itertools import permutations
from typing import TYPE_CHECKING

from rucket_platform.command_line import interrupts_deferred
from rucket_platform.verify import node_checks
from rucket_platform.verify.certificate_checks import check_certificate
from rucket_platform.verify.kit_checks import Suite, check_conformance, check_load
from rucket_platform.verify.replication_checks import Direction
from rucket_platform.verify.results import Area, Evidence, Result, Status
from rucket_platform.verify.runner import Check, Runner
from rucket_platform.verify.s3_checks import S3Checks
from rucket_platform.verify.scratch import Scratch

if TYPE_CHECKING:
    from collections.abc import Iterator

    from rucket_platform.clients.connection import Connection
    from rucket_platform.tools.progress import Progress
    from rucket_platform.verify.subject import Subject

# Shares of the time limit. The remainder is for starting Python and writing the report.
READING_SHARE = 0.25
_ACCESS_SHARE = 0.12
_BEHAVIOR_SHARE = 0.35
_CONVERGENCE_SHARE = 1 / 6
_CHECKS_END_SHARE = 0.78
_STOP_SHARE = 0.03
_CLEANUP_SHARE = 0.13


@dataclass(frozen=True, slots=True)
class Options:
    """The settings of a run. With `suite`, s3-tests runs last and has no time limit."""

    timeout_s: float = 180
    load_s: int = 10
    certificate_days: int = 21
    suite: Suite | None = None


class Verification:
    """One run of all checks."""

    def __init__(self, subject: Subject, options: Options, progress: Progress) -> None:
        self._subject = subject
        self._options = options
        self._progress = progress
        self._runner = Runner()
        self._scratch = Scratch(subject, self._runner.stopping)
        self.is_interrupted = False

    def run(self, started_s: float) -> list[Result]:
        """Run the checks and clean up, even after Ctrl-C. The limit counts from `started_s`."""
        runner, limit_s = self._runner, self._options.timeout_s
        # After `kill -9`, this line is the only record of the names.
        self._progress.log(f"temporary names start with {self._scratch.prefix}")
        try:
            try:
                self._run_phases(started_s + _CHECKS_END_SHARE * limit_s)
                self.is_interrupted = runner.stopping.is_set()
            finally:
                with interrupts_deferred():
                    cleanup_s = time.monotonic()
                    runner.stop(_STOP_SHARE * limit_s)
                    evidence = self._scratch.remove_all(_CLEANUP_SHARE * limit_s)
                    duration_s = time.monotonic() - cleanup_s
                    runner.results.append(
                        Result(Area.CLEANUP, "", "Temporary data", evidence, duration_s)
                    )
        except KeyboardInterrupt:
            self.is_interrupted = True
            evidence = Evidence("The run was interrupted.", Status.UNCHECKED)
            runner.results.append(Result(Area.CLEANUP, "", "End of the run", evidence))
        return runner.results

    def _run_phases(self, deadline_s: float) -> None:
        subject, options, stopping = self._subject, self._options, self._runner.stopping

        def run(title: str, sequences: list[list[Check]], share: float) -> None:
            if not stopping.is_set():
                self._progress.log(title)
            self._runner.run(
                sequences, min(share * options.timeout_s, deadline_s - time.monotonic())
            )

        run("checking access", [[check] for check in self._access_checks()], _ACCESS_SHARE)
        behavior = [
            S3Checks(one, self._scratch, self._progress).checks() for one in subject.regions
        ]
        behavior += [[check] for check in self._durability_checks()]
        run("checking behavior", behavior, _BEHAVIOR_SHARE)
        load = partial(
            check_load, scratch=self._scratch, stopping=stopping, duration_s=options.load_s
        )
        loads = [
            [Check(Area.LOAD, one.name, "Mixed load", partial(load, one))]
            for one in subject.regions
        ]
        run(f"running a light load for {options.load_s} s", loads, 1)
        if options.suite is not None:
            test = partial(
                check_conformance, scratch=self._scratch, stopping=stopping, suite=options.suite
            )
            regions = subject.regions[:1] if subject.replicates else subject.regions
            checks = [
                Check(Area.CONFORMANCE, one.name, "s3-tests", partial(test, one)) for one in regions
            ]
            with self._progress.step("running s3-tests", typical_duration="5 to 10 minutes"):
                self._runner.run([checks], None)

    def _access_checks(self) -> Iterator[Check]:
        def certificate(region: str, owner: str, connection: Connection) -> Check:
            run = partial(check_certificate, connection, self._options.certificate_days)
            return Check(Area.CERTIFICATES, region, f"Certificate of {owner}", run)

        for region in self._subject.regions:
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
        timeout_s = _CONVERGENCE_SHARE * self._options.timeout_s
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
