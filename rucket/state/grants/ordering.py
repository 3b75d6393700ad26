"""Keeps a grant from another region pending until the changes before it have arrived. No I/O.

A user who deletes secrets and then publishes the bucket relies on that order, but permissions can
arrive first, by many paths. All paths end in a merge command, so the rule is enforced after each
merge. The new permissions are stored as usual, and the replaced permissions are kept as a
`PendingGrant`. A request must pass both. The restricting part of a change therefore takes effect at
once, and the granting part takes effect on release. A release only discards earlier permissions, so
it cannot undo a later revocation.

A further key or a new secret is not a grant. It authenticates a user, whose own grants stay pending
(`rucket.service.identity.users`).

A grant whose request names its dependencies is pending in every region, including its own, until
they have arrived (`rucket.state.grants.dependencies`). A grant without a request follows the rules
of `rucket.state.grants.announced_grants`. If an awaited region loses changes or is removed, the
grant stays pending (`rucket.state.grants.lost_grants`).
"""

from __future__ import annotations

from typing import TYPE_CHECKING, Final

import msgspec

from rucket.model.buckets.configurations import (
    ACL,
    LIFECYCLE,
    POLICY,
    PUBLIC_ACCESS_BLOCK,
    PublicAccessBlock,
    encode_configuration,
)
from rucket.model.buckets.suspensions import DISPUTED_LIFECYCLE
from rucket.model.entities import Entity
from rucket.model.grant_order import EARLIER_ACCESS, EarlierAccess
from rucket.model.records import Record
from rucket.ports.index import Table
from rucket.state.access.access_effects import (
    ORDERED_DOCUMENTS,
    key_grant_hlcs,
    may_grant,
    only_replaces_key,
)
from rucket.state.access.suspended_settings import lifted_restrictions
from rucket.state.cluster_version import cluster_version
from rucket.state.commands import (
    MergeAccessKey,
    MergeBucket,
    MergeEntities,
    MergeUser,
    MergeVersion,
    NoteStream,
    PutBucketConfiguration,
    RaiseClusterVersion,
    SettingCommand,
)
from rucket.state.grants.announced_grants import still_awaited_without_request
from rucket.state.grants.dependencies import (
    first_key_hlcs,
    narrowed,
    still_awaited,
    unreached_watch,
    with_dependencies,
)
from rucket.state.grants.grant_index import GrantIndex, index_grant, is_indexed
from rucket.state.grants.lost_grants import document_timestamps, without_replaced_changes
from rucket.state.grants.pending_grants import (
    PENDING_GRANT,
    RELAYS,
    AwaitedChange,
    EarlierRow,
    PendingGrant,
    pending_grant_key,
    pending_grants,
    relayed_grants,
    reported_progress,
)
from rucket.state.grants.request_recording import record_requests
from rucket.state.grants.setting_conflicts import disputed_documents, update_conflicts
from rucket.state.grants.setting_values import setting_value
from rucket.state.regions.delivery_progress import PROGRESS
from rucket.state.regions.entities import ENTITY, entity_row_key, key_of_entity_row
from rucket.state.regions.setting_requests import BUCKET_SETTING, SETTING_REQUEST
from rucket.state.replay_versions import (
    FURTHER_KEYS_VERSION,
    GRANT_TIMES_VERSION,
    GUARANTEES_VERSION,
    RESTRICTIONS_VERSION,
)
from rucket.state.rows import ACCESS_KEY, BUCKET, Codec, find_bucket
from rucket.state.rules.bucket_merging import bucket_state, joined_region_name

if TYPE_CHECKING:
    from collections.abc import Iterable, Iterator, Mapping

    from rucket.model.grant_order import DeliveryProgress
    from rucket.ports.index import Snapshot, Transaction
    from rucket.state.commands import Command
    from rucket.state.grants.setting_conflicts import LosingRequest
    from rucket.state.regions.setting_requests import Setting

    Replaced = Mapping[tuple[Table, bytes], bytes | None]

IDENTITY_TABLES: Final = (Table.USERS, Table.USER_ATTRIBUTES, Table.ACCESS_KEYS, Table.ENTITIES)
EARLIER_ACCESS_CODEC: Final = Codec(EarlierAccess)

EARLIER_STATES_MAX: Final = 16
"""The number of earlier states against which a request is checked. More states deny access."""

_DISPUTED_STATES_MAX: Final = 64

_PRIVATE: Final[dict[str, bytes | None]] = {
    ACL: None,
    POLICY: None,
    PUBLIC_ACCESS_BLOCK: encode_configuration(PublicAccessBlock(ignore_public_acls=True)),
}
_MERGES: Final = (MergeBucket, MergeVersion, MergeUser, MergeAccessKey, MergeEntities)


class _UntimedAccess(Record, frozen=True):
    """`EarlierAccess` in cluster version 7. Its bytes decide whether a bucket's row is written."""

    states: tuple[dict[str, bytes | None], ...]


def reports_progress(command: Command) -> bool:
    """Returns whether a command can release grants."""
    return isinstance(command, NoteStream) and command.name in (PROGRESS.stream, RELAYS.stream)


def update_pending_grants(
    command: Command, hlc: int, replaced: Replaced, transaction: Transaction
) -> None:
    """Records or releases pending grants after a command has been applied.

    Args:
        replaced: The previous values of the identity and bucket rows that the command wrote.
    """
    if cluster_version(transaction) < RESTRICTIONS_VERSION:
        return
    buckets = {key.decode() for table, key in replaced if table is Table.BUCKETS}
    dependencies = command.dependencies if isinstance(command, SettingCommand) else None
    ended: Mapping[Setting, list[LosingRequest]] = {}
    if cluster_version(transaction) >= GUARANTEES_VERSION and replaced:
        if isinstance(command, SettingCommand) and dependencies is not None:
            record_requests(command, hlc, replaced, transaction)
        ended = update_conflicts(replaced, transaction)
        buckets |= {each.owner for each in ended if each.kind == BUCKET_SETTING}
    if isinstance(command, RaiseClusterVersion):
        for key, grant in pending_grants(transaction).items():
            _index(key, grant, transaction)
    if isinstance(command, NoteStream) and reports_progress(command):
        buckets |= _release(command, transaction)
    elif isinstance(command, _MERGES):
        _record(command, hlc, replaced, transaction)
    elif isinstance(command, SettingCommand) and dependencies is not None:
        change = AwaitedChange(hlc, command.region, dependencies=dependencies)
        buckets |= _override(command, replaced, transaction, change)
        _record(command, hlc, replaced, transaction)
    else:
        buckets |= _override(command, replaced, transaction)
    _hold_ended_disputes(ended, hlc, transaction)
    if buckets:
        _store_earlier_access(sorted(buckets), transaction)


def _record(command: Command, hlc: int, replaced: Replaced, transaction: Transaction) -> None:
    grants = [_identity_grant(command, replaced, transaction)]
    grants += [
        _bucket_grant(key.decode(), value, transaction)
        for (table, key), value in replaced.items()
        if table is Table.BUCKETS
    ]
    for grant in grants:
        _add(pending_grant_key(hlc, grant.bucket), grant, transaction)


def _add(key: bytes, grant: PendingGrant, transaction: Transaction) -> None:
    """Stores a grant, unless its predecessors have already arrived."""
    if not grant.awaited:
        return
    pending = _with_progress(grant, reported_progress(transaction), transaction)
    if pending.awaited:
        transaction.put(Table.META, key, PENDING_GRANT.encode(pending))
        _index(key, pending, transaction)


def _index(key: bytes, grant: PendingGrant, transaction: Transaction) -> None:
    progress, local = reported_progress(transaction), joined_region_name(transaction)
    watches = [unreached_watch(each, grant.bucket, progress, local) for each in grant.awaited]
    index_grant(transaction, key, grant, watches)


def _delete(key: bytes, transaction: Transaction) -> None:
    transaction.delete(Table.META, key)
    index_grant(transaction, key, None, ())


def _is_selective(snapshot: Snapshot) -> bool:
    """Returns whether a command needs only the grants that the index finds for it.

    Any change can replace a lost change, and the result depends on all other grants.
    """
    return is_indexed(snapshot) and not GrantIndex(snapshot).has_lost_grants


def _hold_ended_disputes(
    ended: Mapping[Setting, list[LosingRequest]], hlc: int, transaction: Transaction
) -> None:
    """Keeps the value of a disputed request in force while the request that ended it is pending."""
    for setting, losers in ended.items():
        if setting.kind == BUCKET_SETTING and setting.name not in ORDERED_DOCUMENTS:
            continue
        requests = setting_value(transaction, setting).requests
        awaited = tuple(
            AwaitedChange(each.hlc, each.region, dependencies=each.content.dependencies)
            for each in sorted(requests, key=lambda each: each.hlc)[-1:]
        )
        for loser in losers:
            if setting.kind == BUCKET_SETTING:
                grant = PendingGrant(awaited, setting.owner, {setting.name: loser.value})
            else:
                earlier = ENTITY.encode(Entity(setting.entity_key, loser.value, loser.hlc))
                row = EarlierRow(Table.ENTITIES, entity_row_key(setting.entity_key), earlier)
                grant = PendingGrant(awaited, rows=(row,))
            suffix = f"/{loser.region}/{setting.encode()}".encode()
            _add(pending_grant_key(hlc, grant.bucket) + suffix, grant, transaction)


def _identity_grant(command: Command, replaced: Replaced, snapshot: Snapshot) -> PendingGrant:
    rows, timestamps = [], set()
    keys_wait = cluster_version(snapshot) < FURTHER_KEYS_VERSION
    for (table, key), before in replaced.items():
        if table not in IDENTITY_TABLES or (after := snapshot.get(table, key)) == before:
            continue
        if table is Table.ENTITIES and key_of_entity_row(key).kind == SETTING_REQUEST.number:
            continue
        rows.append(EarlierRow(table, key, before))
        if after is None:
            continue
        if table is Table.ENTITIES:
            entity = ENTITY.decode(after)
            is_exempt = not keys_wait and only_replaces_key(entity, is_new=before is None)
            if may_grant(entity) and not is_exempt:
                timestamps.add(entity.newest_hlc)
            elif is_exempt and before is None:
                timestamps |= key_grant_hlcs(snapshot, entity.key.owner, entity.key.name)
        elif keys_wait and table is Table.ACCESS_KEYS and isinstance(command, MergeAccessKey):
            timestamps.add(command.changed_hlc)
        elif table is Table.ACCESS_KEYS and before is None:
            timestamps |= first_key_hlcs(snapshot, ACCESS_KEY.decode(after))
    return PendingGrant(_awaiting(timestamps), rows=tuple(rows))


def _bucket_grant(name: str, replaced: bytes | None, snapshot: Snapshot) -> PendingGrant:
    state = bucket_state(snapshot, name)
    if state is None or state.bucket is None:
        return PendingGrant(())
    before = None if replaced is None else BUCKET.decode(replaced)
    if before is None or state.bucket.bucket_id != before.bucket_id:
        # A new bucket has no outdated objects, unless its grant is pending in the sending region.
        # The earlier permissions are unknown, so the bucket stays private.
        relayed = [
            each
            for each in ORDERED_DOCUMENTS
            if relayed_grants(snapshot, state.changed.get(each, 0))
        ]
        awaited = _awaiting(document_timestamps(state, relayed))
        return PendingGrant(awaited, name, dict.fromkeys(relayed) | _PRIVATE)
    documents = {
        each: before.configurations.get(each)
        for each in ORDERED_DOCUMENTS
        if before.configurations.get(each) != state.bucket.configurations.get(each)
    }
    documents |= lifted_restrictions(before, find_bucket(snapshot, name) or before)
    return PendingGrant(_awaiting(document_timestamps(state, documents)), name, documents)


def _awaiting(timestamps: Iterable[int]) -> tuple[AwaitedChange, ...]:
    return tuple(AwaitedChange(hlc) for hlc in sorted(timestamps))


def _with_progress(
    grant: PendingGrant, progress: Mapping[str, DeliveryProgress], snapshot: Snapshot
) -> PendingGrant:
    """Returns a grant without the changes whose predecessors have arrived."""
    awaited = []
    for stored in with_dependencies(grant, snapshot).awaited:
        if stored.is_lost:
            awaited.append(stored)
        elif stored.dependencies is not None:
            awaited += still_awaited(stored, grant.bucket, progress, snapshot)
        else:
            awaited += still_awaited_without_request(stored, grant.bucket, progress, snapshot)
    return msgspec.structs.replace(grant, awaited=tuple(awaited))


def _release(report: NoteStream, transaction: Transaction) -> set[str]:
    """Releases the grants that need not wait any longer, and returns their buckets."""
    progress = reported_progress(transaction)
    relays = report.notes if report.name == RELAYS.stream else ()
    reports_loss = any(each.is_final for each in progress.values()) or any(
        RELAYS.codec.decode(each.value).is_lost for each in relays if each.value is not None
    )
    if _is_selective(transaction) and not reports_loss:
        stored = GrantIndex(transaction).releasable(progress)
    else:
        stored = pending_grants(transaction)
    updated = {key: _with_progress(grant, progress, transaction) for key, grant in stored.items()}
    return _store(stored, updated, transaction)


def _override(
    command: Command,
    replaced: Replaced,
    transaction: Transaction,
    change: AwaitedChange | None = None,
) -> set[str]:
    """Discards the earlier values of what a local client has set or deleted since.

    Returns the buckets whose grants have been released.

    Args:
        change: The command's own dependencies. The earlier values still wait for these regions.
    """
    if _is_selective(transaction):
        index = GrantIndex(transaction)
        names = [command.bucket_name] if isinstance(command, PutBucketConfiguration) else []
        stored = index.of_rows(replaced) | index.of_buckets(names)
    else:
        stored = pending_grants(transaction)
    updated = {}
    for key, grant in stored.items():
        documents = dict(grant.documents)
        if isinstance(command, PutBucketConfiguration) and command.bucket_name == grant.bucket:
            documents.pop(command.configuration, None)
        rows = tuple(
            row
            for row in grant.rows
            if (row.table, row.key) not in replaced
            or (row.table is not Table.ENTITIES and transaction.get(row.table, row.key) is not None)
        )
        updated[key] = msgspec.structs.replace(grant, documents=documents, rows=rows)
        if change is not None and updated[key] != grant:
            overridden = PendingGrant(
                tuple(narrowed(each, change) for each in grant.awaited),
                grant.bucket,
                {name: each for name, each in grant.documents.items() if name not in documents},
                tuple(row for row in grant.rows if row not in rows),
            )
            if documents or rows:
                _add(key + f"/{change.hlc:016x}".encode(), overridden, transaction)
            else:
                progress = reported_progress(transaction)
                updated[key] = _with_progress(overridden, progress, transaction)
    return _store(stored, updated, transaction)


def _store(
    stored: Mapping[bytes, PendingGrant],
    updated: Mapping[bytes, PendingGrant],
    transaction: Transaction,
) -> set[str]:
    """Stores the updated grants, and returns the buckets whose grants have been released."""
    lost = {each.hlc for grant in updated.values() for each in grant.awaited if each.is_lost}
    progress, buckets = reported_progress(transaction) if lost else {}, set()

    def remaining(*, keeps_deleted: bool) -> dict[bytes, PendingGrant]:
        grants = {}
        for key, each in updated.items():
            grant = without_replaced_changes(each, lost, transaction, keeps_deleted=keeps_deleted)
            grants[key] = grant if grant == each else _with_progress(grant, progress, transaction)
        return grants

    grants = remaining(keeps_deleted=False)
    has_identity_grants = any(each.awaited and each.rows for each in grants.values())
    if lost and has_identity_grants and cluster_version(transaction) >= GRANT_TIMES_VERSION:
        grants = remaining(keeps_deleted=True)
    for key, grant in grants.items():
        if not grant.awaited or not (grant.documents or grant.rows):
            _delete(key, transaction)
            buckets.add(grant.bucket)
            continue
        if grant != stored[key]:
            transaction.put(Table.META, key, PENDING_GRANT.encode(grant))
        _index(key, grant, transaction)
    return buckets - {""}


def _store_earlier_access(names: Iterable[str], transaction: Transaction) -> None:
    """Copies replaced documents into the rows of their buckets, where every request finds them."""
    index = GrantIndex(transaction)
    for name in names:
        pending = index.of_buckets([name])
        if (bucket := find_bucket(transaction, name)) is None:
            for key in pending:
                _delete(key, transaction)
            continue
        documents = dict(bucket.configurations)
        documents.pop(EARLIER_ACCESS, None)
        documents.pop(DISPUTED_LIFECYCLE, None)
        disputed = disputed_documents(transaction, name)
        if disputed.pop(LIFECYCLE, None):
            documents[DISPUTED_LIFECYCLE] = b""
        if pending or disputed:
            is_timed = cluster_version(transaction) >= GRANT_TIMES_VERSION
            state = bucket_state(transaction, name)
            changed_hlcs = {
                each: max(document_timestamps(state, [each]), default=0)
                for each in ORDERED_DOCUMENTS
            }
            earlier = _earlier_access(list(pending.values()), changed_hlcs, is_timed=is_timed)
            earlier = _with_disputes(earlier, disputed)
            documents[EARLIER_ACCESS] = (
                EARLIER_ACCESS_CODEC.encode(earlier)
                if is_timed
                else Codec(_UntimedAccess).encode(_UntimedAccess(earlier.states))
            )
        if documents != bucket.configurations:
            changed = msgspec.structs.replace(bucket, configurations=documents)
            transaction.put(Table.BUCKETS, name.encode(), BUCKET.encode(changed))


def _with_disputes(
    earlier: EarlierAccess, disputed: Mapping[str, list[bytes | None]]
) -> EarlierAccess:
    """Adds every combination of the disputed values, both to the current and to earlier states."""
    if not disputed:
        return earlier
    states = [{}, *earlier.states]
    for name, values in disputed.items():
        states += [state | {name: value} for state in states for value in values]
        if len(states) > _DISPUTED_STATES_MAX:
            return EarlierAccess((dict.fromkeys(disputed) | _PRIVATE, *earlier.states))
    # A dispute has no end, so the ends of the other states are left out too.
    return EarlierAccess(tuple(states[1:]))


def _earlier_access(
    grants: list[PendingGrant], changed_hlcs: Mapping[str, int], *, is_timed: bool
) -> EarlierAccess:
    """Returns the distinct states through which a bucket has passed, newest first.

    Args:
        changed_hlcs: The timestamp of each document's last change.
        is_timed: Whether the states follow the timestamps of the changes. A state during which no
            object of the bucket changed is then left out.
    """
    states: list[dict[str, bytes | None]] = []
    state: dict[str, bytes | None] = {}
    ends: dict[int, int] = {}
    for position, grant in reversed(list(enumerate(grants))):
        newer, state = state, state | grant.documents
        previous = grants[position - 1].awaited[0]
        if is_timed and position and grant.awaited[-1].directly_follows(previous):
            continue
        steps = _steps_within(grant, changed_hlcs) if is_timed else ()
        for documents, end_hlc in (*steps, (grant.documents, grant.awaited[-1].hlc)):
            if len(states) <= EARLIER_STATES_MAX:
                if (each := newer | documents) not in states:
                    states.append(each)
                number = states.index(each)
                ends[number] = max(ends.get(number, 0), end_hlc)
    if len(states) > EARLIER_STATES_MAX:
        return EarlierAccess(({ACL: None, POLICY: None}, state))
    return EarlierAccess(tuple(states), tuple(ends.values()))


def _steps_within(
    grant: PendingGrant, changed_hlcs: Mapping[str, int]
) -> Iterator[tuple[dict[str, bytes | None], int]]:
    """Yields the replaced documents and the end of each state between the changes of one merge."""
    # A later merge has overwritten the timestamps of these documents, so each may have come last.
    unknown = [name for name in grant.documents if changed_hlcs[name] > grant.awaited[-1].hlc]
    for position, change in reversed(list(enumerate(grant.awaited))):
        if position and change.directly_follows(grant.awaited[position - 1]):
            continue
        known = (name for name in grant.documents if name not in unknown)
        later = [name for name in known if changed_hlcs[name] >= change.hlc]
        for names in (later, *([*later, name] for name in unknown)):
            if 0 < len(names) < len(grant.documents):
                yield {name: grant.documents[name] for name in names}, change.hlc
