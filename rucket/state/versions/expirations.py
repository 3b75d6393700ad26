"""Checks that the facts behind a lifecycle action still hold when it is applied. No I/O.

The lifecycle job decides on a snapshot, which may be stale by the time the command reaches the log.
The command therefore lists the facts that the decision relied on.
"""

from __future__ import annotations

import hashlib
from typing import TYPE_CHECKING, Final

import msgspec

from rucket.model.buckets.configurations import PLACEMENT
from rucket.model.buckets.replication import REPLICATION
from rucket.model.buckets.suspensions import active_lifecycle
from rucket.model.errors import PreconditionFailed
from rucket.model.hlc import physical_ms_of
from rucket.model.objects.imports import is_importing
from rucket.model.records import VersionName
from rucket.ports.index import Table
from rucket.state.outcomes import Rejected
from rucket.state.rows import OBJECT, find_bucket, prefix_end, version_row_key, versions_prefix
from rucket.state.versions.object_versions import (
    VERSIONING_SUSPENDED,
    find_version,
    has_other_null_version,
    name_of,
)
from rucket.state.versions.revisions import revision_of
from rucket.state.versions.tombstones import find_tombstone

if TYPE_CHECKING:
    from rucket.model.records import BucketInfo, ObjectMetadata
    from rucket.ports.index import Snapshot
    from rucket.state.commands import DeleteObject, ExaminedRules, ExaminedVersion


STALE_DECISION: Final = Rejected(PreconditionFailed.code, details={"Condition": "lifecycle"})

EXPIRED: Final = "expired"
"""The key in `VersionHistory.changed` for the log timestamp of a backdated delete marker."""


def rules_digest(bucket: BucketInfo) -> bytes:
    """Returns a digest of the settings that determine a bucket's lifecycle actions.

    `apply` compares digests, so the result for a given bucket must never change.
    """
    documents = [
        active_lifecycle(bucket),
        *map(bucket.configurations.get, (PLACEMENT, REPLICATION)),
    ]
    state = bucket.bucket_id, bucket.home_region, bucket.versioning, documents
    return hashlib.blake2b(msgspec.msgpack.encode(state), digest_size=16).digest()


def rules_hold(snapshot: Snapshot, rules: ExaminedRules, hlc: int) -> bool:
    """Returns whether an action that is based on the examined rules may take effect at `hlc`."""
    if rules.deadline_ms and physical_ms_of(hlc) > rules.deadline_ms:
        return False
    bucket = find_bucket(snapshot, rules.bucket_name)
    return bucket is not None and not is_importing(bucket) and rules_digest(bucket) == rules.digest


def version_holds(snapshot: Snapshot, bucket_id: int, key: str, examined: ExaminedVersion) -> bool:
    """Returns whether a version is unchanged and still has its place among its key's versions."""
    wanted = None if examined.newer is None else examined.name
    found = find_version(snapshot, bucket_id, key, wanted)
    if found is None or revision_of(found[0]) != examined.revision:
        return False
    if examined.newer is not None:
        is_noncurrent = find_version(snapshot, bucket_id, key, examined.newer) is not None
        return is_noncurrent and _has_enough_newer(snapshot, bucket_id, key, examined)
    if not found[0].is_delete_marker:
        return True
    prefix = versions_prefix(bucket_id, key)
    return len(snapshot.scan(Table.OBJECT_VERSIONS, prefix, prefix_end(prefix), 2)) == 1


def _has_enough_newer(
    snapshot: Snapshot, bucket_id: int, key: str, examined: ExaminedVersion
) -> bool:
    start, stop = versions_prefix(bucket_id, key), version_row_key(bucket_id, key, examined.name)
    missing_count = examined.keep_count
    while missing_count:
        rows = snapshot.scan(Table.OBJECT_VERSIONS, start, stop, missing_count)
        if not rows:
            return False
        missing_count -= sum(not OBJECT.decode(value).is_delete_marker for _, value in rows)
        start = rows[-1][0] + b"\0"
    return True


def marker_needs_id(
    snapshot: Snapshot, bucket_id: int, key: str, versioning: str, current: ObjectMetadata
) -> bool:
    """Returns whether a null delete marker would replace a version other than `current`."""
    return versioning == VERSIONING_SUSPENDED and has_other_null_version(
        snapshot, bucket_id, key, current
    )


def expiration_holds(snapshot: Snapshot, command: DeleteObject, hlc: int) -> bool:
    """Returns whether an expiration is still due, and would affect only the examined version."""
    expiration, location = command.expiration, (command.bucket_id, command.key)
    assert expiration is not None, "the command is an expiration"
    if not rules_hold(snapshot, expiration.rules, hlc):
        return False
    if not version_holds(snapshot, *location, expiration.version):
        return False
    if command.version is not None:
        return command.version == expiration.version.name
    current = find_version(snapshot, *location, None)
    if current is None or name_of(current[0]) != expiration.version.name:
        return False
    needs_id = marker_needs_id(snapshot, *location, command.versioning, current[0])
    if needs_id != expiration.marker_has_id:
        return False
    if not expiration.marker_hlc:
        return True
    earliest_hlc = earliest_marker_hlc(snapshot, command.bucket_name, command.key, current[0])
    return earliest_hlc <= expiration.marker_hlc <= hlc


def earliest_marker_hlc(
    snapshot: Snapshot, bucket_name: str, key: str, current: ObjectMetadata
) -> int:
    """Returns the lowest timestamp with which a delete marker hides `current` in all regions."""
    # Other regions would discard a null marker that is older than the key's tombstone.
    tombstone = find_tombstone(snapshot, bucket_name, key)
    return max(current.hlc, 0 if tombstone is None else tombstone.hlc) + 1


def marker_name(command: DeleteObject, hlc: int) -> VersionName:
    """Returns the name of the delete marker that a command adds if it is applied at `hlc`."""
    marker_hlc = 0 if command.expiration is None else command.expiration.marker_hlc
    return VersionName(marker_hlc or hlc, command.commit_id)
