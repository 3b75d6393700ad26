"""Rules for reading and restoring archived objects. No I/O.

An object in an archive storage class is readable only while it is restored. The gateway determines
when a restore completes and when it expires. Another request before the expiry changes the expiry
time. These rules use the log entry's timestamp as the current time.

Source: S3 API Reference, "RestoreObject", and S3 User Guide, "Working with archived objects".
"""

from __future__ import annotations

from typing import TYPE_CHECKING

from rucket.model.errors import InvalidObjectState, RestoreAlreadyInProgress
from rucket.model.hlc import physical_ms_of
from rucket.model.objects.storage_classes import ARCHIVE_CLASSES
from rucket.model.records import Restoration
from rucket.state.outcomes import Rejected

if TYPE_CHECKING:
    from rucket.model.records import ObjectMetadata


def restoration_at(metadata: ObjectMetadata, now_ms: int) -> Restoration | None:
    """Returns an archived object's restore state, or None if there is none or it has expired."""
    found = metadata.restoration
    return None if found is None or found.expires_ms <= now_ms else found


def is_archived(metadata: ObjectMetadata, now_ms: int) -> bool:
    """Returns whether an object is archived and currently unreadable."""
    if metadata.storage_class not in ARCHIVE_CLASSES:
        return False
    found = restoration_at(metadata, now_ms)
    return found is None or found.available_ms > now_ms


def request_restoration(
    metadata: ObjectMetadata, requested: Restoration, hlc: int
) -> Restoration | Rejected:
    """Evaluates a restore request, and returns the object's new restore state or `Rejected`."""
    if metadata.storage_class not in ARCHIVE_CLASSES:
        message = "Restore is not allowed for the object's current storage class"
        details = {"StorageClass": metadata.storage_class}
        return Rejected(InvalidObjectState.code, message, details)
    now_ms = physical_ms_of(hlc)
    current = restoration_at(metadata, now_ms)
    if current is None:
        return requested
    if current.available_ms > now_ms:
        return Rejected(RestoreAlreadyInProgress.code)
    return Restoration(current.available_ms, requested.expires_ms)
