"""Selects the parts of a batch that may overtake object data.

A receiver merges identities and bucket settings whole, because it keeps their
grants pending (`rucket.state.grants.ordering`). It takes only the restricting part of a version's
ACL and locks. The replication stream delivers the rest later.
"""

from __future__ import annotations

from typing import TYPE_CHECKING, Any

import msgspec

from rucket.model.buckets.configurations import encode_configuration
from rucket.model.messages.region_messages import (
    BatchResponse,
    Result,
    SentAccessKey,
    SentBucket,
    SentEntity,
    SentUser,
    SentVersion,
)
from rucket.policy.access_control_list import (
    ALL_USERS,
    AUTHENTICATED_USERS,
    AccessControlList,
    Grant,
    stored_acl,
)
from rucket.policy.actions import FULL_CONTROL
from rucket.service.geo.permissions.ended_acls import with_acl_of
from rucket.service.geo.permissions.grant_order import record_progress
from rucket.state.buckets.incarnations import incarnations_before_deletion
from rucket.state.buckets.last_access_settings import LAST_ACCESS_SETTING, settings_in
from rucket.state.grants.grant_index import pending_summary
from rucket.state.regions.causality import change_timestamps
from rucket.state.regions.registers import RegisterKind, recorded_changes
from rucket.state.rows import find_bucket
from rucket.state.rules.bucket_merging import bucket_state
from rucket.state.versions.lock_history import LEGAL_HOLD, RETENTION, without_lifting
from rucket.state.versions.object_versions import find_version, name_of

if TYPE_CHECKING:
    from collections.abc import Awaitable, Callable, Collection, Mapping

    from rucket.model.messages.region_messages import Batch, SentChange
    from rucket.model.records import BucketState, ObjectMetadata
    from rucket.ports.index import Snapshot
    from rucket.service.context import ServiceContext


async def receive_early_changes(
    context: ServiceContext, batch: Batch, merge: Callable[[Batch], Awaitable[BatchResponse]]
) -> BatchResponse:
    """Merges a batch that overtakes object data. What is left out counts as taken."""
    order = batch.order
    # The report comes first, so that a grant that overtakes nothing is never pending.
    is_reliable = order is not None and await record_progress(context, batch.region, order)
    cleared = frozenset(order.cleared if order is not None and is_reliable else ())

    def select(snapshot: Snapshot) -> tuple[Batch, list[int]]:
        states = [_mergeable_part(snapshot, each) for each in batch.buckets]
        changes = [
            _stored_part(snapshot, batch.buckets[each.bucket], each, cleared)
            if isinstance(each, SentVersion)
            else each
            for each in batch.changes
        ]
        return without_gaps(batch, states, changes)

    selected, sources = await context.index.query(select)
    response = await merge(msgspec.structs.replace(selected, order=None, is_early=False))
    results = dict(zip(sources, response.results, strict=True))
    ordered = (results.get(index, Result.TAKEN) for index in range(len(batch.changes)))
    summary = context.index.read(pending_summary) if order is not None and order.read_hlc else None
    return BatchResponse(tuple(ordered), response.ahead_ms, pending_grants=summary)


def _mergeable_part(snapshot: Snapshot, state: BucketState) -> BucketState | None:
    """Leaves out the deletion of a bucket, which must follow the deletions of its objects.

    The local bucket is served until then, so it still takes the latest access settings.
    """
    known = recorded_changes(snapshot, RegisterKind.REMOVAL, state.name)
    if all(hlc <= known.get(owner, 0) for owner, hlc in state.removed.items()):
        return state
    local = bucket_state(snapshot, state.name)
    if local is None or (bucket := local.bucket) is None:
        return None
    documents, changed = dict(bucket.configurations), dict(local.changed)
    for setting in settings_in(state):
        owner_id, _, name = setting.key.name.rpartition("/")
        if owner_id == bucket.owner_id and setting.hlc > changed.get(name, local.hlc):
            changed[name] = setting.hlc
            documents.pop(name, None)
            if setting.value is not None:
                documents[name] = LAST_ACCESS_SETTING.codec.decode(setting.value)
    incarnations = incarnations_before_deletion(local, state)
    local = msgspec.structs.replace(local, incarnations=incarnations)
    bucket = msgspec.structs.replace(bucket, configurations=documents)
    return msgspec.structs.replace(local, bucket=bucket, changed=changed)


def _stored_part(
    snapshot: Snapshot, state: BucketState, sent: SentVersion, cleared: Collection[int]
) -> SentVersion | None:
    """Limits a change to what restricts the stored version. Returns None if there is no version."""
    bucket, remote = find_bucket(snapshot, state.name), sent.metadata
    found = bucket and find_version(snapshot, bucket.bucket_id, sent.key, name_of(remote))
    if not found or remote.history is None:
        return None
    if sent.is_acl_only:
        if (changed_acl := with_acl_of(remote, found[0])) is None:
            return None
        # The version has ended in the sending region, so only the narrowing part ever applies.
        remote, cleared = changed_acl, ()
        sent = msgspec.structs.replace(sent, is_acl_only=False)
    stamps = change_timestamps(remote)
    waiting = [
        name for name in (RETENTION, LEGAL_HOLD) if name in stamps and stamps[name] not in cleared
    ]
    remote = without_lifting(remote, waiting)
    sent = msgspec.structs.replace(sent, metadata=remote, former_names=())
    if "acl" not in stamps or stamps["acl"] in cleared:
        return sent
    common = _common_acl(found[0], remote)
    if set(stored_acl(remote.acl, remote.owner_id).grants) <= set(common.grants):
        return sent
    # The timestamp lets the complete ACL replace this one when the stream delivers it.
    changed = {**change_timestamps(remote), "acl": stamps["acl"] - 1}
    return with_attributes(sent, {"acl": encode_configuration(common)}, changed)


def _common_acl(first: ObjectMetadata, second: ObjectMetadata) -> AccessControlList:
    """Returns the ACL that allows exactly what the ACLs of both versions allow."""
    grants = []
    for one in stored_acl(first.acl, first.owner_id).grants:
        for other in stored_acl(second.acl, second.owner_id).grants:
            permission = other.permission if one.permission == FULL_CONTROL else one.permission
            grantee = other if _includes(one, other) else one
            if other.permission in (permission, FULL_CONTROL) and _includes(other, grantee):
                grants.append(msgspec.structs.replace(grantee, permission=permission))
    return AccessControlList(tuple(dict.fromkeys(grants)))


def _includes(wider: Grant, narrower: Grant) -> bool:
    if wider.group in (ALL_USERS, AUTHENTICATED_USERS):
        return wider.group == ALL_USERS or narrower.group != ALL_USERS
    return (wider.grantee_id, wider.group) == (narrower.grantee_id, narrower.group)


def with_attributes(
    sent: SentVersion, values: Mapping[str, Any], changed: dict[str, int]
) -> SentVersion:
    """Returns a version's message with other attribute values and change timestamps."""
    assert sent.metadata.history is not None, "the version has been changed"
    history = msgspec.structs.replace(sent.metadata.history, changed=changed)
    metadata = msgspec.structs.replace(sent.metadata, **values, history=history)
    return msgspec.structs.replace(sent, metadata=metadata, former_names=())


def without_gaps(
    batch: Batch, states: list[BucketState | None], changes: list[SentChange | None]
) -> tuple[Batch, list[int]]:
    """Returns a batch without the missing buckets and changes, and each change's former index."""
    kept = {index: state for index, state in enumerate(states) if state is not None}
    numbers = {index: number for number, index in enumerate(kept)}
    selected: dict[int, SentChange] = {}
    for index, change in enumerate(changes):
        if isinstance(change, SentVersion | SentBucket):
            if change.bucket in numbers:
                selected[index] = msgspec.structs.replace(change, bucket=numbers[change.bucket])
        elif isinstance(change, SentUser | SentAccessKey | SentEntity):
            selected[index] = change
    buckets, sent = tuple(kept.values()), tuple(selected.values())
    return msgspec.structs.replace(batch, buckets=buckets, changes=sent), list(selected)
