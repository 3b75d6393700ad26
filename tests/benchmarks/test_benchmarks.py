"""Short runs of the benchmarks that go beneath the server, so that they can be run when needed."""

import asyncio
import json
import subprocess
import sys
from contextlib import suppress
from pathlib import Path

import pytest

from rucket.ports.asgi import Receive, Scope, Send
from tests.benchmarks import (
    identity,
    region_comparison,
    request_path,
)
from tests.support.paths import REPOSITORY

pytestmark = pytest.mark.slow


def test_every_kind_of_request_has_a_cost(tmp_path: Path) -> None:
    """All are answered as they should be, by a gateway and a node in this process."""
    costs = asyncio.run(request_path.measure(tmp_path, scale=0.01, round_count=1))

    assert len(costs) == 17
    assert all(cost.server_cpu_us > 0 and cost.yards > 0 for cost in costs)


@pytest.mark.parametrize(("status", "more"), [(503, False), (200, True)])
def test_no_figure_comes_of_a_wrong_answer(status: int, *, more: bool) -> None:
    """The benchmark ends, though an application doesn't pass on what `send` raises."""

    async def application(scope: Scope, receive: Receive, send: Send) -> None:
        del scope, receive
        with suppress(Exception):
            await send({"type": "http.response.start", "status": status, "headers": []})
            await send({"type": "http.response.body", "body": b"x", "more_body": more})

    with pytest.raises(request_path.UnexpectedAnswerError, match=f"GET /b was answered {status}"):
        asyncio.run(request_path.Client(application).request("GET", "/b"))


def test_the_identity_benchmark_measures_requests_decisions_and_pages(tmp_path: Path) -> None:
    figures = asyncio.run(identity.measure(tmp_path, 20, 10, round_count=1, request_count=2))

    assert {figure.limit for figure in figures} == {1.1, 2.0, 50.0}
    assert all(figure.value > 0 for figure in figures)


def test_comparing_equal_regions_needs_few_bytes_and_constant_memory(tmp_path_factory) -> None:
    small, large = (
        asyncio.run(
            region_comparison.measure(tmp_path_factory.mktemp("regions"), count, traces_memory=True)
        )
        for count in (4000, 12_000)
    )

    assert large.sent_bytes < 12_000  # This is 1 MB for a million versions.
    assert large.peak_bytes < 1.2 * small.peak_bytes


@pytest.mark.parametrize(
    "command",
    [
        "growth --objects 50 --rounds 1 --operations --only scrub",
        "operations --shrink 200 --only deletions|long_history",
        "region_comparison 100",
        "request_path --only DELETE",
    ],
)
def test_a_program_writes_the_shared_report(command: str, tmp_path: Path) -> None:
    program = [sys.executable, "-m", *f"tests.benchmarks.{command}".split()]

    subprocess.run([*program, "--report", tmp_path], cwd=REPOSITORY, check=True)

    (report,) = tmp_path.glob("*.json")
    assert json.loads(report.read_text())["tables"][0]["rows"]
