"""A pytest plugin that selects tests and records their results.

The plugin runs in the suite's environment, so it may import only the standard library and the
suite's dependencies. It reads these fields from `plan.json`:

    conf_files     an s3tests.conf for each set of accounts (worker N uses file N)
    tokens         the session token of each temporary access key
    opens_buckets  whether to undo Amazon's current defaults in each bucket that a test creates
    node_ids       the tests to run (an ID without parameters selects all its variants)
    bucket_prefix  the prefix of all buckets, in which each worker fills in "{random}"
    results        the file to which each result is immediately appended as a JSON line
    exit_status    the file that receives pytest's exit status after the last test

The suite deletes all buckets with its prefix before and after each test, so an undeletable bucket
(for example, under an object lock) would break every later test. After such a cleanup failure, the
worker switches to a new prefix.
"""

from __future__ import annotations

import importlib
import json
import os
import re
from contextlib import suppress
from pathlib import Path
from typing import TYPE_CHECKING, Any

import pytest
from botocore.exceptions import ClientError
from botocore.session import Session

if TYPE_CHECKING:
    from collections.abc import Generator

PLAN_VARIABLE = "RUCKET_CONFORMANCE_PLAN"
WITHHELD_KEY = "withheld"
"""Replaces the key of an account that the suite must not use."""
_DETAIL_LENGTH_MAX = 6000
_PREFIX_LENGTH_MAX = 30
_CREDENTIAL = re.compile(r"(?i)((?:signature|security-token)=)[\w%+/=.~-]+")


def _plan() -> dict[str, Any]:
    return dict(json.loads(Path(os.environ[PLAN_VARIABLE]).read_text(encoding="utf-8")))


def pytest_configure() -> None:
    """Point the suite to this worker's accounts before the suite's modules are imported."""
    worker = os.environ.get("PYTEST_XDIST_WORKER", "gw0")
    conf_files = _plan()["conf_files"]
    os.environ["S3TEST_CONF"] = conf_files[int(worker.removeprefix("gw")) % len(conf_files)]
    _adapt_clients(_plan()["tokens"], opens_buckets=_plan()["opens_buckets"])


def _adapt_clients(tokens: dict[str, str], *, opens_buckets: bool) -> None:
    """Add session tokens to the suite's clients, because s3tests.conf has no setting for them."""
    create_client = Session.create_client

    def create(session: Session, *arguments: Any, **options: Any) -> Any:
        key = options.get("aws_access_key_id")
        if key == WITHHELD_KEY:
            raise RuntimeError("the test needs a separate `iam` account")
        if key in tokens:
            options["aws_session_token"] = tokens[key]
        client = create_client(session, *arguments, **options)
        if opens_buckets and client.meta.service_model.service_name == "s3":
            open_new_buckets(client)
        return client

    pytest.MonkeyPatch().setattr(Session, "create_client", create)


def open_new_buckets(client: Any) -> None:
    """Make a client create buckets with ACLs and without a public access block, as S3 once did."""

    def before(params: dict[str, Any], context: dict[str, Any], **_: Any) -> None:
        context["new_bucket"] = params.get("Bucket"), "ObjectOwnership" in params

    def add_ownership(params: dict[str, Any], **_: Any) -> None:
        if any(name.lower().startswith(("x-amz-acl", "x-amz-grant")) for name in params["headers"]):
            params["headers"].setdefault("x-amz-object-ownership", "ObjectWriter")

    def after(parsed: dict[str, Any], context: dict[str, Any], **_: Any) -> None:
        if "Error" in parsed:
            return
        bucket, chooses_ownership = context["new_bucket"]
        with suppress(ClientError):  # A test may create a bucket as a user who can do nothing else.
            client.delete_public_access_block(Bucket=bucket)
            if not chooses_ownership:
                client.delete_bucket_ownership_controls(Bucket=bucket)

    client.meta.events.register("provide-client-params.s3.CreateBucket", before)
    client.meta.events.register_last("before-call.s3.CreateBucket", add_ownership)
    client.meta.events.register("after-call.s3.CreateBucket", after)


@pytest.hookimpl(trylast=True)
def pytest_collection_modifyitems(config: pytest.Config, items: list[pytest.Item]) -> None:
    """Keep only the planned tests. Tests that need an account without buckets run first."""
    planned = set(_plan()["node_ids"])
    selected = [item for item in items if _listed_name(item.nodeid, planned) is not None]
    selected.sort(key=lambda item: "list_buckets_paginated" not in item.nodeid)
    config.hook.pytest_deselected(items=[item for item in items if item not in set(selected)])
    items[:] = selected


def _listed_name(node_id: str, planned: set[str]) -> str | None:
    if node_id in planned:
        return node_id
    function = node_id.partition("[")[0]
    return function if function in planned else None


@pytest.hookimpl(wrapper=True)
def pytest_runtest_makereport(
    item: pytest.Item, call: pytest.CallInfo[None]
) -> Generator[None, pytest.TestReport, pytest.TestReport]:
    """Switch to a new bucket prefix after a setup or teardown failure."""
    report = yield
    if report.when in {"setup", "teardown"} and report.failed and call.excinfo is not None:
        functional: Any = importlib.import_module("s3tests.functional")
        functional.prefix = functional.choose_bucket_prefix(
            _plan()["bucket_prefix"], max_len=_PREFIX_LENGTH_MAX
        )
        item.add_report_section(
            report.when, "prefix", f"switched to bucket prefix {functional.prefix}"
        )
    return report


def pytest_runtest_logreport(report: pytest.TestReport) -> None:
    """Append the result to the results file. Only the xdist controller process writes."""
    if "PYTEST_XDIST_WORKER" in os.environ or (report.when != "call" and report.passed):
        return
    line = {
        "node_id": report.nodeid,
        "when": report.when,
        "outcome": report.outcome,
        "duration_s": round(report.duration, 3),
        "detail": "" if report.passed else _failure_text(report),
    }
    with Path(_plan()["results"]).open("a", encoding="utf-8") as file:
        file.write(json.dumps(line) + "\n")


def _failure_text(report: pytest.TestReport) -> str:
    """Return the end of a traceback without credentials, because reports are often published."""
    # pytest abbreviates the arguments of functions, so a search would miss parts of secrets.
    for traceback, *_ in getattr(report.longrepr, "chain", ()):
        for entry in traceback.reprentries:
            entry.reprfuncargs = None
    return _CREDENTIAL.sub(r"\1[redacted]", str(report.longrepr))[-_DETAIL_LENGTH_MAX:]


def pytest_sessionfinish(exitstatus: int) -> None:
    """Record the exit status now, because the workers may hang during shutdown."""
    if "PYTEST_XDIST_WORKER" not in os.environ:
        Path(_plan()["exit_status"]).write_text(str(int(exitstatus)), encoding="ascii")
