"""Makes an endpoint move its clients between two distant regions, and evaluates their history.

A region that fails may lose its last writes, which would excuse a stale read. The clients therefore
rest while the preferred region is stopped, and nothing in the history needs an excuse.
"""

from __future__ import annotations

import asyncio
import os
import tempfile
from contextlib import AsyncExitStack, closing
from dataclasses import dataclass, field
from pathlib import Path
from typing import TYPE_CHECKING, Final

import boto3
import httpx
from botocore.config import Config

from chaos.clients.distant_sites import DistantSites
from chaos.clients.endpoint_clients import EndpointClients
from chaos.clients.history_file import region_history_file
from chaos.distant_execution import attempt_of
from chaos.errors import ChaosError
from chaos.execution import RunResult
from chaos.scenario import Event, Move
from chaos.stages.distant_stage import LINK_BYTES_PER_S, distant_regions
from chaos.system.distant_links import DistantLinks
from chaos.system.load_balancer import run_load_balancer
from chaos.verdicts.endpoint_verdicts import endpoint_verdicts
from rucket_platform.clients.front_control import PinRequest, Routing, read_routing, send_request
from rucket_platform.histories.regions.schedule import Schedule
from rucket_platform.histories.regions.workload.client import SetupError
from rucket_platform.histories.regions.workload.replication import await_guarantees, settle
from rucket_platform.histories.regions.workload.sites import Credentials

if TYPE_CHECKING:
    from chaos.scenario import Scenario
    from chaos.stages.distant_stage import DistantRegions
    from rucket_platform.targets.local_server import LocalServer

_CALM_S: Final = 3.0
_OUTAGE_S: Final = 10.0
_BACKLOG_S: Final = 24
"""The time that the link needs for the backlog. It exceeds the probation of a returning region."""

_TIMEOUT_S: Final = 120.0
_POLL_S: Final = 0.1


def run_endpoint_scenario(scenario: Scenario, seed: int) -> RunResult:
    """Start the scenario's regions and their endpoint, and move the clients under load.

    Raises:
        PlatformError: The regions did not start, or refused the requests that prepare the run.
    """
    assert scenario.move is not None, "the scenario has an endpoint"
    with distant_regions(scenario.regions) as regions:
        run = asyncio.run(_run(regions, scenario.move, seed))
        history = run.clients.history
        verdicts = endpoint_verdicts(history.calls, run.moves)
        has_passed = all(verdict.passed for verdict in verdicts)
        logs = {} if has_passed else {it.plan.name: it.log for it in regions.servers.servers}
    return RunResult(
        scenario,
        seed,
        verdicts,
        tuple(run.moves),
        tuple(map(attempt_of, history.calls)),
        logs=logs,
        load_per_core=os.getloadavg()[0] / (os.cpu_count() or 1),
        history=region_history_file(history, Schedule(tuple(regions.nodes))),
    )


@dataclass(frozen=True, slots=True)
class _Run:
    """The steps of a run.

    Attributes:
        sites: The regions, without the endpoint.
        control: The load balancer's state directory.
    """

    sites: DistantSites
    clients: EndpointClients
    preferred: LocalServer
    control: Path
    moves: list[Event] = field(default_factory=list)

    async def switch(self) -> None:
        """Pin the endpoint to the other region, and then to the preferred region."""
        async with self.clients.running():
            for region in reversed(self.sites.regions):
                await asyncio.sleep(_CALM_S)
                started_s, request = self.sites.now_s(), PinRequest(region, _TIMEOUT_S)
                answer = await asyncio.to_thread(send_request, self.control, request)
                problem = "the endpoint did not answer" if answer is None else answer.refusal
                name = f"switch to {region}"
                self.moves.append(Event(name, started_s, started_s, self.sites.now_s(), problem))
            await asyncio.sleep(_CALM_S)

    async def fail_and_return(self, move: Move) -> None:
        """Stop the preferred region, and start it again while the clients use the other."""
        async with self.clients.running():
            await asyncio.sleep(_CALM_S)
        await self.settle()
        stopped_s = self.sites.now_s()
        await asyncio.to_thread(self.preferred.stop)
        if move is Move.RESTORE:
            await asyncio.to_thread(self.preferred.restore_data)
        async with self.clients.running():
            problem = await self.await_region(self.sites.regions[1])
            if move is Move.OUTAGE:
                await self.clients.cause_backlog(_BACKLOG_S)
                await asyncio.sleep(_OUTAGE_S)
            started_s = self.sites.now_s()
            await asyncio.to_thread(self.preferred.start)
            problem = problem or await self.await_region(self.sites.regions[0])
            self.moves.append(Event(move.value, stopped_s, started_s, self.sites.now_s(), problem))
            await asyncio.sleep(_CALM_S)

    async def await_region(self, region: str) -> str:
        """Wait until the clients use a region. Return the reason if they never do."""
        deadline_s = self.sites.now_s() + _TIMEOUT_S
        while (routing := read_routing(self.control) or Routing()).active != region:
            if self.sites.now_s() > deadline_s:
                return f"the clients did not move to {region}: {routing.waiting}"
            await asyncio.sleep(_POLL_S)
        return ""

    async def settle(self) -> None:
        """Wait until the regions have caught up."""
        if problem := await settle(self.sites):
            raise ChaosError(f"the regions did not catch up: {problem}")


async def _run(regions: DistantRegions, move: Move, seed: int) -> _Run:
    links = DistantLinks(regions.routes)
    endpoints = {name: [node.endpoint for node in nodes] for name, nodes in regions.nodes.items()}
    root = Credentials(regions.root.access_key_id, regions.root.secret_access_key)
    first, (preferred,) = next(iter(regions.nodes.items()))
    async with AsyncExitStack() as stack:
        await stack.enter_async_context(links.serve())
        # The clients keep their connections, as applications do.
        http = await stack.enter_async_context(
            httpx.AsyncClient(timeout=_TIMEOUT_S, trust_env=False)
        )
        await asyncio.to_thread(regions.servers.start)
        if move is Move.RESTORE:
            await _take_snapshot(DistantSites(http, endpoints, root, links, 0), preferred)
        control = Path(stack.enter_context(tempfile.TemporaryDirectory(prefix="rucket-chaos-")))
        front = run_load_balancer(
            [",".join(urls) for urls in endpoints.values()], ("--state-dir", str(control))
        )
        url = await asyncio.to_thread(stack.enter_context, front)
        sdk = boto3.Session(root.access_key, root.secret_key, region_name=first).client(
            "s3", endpoint_url=url, config=Config(proxies={})
        )
        stack.enter_context(closing(sdk))
        sites = DistantSites(http, endpoints, root, links, LINK_BYTES_PER_S)
        shared = DistantSites(http, {first: [url]}, root, links, LINK_BYTES_PER_S)
        run = _Run(sites, EndpointClients(shared, sdk, seed), preferred, control)
        if problem := await await_guarantees(sites) or await run.await_region(first):
            raise ChaosError(f"no fault was injected, because {problem}")
        try:
            await run.clients.set_up()
        except SetupError as error:
            raise ChaosError(f"a request that the checks depend on failed: {error}") from error
        await (run.switch() if move is Move.PLANNED else run.fail_and_return(move))
        await run.settle()
        await run.clients.inspect(sites)
    return run


async def _take_snapshot(sites: DistantSites, server: LocalServer) -> None:
    """Copy the disk of a region that has met its peer."""
    if problem := await settle(sites):
        raise ChaosError(f"no fault was injected, because {problem}")
    for step in (server.stop, server.copy_data, server.start):
        await asyncio.to_thread(step)
