"""Runs the load and conformance harnesses as child processes, and reads their results."""

from __future__ import annotations

import json
import math
import os
import subprocess
import sys
import tempfile
import threading
import time
import tomllib
from contextlib import contextmanager, suppress
from dataclasses import dataclass, replace
from pathlib import Path
from typing import TYPE_CHECKING, Any

import psutil

from rucket_platform.child_process import child_process
from rucket_platform.clients.ca_certificates import ca_file_for
from rucket_platform.clients.retries import Cause, classify
from rucket_platform.errors import TargetError
from rucket_platform.reports.content import Table
from rucket_platform.resources import resource
from rucket_platform.verify.results import CheckEnded, Evidence, Status
from rucket_platform.verify.runner import in_background

if TYPE_CHECKING:
    from collections.abc import Callable, Iterator, Mapping, Sequence

    from rucket_platform.targets.target import Account
    from rucket_platform.verify.scratch import Scratch, Space
    from rucket_platform.verify.subject import Region

_RUCKETCTL = (sys.executable, "-P", "-m", "rucket_platform.ctl")
_LOAD = (
    *("--mix", "get=5,put=2,head=1,list=1,create=1,delete=1", "--size", "64KiB"),
    *("--objects", "48", "--workers", "1"),
    *("--timeout-s", "10", "--read-back-s", "120", "--retry"),
)
_RATE = 40
# A machine that is short of CPU time sends the same requests again, over a longer time.
_SLOWDOWNS = (1, 2, 4)
_WAITING_SHARE_MAX, _BUSY_SHARE_MAX, _LOST_S_MAX = 0.05, 0.85, 1.0
_QUEUE_ERRORS = frozenset({"NotSent", "Unfinished"})
_OVERTIME_S = 300
_PROBE_INTERVAL_S = 5
_FIGURES = {
    "requests": "Requests",
    "errors": "Errors",
    "p50_ms": "Median (ms)",
    "p99_ms": "p99 (ms)",
    "max_ms": "Slowest (ms)",
}
_ROLES = ("main", "alt", "tenant", "iam", "iam-root", "iam-alt-root")
_WORKER_COUNT = 2
# These tests create a bucket twice, which Amazon S3 allows only in us-east-1.
_US_EAST_TESTS = frozenset(
    f"s3tests/functional/test_s3.py::test_bucket_{name}"
    for name in ("create_exists", "recreate_not_overriding")
)


@dataclass(frozen=True, slots=True)
class Suite:
    """The path or Git URL of s3-tests, and the sampling interval of its tests."""

    source: str
    every: int = 1


def cached_suite() -> str:
    """Return the copy of s3-tests that an earlier run has downloaded.

    Raises:
        TargetError: There is no such copy.
    """
    command = [*_RUCKETCTL, "conformance", "cached-suite"]
    found = subprocess.run(command, capture_output=True, text=True, check=False)
    if found.returncode:
        raise TargetError(
            "--full needs s3-tests. Pass --suite with a checkout, or download it with "
            "--suite https://github.com/ceph/s3-tests"
        )
    return found.stdout.strip()


def check_load(
    region: Region, scratch: Scratch, stopping: threading.Event, duration_s: int
) -> Evidence:
    """Send a light load through all responding nodes, and verify every read."""
    space, watchdog = scratch.space(region), scratch.watchdog
    text = "This machine had too little CPU time to measure the store, even at a lower rate."
    evidence = Evidence(text, Status.UNCHECKED)
    pacer = region.connection().pacer
    # The remaining request per second is for the probes of this process.
    least = math.ceil(_RATE / (pacer.rate - 1)) if pacer else 1
    for slowdown in (least * factor for factor in _SLOWDOWNS):
        started_s, running_s = time.monotonic(), watchdog.now_s()
        results: dict[str, Any] | None = None
        try:
            results = _run_load(region, scratch, space, stopping, duration_s, slowdown)
            evidence = _judge_load(results, scratch, duration_s * slowdown)
        except CheckEnded as ended:
            evidence = ended.evidence
        lost_s = (time.monotonic() - started_s) - (watchdog.now_s() - running_s)
        was_paused = bool(watchdog.longest_pause_s(started_s))
        is_starved = lost_s > _LOST_S_MAX or was_paused or _was_worker_starved(results)
        if evidence.status is Status.PASSED or stopping.is_set():
            return evidence
        if not (is_starved and _is_only_late(results, was_paused=was_paused)):
            return evidence
    return replace(evidence, text=f"{text} {evidence.text}", status=Status.UNCHECKED)


def _run_load(
    region: Region,
    scratch: Scratch,
    space: Space,
    stopping: threading.Event,
    duration_s: int,
    slowdown: int,
) -> dict[str, Any]:
    connection, duration_s = region.connection(), duration_s * slowdown
    arguments = ["load", "run", "mixed", *_LOAD]
    arguments += [f"--duration-s={duration_s}", f"--rate={_RATE / slowdown}"]
    arguments += [f"--bucket={space.bucket}", f"--endpoint={','.join(region.responding)}"]
    arguments += [f"--prefix={space.prefix}"] if space.prefix else []
    credentials = {
        "AWS_ACCESS_KEY_ID": connection.access_key_id,
        "AWS_SECRET_ACCESS_KEY": connection.secret_access_key,
        "AWS_SESSION_TOKEN": connection.session_token or "",
    }
    deadline_s = scratch.watchdog.now_s() + duration_s + _OVERTIME_S

    def require_time() -> None:
        if scratch.watchdog.now_s() >= deadline_s:
            text = f"The load test was still running {_OVERTIME_S} s after its planned end."
            raise CheckEnded(text, Status.UNCHECKED)

    with _probing(scratch.client(connection), space):
        return _run(arguments, region, credentials, stopping, require_time)[0]


@contextmanager
def _probing(client: Any, space: Space) -> Iterator[None]:
    """Send occasional requests, because the watchdog cannot see those of a child process."""
    has_ended = threading.Event()

    def probe() -> None:
        while not has_ended.wait(_PROBE_INTERVAL_S):
            with suppress(Exception):  # The load test reports the errors of the store.
                client.list_objects_v2(Bucket=space.bucket, Prefix=space.prefix, MaxKeys=1)

    in_background(probe)
    try:
        yield
    finally:
        has_ended.set()


def _judge_load(results: Mapping[str, Any], scratch: Scratch, duration_s: int) -> Evidence:
    verdict, figures = results["verdict"], results["figures"]
    rows = tuple((name, *(row.get(key) for key in _FIGURES)) for name, row in figures.items())
    table = Table("", ("Operation", *_FIGURES.values()), rows) if rows else None
    throttling_codes = set()
    for error, count in results.get("recording", {}).get("retries", {}).items():
        http_status, _, code = error.partition(" ")
        scratch.retries.add(code, count)
        if classify(int(http_status), code) is Cause.THROTTLED:
            throttling_codes.add(code)
    # `Scratch` repeats the cleanup, and reports its result.
    has_only_leftovers = 0 < len(results.get("leftovers", ())) == len(verdict.get("problems", ()))
    if verdict["exit_code"] and not has_only_leftovers:
        has_failed = verdict["exit_code"] == 1 and not _is_throttled(results, throttling_codes)
        status = Status.FAILED if has_failed else Status.UNCHECKED
        problems = "; ".join(verdict["problems"][:5]) or verdict["summary"]
        return Evidence(f"The load test reported: {problems}", status, table=table)
    if unread_count := results["recording"]["unread_count"]:
        text = f"The time ran out before {unread_count:,} objects of the load were read back."
        return Evidence(text, Status.UNCHECKED, table=table)
    total = figures["total"]
    return Evidence(
        f"{total['requests']:,} requests in {duration_s} s had no error, stall or wrong data.",
        brief=f"{total['requests']:,} requests, no errors",
        table=table,
    )


def _is_throttled(results: Mapping[str, Any], throttling_codes: set[str]) -> bool:
    """Return whether throttling, and the queue that it causes, explains all problems of a load."""
    if not throttling_codes or results["wrong_features"] or results["gone"]:
        return False
    return _error_codes(results) <= throttling_codes | _QUEUE_ERRORS


def _is_only_late(results: Mapping[str, Any] | None, *, was_paused: bool) -> bool:
    """Return whether a lack of CPU time can explain all problems of a load."""
    if results is None:
        return True
    if results["wrong_features"] or results["gone"] or results["recording"]["wrong_bytes"]:
        return False
    # A server closes the connection of a client that pauses during a request.
    closures = {"LostResponse", "TruncatedBody"} if was_paused else set()
    return _error_codes(results) <= _QUEUE_ERRORS | {"Timeout"} | closures


def _was_worker_starved(results: Mapping[str, Any] | None) -> bool:
    return results is not None and any(
        waiting_s > _WAITING_SHARE_MAX * elapsed_s or cpu_s > _BUSY_SHARE_MAX * elapsed_s
        for elapsed_s, cpu_s, waiting_s in results["recording"]["workers"]
    )


def _error_codes(results: Mapping[str, Any]) -> set[str]:
    return {code for row in results["recording"]["by_second"] for code, _ in row[3]}


def check_conformance(
    region: Region, scratch: Scratch, stopping: threading.Event, suite: Suite
) -> Evidence:
    """Run s3-tests in new accounts. The suite never receives the caller's key."""
    endpoint = region.connection().endpoint
    if not region.name and not region.target.product.lower().startswith("rucket"):
        return Evidence(
            "Temporary accounts need Rucket's admin API. For another store, create disposable "
            "accounts, and pass them to `rucketctl conformance run --users FILE`.",
            Status.UNCHECKED,
        )
    accounts = [
        scratch.account(region, f"{role}-{number}")
        for number in range(_WORKER_COUNT)
        for role in _ROLES
    ]
    expectations = resource("kits/conformance/expectations/d1.toml")
    arguments = ["conformance", "run", "--stock-settings", f"--suite={suite.source}"]
    arguments += [f"--every={suite.every}", f"--workers={_WORKER_COUNT}", f"--endpoint={endpoint}"]
    with tempfile.NamedTemporaryFile("w", encoding="utf-8", suffix=".toml") as users:
        users.writelines(map(_users_entry, accounts))
        users.flush()
        results, page = _run([*arguments, f"--users={users.name}"], region, {}, stopping)
    groups = tomllib.loads(expectations.read_text(encoding="utf-8"))["known"]
    known_failures = {test for group in groups for test in group["tests"]}
    if region.target.s3_region != "us-east-1":
        known_failures |= _US_EAST_TESTS
    evidence = judge_tests(results["results"], known_failures)
    return replace(evidence, files={f"s3-tests-{region.name or 'report'}.html": page})


def judge_tests(tests: Sequence[Mapping[str, Any]], known_failures: set[str]) -> Evidence:
    """Require every test to pass, unless it is known to contradict Amazon S3."""
    failed = [test for test in tests if test["outcome"] != "passed"]
    rows = tuple(
        (test["node_id"].rpartition("::")[2], test["cause"])
        for test in failed
        if test["node_id"] not in known_failures
    )
    brief = f"{len(tests) - len(failed)} of {len(tests)} tests passed"
    text = f"{brief}. Known differences from Ceph: {len(failed) - len(rows)}."
    if rows:
        text += f" Unexpected failures: {len(rows)}, including {rows[0][0]}."
        return Evidence(text, Status.FAILED, table=Table("", ("Test", "Cause"), rows))
    return Evidence(text, Status.PASSED if len(failed) < len(tests) else Status.UNCHECKED, brief)


def _users_entry(account: Account) -> str:
    values = {
        "name": account.name,
        "access_key": account.access_key_id,
        "secret_key": account.secret_access_key,
        "canonical_id": account.canonical_id,
        "display_name": account.display_name,
        "email": account.email,
    }
    return "[[users]]\n" + "".join(f"{key} = {json.dumps(values[key])}\n" for key in values)


def _run(
    arguments: list[str],
    region: Region,
    credentials: dict[str, str],
    stopping: threading.Event,
    on_poll: Callable[[], None] = lambda: None,
) -> tuple[dict[str, Any], bytes]:
    """Run a harness with only the given credentials, and return its results and its page."""
    with tempfile.TemporaryDirectory(prefix="rucket-verify-") as directory:
        report, log = Path(directory) / "report", Path(directory) / "log"
        environment = {
            **{
                key: os.environ[key]
                for key in os.environ
                if not key.startswith(("AWS_", "RUCKET_"))
            },
            **credentials,
            "AWS_CONFIG_FILE": os.devnull,
            "AWS_SHARED_CREDENTIALS_FILE": os.devnull,
            "AWS_EC2_METADATA_DISABLED": "true",
            "AWS_REGION": region.target.s3_region,
            "TMPDIR": directory,
        }
        style = region.target.addressing_style
        if ca_file := ca_file_for(region.target.authority):
            environment["AWS_CA_BUNDLE"] = ca_file
        with (
            log.open("wb") as output,
            child_process(
                [*_RUCKETCTL, *arguments, f"--addressing-style={style}", f"--report={report}"],
                _kill_with_children,
                env=environment,
                stdin=subprocess.DEVNULL,
                stdout=output,
                stderr=subprocess.STDOUT,
            ) as process,
        ):
            while process.poll() is None and not stopping.wait(0.1):
                on_poll()
        if not (report / "results.json").exists():
            reason = log.read_text("utf-8", "replace").rpartition("error: ")[2].strip()[-600:]
            raise CheckEnded(
                f"`rucketctl {arguments[0]}` has no result: {reason}", Status.UNCHECKED
            )
        return json.loads((report / "results.json").read_bytes()), (
            report / "index.html"
        ).read_bytes()


def _kill_with_children(process: subprocess.Popen[bytes]) -> None:
    """Skip the harness's own cleanup, which has no deadline. `Scratch` removes its data."""
    pending = [psutil.Process(process.pid)] if process.poll() is None else []
    while pending:
        member = pending.pop()
        with suppress(psutil.NoSuchProcess):
            member.suspend()  # It must not start another child.
            pending += member.children()
            member.kill()
