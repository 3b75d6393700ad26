"""Decides whether this region lacks the changes that another region offers. Writes nothing."""

from __future__ import annotations

from typing import TYPE_CHECKING

from rucket.model.identifiers.imported_ids import written_hlc
from rucket.model.messages.comparison_messages import Verdict
from rucket.model.messages.region_messages import (
    SentAccessKey,
    SentBucket,
    SentRemoval,
    SentUser,
    SentVersion,
)
from rucket.model.records import NULL_VERSION
from rucket.model.rotating_key import accepted_keys
from rucket.ports.index import read_ahead
from rucket.service.geo.comparison.horizon import HorizonCheck
from rucket.service.geo.comparison.notes import baseline_hlc, purge_horizon
from rucket.service.geo.comparison.ranges import immutable_fields
from rucket.service.identity.key_wrapping import import_entity
from rucket.state.entity_kinds import KINDS
from rucket.state.iam.user_facts import USER_KINDS
from rucket.state.regions.causality import REPLICATED_MUTABLE_ATTRIBUTES, deletion_hlc
from rucket.state.regions.entities import find_entity
from rucket.state.regions.registers import RegisterKind, recorded_changes
from rucket.state.rows import find_access_key, find_bucket, find_statistics
from rucket.state.rules.bucket_merging import bucket_state, is_merge_needed, removed_hlc_of
from rucket.state.rules.version_merging import (
    MergeNeed,
    is_kept_by_lock,
    merge_need_of,
    merged_attributes,
)
from rucket.state.users.user_merging import access_key_changed_hlc
from rucket.state.users.user_view import deleted_hlc_of, find_user_by_id, is_obsolete_fact
from rucket.state.versions.null_versions import outranks
from rucket.state.versions.object_versions import find_version, name_of
from rucket.state.versions.tombstones import (
    applies_to_bucket,
    defeats_deletion,
    find_tombstone,
    is_deleted_by,
    is_known,
)

if TYPE_CHECKING:
    from rucket.model.entities import Entity
    from rucket.model.messages.comparison_messages import Offer
    from rucket.model.messages.region_messages import SentChange
    from rucket.model.records import BucketState, ObjectMetadata
    from rucket.ports.index import Snapshot
    from rucket.service.context import ServiceSettings


def assess_offer(
    snapshot: Snapshot, offer: Offer, now_ms: int, settings: ServiceSettings
) -> tuple[Verdict, ...]:
    """Returns the verdict on each offered change."""
    horizon_hlc, buckets = purge_horizon(snapshot, now_ms), offer.batch.buckets
    horizon = HorizonCheck(snapshot, settings, offer.batch.region)
    # Replication ignores the baseline, which is only an estimate, but a repair does not.
    estimate_hlc = baseline_hlc(snapshot, now_ms)
    changes = offer.batch.changes
    offered = (each.bucket for each in changes if isinstance(each, SentBucket))
    revived = {number for number in offered if horizon.is_revival(buckets[number])}

    def assess(snapshot: Snapshot, change: SentChange) -> Verdict:
        match change:
            case SentVersion():
                is_old = written_hlc(change.metadata) <= estimate_hlc or horizon.is_old(change)
                absent = Verdict.UNDECIDED if is_old else Verdict.MISSING
                return _assess_version(snapshot, buckets[change.bucket], change, absent)
            case SentBucket() if change.bucket in revived:
                return Verdict.UNDECIDED
            case SentBucket():
                return _assess_bucket(snapshot, buckets[change.bucket], offer.horizon_hlc)
            case SentRemoval():
                is_present = _has_removal(snapshot, change, horizon_hlc)
            case SentUser():
                is_present = _has_user(snapshot, change)
            case SentAccessKey():
                is_present = _has_access_key(snapshot, change)
            case _:
                is_present = any(
                    _has_entity(snapshot, import_entity(change.entity, key))
                    for key in accepted_keys(settings.sealing_key)
                )
        return Verdict.PRESENT if is_present else Verdict.MISSING

    return tuple(assess(snapshot, each) for each in read_ahead(snapshot, changes, assess))


def _assess_version(
    snapshot: Snapshot, state: BucketState, sent: SentVersion, absent: Verdict
) -> Verdict:
    new, bucket = sent.metadata, find_bucket(snapshot, state.name)
    is_defeated = defeats_deletion(snapshot, state.name, sent.key, new)
    if bucket is None and is_defeated:
        return Verdict.MISSING
    if bucket is None:
        return Verdict.PRESENT if _is_deleted(snapshot, state.name, sent) else absent
    if state.bucket is None or bucket.owner_id != state.bucket.owner_id:
        return absent  # The sender has yet to learn that the name belongs to another bucket.
    found = find_version(snapshot, bucket.bucket_id, sent.key, name_of(new))
    if found is not None:
        return Verdict.PRESENT if _has_attributes(snapshot, found[0], new) else Verdict.MISSING
    location = bucket.bucket_id, bucket.name, sent.key
    need = merge_need_of(snapshot, location, new)
    if is_kept_by_lock(snapshot, location, new) and need is not MergeNeed.NOTHING:
        return Verdict.MISSING if is_defeated else absent
    null = None
    if new.is_null_version:
        null = find_version(snapshot, bucket.bucket_id, sent.key, NULL_VERSION)
    has_lost = null is not None and outranks(snapshot, null[0], new)
    if has_lost or _is_deleted(snapshot, state.name, sent):
        # A recent version that lost a conflict is still stored, as a hidden version.
        is_wanted = need is MergeNeed.ALL and absent is Verdict.MISSING
        return Verdict.MISSING if is_wanted and not new.is_delete_marker else Verdict.PRESENT
    # Deleting the offered null version would also have removed an older null version.
    return absent if null is None else Verdict.MISSING


def _is_deleted(snapshot: Snapshot, bucket_name: str, sent: SentVersion) -> bool:
    name = NULL_VERSION if sent.metadata.is_null_version else name_of(sent.metadata)
    tombstone = find_tombstone(snapshot, bucket_name, sent.key, name)
    return tombstone is not None and tombstone.hlc >= sent.metadata.hlc


def _has_attributes(snapshot: Snapshot, local: ObjectMetadata, remote: ObjectMetadata) -> bool:
    """Returns whether every attribute is either equal or superseded by a local change."""
    changed = {} if local.history is None else local.history.changed
    return (
        immutable_fields(local) == immutable_fields(remote)
        and merged_attributes(snapshot, local, remote) == local
        and all(
            name in changed or getattr(local, name) == getattr(remote, name)
            for name in REPLICATED_MUTABLE_ATTRIBUTES
        )
    )


def _assess_bucket(snapshot: Snapshot, state: BucketState, sender_horizon_hlc: int) -> Verdict:
    if not is_merge_needed(snapshot, state, is_needed=False):
        return Verdict.PRESENT
    local = bucket_state(snapshot, state.name)
    if state.bucket is not None or local is None or local.bucket is None:
        return Verdict.MISSING
    # Merging the deletion of a bucket that still has versions restores the bucket everywhere. The
    # sender may have purged the tombstones of those versions, so they must be resolved first.
    counts = find_statistics(snapshot, local.bucket.bucket_id)
    has_versions = counts is not None and any(
        (counts.object_count, counts.noncurrent_count, counts.delete_marker_count)
    )
    is_old = local.hlc <= min(removed_hlc_of(state, local.bucket), sender_horizon_hlc)
    return Verdict.UNDECIDED if has_versions and is_old else Verdict.MISSING


def _has_removal(snapshot: Snapshot, sent: SentRemoval, horizon_hlc: int) -> bool:
    if not applies_to_bucket(snapshot, sent.bucket_name, sent.tombstone):
        return True
    bucket = find_bucket(snapshot, sent.bucket_name)
    if bucket is not None:
        found = find_version(snapshot, bucket.bucket_id, sent.key, sent.version)
        if found is not None and is_deleted_by(snapshot, found[0], sent.tombstone):
            return False
    # Regions purge at different times, and must not return purged tombstones to each other.
    known = find_tombstone(snapshot, sent.bucket_name, sent.key, sent.version)
    return is_known(snapshot, known, sent.tombstone) or deletion_hlc(sent.tombstone) <= horizon_hlc


def _has_user(snapshot: Snapshot, sent: SentUser) -> bool:
    for user_id, removed_hlc in sent.removed.items():
        if _user_deleted_hlc(snapshot, sent.name, user_id) < removed_hlc:
            return False
    if sent.user is None:
        return True
    local = find_user_by_id(snapshot, sent.user.canonical_id)
    deleted_hlc = deleted_hlc_of(snapshot, sent.user.canonical_id)
    if local is None and not deleted_hlc:
        return False
    return sent.user.created_hlc <= max(deleted_hlc, 0 if local is None else local.created_hlc)


def _has_access_key(snapshot: Snapshot, sent: SentAccessKey) -> bool:
    changed_hlc = access_key_changed_hlc(snapshot, sent.access_key_id)
    exists = find_access_key(snapshot, sent.access_key_id) is not None
    is_equal = changed_hlc == sent.changed_hlc and exists == bool(sent.secret)
    if is_equal or changed_hlc > sent.changed_hlc:
        return True
    deleted_hlc = _user_deleted_hlc(snapshot, sent.user_name, sent.canonical_id)
    return 0 < (sent.user_created_hlc or sent.created_hlc) <= deleted_hlc


def _user_deleted_hlc(snapshot: Snapshot, name: str, user_id: str) -> int:
    registers = recorded_changes(snapshot, RegisterKind.USER_REMOVAL, name)
    return max(deleted_hlc_of(snapshot, user_id), registers.get(user_id, 0))


def _has_entity(snapshot: Snapshot, entity: Entity) -> bool:
    if entity.key.kind in USER_KINDS and is_obsolete_fact(snapshot, entity):
        return True
    stored = find_entity(snapshot, entity.key)
    if stored is None:
        return False
    rank = KINDS[entity.key.kind].merge_rule
    return rank(stored) >= rank(entity)
