"""Runs the workload of the guarantee checker on distant regions, and evaluates its history."""

from __future__ import annotations

import asyncio
import os
from typing import TYPE_CHECKING, Final

from chaos.clients.distant_sites import DistantSites, http_client
from chaos.clients.history_file import region_history_file
from chaos.errors import ChaosError
from chaos.execution import RunResult
from chaos.scenario import Event
from chaos.stages.distant_stage import LINK_BYTES_PER_S, distant_regions
from chaos.system.distant_links import DistantLinks
from chaos.system.distant_nodes import DistantNodes
from chaos.verdicts.guarantee_verdicts import guarantee_verdicts
from rucket_platform.histories.availability import Attempt
from rucket_platform.histories.regions.workload.client import SetupError
from rucket_platform.histories.regions.workload.plan import Fault, Plan
from rucket_platform.histories.regions.workload.replication import await_guarantees, settle
from rucket_platform.histories.regions.workload.run import Workload
from rucket_platform.histories.regions.workload.sites import Credentials

if TYPE_CHECKING:
    from chaos.scenario import Scenario
    from chaos.stages.distant_stage import DistantRegions
    from rucket_platform.histories.regions.calls import Call

_ROUNDS: Final = tuple(fault for fault in Fault if fault is not Fault.WRONG_CLOCK)
"""The regions share one clock."""

_BULK_SIZE_BYTES: Final = LINK_BYTES_PER_S * 3 // 2


def run_distant_scenario(scenario: Scenario, seed: int) -> RunResult:
    """Start the scenario's regions, and run all stories on them.

    Raises:
        PlatformError: The regions did not start, or refused the requests that prepare the run.
    """
    with distant_regions(scenario.regions) as regions:
        workload = asyncio.run(_run_workload(regions, Plan.complete(seed, _ROUNDS)))
        verdicts = guarantee_verdicts(workload.history, workload.schedule)
        has_passed = all(verdict.passed for verdict in verdicts)
        logs = {} if has_passed else {it.plan.name: it.log for it in regions.servers.servers}
    events = tuple(
        Event(f"{cut.source} cut off from {cut.target}", cut.started_s, cut.ended_s, cut.ended_s)
        for cut in workload.schedule.cuts
        if not cut.is_total
    )
    return RunResult(
        scenario,
        seed,
        verdicts,
        events,
        tuple(map(attempt_of, workload.history.calls)),
        logs=logs,
        load_per_core=os.getloadavg()[0] / (os.cpu_count() or 1),
        history=region_history_file(workload.history, workload.schedule),
    )


async def _run_workload(regions: DistantRegions, plan: Plan) -> Workload:
    links = DistantLinks(regions.routes)
    endpoints = {name: [node.endpoint for node in nodes] for name, nodes in regions.nodes.items()}
    root = Credentials(regions.root.access_key_id, regions.root.secret_access_key)
    async with links.serve(), http_client() as http, DistantNodes(regions.nodes).run() as nodes:
        sites = DistantSites(http, endpoints, root, links, _BULK_SIZE_BYTES, nodes)
        if problem := await settle(sites) or await await_guarantees(sites):
            raise ChaosError(f"no fault was injected, because {problem}")
        workload = Workload(sites, plan, "chaos")
        try:
            await workload.run()
        except SetupError as error:
            raise ChaosError(f"a request that the checks depend on failed: {error}") from error
    return workload


def attempt_of(call: Call) -> Attempt:
    """Return the timing and the outcome of a call."""
    error = (call.code or "no response") if call.is_unknown else ""
    return Attempt(call.action, call.started_s, call.ended_s, error)
