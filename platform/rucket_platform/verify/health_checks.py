"""Reports the problems of a stack's regions, the age of its backups, and its canary's findings."""

from __future__ import annotations

import time
from functools import partial
from typing import TYPE_CHECKING

from rucket_platform.stacks.health.backups import backup_finding, regions_with_backups
from rucket_platform.stacks.health.canary import canary_finding
from rucket_platform.stacks.health.finding import Finding, Verdict
from rucket_platform.stacks.health.metrics import canary_metrics, has_canary, region_metrics
from rucket_platform.stacks.health.problems import cause_lines, causes_of
from rucket_platform.verify.results import Area, Check, CheckEnded, Evidence, Status

if TYPE_CHECKING:
    from collections.abc import Callable, Iterator

    from rucket_platform.verify.runner import Runner
    from rucket_platform.verify.subject import Region, Subject

_STATUSES = {
    Verdict.PENDING: Status.WARNING,
    Verdict.UNKNOWN: Status.UNCHECKED,
    Verdict.PROBLEM: Status.FAILED,
}


def health_checks(subject: Subject, runner: Runner, timeout_s: float) -> Iterator[Check]:
    """Yield the checks, which can run concurrently.

    Args:
        timeout_s: How long a new stack may take for its first backup and its first results.
    """
    resources = subject.resources

    def backup(region: Region) -> Finding:
        metrics = region_metrics(resources, region.name)
        return backup_finding(region.name, region.admin(), metrics, time.time())

    def canary(region: Region) -> Finding:
        return canary_finding(canary_metrics(resources), region.name)

    def run(measure: Callable[[Region], Finding], region: Region) -> Evidence:
        return runner.retry(lambda: _evidence(measure(region)), timeout_s)

    backed_up = regions_with_backups(resources)
    for region in subject.regions if subject.is_stack else ():
        problems = partial(runner.retry, partial(_check_problems, region), timeout_s)
        yield Check(Area.HEALTH, region.name, "Current problems", problems)
        if region.name in backed_up:
            yield Check(Area.BACKUPS, region.name, "Newest backup", partial(run, backup, region))
        if has_canary(resources):
            yield Check(Area.CANARY, region.name, "Canary's findings", partial(run, canary, region))


def _check_problems(region: Region) -> Evidence:
    overview = region.admin().overview()
    if causes := causes_of(overview):
        lines = (line for cause in causes for line in cause_lines(cause, region.name))
        is_unknown = not overview["problems"] and overview["state"] == "unknown"
        raise CheckEnded("\n".join(lines), Status.UNCHECKED if is_unknown else Status.FAILED)
    notices = "".join(f" Notice: {one.summary}." for one in causes_of(overview, "notices"))
    status = Status.PASSED if overview["state"] == "healthy" else Status.WARNING
    return Evidence(f"The region reports no problem.{notices}", status, str(overview["state"]))


def _evidence(finding: Finding) -> Evidence:
    if finding.verdict is not Verdict.OK:
        raise CheckEnded(finding.text, _STATUSES[finding.verdict])
    return Evidence(finding.text, brief=finding.text.partition(".")[0])
