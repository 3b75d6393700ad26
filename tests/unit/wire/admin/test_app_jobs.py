"""Background jobs in the admin API, on a single server and in a cluster."""

from __future__ import annotations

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
    from rucket.service.context import ServiceContext

SCRUB = JobStatus("scrub", JobState.WAITING, progress=0.5, next_run_ms=7)


class Jobs:
    """The `Jobs` port: of two nodes, one doesn't say."""

    def status(self) -> dict[str, tuple[JobStatus, ...] | None]:
        """See `Jobs.status`."""
        return {"one": (SCRUB,), "two": None}


def jobs_client(gateway: ServiceContext):
    """Returns a function that sends a request to the job routes of the gateway."""
    client = Client(make_app(replace(gateway, jobs=Jobs())), ROOT)

    async def ask(method: str, path: str = "", value: object = None) -> tuple[int, object]:
        body = b"" if value is None else json.dumps(value).encode()
        answer = await client.request(method, f"/_admin/v1/jobs{path}", body)
        return answer.status, json.loads(answer.body or b"null")

    return ask


async def test_jobs_of_all_nodes_are_listed():
    """With a gap where a node can't say."""
    ask = jobs_client(Node().gateway)
    status, listed = await ask("GET")
    assert status == 200
    assert listed["paused"] == []
    assert listed["nodes"]["two"] is None
    (scrub,) = listed["nodes"]["one"]
    assert (scrub["name"], scrub["progress"], scrub["next_run_ms"]) == ("scrub", 0.5, 7)


async def test_a_job_is_paused_and_resumed():
    """It can't be started meanwhile."""
    ask = jobs_client(Node().gateway)
    assert (await ask("POST", "/scrub", {"paused": True}))[1]["paused"] == ["scrub"]
    status, refused = await ask("POST", "/scrub/start")
    assert (status, refused["error"]["message"]) == (
        400,
        "The job scrub is paused. Resume it first.",
    )
    assert (await ask("POST", "/scrub", {"paused": False}))[1]["paused"] == []
    assert (await ask("POST", "/scrub/start"))[0] == 202


async def test_rebalancing_is_paused_by_the_same_switch_as_in_the_cluster_api():
    """It has no schedule of its own, so it can't be started."""
    ask = jobs_client(gateway_of(FakeCluster()))
    _, paused = await ask("POST", "/rebalance", {"paused": True})
    assert paused["paused"] == ["rebalance"]
    assert [each["state"] for each in paused["nodes"]["one"]] == ["waiting", "paused"]
    _, refused = await ask("POST", "/rebalance/start")
    assert refused["error"]["code"] == "InvalidRequest"


@pytest.mark.parametrize("path", ["/scrap", "/scrap/start"])
async def test_an_unknown_job_is_refused_with_the_names_of_all(path):
    """Whatever was to become of it."""
    ask = jobs_client(Node().gateway)
    status, refused = await ask("POST", path, {"paused": True})
    assert status == 400
    assert refused["error"]["message"].startswith(
        "There is no job named 'scrap'. Available jobs: gar"
    )


async def test_a_single_server_has_nothing_to_rebalance():
    """As `rucket cluster rebalance` says."""
    ask = jobs_client(Node().gateway)
    status, refused = await ask("POST", "/rebalance", {"paused": True})
    assert (status, refused["error"]["code"]) == (400, "InvalidRequest")
