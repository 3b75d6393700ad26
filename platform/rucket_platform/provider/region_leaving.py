"""Taking a region out of a deployment that goes on without it: others get what it has before."""

from __future__ import annotations

import os
import time
from typing import TYPE_CHECKING, Protocol

from rucket_platform.errors import PlatformError, ResourceRefused
from rucket_platform.invocation import command
from rucket_platform.provider.engine_messages import tell

if TYPE_CHECKING:
    from rucket_platform.clients.admin import GeoStatus, OtherRegion

LEAVE_TIMEOUT_S = 60 * 60.0
"""So long others may take to get what it has; the next `up` goes on waiting."""

LOST_REGIONS = "RUCKET_LOST_REGIONS"
"""Names, with blanks between them, the regions that may go with what they alone have."""

_HINDERED = ("refused", "unreachable")
# A region that restarts is away for a moment.
_PATIENCE_S = 20.0
_PAUSE_S = 0.5
_PAUSE_S_MAX = 5.0


def lost_regions() -> frozenset[str]:
    """The regions that may go with what they alone have."""
    return frozenset(os.environ.get(LOST_REGIONS, "").split())


def is_given_up(region: str) -> bool:
    """Whether the operator has named the region as one whose data may be lost."""
    return region in lost_regions()


class LeavingRegion(Protocol):
    """A region that goes, wherever its nodes run."""

    @property
    def name(self) -> str:
        """In the stack file."""
        ...

    def geo_status(self) -> GeoStatus | None:
        """Ask what the others lack; None where it doesn't replicate.

        Raises:
            PlatformError: It doesn't answer.
        """
        ...

    def refuse_clients(self) -> None:
        """Return once no client reaches it any more, while it goes on to replicate.

        Raises:
            PlatformError: That fails.
        """
        ...


def leave_deployment(
    region: LeavingRegion, staying: frozenset[str], *, timeout_s: float = LEAVE_TIMEOUT_S
) -> None:
    """Return once the regions that stay have all that `region` has; at once where it has never
    joined them, or may be lost.

    Clients are served as long as that may take. For the little that is left then, none reaches it:
    nothing is acknowledged that others don't get.

    Args:
        staying: The S3 regions of the others. New ones can't have what it has.
        timeout_s: How long the others may take.

    Raises:
        ResourceRefused: It doesn't answer, none of the others stays, one doesn't take what it has,
            or it takes too long.
    """
    if region.name in lost_regions():
        return
    try:
        status = region.geo_status()
    except PlatformError as error:
        raise _refusal(region.name, _silence(error)) from error
    if status is None or not status.is_joined:
        return
    if not staying:
        raise _refusal(region.name, "none of these stays")
    _wait_for_others(region, staying, timeout_s)
    tell(f"region {region.name}: the others have what it has; it refuses clients from now on")
    try:
        region.refuse_clients()
    except PlatformError as error:
        raise _refusal(region.name, f"clients still reach it ({error})") from error
    _wait_for_others(region, staying, timeout_s)


def _wait_for_others(region: LeavingRegion, staying: frozenset[str], timeout_s: float) -> None:
    started_s = well_s = time.monotonic()
    pause_s = _PAUSE_S
    while True:
        hindrance, lacking = _look(region, staying)
        if not lacking:
            return
        now_s = time.monotonic()
        if not hindrance:
            well_s = now_s
        if now_s - well_s > _PATIENCE_S:
            raise _refusal(region.name, hindrance)
        if now_s - started_s > timeout_s:
            raise _refusal(region.name, f"after {timeout_s / 60:.0f} minutes {lacking}")
        tell(f"region {region.name} leaves: {lacking}")
        time.sleep(pause_s)
        pause_s = min(pause_s * 1.5, _PAUSE_S_MAX)


def _look(region: LeavingRegion, staying: frozenset[str]) -> tuple[str, str]:
    """What hinders the others, and what they lack; empty for nothing."""
    try:
        status = region.geo_status()
    except PlatformError as error:
        silence = _silence(error)
        return silence, silence
    others = () if status is None else status.others
    missing = [other for other in others if other.name in staying and not other.has_all]
    return _told([other for other in missing if other.state in _HINDERED]), _told(missing)


def _silence(error: PlatformError) -> str:
    return f"it can't be asked what they lack ({error})"


def _told(others: list[OtherRegion]) -> str:
    return "; ".join(
        f"{other.name} is {other.state}{f' ({other.reason})' if other.reason else ''} and lacks "
        f"{other.waiting_records} changes"
        for other in others
    )


def _refusal(name: str, reason: str) -> ResourceRefused:
    return ResourceRefused(
        f"region {name} has to stay until the others have what it has, and {reason}. Mend that and "
        f"run `up` again (while {name} is down: `up` with it in the stack file first). Or give up "
        f"what it alone has: {LOST_REGIONS}={name} {command('up')}"
    )
