"""Object Lock rules for deleting versions and changing their retention.

A version is locked while it has a legal hold or an unexpired retention. Governance mode can be
bypassed with the right permission, but compliance mode cannot.

Source: S3 User Guide, "Locking objects with Object Lock".
"""

from __future__ import annotations

from typing import TYPE_CHECKING

from rucket.model.errors import AccessDenied
from rucket.model.hlc import physical_ms_of
from rucket.model.records import Retention
from rucket.state.outcomes import Rejected

if TYPE_CHECKING:
    from rucket.model.records import ObjectMetadata


GOVERNANCE = "GOVERNANCE"
COMPLIANCE = "COMPLIANCE"
NO_RETENTION = Retention("", 0)
"""The value to set in `ObjectChanges` to clear a version's retention."""

LOCKED = Rejected(AccessDenied.code, "Access Denied because object protected by object lock.")


def lock_clock_ms(hlc: int, requested_at_ms: int) -> int:
    """Returns the time against which retention is checked.

    This is the entry's timestamp or the wall-clock time of the request, whichever is earlier. Older
    commands have no wall-clock time.
    """
    entry_time_ms = physical_ms_of(hlc)
    return min(entry_time_ms, requested_at_ms) if requested_at_ms else entry_time_ms


def removal_refusal(
    metadata: ObjectMetadata, now_ms: int, *, bypasses_governance: bool
) -> Rejected | None:
    """Returns the rejection if a version may not be permanently deleted, otherwise None."""
    if metadata.legal_hold:
        return LOCKED
    retention = metadata.retention
    if retention is None or retention.retain_until_ms <= now_ms:
        return None
    return None if retention.mode == GOVERNANCE and bypasses_governance else LOCKED


def retention_refusal(
    metadata: ObjectMetadata, requested: Retention, now_ms: int, *, bypasses_governance: bool
) -> Rejected | None:
    """Returns a rejection if a retention change is forbidden, or None if it is allowed.

    Extending a retention is always allowed.
    """
    current = metadata.retention
    if current is None or current.retain_until_ms <= now_ms:
        return None
    if requested.mode == current.mode and requested.retain_until_ms >= current.retain_until_ms:
        return None
    return None if current.mode == GOVERNANCE and bypasses_governance else LOCKED


def is_stricter(retention: Retention, other: Retention | None) -> bool:
    """Returns whether one retention setting is strictly more protective than another."""
    if other is None:
        return True
    is_mode_as_strict = retention.mode == COMPLIANCE or other.mode == GOVERNANCE
    return (
        is_mode_as_strict
        and retention != other
        and retention.retain_until_ms >= other.retain_until_ms
    )
