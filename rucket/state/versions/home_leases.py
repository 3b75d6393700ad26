"""Refuses a conditional write whose region may no longer be the bucket's home. No I/O.

`rucket.service.geo.requests.home_decisions` explains how leases order the writes of two homes.
"""

from __future__ import annotations

from typing import TYPE_CHECKING, Final

from rucket.model.buckets.configurations import PLACEMENT
from rucket.model.errors import ServiceUnavailable
from rucket.model.hlc import physical_ms_of
from rucket.state.outcomes import Rejected
from rucket.state.regions.registers import RegisterKind, find_register

if TYPE_CHECKING:
    from rucket.ports.index import Snapshot
    from rucket.state.commands import Command, HomeLease

NOT_HOME: Final = Rejected(
    ServiceUnavailable.code,
    "The home region of this bucket is changing. Nothing was written. Try again.",
)
_EXPIRED: Final = Rejected(
    ServiceUnavailable.code,
    "The home region of this bucket did not commit the conditional write in time. Nothing was "
    "written. Try again.",
)


def placement_hlc(snapshot: Snapshot, bucket_name: str) -> int:
    """Returns the timestamp of the last change to a bucket's multi-region settings, or 0."""
    register = find_register(snapshot, RegisterKind.DOCUMENT, bucket_name, PLACEMENT)
    return 0 if register is None else register.hlc


def lease_refusal(command: Command, hlc: int, snapshot: Snapshot) -> Rejected | None:
    """Returns the rejection for a command whose lease has ended, otherwise None."""
    lease: HomeLease | None = getattr(command, "home_lease", None)
    if lease is None:
        return None
    if lease.placement_hlc != placement_hlc(snapshot, lease.bucket_name):
        return NOT_HOME
    return _EXPIRED if 0 < lease.until_ms < physical_ms_of(hlc) else None
