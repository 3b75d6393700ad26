"""Removes a region from a deployment after its data has replicated to the remaining regions."""

from __future__ import annotations

import os
import time
from typing import TYPE_CHECKING, Protocol

from rucket_platform.clients.admin import PeerComparison
from rucket_platform.errors import PlatformError, ResourceRefused
from rucket_platform.invocation import command
from rucket_platform.provider.engine.messages import report_progress

if TYPE_CHECKING:
    from collections.abc import Callable, Sequence

    from rucket_platform.clients.admin import DataCheck, GeoStatus, PeerRegionStatus

LEAVE_TIMEOUT_S = 60 * 60.0
"""How long to wait for a removed region's data to replicate.

After a timeout, the next `up` continues waiting.
"""

LOST_REGIONS = "RUCKET_LOST_REGIONS"
"""The environment variable with a space-separated list of regions whose data may be discarded."""

_BLOCKED_STATES = ("refused", "unreachable")
# Tolerate the brief outage of a restarting region.
_BLOCKED_TIMEOUT_S = 20.0
_PAUSE_S = 0.5
_PAUSE_S_MAX = 5.0
_MIB = 1024 * 1024


def lost_regions() -> frozenset[str]:
    """Return the regions for which the operator has accepted the loss of unreplicated data."""
    return frozenset(os.environ.get(LOST_REGIONS, "").split())


def is_declared_lost(region: str) -> bool:
    """Whether the operator has accepted the loss of the region's data."""
    return region in lost_regions()


class RemovedRegion(Protocol):
    """A region that is being removed, whether it runs locally, on hosts or in Kubernetes."""

    @property
    def name(self) -> str:
        """The region's name in the stack file."""
        ...

    def geo_status(self) -> GeoStatus | None:
        """Return the replication status, or None if the region does not replicate.

        Raises:
            PlatformError: The region did not respond.
        """
        ...

    def compare(
        self, stall_timeout_s: float, on_progress: Callable[[Sequence[DataCheck]], None]
    ) -> dict[str, PeerComparison]:
        """Compare the region with its peers, and return the results by S3 region name.

        Every region also reads its stored data, and fetches damaged data again. A comparison that
        stops making progress has the result `running`.

        Raises:
            PlatformError: The region did not respond, or its release cannot compare regions.
        """
        ...

    def refuse_clients(self) -> None:
        """Stop the region from serving clients, but keep its replication running.

        Raises:
            PlatformError: The region could not be reconfigured.
        """
        ...


def decommission_region(
    region: RemovedRegion, remaining: frozenset[str], *, timeout_s: float = LEAVE_TIMEOUT_S
) -> None:
    """Wait until the remaining regions have intact copies of all data in `region`.

    The region keeps serving clients until the backlog is empty and a comparison has found the
    regions equal. It then refuses clients and drains the backlog again, so that no acknowledged
    write is lost. Returns immediately if the region never joined replication or the operator has
    accepted the loss of its data.

    Args:
        remaining: The S3 names of the remaining regions, excluding any that are being added.
        timeout_s: The maximum duration of each wait for the backlog, and the maximum time that the
            comparison may spend without progress.

    Raises:
        ResourceRefused: The region did not respond, no other region remains, replication is
            blocked, the regions are not known to be equal, or the wait timed out.
    """
    if region.name in lost_regions():
        return
    try:
        status = region.geo_status()
    except PlatformError as error:
        raise _refusal(region.name, _unreadable_status(error)) from error
    if status is None or not status.is_joined:
        return
    if not remaining:
        raise _refusal(
            region.name, "the stack has no other region that replicates this region's data"
        )
    _wait_for_peers(region, remaining, timeout_s)
    _require_equal(region, remaining, timeout_s)
    report_progress(
        f"region {region.name}: all data has been replicated, and the region now refuses client "
        "requests"
    )
    try:
        region.refuse_clients()
    except PlatformError as error:
        raise _refusal(
            region.name, f"the region is still accepting client requests ({error})"
        ) from error
    _wait_for_peers(region, remaining, timeout_s)


def _require_equal(region: RemovedRegion, remaining: frozenset[str], timeout_s: float) -> None:
    """Compare the regions and check their stored data.

    An empty backlog proves neither that nothing was missed nor that the other copies are intact.
    """
    stage = f"region {region.name} is leaving: checking the stored data in every region"
    report_progress(stage)
    try:
        results = region.compare(
            timeout_s,
            lambda checks: report_progress(f"{stage} ({'; '.join(map(_describe_check, checks))})"),
        )
    except PlatformError as error:
        results = dict.fromkeys(remaining, PeerComparison("unknown", str(error)))
    problems, upgrade_hint = [], ""
    for name in sorted(remaining):
        peer = results.get(name, PeerComparison("unknown", "the region is not a configured peer"))
        if peer.result != "equal":
            result = "running without progress" if peer.result == "running" else peer.result
            problems.append(f"{name}: {result}" + (f", {peer.reason}" if peer.reason else ""))
        if peer.result == "unknown":
            upgrade_hint = (
                "If a region has not finalized an upgrade to 0.4.0 or later, first restore the "
                "stack file, and complete that upgrade. "
            )
    if problems:
        raise ResourceRefused(
            f"region {region.name} was not removed, because a comparison did not confirm that the "
            f"remaining regions have intact copies of all of its data ({'; '.join(problems)}). "
            f"Run `rucket geo verify --data` in region {region.name}, resolve what it reports, and "
            f"run `up` again. {upgrade_hint}To discard any data that is missing or damaged in the "
            f"remaining regions instead, run: {LOST_REGIONS}={region.name} {command('up')}"
        )


def _describe_check(check: DataCheck) -> str:
    total_bytes = max(check.checked_bytes, check.total_bytes)
    text = f"{check.region}: {check.checked_bytes / _MIB:,.0f} of {total_bytes / _MIB:,.0f} MiB"
    return f"{text}, versions to repair: {check.lost_count:,}" if check.lost_count else text


def _wait_for_peers(region: RemovedRegion, remaining: frozenset[str], timeout_s: float) -> None:
    started_s = healthy_s = time.monotonic()
    pause_s = _PAUSE_S
    while True:
        blocked, missing = _poll(region, remaining)
        if not missing:
            return
        now_s = time.monotonic()
        if not blocked:
            healthy_s = now_s
        if now_s - healthy_s > _BLOCKED_TIMEOUT_S:
            raise _refusal(region.name, blocked)
        if now_s - started_s > timeout_s:
            raise _refusal(region.name, f"after {timeout_s / 60:.0f} minutes {missing}")
        report_progress(f"region {region.name} is leaving: {missing}")
        time.sleep(pause_s)
        pause_s = min(pause_s * 1.5, _PAUSE_S_MAX)


def _poll(region: RemovedRegion, remaining: frozenset[str]) -> tuple[str, str]:
    """Check the replication to the remaining regions, and return two descriptions.

    The first lists the regions to which replication is blocked. The second lists all regions that
    have a backlog. A description is empty if there are no such regions.
    """
    try:
        status = region.geo_status()
    except PlatformError as error:
        problem = _unreadable_status(error)
        return problem, problem
    peers = () if status is None else status.peers
    missing = [peer for peer in peers if peer.name in remaining and not peer.is_caught_up]
    return _describe_backlogs(
        [peer for peer in missing if peer.state in _BLOCKED_STATES]
    ), _describe_backlogs(missing)


def _unreadable_status(error: PlatformError) -> str:
    return f"its replication status cannot be read ({error})"


def _describe_backlogs(peers: list[PeerRegionStatus]) -> str:
    return "; ".join(
        f"{peer.name} is {peer.state}{f' ({peer.reason})' if peer.reason else ''} and lacks "
        f"{peer.waiting_records} changes"
        for peer in peers
    )


def _refusal(name: str, reason: str) -> ResourceRefused:
    return ResourceRefused(
        f"region {name} cannot be removed until its data has been replicated. Replication did not "
        f"finish: {reason}. If the region is down, add it back to the stack file, run `up` to "
        "start it, and then remove it again. If the region is running, fix the problem and run "
        "`up` again. To discard the region's unreplicated data instead, run: "
        f"{LOST_REGIONS}={name} {command('up')}"
    )
