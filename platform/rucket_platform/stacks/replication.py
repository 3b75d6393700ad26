"""Queries and displays the live replication status of a deployment's regions."""

from __future__ import annotations

from dataclasses import dataclass
from typing import TYPE_CHECKING

from rich.markup import escape
from rich.table import Table

from rucket_platform.clients.health import first_ready_endpoint
from rucket_platform.errors import AdminApiError, ServerUnreachable
from rucket_platform.invocation import command, program
from rucket_platform.stacks.health.finding import format_age
from rucket_platform.stacks.region_admin import admin_of
from rucket_platform.stacks.status import format_size
from rucket_platform.terminal_text import one_line

if TYPE_CHECKING:
    from collections.abc import Container, Iterable

    from rucket_platform.clients.admin import GeoStatus, PeerRegionStatus
    from rucket_platform.stacks.outputs import RegionOutputs

_COLOURS = {"following": "green", "filling": "yellow", "waiting": "yellow", "starting": "yellow"}
_LAG_S_MAX = 300  # As in the alert RucketRegionBehind.


@dataclass(frozen=True, slots=True)
class RegionReport:
    """The replication status that a region reported.

    Attributes:
        endpoint: The endpoint of the node that was queried.
        status: None if the query failed.
    """

    name: str
    endpoint: str
    status: GeoStatus | None


def query_regions(
    regions: Iterable[RegionOutputs], silent: Container[str] = ()
) -> tuple[RegionReport, ...]:
    """Query each region through a ready node, except the regions that are known to be `silent`."""
    return tuple(
        RegionReport(one.name, one.endpoints[0], None) if one.name in silent else _query_region(one)
        for one in regions
    )


def replication_table(reports: tuple[RegionReport, ...]) -> Table:
    """Build a table of the replication backlog between each pair of regions."""
    table = Table(box=None, pad_edge=False)
    for column in ("from", "to", "state", "lag", "pending", "conflicts", "reason"):
        table.add_column(column, no_wrap=column != "reason", overflow="fold")
    names = {report.status.region: report.name for report in reports if report.status is not None}
    for report in reports:
        status = report.status
        if status is None:
            table.add_row(report.name, "-", "[red]no response[/]", "", "", "", "")
        elif not status.is_joined:
            conflicts = str(status.conflict_count)
            table.add_row(
                report.name, "-", "[yellow]standalone[/]", "", "", conflicts, "not joined"
            )
        else:
            if (catch_up := status.catch_up) is not None:
                so_far = f"{catch_up.version_count} versions, {format_size(catch_up.size_bytes)}"
                reason = "; ".join((f"serves no clients, has {so_far}", *catch_up.waits))
                cells = "-", "[yellow]catching up[/]", "", "", "", escape(one_line(reason))
                table.add_row(report.name, *cells)
            for peer in status.peers:
                table.add_row(
                    report.name,
                    names.get(peer.name, peer.name),
                    f"[{_COLOURS.get(peer.state, 'red')}]{peer.state}[/]",
                    f"{peer.lag_s:.1f} s",
                    _format_backlog(peer),
                    str(status.conflict_count),
                    escape(one_line(peer.reason)),
                )
    return table


def replication_problems(reports: tuple[RegionReport, ...]) -> list[str]:
    """Describe each region that does not replicate, and each link that is broken or far behind."""
    names = {report.status.region: report.name for report in reports if report.status is not None}
    problems = []
    for report in reports:
        status = report.status
        if status is None:
            problems.append(f"region {report.name} does not respond")
        elif not status.is_joined:
            problems.append(f"region {report.name} has not joined")
        elif status.catch_up is not None:
            problems.append(f"region {report.name} is catching up")
        else:
            for peer in status.peers:
                link = f"replication from {report.name} to {names.get(peer.name, peer.name)}"
                if peer.state not in _COLOURS:
                    problems.append(f"{link} is in the state {peer.state}")
                elif peer.lag_s > _LAG_S_MAX:
                    problems.append(f"{link} is {format_age(peer.lag_s)} behind")
    return problems


def join_hints(reports: tuple[RegionReport, ...], stack: str) -> list[str]:
    """Return a hint for each region that has existing data and must be joined manually."""
    return [
        f"{report.name} has existing data and does not replicate until you join it to the "
        f'deployment: eval "$({command("credentials", stack, region=report.name)})" && '
        f"{program('rucket')} geo join -e {report.endpoint}"
        for report in reports
        if report.status is not None and not report.status.is_joined
    ]


def _query_region(region: RegionOutputs) -> RegionReport:
    endpoint = first_ready_endpoint(region.endpoints)
    try:
        status = admin_of(region, endpoint).geo_status()
    except AdminApiError, ServerUnreachable:
        status = None
    return RegionReport(region.name, endpoint, status)


def _format_backlog(peer: PeerRegionStatus) -> str:
    if not peer.waiting_records and not peer.waiting_bytes:
        return "nothing"
    changes = f"{peer.waiting_records} changes"
    return f"{changes}, {format_size(peer.waiting_bytes)}" if peer.waiting_bytes else changes
