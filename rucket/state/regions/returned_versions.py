"""Records that a region has received versions that it once wrote itself. No I/O.

This happens after the region has lost data. The region's log no longer contains the original
writes, so the progress of its streams does not prove that other regions have these versions.
"""

from __future__ import annotations

from typing import TYPE_CHECKING, Final

from rucket.model.identifiers.imported_ids import written_hlc
from rucket.model.records import Hlc, Record
from rucket.ports.index import Table
from rucket.state.cluster_version import cluster_version
from rucket.state.notes import Note
from rucket.state.replay_versions import RETURNED_VERSIONS_VERSION
from rucket.state.rows import JOINED_REGION_NAME, Codec

if TYPE_CHECKING:
    from rucket.model.records import ObjectMetadata
    from rucket.ports.index import Transaction


class ReturnedVersions(Record, frozen=True):
    """The timestamp of the newest returned version, and the log timestamp of the last return."""

    version_hlc: Hlc = 0
    merged_hlc: Hlc = 0


RETURNED: Final = Note("comparison", b"returned", Codec(ReturnedVersions), ReturnedVersions())


def record_if_returned(transaction: Transaction, merged: ObjectMetadata, hlc: int) -> None:
    """Updates the record if a version that has just been inserted was written in this region."""
    local = transaction.get(Table.META, JOINED_REGION_NAME)
    is_own = bool(local) and merged.home_region.encode() in (local, b"")
    if is_own and cluster_version(transaction) >= RETURNED_VERSIONS_VERSION:
        version_hlc = max(written_hlc(merged), RETURNED.read(transaction).version_hlc)
        RETURNED.store(transaction, ReturnedVersions(version_hlc, hlc))
