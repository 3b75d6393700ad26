"""Takes all measurements of a stack, and lays them out for `status`."""

from __future__ import annotations

import time
from concurrent.futures import ThreadPoolExecutor
from typing import TYPE_CHECKING, Any

from rich.markup import escape
from rich.table import Table

from rucket_platform.stacks.declared_buckets import declared_buckets
from rucket_platform.stacks.health.backups import backup_finding, regions_with_backups
from rucket_platform.stacks.health.canary import canary_finding
from rucket_platform.stacks.health.copies import copy_findings
from rucket_platform.stacks.health.finding import Finding, Verdict
from rucket_platform.stacks.health.metrics import canary_metrics, has_canary, region_metrics
from rucket_platform.stacks.region_admin import admin_of
from rucket_platform.terminal_text import one_line

if TYPE_CHECKING:
    from collections.abc import Iterable, Mapping, Sequence

    from rucket_platform.stacks.outputs import DeploymentOutputs, RegionOutputs

_COLOURS = {Verdict.OK: "green", Verdict.PENDING: "yellow"}


def measure_stack(
    deployment: DeploymentOutputs, resources: Sequence[Mapping[str, Any]]
) -> list[Finding]:
    """Return the findings for the canary, the backups and the copies that the stack declares."""
    backed_up = regions_with_backups(resources)
    copied = [bucket for bucket in declared_buckets(resources) if bucket.rules or bucket.links]

    def measure(region: RegionOutputs) -> list[Finding]:
        buckets = [one for one in copied if deployment.replicates or one.region == region.name]
        if not buckets and region.name not in backed_up:
            return []
        admin, metrics, found = admin_of(region), region_metrics(resources, region.name), []
        if region.name in backed_up:
            found.append(backup_finding(region.name, admin, metrics, time.time()))
        for bucket in {one.name: one for one in buckets}.values():
            found += copy_findings(region.name, bucket, admin, metrics)
        return found

    with ThreadPoolExecutor() as pool:
        findings = [one for found in pool.map(measure, deployment.regions) for one in found]
    if has_canary(resources):
        metrics = canary_metrics(resources)
        findings += [canary_finding(metrics, region.name) for region in deployment.regions]
    return sorted(findings, key=lambda finding: finding.subject)


def findings_table(findings: Iterable[Finding]) -> Table:
    """Build a table with a row for each finding."""
    table = Table(box=None, pad_edge=False)
    for column in ("check", "result", "details"):
        table.add_column(column, no_wrap=column != "details", overflow="fold")
    for finding in findings:
        table.add_row(
            escape(finding.subject),
            f"[{_COLOURS.get(finding.verdict, 'red')}]{finding.verdict}[/]",
            escape(one_line(finding.text)),
        )
    return table
