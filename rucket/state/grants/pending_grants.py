"""Stores the pending grants, and the progress reports that release them. No I/O.

::

    META      "held-grant/", log timestamp (16 hex digits), bucket     PendingGrant
    STREAMS   ordered("grant-order"), region                           DeliveryProgress
              ordered("grant-relays"), timestamp (8 bytes), region     RelayedGrant
"""

from __future__ import annotations

import sys
from typing import TYPE_CHECKING, Final

import msgspec

from rucket.model.records import Hlc, Record
from rucket.model.setting_requests import Dependencies  # noqa: TC001 -- msgspec reads annotations
from rucket.ports.index import Table
from rucket.state.access.authorization_epoch import PENDING_GRANT_PREFIX
from rucket.state.notes import Note
from rucket.state.regions.delivery_progress import PROGRESS
from rucket.state.rows import Codec, prefix_end

if TYPE_CHECKING:
    from rucket.model.grant_order import DeliveryProgress
    from rucket.ports.index import Snapshot


_HLC_SIZE_BYTES: Final = 8
_RELAYS_PER_SCAN: Final = 100


class AwaitedChange(Record, frozen=True):
    """A change whose predecessors have not all arrived.

    Attributes:
        hlc: The timestamp of the change.
        region: The region that made the change. Empty until that region has reported the change.
        needs_hlc: The timestamp up to which the object changes of that region must have arrived.
        is_lost: Whether those changes will never arrive (`rucket.state.grants.lost_grants`).
        dependencies: What the change's request names (`rucket.state.grants.dependencies`). They
            replace `needs_hlc`. None for a change without a request.
    """

    hlc: Hlc
    region: str = ""
    needs_hlc: Hlc = 0
    is_lost: bool = False
    dependencies: Dependencies | None = None

    def directly_follows(self, earlier: AwaitedChange) -> bool:
        """Returns whether one region made both changes, and changed no object between them."""
        if self.dependencies is not None or earlier.dependencies is not None:
            return _removals(self) == _removals(earlier)
        is_same_region = bool(self.region) and self.region == earlier.region
        return is_same_region and self.needs_hlc == earlier.needs_hlc


def _removals(change: AwaitedChange) -> dict[str, tuple[int, dict[str, int]]] | None:
    if change.dependencies is None:
        return None
    return {name: (each.removal_hlc, each.overwrites) for name, each in change.dependencies.items()}


class RelayedGrant(Record, frozen=True):
    """Records that a change is pending in another region. See `PendingChanges`."""

    read_hlc: Hlc
    is_lost: bool = False
    is_indirect: bool = False


class EarlierRow(Record, frozen=True):
    """The value of a row before a merge, which is None if the row did not exist."""

    table: Table
    key: bytes
    value: bytes | None


class PendingGrant(Record, frozen=True):
    """The permissions that a merge replaced, and that requests must still pass.

    Attributes:
        bucket: The bucket whose `documents` were replaced. Empty if the merge replaced the `rows`
            of identities, whose scope is every bucket.
    """

    awaited: tuple[AwaitedChange, ...]
    bucket: str = ""
    documents: dict[str, bytes | None] = msgspec.field(default_factory=dict)
    rows: tuple[EarlierRow, ...] = ()


PENDING_GRANT: Final = Codec(PendingGrant)
RELAYS: Final = Note("grant-relays", b"", Codec(RelayedGrant), None)


def pending_grant_key(hlc: int, bucket: str) -> bytes:
    """Returns the row key of a grant that the log entry with this timestamp merged."""
    return PENDING_GRANT_PREFIX + f"{hlc:016x}{bucket}".encode()


def pending_grants(snapshot: Snapshot, limit: int = sys.maxsize) -> dict[bytes, PendingGrant]:
    """Returns the pending grants by row key, oldest first."""
    rows = snapshot.scan(Table.META, PENDING_GRANT_PREFIX, prefix_end(PENDING_GRANT_PREFIX), limit)
    return {key: PENDING_GRANT.decode(value) for key, value in rows}


def reported_progress(snapshot: Snapshot) -> dict[str, DeliveryProgress]:
    """Returns the last report of each region. Regions of earlier releases send no reports."""
    return {region.decode(): each for region, each in PROGRESS.scan(snapshot, sys.maxsize).items()}


def relay(hlc: int, region: str) -> Note[RelayedGrant, None]:
    """Returns the note which records that a change is pending in a region."""
    return RELAYS[hlc.to_bytes(_HLC_SIZE_BYTES) + region.encode()]


def relays_between(
    snapshot: Snapshot, region: str, from_hlc: int, next_hlc: int
) -> dict[int, RelayedGrant]:
    """Returns a peer's pending changes that a page of `PendingChanges` covers."""
    found, after = dict[int, RelayedGrant](), from_hlc.to_bytes(_HLC_SIZE_BYTES)
    while page := RELAYS.scan(snapshot, _RELAYS_PER_SCAN, after):
        for after, each in page.items():
            hlc = int.from_bytes(after[:_HLC_SIZE_BYTES])
            if 0 < next_hlc <= hlc:
                return found
            if after[_HLC_SIZE_BYTES:].decode() == region:
                found[hlc] = each
    return found


def relayed_grants(
    snapshot: Snapshot, hlc: int | None = None
) -> dict[tuple[int, str], RelayedGrant]:
    """Returns the peers' pending changes by timestamp and region. `hlc` selects one change."""
    found = (RELAYS if hlc is None else relay(hlc, "")).scan(snapshot, sys.maxsize)
    return {
        (int.from_bytes(name[:_HLC_SIZE_BYTES]), name[_HLC_SIZE_BYTES:].decode()): each
        for name, each in found.items()
    }
