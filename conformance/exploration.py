"""Explores a store with random programs, and compares every response with the model of S3."""

from __future__ import annotations

import json
import math
import secrets
import threading
import time
from contextlib import ExitStack, closing, suppress
from datetime import UTC, datetime
from functools import partial
from importlib.util import find_spec
from pathlib import Path
from typing import TYPE_CHECKING, Any

from botocore.exceptions import BotoCoreError, ClientError
from rich.console import Console

from conformance.errors import SuiteError
from rucket_platform.clients.retries import Cause, Retries, cause_of
from rucket_platform.clients.s3 import bucket_location, retrying_client
from rucket_platform.command_line import ExitCode, interrupts_deferred, positive_int
from rucket_platform.errors import TargetError
from rucket_platform.reports.content import (
    Case,
    Facts,
    Items,
    Outcome,
    Report,
    Section,
    Table,
    Verdict,
)
from rucket_platform.reports.folder import check_folder, write_folder
from rucket_platform.reports.junit import junit_xml
from rucket_platform.reports.page import html
from rucket_platform.s3model.campaign import Campaign
from rucket_platform.s3model.campaign import Outcome as Findings
from rucket_platform.s3model.client import Client, Stopped
from rucket_platform.s3model.guards import COMPLIANCE_S
from rucket_platform.s3model.model.rules import RULES
from rucket_platform.s3model.model.state import Bucket
from rucket_platform.s3model.protections import PROTECTIONS, RETENTION_EXPIRY, SECOND_ACCOUNT
from rucket_platform.s3model.random_programs import random_program, random_protected_program
from rucket_platform.s3model.scripts import file_name, script
from rucket_platform.s3model.selection import FEATURES
from rucket_platform.s3model.steps import Needs
from rucket_platform.targets.cleanup import (
    creating_bucket,
    remove_bucket,
    remove_prefix,
    remove_protected_bucket,
)
from rucket_platform.targets.selection import add_options, selected_target
from rucket_platform.targets.versioning import enable_versioning
from rucket_platform.tools.progress import Progress
from rucket_platform.verify.existing_bucket import ExistingBucket
from rucket_platform.verify.protection_options import add_protection_options, means_of
from rucket_platform.verify.requirements import Requirements, read_requirements
from rucket_platform.verify.results import CheckEnded, Status

if TYPE_CHECKING:
    import argparse
    from collections.abc import Sequence

    from rucket_platform.s3model.means import Means
    from rucket_platform.s3model.steps import Program
    from rucket_platform.targets.target import Target

_PROGRAMS_PER_ROUND = 16
_PROGRAM_LENGTH = 60


def add_command(parser: argparse.ArgumentParser) -> None:
    """Add the options of `explore`."""
    parser.set_defaults(run=_explore)
    add = parser.add_argument
    add(
        "--duration-s",
        metavar="N",
        type=positive_int,
        default=60,
        help="how long to start new rounds of random sequences (default: %(default)s)",
    )
    add("--seed", metavar="N", type=int, help="seed of the first sequence (default: random)")
    add("--random-only", action="store_true", help="omit the fixed sequences of `verify`")
    add(
        "--shrink-s",
        metavar="N",
        type=int,
        default=10,
        help="time limit for shrinking each difference (default: %(default)s)",
    )
    add("--bucket", metavar="NAME", help="existing bucket, in which the run uses only a new prefix")
    add(
        "--requirements",
        metavar="FILE",
        type=Path,
        help="the requirements file of `verify`, whose accepted differences do not fail the run",
    )
    add("--report", metavar="DIR", type=Path, default=Path("dist/exploration"))
    add_protection_options(parser)
    add_options(parser)


class _NoVersioning(Exception):
    """The store or the user's bucket has no versioning."""


class _NoObjectLock(Exception):
    """The store refuses to create a bucket with Object Lock."""


class _Exploration:
    """Runs rounds of programs. Each round's data is deleted, so a run can last indefinitely."""

    def __init__(
        self,
        target: Target,
        options: argparse.Namespace,
        requirements: Requirements,
        progress: Progress,
    ) -> None:
        self.total = Findings()
        self.means = means_of(options)
        self._target = target
        self._options = options
        self._requirements = requirements
        self._progress = progress
        self._retries = Retries()
        self._has_versioning = True
        self._has_lock: bool | None = None

    def run_round(self, programs: Sequence[Program]) -> None:
        """Run programs, read their objects again, and shrink the differences that are new."""
        target, stopping, allocating = self._target, threading.Event(), threading.Lock()
        connections = [target.connection(endpoint=url) for url in target.endpoints]
        with ExitStack() as cleanup:
            s3 = cleanup.enter_context(closing(retrying_client(connections[0], self._retries)))
            client = cleanup.enter_context(
                closing(Client(connections, self._retries, stopping, self.means))
            )

            def allocate(needs: Needs) -> Bucket:
                with allocating:
                    if stopping.is_set():
                        raise Stopped
                    return self._allocate(s3, cleanup, needs)

            campaign = Campaign(client, allocate, lambda: math.inf)
            try:
                if self._has_versioning:
                    with suppress(_NoVersioning):
                        campaign.place(Needs.VERSIONED)
                if self._has_lock is None and any(one.needs is Needs.LOCKED for one in programs):
                    self._has_lock = False
                    with suppress(_NoObjectLock):
                        self._has_lock = not self._options.bucket and bool(allocate(Needs.LOCKED))
                usable = [one for one in programs if self._can_run(one.needs)]
                for outcome in (campaign.run(usable), campaign.revisit()):
                    self._record(campaign, outcome)
            finally:
                # After Ctrl-C, other threads could still create data behind the cleanup.
                with interrupts_deferred():
                    client.stop()
                    with allocating:
                        cleanup.close()

    def _can_run(self, needs: Needs) -> bool:
        if needs.is_exclusive:
            return not self._options.bucket and (needs is not Needs.LOCKED or bool(self._has_lock))
        return needs is not Needs.VERSIONED or self._has_versioning

    def _record(self, campaign: Campaign, outcome: Findings) -> None:
        total = self.total
        total.request_count += outcome.request_count
        total.unsupported = sorted({*total.unsupported, *outcome.unsupported})
        total.obstacles = sorted({*total.obstacles, *outcome.obstacles})
        new = {name: one for name, one in outcome.findings.items() if name not in total.findings}
        # After Ctrl-C, the report still has the differences that were not shrunk.
        total.findings |= new
        for name, finding in new.items():
            self._progress.log(f"found {name}")
            if not self._requirements.accepts(name):
                deadline_s = time.monotonic() + self._options.shrink_s
                total.findings[name] = campaign.shrink(finding, deadline_s)

    def _allocate(self, s3: Any, cleanup: ExitStack, needs: Needs) -> Bucket:
        connection, name = self._target.connection(), f"rucket-explore-{secrets.token_hex(6)}"
        try:
            if self._options.bucket:
                existing = ExistingBucket(self._options.bucket, f"{name}/")
                existing.check_access(s3)
                cleanup.callback(self._remove_prefix, existing)
                bucket = Bucket(
                    existing.name, existing.prefix, existing.versioning(s3), is_own=False
                )
            else:
                lock = {"ObjectLockEnabledForBucket": True} if needs is Needs.LOCKED else {}
                with creating_bucket(connection, name, self._progress):
                    s3.create_bucket(Bucket=name, **lock, **bucket_location(connection.s3_region))
                remove = partial(remove_protected_bucket, timeout_s=2 * COMPLIANCE_S)
                cleanup.callback(
                    remove if needs.is_protected else remove_bucket,
                    connection,
                    name,
                    self._progress,
                )
                bucket = Bucket(name)
                if needs is Needs.VERSIONED and _try_versioning(s3, name):
                    bucket.versioning = "Enabled"
        except (BotoCoreError, ClientError, CheckEnded) as error:
            if needs is Needs.LOCKED and isinstance(error, ClientError) and not self._has_lock:
                self.total.unsupported.append(f"A bucket with Object Lock was refused: {error}")
                raise _NoObjectLock from None
            advice = "" if self._options.bucket else " To use an existing bucket, pass --bucket."
            raise TargetError(f"cannot prepare a bucket: {error}.{advice}") from error
        if needs is Needs.VERSIONED and bucket.versioning != "Enabled":
            self._has_versioning = False
            raise _NoVersioning
        return bucket

    def _remove_prefix(self, existing: ExistingBucket) -> None:
        if remainder := remove_prefix(self._target.connection(), existing.name, existing.prefix):
            self._progress.log(remainder.text)


def _try_versioning(s3: Any, bucket: str) -> bool:
    try:
        enable_versioning(s3, bucket)
    except ClientError as error:
        if cause_of(error) is not Cause.NOT_SUPPORTED:
            raise
        return False
    return True


def _random_programs(first_seed: int) -> list[Program]:
    cycle = [Needs.ANY, Needs.VERSIONED, Needs.PROTECTED]
    kinds = [Needs.EXCLUSIVE, *cycle * _PROGRAMS_PER_ROUND]
    return [
        random_protected_program(first_seed + number, _PROGRAM_LENGTH)
        if needs.is_protected
        else random_program(
            first_seed + number, _PROGRAM_LENGTH, needs, has_large_objects=number % 5 == 1
        )
        for number, needs in enumerate(kinds[:_PROGRAMS_PER_ROUND])
    ]


def _fixed_programs(means: Means) -> list[Program]:
    features = [*PROTECTIONS, *FEATURES]
    features += [SECOND_ACCOUNT] * bool(means.second) + [RETENTION_EXPIRY] * means.may_wait
    return [program for feature in features for program in feature.programs()]


def _explore(options: argparse.Namespace) -> int:
    if find_spec("hypothesis") is None:
        raise SuiteError("exploring needs Hypothesis. Install rucket[kits] in place of rucket.")
    if options.bucket is not None and not (options.bucket and (options.endpoint or options.stack)):
        raise TargetError("--bucket needs a bucket's name, and either --endpoint or --stack")
    progress = Progress(Console(stderr=True))
    check_folder(options.report, [options.requirements])
    listed = read_requirements(options.requirements) if options.requirements else Requirements()
    first_seed = seed = secrets.randbelow(10**9) if options.seed is None else options.seed
    started, is_interrupted = datetime.now(UTC).isoformat(timespec="seconds"), False
    with selected_target(options, progress, bucket=options.bucket) as target:
        exploration = _Exploration(target, options, listed, progress)
        total = exploration.total
        try:
            if not options.random_only:
                with progress.step("running the fixed sequences", typical_duration="20 s"):
                    exploration.run_round(_fixed_programs(exploration.means))
            title, deadline_s = f"exploring from seed {seed}", time.monotonic() + options.duration_s
            with progress.step(title, typical_duration=f"{options.duration_s} s") as show:
                while seed == first_seed or time.monotonic() < deadline_s:
                    exploration.run_round(_random_programs(seed))
                    seed += _PROGRAMS_PER_ROUND
                    show(f"{total.request_count:,} responses, {len(total.findings)} differences")
        except KeyboardInterrupt:
            is_interrupted = True
    facts = {
        "target": target.name,
        "product": target.product,
        "started": started,
        "seed": first_seed,
        "responses": total.request_count,
    }
    is_virtual = target.connection().uses_virtual_hosts
    verdict = _write_report(options.report, facts, total, listed, is_virtual=is_virtual)
    progress.log(f"report: {options.report / 'index.html'}")
    return ExitCode.INTERRUPTED if is_interrupted else verdict.exit_code


def _write_report(
    folder: Path,
    facts: dict[str, Any],
    total: Findings,
    requirements: Requirements,
    *,
    is_virtual: bool = False,
) -> Verdict:
    names = sorted(total.findings, key=requirements.urgency)
    found = [total.findings[name].difference for name in names]
    statuses = {one.name: requirements.status_of(one.name) for one in found}
    failures = [one for one in found if statuses[one.name] is Status.FAILED]
    accepted_count = list(statuses.values()).count(Status.ACCEPTED)
    verdict = Verdict(
        not failures,
        f"{total.request_count:,} responses were compared with the model of S3. Differences: "
        f"{len(found) - accepted_count} new, {accepted_count} accepted.",
        is_incomplete=bool(total.obstacles) or not total.request_count,
    )
    lines = [f"{statuses[one.name]}: {one.name}: {one.text}" for one in found]
    notes = [
        *(f"not supported: {text}" for text in total.unsupported),
        *(f"not checked: {text}" for text in total.obstacles),
    ]
    print(*lines, *notes[:10], verdict.sentence, sep="\n", flush=True)  # noqa: T201 -- the output
    entries = [
        {
            "name": one.name,
            "text": one.text,
            "rule": RULES[one.rule].statement,
            "source": RULES[one.rule].url,
            "evidence": RULES[one.rule].evidence,
            "recording": RULES[one.rule].recording,
            "script": file_name(one),
            "status": statuses[one.name],
            "is_accepted": statuses[one.name] is Status.ACCEPTED,
        }
        for one in found
    ]
    table = Table(
        "",
        ("Difference", "Example", "Rule", "Script"),
        tuple(
            (one.name, one.text, f"{rule.statement} {rule.citation}", file_name(one))
            for one in found
            for rule in [RULES[one.rule]]
        ),
        frozenset(number for number, one in enumerate(found) if one in failures),
    )
    sections = [Section("Differences", (table,))] * bool(found)
    sections += [Section("Requests without a result", (Items(tuple(notes)),))] * bool(notes)
    about = Facts(tuple((name.capitalize(), str(value)) for name, value in facts.items()))
    outcome = Outcome.ERROR if verdict.is_incomplete else Outcome.PASSED
    cases = [Case("Model of S3", "exploration", outcome, 0, verdict.sentence)]
    for one in found:
        outcome = Outcome.FAILED if one in failures else Outcome.SKIPPED
        cases.append(Case("Model of S3", one.name, outcome, 0, one.text))
    results = {"format": 1, **facts, "exit_code": verdict.exit_code, "differences": entries}
    results |= {"not_supported": total.unsupported, "not_checked": total.obstacles}
    write_folder(
        folder,
        {
            **{
                file_name(one.difference): script(one, uses_virtual_hosts=is_virtual)
                for one in total.findings.values()
            },
            "index.html": html(Report("Model of S3", verdict, about, tuple(sections))),
            "junit.xml": junit_xml(cases),
            "results.json": json.dumps(results, indent=1),
        },
    )
    return verdict
