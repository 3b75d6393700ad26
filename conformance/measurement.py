"""Selects tests, and runs them against the target that the options describe."""

from __future__ import annotations

import os
import secrets
import time
from dataclasses import replace
from datetime import UTC, datetime
from typing import TYPE_CHECKING

from conformance.configuration import (
    KMS_KEY_IDS,
    account_sets,
    required_users,
    single_account_set,
    with_owner_details,
)
from conformance.errors import SuiteError
from conformance.execution import RunOptions, run_tests
from conformance.prerequisites import needs_dedicated_accounts, needs_test_server
from conformance.results import Run
from conformance.selection import Selection, selected_tests
from conformance.suite import COMMIT
from rucket_platform.command_line import positive_int
from rucket_platform.targets.capabilities import Capability, probe
from rucket_platform.targets.selection import add_options, selected_target

if TYPE_CHECKING:
    import argparse
    from collections.abc import Sequence

    from conformance.selection import ListedTest
    from conformance.suite import Suite
    from rucket_platform.tools.progress import Progress

SELECTIONS_HELP = (
    "D0 has the tests that AWS also passes, D1 adds Ceph's deviations, and D2 adds IAM, STS and "
    "SNS. IAM has only IAM and STS, and `all` adds the tests that only Ceph or no server can pass"
)


def add_run_options(parser: argparse.ArgumentParser) -> None:
    """Add the options that `chosen_tests` and `measure` read."""
    parser.add_argument(
        "--select",
        type=Selection,
        choices=list(Selection),
        default=Selection.D1,
        help=SELECTIONS_HELP + " (default: D1)",
    )
    parser.add_argument("--match", metavar="TEXT", help="run only the tests whose id contains TEXT")
    parser.add_argument(
        "--every",
        metavar="N",
        type=positive_int,
        default=1,
        help="run only every Nth test, for a quick check",
    )
    parser.add_argument("--workers", type=positive_int, default=2 * (os.cpu_count() or 1))
    parser.add_argument("--test-timeout-s", type=positive_int, default=120)
    parser.add_argument(
        "--lifecycle-day-s",
        type=positive_int,
        default=2,
        help=(
            "number of seconds that the server treats as one day in lifecycle rules. Must "
            "match its storage.lifecycle.day_s setting"
        ),
    )
    parser.add_argument(
        "--single-account",
        action="store_true",
        help="use only the first account, and omit the tests that need other accounts",
    )
    parser.add_argument(
        "--stock-settings",
        action="store_true",
        help="omit the tests that need encryption keys, short lifecycle days, additional storage "
        "classes or fixed bucket names",
    )
    parser.add_argument(
        "--compress",
        action="store_true",
        help="make the local server compress all objects, including those with SSE-S3",
    )
    add_options(parser)


def measure(
    suite: Suite, tests: Sequence[ListedTest], options: argparse.Namespace, progress: Progress
) -> Run:
    """Run the tests. See `run_tests` for the errors."""
    if not suite.is_pinned:
        progress.log(
            f"the s3-tests checkout is at commit {suite.commit[:12]}, but Rucket's test lists "
            f"are based on commit {COMMIT}"
        )
    started = datetime.now(UTC).isoformat(timespec="seconds")
    started_s = time.monotonic()
    # Throwaway keys for the suite's encryption tests.
    settings: dict[str, dict[str, str | int | bool | list[str]]] = {
        "server": {"aws_bucket_defaults": False},  # The suite expects S3's defaults before 2023.
        "storage.encryption": {
            "master_key": secrets.token_hex(32),
            "kms_keys": [f"{name}:{secrets.token_hex(32)}" for name in KMS_KEY_IDS],
            "customer_keys_without_tls": True,
        },
        "storage.lifecycle": {"day_s": options.lifecycle_day_s, "interval_s": 1},
    }
    if options.compress:
        settings["storage.compression"] = {"enabled": True, "compress_encrypted": True}
    users = required_users(options.workers)
    with selected_target(options, progress, settings=settings, users=users) as server:
        target = with_owner_details(server)
        if options.single_account:
            target = replace(target, accounts=single_account_set(target.accounts[0]))
        main_account = account_sets(target.accounts)[0]["main"]
        findings = tuple(probe(target.connection(main_account), Capability, progress).values())
        is_external = options.endpoint is not None or options.stack is not None
        run_options = RunOptions(
            options.workers,
            options.test_timeout_s,
            options.lifecycle_day_s,
            undoes_bucket_defaults=is_external and target.product.startswith("Rucket"),
        )
        title = f"{len(tests)} tests against {target.name}"
        with progress.step(title, typical_duration=_estimated_duration(len(tests))) as show_status:
            results = run_tests(
                suite,
                target,
                tests,
                run_options,
                lambda finished, passed: show_status(
                    f"{finished} of {len(tests)} finished, {passed} passed"
                ),
                progress,
            )
        name = target.name
    duration_s = round(time.monotonic() - started_s, 1)
    return Run(
        name, options.select, suite.commit, started, duration_s, results, target.product, findings
    )


def chosen_tests(options: argparse.Namespace) -> list[ListedTest]:
    """Return the selected tests.

    Raises:
        SuiteError: The options select no test.
    """
    tests = [
        test
        for test in selected_tests(options.select)
        if (options.match or "") in test.node_id
        and not (options.stock_settings and needs_test_server(test))
        and not (options.single_account and needs_dedicated_accounts(test))
    ]
    if not tests:
        raise SuiteError(
            f"the options select no test of {options.select}. --match takes one part of a test's "
            "name, not an expression, and --stock-settings and --single-account omit tests."
        )
    return tests[:: options.every]


def _estimated_duration(count: int) -> str:
    """Estimate how long `count` tests will take, assuming ten minutes for the D1 test set."""
    return f"{max(1, round(count / 74))} min"
