"""The background jobs of all nodes, with one row for each job."""

from __future__ import annotations

from contextlib import suppress
from dataclasses import dataclass
from statistics import fmean
from typing import TYPE_CHECKING, Any, Final

from rucket.console.access import load_access
from rucket.console.api import ApiError
from rucket.console.pages.operations.job_texts import JOB_TEXTS, UNKNOWN_JOB, JobText
from rucket.model.encoding.decoders import convert_to_type
from rucket.model.jobs.holds import HoldReason
from rucket.ports.jobs import HoldStatus, JobCycle, JobName, JobState, JobStatus

if TYPE_CHECKING:
    from collections.abc import Mapping, Sequence

    from starlette.responses import Response

    from rucket.console.page import Page

_PATH: Final = "/_admin/v1/jobs"
_PRECEDENCE: Final = (JobState.FAILING, JobState.RUNNING, JobState.WAITING, JobState.COMPLETE)


@dataclass(frozen=True, slots=True)
class JobRow:
    """A job, summarized over the nodes that run it.

    Attributes:
        last_cycle_ms: the end of the last cycle. For a job with a schedule, the oldest value of all
            nodes is used, so that a stuck node is not hidden.
        results: what the last cycle found, with the node if the nodes differ.
        failures: the node and the status of each instance whose last run failed.
        holds: the work that the job leaves undone, apart from pauses and failures.
        blocked_by: the reason why the job cannot do its work yet, if any.
    """

    name: str
    text: JobText
    state: JobState
    progress: float | None
    done_count: int
    unit: str
    last_cycle_ms: int | None
    results: Sequence[str]
    next_cycle_ms: int | None
    is_scheduled: bool
    can_start: bool
    failures: Sequence[tuple[str, JobStatus]]
    holds: Sequence[HoldStatus]
    blocked_by: str = ""


async def show_jobs(page: Page) -> Response:
    """Renders the layout of the jobs page. The list is loaded separately."""
    return page.render("operations/jobs.html")


async def list_jobs(page: Page) -> Response:
    """Renders the job list."""
    return await _render(page, await page.api.admin("GET", _PATH))


async def pause_job(page: Page) -> Response:
    """Pauses a job on all nodes."""
    name = page.params["name"]
    jobs = await page.api.admin("POST", f"{_PATH}/{name}", json={"paused": True})
    return await _render(page, jobs, f"The job {name} is paused.")


async def resume_job(page: Page) -> Response:
    """Resumes a job on all nodes."""
    name = page.params["name"]
    jobs = await page.api.admin("POST", f"{_PATH}/{name}", json={"paused": False})
    return await _render(page, jobs, f"The job {name} has been resumed.")


async def start_job(page: Page) -> Response:
    """Runs a job without waiting for its schedule."""
    name = page.params["name"]
    await page.api.admin("POST", f"{_PATH}/{name}/start")
    jobs = await page.api.admin("GET", _PATH)
    return await _render(page, jobs, f"The job {name} will start within seconds.")


async def _render(page: Page, jobs: Mapping[str, Any], toast: str = "") -> Response:
    with suppress(ApiError):  # Only whole pages get this information by default.
        page.access = await load_access(page.api, ("admin:StartJob", "admin:PauseJob"))
    unresponsive = sorted(node for node, found in jobs["nodes"].items() if found is None)
    return page.render(
        "operations/job_list.html", toast=toast, rows=job_rows(jobs), silent=unresponsive
    )


def job_rows(jobs: Mapping[str, Any]) -> list[JobRow]:
    """Summarizes a jobs API response. The order is stable, so rows do not move."""
    instances: dict[str, list[tuple[str, JobStatus]]] = {name: [] for name in jobs["paused"]}
    for node, found in jobs["nodes"].items():
        for status in convert_to_type(found or [], list[JobStatus]):
            running = instances.setdefault(status.name, [])
            if status.state is not JobState.ELSEWHERE:
                running.append((node, status))
    return [
        _row(name, instances[name], is_paused=name in jobs["paused"]) for name in sorted(instances)
    ]


def _row(name: str, instances: Sequence[tuple[str, JobStatus]], *, is_paused: bool) -> JobRow:
    statuses = [status for _, status in instances]
    # The nodes' own states follow a pause or a resume only after a few seconds.
    states = {JobState.WAITING if s.state is JobState.PAUSED else s.state for s in statuses}
    state = next((each for each in _PRECEDENCE if each in states), JobState.ELSEWHERE)
    progress = [each.progress for each in statuses if each.progress is not None]
    is_scheduled = any(each.is_scheduled for each in statuses)
    cycles = [(node, each.last_cycle) for node, each in instances]
    finished = [cycle.finished_ms for _, cycle in cycles if cycle]
    next_cycles = [each.next_cycle_ms for each in statuses if each.next_cycle_ms and not is_paused]
    holds = {
        hold.detail: hold
        for each in statuses
        for hold in each.holds
        if hold.reason not in (HoldReason.PAUSED, HoldReason.FAILING)
    }
    return JobRow(
        name=name,
        text=JOB_TEXTS.get(name, UNKNOWN_JOB),
        state=JobState.PAUSED if is_paused else state,
        progress=fmean(progress) if progress else None,
        done_count=sum(each.done_count for each in statuses),
        unit=next((each.unit for each in statuses if each.unit), ""),
        last_cycle_ms=(min if is_scheduled else max)(finished, default=None),
        results=_results(cycles, is_scheduled=is_scheduled),
        next_cycle_ms=min(next_cycles, default=None),
        is_scheduled=is_scheduled,
        holds=list(holds.values()),
        can_start=not is_paused and name != JobName.REBALANCE,
        failures=[each for each in instances if each[1].state is JobState.FAILING],
        blocked_by=next((status.blocked_by for _, status in instances if status.blocked_by), ""),
    )


def _results(cycles: Sequence[tuple[str, JobCycle | None]], *, is_scheduled: bool) -> list[str]:
    results = [
        (node, cycle.result if cycle else "no cycle yet")
        for node, cycle in cycles
        if cycle or is_scheduled
    ]
    if len({result for _, result in results}) > 1:
        return [f"{node}: {result}" for node, result in results if result]
    return [result for _, result in results[:1] if result and any(cycle for _, cycle in cycles)]
