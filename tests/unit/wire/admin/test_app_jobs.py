"""Background jobs in the admin API, on a single server and in a cluster."""

from __future__ import annotations

import asyncio
import json
from dataclasses import replace
from typing import TYPE_CHECKING

import pytest

from rucket.ports.jobs import JobState, JobStatus
from rucket.wire.app import make_app
from tests.unit.cluster_fakes import FakeCluster, gateway_of
from tests.unit.fakes import ROOT, Node
from tests.unit.in_process_client import Client

if TYPE_CHECKING:
    from collections.abc import Awaitable, Callable

    from rucket.service.context import ServiceContext

SCRUB = JobStatus("scrub", JobState.WAITING, progress=0.5, next_run_ms=7)


class Jobs:
    """The `Jobs` port: of two nodes, one doesn't say."""

    def status(self) -> dict[str, tuple[JobStatus, ...] | None]:
        """See `Jobs.status`."""
        return {"one": (SCRUB,), "two": None}


def run(make: Callable[[], ServiceContext], scenario: Callable[..., Awaitable[None]]) -> None:
    """Runs a scenario, which is given a function that asks a gateway of `make`."""

    async def body() -> None:
        client = Client(make_app(replace(make(), jobs=Jobs())), ROOT)

        async def ask(method: str, path: str = "", value: object = None) -> tuple[int, object]:
            body = b"" if value is None else json.dumps(value).encode()
            answer = await client.request(method, f"/_admin/v1/jobs{path}", body)
            return answer.status, json.loads(answer.body or b"null")

        await scenario(ask)

    asyncio.run(body())


def test_jobs_of_all_nodes_are_listed():
    """With a gap where a node can't say."""

    async def scenario(ask):
        status, listed = await ask("GET")
        assert status == 200
        assert listed["paused"] == []
        assert listed["nodes"]["two"] is None
        (scrub,) = listed["nodes"]["one"]
        assert (scrub["name"], scrub["progress"], scrub["next_run_ms"]) == ("scrub", 0.5, 7)

    run(lambda: Node().gateway, scenario)


def test_a_job_is_paused_and_resumed():
    """It can't be started meanwhile."""

    async def scenario(ask):
        assert (await ask("POST", "/scrub", {"paused": True}))[1]["paused"] == ["scrub"]
        status, refused = await ask("POST", "/scrub/start")
        assert (status, refused["error"]["message"]) == (
            400,
            "The job scrub is paused. Resume it first.",
        )
        assert (await ask("POST", "/scrub", {"paused": False}))[1]["paused"] == []
        assert (await ask("POST", "/scrub/start"))[0] == 202

    run(lambda: Node().gateway, scenario)


def test_rebalancing_is_paused_by_the_same_switch_as_in_the_cluster_api():
    """It has no schedule of its own, so it can't be started."""

    async def scenario(ask):
        _, paused = await ask("POST", "/rebalance", {"paused": True})
        assert paused["paused"] == ["rebalance"]
        assert [each["state"] for each in paused["nodes"]["one"]] == ["waiting", "paused"]
        _, refused = await ask("POST", "/rebalance/start")
        assert refused["error"]["code"] == "InvalidRequest"

    run(lambda: gateway_of(FakeCluster()), scenario)


@pytest.mark.parametrize("path", ["/scrap", "/scrap/start"])
def test_an_unknown_job_is_refused_with_the_names_of_all(path):
    """Whatever was to become of it."""

    async def scenario(ask):
        status, refused = await ask("POST", path, {"paused": True})
        assert status == 400
        assert refused["error"]["message"].startswith(
            "There is no job named 'scrap'. Available jobs: gar"
        )

    run(lambda: Node().gateway, scenario)


def test_a_single_server_has_nothing_to_rebalance():
    """As `rucket cluster rebalance` says."""

    async def scenario(ask):
        status, refused = await ask("POST", "/rebalance", {"paused": True})
        assert (status, refused["error"]["code"]) == (400, "InvalidRequest")

    run(lambda: Node().gateway, scenario)
