"""Runs the suite with pytest in a child process, and monitors its progress.

Tests that need additional storage classes run in a separate pass, because those classes multiply
the parameters of other tests. If workers must share accounts, tests that need exclusive accounts
run in a third pass with a single worker. The IAM and STS tests run last, with their own `alt` user.
A per-test timeout stops a hung test, and a watchdog stops a pass that makes no progress.
"""

from __future__ import annotations

import json
import os
import secrets
import signal
import subprocess
import tempfile
import time
from contextlib import ExitStack, contextmanager, suppress
from dataclasses import dataclass
from functools import partial
from importlib.resources import files
from pathlib import Path
from typing import IO, TYPE_CHECKING

from conformance.configuration import account_sets, configuration_text
from conformance.errors import SuiteError
from conformance.iam_accounts import iam_accounts
from conformance.prerequisites import needs_permanent_key
from conformance.recorder import PLAN_VARIABLE
from conformance.results import Result, collect
from conformance.selection import Selection
from rucket_platform.child_process import child_process
from rucket_platform.clients.ca_certificates import ca_file_for
from rucket_platform.reports.content import Outcome
from rucket_platform.targets.cleanup import remove_buckets
from rucket_platform.targets.reachability import connection_problem

if TYPE_CHECKING:
    from collections.abc import Callable, Iterator, Mapping, Sequence
    from contextlib import AbstractContextManager

    from conformance.selection import ListedTest
    from conformance.suite import Suite
    from rucket_platform.targets.target import Account, Target
    from rucket_platform.tools.progress import Progress

_POLL_INTERVAL_S = 0.5
_START_TIMEOUT_S = 60
_IDLE_TIMEOUT_FACTOR = 3
_EXIT_TIMEOUT_S = 15
"""How long pytest may take to exit after the last test.

pytest-xdist gives its workers ten seconds to shut down.
"""
_PLUGIN = "rucket_conformance_recorder"
_LOG_TAIL_LINES = 15
_TRUST_VARIABLES = ("AWS_CA_BUNDLE", "REQUESTS_CA_BUNDLE", "SSL_CERT_FILE")
"""The environment variables that point the suite's clients to the CA certificate."""
_NORMAL_EXIT_CODES = frozenset({0, 1})
"""pytest's exit codes for "all passed" and "some failed"."""


@dataclass(frozen=True, slots=True)
class RunOptions:
    """The concurrency and timing of a run.

    Attributes:
        worker_count: The number of tests that run concurrently.
        test_timeout_s: The timeout of each test.
        lifecycle_day_s: See `configuration_text`.
        undoes_bucket_defaults: Whether to enable ACLs and public access in each new test bucket.
    """

    worker_count: int
    test_timeout_s: int
    lifecycle_day_s: int
    undoes_bucket_defaults: bool = False


@dataclass(frozen=True, slots=True)
class _Pass:
    tests: tuple[ListedTest, ...]
    worker_count: int
    with_storage_classes: bool
    with_iam_accounts: bool = False


def run_tests(
    suite: Suite,
    target: Target,
    tests: Sequence[ListedTest],
    options: RunOptions,
    on_progress: Callable[[int, int], None],
    progress: Progress,
) -> tuple[Result, ...]:
    """Run the tests against the target server, and report progress through `on_progress`.

    `on_progress` receives the numbers of finished and passed tests.

    Buckets left by the tests are deleted at the end. Cleanup failures are reported to `progress`.

    Raises:
        SuiteError: pytest could not run the tests, or the server went down.
        TargetError: The target lacks the required accounts.
    """
    sets = account_sets(target.accounts)
    has_token = any(account.session_token for account in target.accounts)
    skipped = {
        test.node_id: Result(test.node_id, Outcome.SKIPPED, 0, "the test needs a permanent key")
        for test in tests
        if has_token and needs_permanent_key(test)
    }
    runnable = [test for test in tests if test.node_id not in skipped]
    lines: list[str] = []
    with (
        _temporary_bucket_prefix(target, sets, progress) as bucket_prefix,
        tempfile.TemporaryDirectory(prefix="rucket-conformance-") as name,
    ):
        for number, test_pass in enumerate(_passes(runnable, options.worker_count, len(sets))):
            folder = Path(name) / str(number)
            folder.mkdir()
            with ExitStack() as stack:
                pass_sets = sets
                if test_pass.with_iam_accounts:
                    pass_sets = tuple(
                        stack.enter_context(iam_accounts(target, accounts, progress))
                        for accounts in sets
                    )
                run = _PassRun(suite, target, pass_sets, options, folder, bucket_prefix)
                lines += run.execute(
                    test_pass, partial(_show_tally, on_progress, tests, list(lines))
                )
        if reason := connection_problem(target):
            # Otherwise, connection errors would be reported as S3 incompatibilities.
            raise SuiteError(f"the server became unreachable during the run: {reason}")
    return tuple(skipped.get(result.node_id, result) for result in collect(lines, tests))


@contextmanager
def _temporary_bucket_prefix(
    target: Target, sets: Sequence[Mapping[str, Account]], progress: Progress
) -> Iterator[str]:
    """Yield a bucket prefix for the run, and delete all matching buckets on exit."""
    prefix = f"rkt-{secrets.token_hex(3)}-"
    try:
        yield prefix + "{random}-"
    finally:
        accounts = {
            account.access_key_id: account
            for account_set in sets
            for account in account_set.values()
        }
        connections = [target.connection(account) for account in accounts.values()]
        # Two tests of bucket names put a character before the prefix.
        remove_buckets(connections, (prefix, f"a{prefix}", f"0{prefix}"), progress)


def _passes(tests: Sequence[ListedTest], worker_count: int, set_count: int) -> list[_Pass]:
    iam = tuple(test for test in tests if test.is_in(Selection.IAM))
    tests = [test for test in tests if not test.is_in(Selection.IAM)]
    ordinary = tuple(test for test in tests if not test.needs_storage_classes)
    classes = tuple(test for test in tests if test.needs_storage_classes)
    if set_count >= worker_count:
        passes = [_Pass(ordinary, worker_count, with_storage_classes=False)]
    else:
        exclusive = tuple(test for test in ordinary if test.needs_exclusive_accounts)
        concurrent = tuple(test for test in ordinary if not test.needs_exclusive_accounts)
        passes = [
            _Pass(exclusive, 1, with_storage_classes=False),
            _Pass(concurrent, worker_count, with_storage_classes=False),
        ]
    passes.append(_Pass(classes, worker_count, with_storage_classes=True))
    passes.append(
        _Pass(iam, min(worker_count, set_count), with_storage_classes=False, with_iam_accounts=True)
    )
    return [test_pass for test_pass in passes if test_pass.tests]


def _show_tally(
    on_progress: Callable[[int, int], None],
    tests: Sequence[ListedTest],
    before: list[str],
    lines: list[str],
) -> None:
    on_progress(*_tally(before + lines, tests))


def _tally(lines: Sequence[str], tests: Sequence[ListedTest]) -> tuple[int, int]:
    """Count the finished and the passed tests. A parametrized test counts once."""
    listed = {test.node_id for test in tests}
    outcomes: dict[str, str] = {}
    for line in lines:
        entry = json.loads(line)
        if entry["when"] == "teardown":
            continue
        node_id = entry["node_id"]
        name = node_id if node_id in listed else node_id.partition("[")[0]
        before = outcomes.get(name, "passed")
        outcomes[name] = entry["outcome"] if before == "passed" else before
    return len(outcomes), sum(outcome == "passed" for outcome in outcomes.values())


class _PassRun:
    """A single invocation of pytest."""

    def __init__(
        self,
        suite: Suite,
        target: Target,
        sets: Sequence[Mapping[str, Account]],
        options: RunOptions,
        folder: Path,
        bucket_prefix: str,
    ) -> None:
        self._suite = suite
        self._target = target
        self._sets = sets
        self._options = options
        self._folder = folder
        self._bucket_prefix = bucket_prefix
        self._results = folder / "results.jsonl"
        self._exit_status = folder / "exit-status"
        self._log = folder / "pytest.log"

    def execute(self, test_pass: _Pass, on_progress: Callable[[list[str]], None]) -> list[str]:
        """Run the pass and return the JSON lines that the recorder plugin wrote."""
        self._results.touch()
        plugin = files("conformance").joinpath("recorder.py").read_text(encoding="utf-8")
        (self._folder / f"{_PLUGIN}.py").write_text(plugin, encoding="utf-8")
        self._write_plan(test_pass)
        with self._log.open("wb") as log, self._process(test_pass, log) as process:
            hung_after_last_test = self._watch(process, test_pass.tests, on_progress)
        if hung_after_last_test:
            return self._lines()
        status = process.returncode
        if self._exit_status.exists():
            status = int(self._exit_status.read_text(encoding="ascii"))
        if status not in _NORMAL_EXIT_CODES:
            tail = self._log.read_text(errors="replace").splitlines()[-_LOG_TAIL_LINES:]
            raise SuiteError(
                f"the suite's pytest exited with code {status}:\n"
                + "\n".join(f"    {line}" for line in tail)
            )
        return self._lines()

    def _write_plan(self, test_pass: _Pass) -> None:
        names = []
        for number, accounts in enumerate(self._sets):
            text = configuration_text(
                self._target,
                accounts,
                bucket_prefix=self._bucket_prefix,
                lifecycle_day_s=self._options.lifecycle_day_s,
                with_storage_classes=test_pass.with_storage_classes,
            )
            path = self._folder / f"s3tests-{number}.conf"
            path.touch(mode=0o600)
            path.write_text(text, encoding="utf-8")
            names.append(str(path))
        plan = {
            "conf_files": names,
            "tokens": {
                account.access_key_id: account.session_token
                for account in self._target.accounts
                if account.session_token
            },
            "opens_buckets": self._options.undoes_bucket_defaults,
            "node_ids": [test.node_id for test in test_pass.tests],
            "bucket_prefix": self._bucket_prefix,
            "results": str(self._results),
            "exit_status": str(self._exit_status),
        }
        (self._folder / "plan.json").write_text(json.dumps(plan), encoding="utf-8")
        is_virtual = self._target.connection().uses_virtual_hosts
        profile = "[default]\ns3 =\n  addressing_style = virtual\n" if is_virtual else ""
        (self._folder / "aws-config").write_text(profile, encoding="utf-8")

    def _process(
        self, test_pass: _Pass, log: IO[bytes]
    ) -> AbstractContextManager[subprocess.Popen[bytes]]:
        modules = sorted({test.node_id.partition("::")[0] for test in test_pass.tests})
        return child_process(
            [
                *(str(self._suite.python), "-m", "pytest", "-p", _PLUGIN, *modules),
                *(
                    "-q",
                    "-p",
                    "no:cacheprovider",
                    "-W",
                    "ignore",
                    "-n",
                    str(test_pass.worker_count),
                ),
                *("--timeout", str(self._options.test_timeout_s)),
            ],
            # The workers are in pytest's session, and must stop before the server does.
            lambda process: _kill_group(process.pid),
            cwd=self._suite.directory,
            env=self._environment(),
            stdin=subprocess.DEVNULL,
            stdout=log,
            stderr=subprocess.STDOUT,
        )

    def _environment(self) -> dict[str, str]:
        ca_path = ca_file_for(self._target.authority)
        inherited = {
            name: value
            for name, value in os.environ.items()
            if not name.startswith(("AWS_", "PYTEST_", "PYTHON", "S3TEST"))
            and "proxy" not in name.lower()
        }
        proxies = self._target.connection().proxies
        return {
            **inherited,
            **{f"{scheme}_proxy": url for scheme, url in proxies.items()},
            "AWS_EC2_METADATA_DISABLED": "true",
            "AWS_DEFAULT_REGION": self._target.s3_region,
            "AWS_CONFIG_FILE": str(self._folder / "aws-config"),
            "AWS_SHARED_CREDENTIALS_FILE": os.devnull,
            "PYTHONPATH": os.pathsep.join([str(self._folder), str(self._suite.directory)]),
            "PYTHONDONTWRITEBYTECODE": "1",
            PLAN_VARIABLE: str(self._folder / "plan.json"),
            **({} if ca_path is None else dict.fromkeys(_TRUST_VARIABLES, ca_path)),
        }

    def _watch(
        self,
        process: subprocess.Popen[bytes],
        tests: Sequence[ListedTest],
        on_progress: Callable[[list[str]], None],
    ) -> bool:
        """Wait for pytest to exit. Return True if pytest hangs after all tests have finished."""
        idle_max_s = _START_TIMEOUT_S + _IDLE_TIMEOUT_FACTOR * self._options.test_timeout_s
        unresponsive_since_s = time.monotonic()
        line_count = -1
        while process.poll() is None:
            if self._exit_status.exists():
                # All results are in. If pytest hangs during shutdown, kill it with its workers.
                with suppress(subprocess.TimeoutExpired):
                    process.wait(_EXIT_TIMEOUT_S)
                break
            lines = self._lines()
            if len(lines) != line_count:
                line_count, unresponsive_since_s = len(lines), time.monotonic()
                on_progress(lines)
            idle_s = time.monotonic() - unresponsive_since_s
            if idle_s > _EXIT_TIMEOUT_S and _tally(lines, tests)[0] >= len(tests):
                return True  # pytest may wait forever for a worker that has died.
            if idle_s > idle_max_s:
                _kill_group(process.pid)
                raise SuiteError(
                    f"the test suite is stuck: no test has finished for {idle_max_s} s, although "
                    f"the timeout per test is {self._options.test_timeout_s} s. The last output "
                    f"from pytest was: {self._log.read_text(errors='replace')[-500:]}"
                )
            time.sleep(_POLL_INTERVAL_S)
        on_progress(self._lines())
        return False

    def _lines(self) -> list[str]:
        text = self._results.read_text(encoding="utf-8")
        return text[: text.rfind("\n") + 1].splitlines()


def _kill_group(pid: int) -> None:
    try:
        os.killpg(pid, signal.SIGKILL)
    except ProcessLookupError:
        return
