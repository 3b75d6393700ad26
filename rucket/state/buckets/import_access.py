"""Decides who may write to a bucket during an import. No I/O."""

from __future__ import annotations

from typing import TYPE_CHECKING, Final

import msgspec

from rucket.model.errors import InvalidBucketState, NoSuchBucket
from rucket.model.identifiers.imported_ids import is_imported_from
from rucket.model.objects.imports import ADDITIONS, IMPORT, import_of, is_importing
from rucket.ports.index import Table
from rucket.state.buckets.bucket_scan import buckets_with
from rucket.state.cluster_version import cluster_version
from rucket.state.outcomes import Rejected
from rucket.state.regions.restore_notes import is_restored_region
from rucket.state.replay_versions import ARRIVALS_VERSION, IMPORTS_VERSION, OLD_STATE_CHECKS_VERSION
from rucket.state.rows import (
    JOINED_REGION_NAME,
    find_bucket,
    find_statistics,
    put_statistics,
)

if TYPE_CHECKING:
    from rucket.model.records import BucketInfo, ObjectMetadata
    from rucket.ports.index import Snapshot, Transaction

IMPORT_UPLOAD: Final = b"import"
"""The `version_id` in the template of an upload that belongs to an import."""

ADDITION_UPLOAD: Final = b"addition"
"""Replaces `IMPORT_UPLOAD` after the import has ended, when the bucket accepts ordinary uploads."""

IMPORT_RUNNING: Final = Rejected(
    InvalidBucketState.code,
    "Objects are being imported into this bucket. It accepts writes once an administrator has "
    "finished or abandoned the import.",
)
IMPORT_FINISHED: Final = Rejected(
    InvalidBucketState.code,
    "The import into this bucket is finished, and another pass could undo newer writes. To import "
    "again, use a new bucket.",
)
NO_IMPORT: Final = Rejected(InvalidBucketState.code, "No import into this bucket is running.")
STALE_PASS: Final = Rejected(
    InvalidBucketState.code,
    "Another pass has taken over the import into this bucket. Run only one pass at a time.",
)
_REGION_CHANGED: Final = Rejected(
    InvalidBucketState.code,
    "This pass began in another region, or before this store was restored or joined other regions. "
    "Run the import again.",
)
_NOT_IMPORTED: Final = Rejected(
    InvalidBucketState.code,
    "The bucket has a version with this key and ID that the import did not create. Abandon the "
    "import and delete that version, or import into a new bucket.",
)


def bucket_of_pass(
    snapshot: Snapshot, bucket_id: int, name: str, pass_id: str
) -> BucketInfo | Rejected:
    """Returns a bucket if the pass may change it, and otherwise the rejection."""
    bucket = find_bucket(snapshot, name)
    if bucket is None or bucket.bucket_id != bucket_id:
        return Rejected(NoSuchBucket.code)
    state = import_of(bucket)
    if state.phase != "running":
        return IMPORT_FINISHED if state.phase == "finished" else NO_IMPORT
    if state.pass_id != pass_id:
        return STALE_PASS
    return bucket if state.region == importing_region(snapshot) else _REGION_CHANGED


def bucket_of_insertion(
    snapshot: Snapshot, bucket_id: int, name: str, pass_id: str
) -> BucketInfo | Rejected:
    """Like `bucket_of_pass`, but also lets `ADDITIONS` insert versions after the import's end."""
    bucket = find_bucket(snapshot, name)
    if (
        pass_id == ADDITIONS
        and bucket is not None
        and bucket.bucket_id == bucket_id
        and import_of(bucket).phase in {"finished", "abandoned"}
        and cluster_version(snapshot) >= ARRIVALS_VERSION
    ):
        return bucket
    return bucket_of_pass(snapshot, bucket_id, name, pass_id)


def importing_region(snapshot: Snapshot) -> str:
    """Returns the region of a pass that runs in this store, or an empty string without regions.

    A restored region has no name until it rejoins, but its import must already be mergeable.
    """
    if joined := snapshot.get(Table.META, JOINED_REGION_NAME):
        return joined.decode()
    is_restored = is_restored_region(snapshot)
    return (
        "restored" if is_restored and cluster_version(snapshot) >= OLD_STATE_CHECKS_VERSION else ""
    )


def ownership_refusal(bucket: BucketInfo, key: str, version: ObjectMetadata) -> Rejected | None:
    """Returns a rejection unless the bucket's import has created a version."""
    is_own = is_imported_from(version.version_id, import_of(bucket).source, key)
    return None if is_own else _NOT_IMPORTED


def sync_import_flag(bucket: BucketInfo, transaction: Transaction) -> None:
    """Copies the state of a bucket's import to its counters, which every write reads anyway."""
    statistics = find_statistics(transaction, bucket.bucket_id)
    is_running = is_importing(bucket) and cluster_version(transaction) >= IMPORTS_VERSION
    if statistics is not None and statistics.is_importing != is_running:
        changed = msgspec.structs.replace(statistics, is_importing=is_running)
        put_statistics(transaction, bucket.bucket_id, changed)


def sync_all_import_flags(transaction: Transaction) -> None:
    """Activates the imports that other regions began before this cluster supported imports."""
    for bucket in buckets_with(transaction, IMPORT):
        sync_import_flag(bucket, transaction)
