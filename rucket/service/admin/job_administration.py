"""Admin API operations that report and control the background jobs of all nodes."""

from __future__ import annotations

from typing import TYPE_CHECKING

import msgspec

from rucket.model.errors import InvalidArgument, InvalidRequest
from rucket.model.names import ID_SIZE_BYTES
from rucket.ports.jobs import JobName, JobState, JobStatus
from rucket.service.admin.cluster_administration import get_rebalance, pause_rebalance
from rucket.service.admin.node_queries import deployment_of
from rucket.service.commits import committed
from rucket.state.job_controls import pause_job, read_job_controls, start_job

if TYPE_CHECKING:
    from rucket.observe.problems.steps import Deployment
    from rucket.service.context import GatewayContext


class JobsView(msgspec.Struct, frozen=True):
    """The status of all jobs.

    Attributes:
        nodes: The jobs of each node, by node name. None for a node that does not respond.
        paused: The names of the paused jobs. A pause applies to all nodes.
    """

    nodes: dict[str, tuple[JobStatus, ...] | None]
    paused: tuple[str, ...]


async def list_jobs(context: GatewayContext) -> JobsView:
    """Returns the status of all jobs on all nodes."""
    assert context.jobs is not None, "gateway processes have access to the jobs"
    nodes = await context.tasks.run_blocking(context.jobs.status)
    with context.index.snapshot() as snapshot:
        paused = read_job_controls(snapshot).paused
    if context.cluster is not None:
        work = (await get_rebalance(context)).nodes
        for name, jobs in nodes.items():
            if jobs is not None:
                is_moving = name in work and work[name].surplus_blobs > 0
                state = JobState.RUNNING if is_moving else JobState.WAITING
                if JobName.REBALANCE in paused:
                    state = JobState.PAUSED
                # Rebalancing has no steps of its own. It ends when the surplus files are gone.
                surplus = next((each for each in jobs if each.name == JobName.SURPLUS), None)
                holds = () if surplus is None else surplus.holds
                nodes[name] = (*jobs, JobStatus(JobName.REBALANCE, state, holds=holds))
    deployment = deployment_of(context)
    for name, jobs in nodes.items():
        if jobs is not None:
            nodes[name] = tuple(_with_commands(each, name, deployment) for each in jobs)
    return JobsView(nodes, tuple(sorted(paused)))


def _with_commands(job: JobStatus, node: str, deployment: Deployment) -> JobStatus:
    holds = tuple(
        msgspec.structs.replace(each, command=deployment.command(each.command, node))
        for each in job.holds
    )
    return msgspec.structs.replace(job, holds=holds)


async def set_job_paused(context: GatewayContext, name: str, *, is_paused: bool) -> JobsView:
    """Pauses or resumes a job on all nodes.

    Raises:
        InvalidArgument: The job does not exist.
        InvalidRequest: The job exists only in clusters, and this is a single server.
    """
    if _parse_job_name(name) is JobName.REBALANCE:
        await pause_rebalance(context, is_paused=is_paused)
    else:
        commit_id = context.random.token_bytes(ID_SIZE_BYTES)
        committed(await context.commits.commit(pause_job(commit_id, name, is_paused=is_paused)))
    return await list_jobs(context)


async def run_job(context: GatewayContext, name: str) -> None:
    """Runs a job immediately on all nodes that are responsible for it.

    Raises:
        InvalidArgument: The job does not exist.
        InvalidRequest: The job is paused, or runs continuously without a schedule.
    """
    if _parse_job_name(name) is JobName.REBALANCE:
        raise InvalidRequest(
            "The rebalance job cannot be started manually, because it runs continuously unless "
            "it is paused."
        )
    with context.index.snapshot() as snapshot:
        is_paused = name in read_job_controls(snapshot).paused
    if is_paused:
        raise InvalidRequest(f"The job {name} is paused. Resume it first.")
    commit_id = context.random.token_bytes(ID_SIZE_BYTES)
    committed(await context.commits.commit(start_job(commit_id, name)))


def _parse_job_name(name: str) -> JobName:
    try:
        return JobName(name)
    except ValueError:
        names = ", ".join(JobName)
        raise InvalidArgument(f"There is no job named {name!r}. Available jobs: {names}.") from None
