"""A pytest plugin that turns a skip into a failure in CI, unless the skip is listed here.

List only a skip that no package can prevent. Add a missing program to `.ci/packages` instead.
"""

import os

import pytest

ALLOWED_SKIPS = {
    # These tests depend on features of the kernel or the interpreter.
    ("tests/unit/platform/faults/test_faults.py", "this machine limits no writes"),
    (
        "tests/unit/disk/test_direct_writes.py",
        "the temporary directory is on a file system without O_DIRECT",
    ),
    ("tests/unit/cluster/test_placement.py", "this Python has another hash"),
    # The conformance part of `make ci-full` always runs the same suite outside Kubernetes.
    ("tests/kubernetes/test_conformance.py", "RUCKET_S3_TESTS names no ceph/s3-tests"),
}
"""Pairs of a test file and the exact reason for the skip."""


def _fail_unlisted_skip(report):
    if not os.environ.get("CI") or not report.skipped or hasattr(report, "wasxfail"):
        return report
    file, reason = report.nodeid.partition("::")[0], report.longrepr[2].removeprefix("Skipped: ")
    if (file, reason) not in ALLOWED_SKIPS:
        report.outcome = "failed"
        report.longrepr = (
            f"{report.nodeid} was skipped in CI: {reason}. Provide what the test needs, or list "
            "the skip in tests/support/allowed_skips.py."
        )
    return report


@pytest.hookimpl(wrapper=True, tryfirst=True)
def pytest_runtest_makereport():
    return _fail_unlisted_skip((yield))


@pytest.hookimpl(wrapper=True, tryfirst=True)
def pytest_make_collect_report():
    return _fail_unlisted_skip((yield))
