"""Tracks each creation of a bucket name, together with the settings that were stored on it. No I/O.

Buckets with the same name and owner merge, and objects do not record the bucket to which they were
written. Each creation is therefore kept as an *incarnation* with its own settings:

- A client's change goes to all incarnations that its region has seen, and to no others.
- Regions merge each setting of each incarnation separately, and the last change wins.
- Deleting a bucket ends its incarnations. An incarnation is *live* again if a region has objects
  that may belong to it. Ended incarnations are kept, so that a deleted setting stays deleted.

`rucket.state.access.suspended_settings` restricts a bucket whose live incarnations disagree.

Most buckets were created once and never deleted. Their single incarnation is *implicit*: it is
neither stored nor sent, because it follows from the bucket's state.

::

    REGISTERS   "incarnations", ordered(bucket)   Register, with the incarnations as JSON
"""

from __future__ import annotations

from typing import TYPE_CHECKING, Final

import msgspec
from msgspec.structs import replace

from rucket.model.buckets.configurations import OBJECT_LOCK
from rucket.model.encoding.decoders import json_decoder
from rucket.model.objects.imports import IMPORT
from rucket.model.records import Incarnation, Register
from rucket.state.buckets.last_access_settings import ACCESS_DOCUMENTS, is_carried_over
from rucket.state.cluster_version import cluster_version
from rucket.state.regions.registers import (
    RegisterKind,
    delete_register,
    find_register,
    put_register,
)
from rucket.state.replay_versions import GUARANTEES_VERSION

if TYPE_CHECKING:
    from collections.abc import Collection, Iterable

    from rucket.model.records import BucketState
    from rucket.ports.index import Snapshot, Transaction

Incarnations = tuple[Incarnation, ...]
Setting = tuple[int, bytes | None]

UNTRACKED_DOCUMENTS: Final = (OBJECT_LOCK, IMPORT)
"""Object Lock cannot be removed, and the state of an import is not a setting."""

ENDED_INCARNATIONS_MAX: Final = 8
"""The number of deleted buckets with one name whose settings are kept."""

_DECODER: Final = json_decoder(Incarnations)


def tracks_incarnations(snapshot: Snapshot) -> bool:
    """Returns whether the active cluster version keeps incarnations."""
    return cluster_version(snapshot) >= GUARANTEES_VERSION


def stored_incarnations(snapshot: Snapshot, name: str) -> Incarnations:
    """Returns the incarnations of a name, except for an implicit one."""
    register = find_register(snapshot, RegisterKind.INCARNATIONS, name)
    return () if register is None else _DECODER.decode(register.detail)


def store_incarnations(transaction: Transaction, name: str, incarnations: Incarnations) -> None:
    """Replaces the stored incarnations of a name."""
    if incarnations:
        register = Register(0, detail=msgspec.json.encode(incarnations).decode())
        put_register(transaction, RegisterKind.INCARNATIONS, name, register)
    elif find_register(transaction, RegisterKind.INCARNATIONS, name) is not None:
        delete_register(transaction, RegisterKind.INCARNATIONS, name)


def id_of(incarnation: Incarnation) -> tuple[int, str]:
    """Returns the ID of an incarnation, which is the same in all regions."""
    return incarnation.created_hlc, incarnation.owner_id


def is_live(incarnation: Incarnation, state: BucketState) -> bool:
    """Returns whether a bucket may hold objects of an incarnation."""
    owner_id = incarnation.owner_id
    if state.bucket is None or state.bucket.owner_id != owner_id:
        return False
    return max(incarnation.created_hlc, incarnation.revived_hlc) > state.removed.get(owner_id, 0)


def incarnations_of(state: BucketState) -> Incarnations:
    """Returns the incarnations of a name, including an implicit one."""
    if state.bucket is None or any(is_live(each, state) for each in state.incarnations):
        return state.incarnations
    return merge_incarnations(state.incarnations, (_implicit_incarnation(state),))


def live_incarnations(state: BucketState) -> Incarnations:
    """Returns the incarnations whose objects a bucket may hold."""
    return tuple(each for each in incarnations_of(state) if is_live(each, state))


def former_names(state: BucketState) -> list[str]:
    """Returns the names that a bucket has lost to the buckets of other accounts."""
    live = live_incarnations(state) if state.incarnations else ()
    return sorted({name for each in live for name in each.former_names})


def forgotten_until_hlc(incarnation: Incarnation, state: BucketState) -> int:
    """Returns the time up to which changes to a live incarnation may have been dropped, or 0.

    Only the last ended incarnations are kept, so an older one returns with the settings of a
    region that may have missed its last changes.
    """
    deleted = [
        it for it in state.incarnations if it.created_hlc <= state.removed.get(it.owner_id, 0)
    ]
    is_forgotten = incarnation in deleted[:-ENDED_INCARNATIONS_MAX]
    return state.removed[incarnation.owner_id] if is_forgotten else 0


def _implicit_incarnation(state: BucketState) -> Incarnation:
    bucket = state.bucket
    assert bucket is not None, "the bucket must exist"
    settings = {}
    for name, changed_hlc in sorted(state.changed.items()):
        setting = changed_hlc, bucket.configurations.get(name)
        if name in ACCESS_DOCUMENTS and is_carried_over(state, name):
            last_hlc, _ = state.last_access_settings.get(f"{bucket.owner_id}/{name}", (0, None))
            setting = max(last_hlc, bucket.created_hlc), setting[1]
        if name not in UNTRACKED_DOCUMENTS:
            settings[name] = setting
    is_restored = bucket.created_hlc <= state.removed.get(bucket.owner_id, 0)
    return Incarnation(bucket.owner_id, bucket.created_hlc, settings, state.hlc * is_restored)


def received_incarnations(remote: BucketState, known: Incarnations) -> Incarnations:
    """Returns the incarnations in another region's state.

    An earlier release merges buckets without keeping their incarnations. Its settings count for
    each known incarnation that it may have merged, so that the regions agree.
    """
    received = incarnations_of(remote)
    if remote.incarnations or not received:
        return received
    (implicit,) = received
    merged = (
        replace(each, settings=implicit.settings)
        for each in known
        if each.owner_id == implicit.owner_id
        and implicit.created_hlc < each.created_hlc <= remote.hlc
    )
    return (implicit, *merged)


def incarnations_before_deletion(local: BucketState, remote: BucketState) -> Incarnations:
    """Merges what applies to a bucket whose deletion in another region has yet to be merged."""
    known = incarnations_of(local)
    ids = set(map(id_of, known))
    received = received_incarnations(remote, known)
    return merge_incarnations(
        known, (each for each in received if id_of(each) in ids or is_live(each, remote))
    )


def merge_incarnations(*groups: Iterable[Incarnation]) -> Incarnations:
    """Merges incarnations, oldest first. The result does not depend on the order of the groups."""
    merged: dict[tuple[int, str], Incarnation] = {}
    for each in (incarnation for group in groups for incarnation in group):
        known = merged.get(id_of(each), each)
        settings = {
            name: latest(it.settings[name] for it in (known, each) if name in it.settings)
            for name in sorted({*known.settings, *each.settings})
        }
        merged[id_of(each)] = replace(
            each,
            settings=settings,
            revived_hlc=max(known.revived_hlc, each.revived_hlc),
            former_names=tuple(sorted({*known.former_names, *each.former_names})),
        )
    return tuple(merged[key] for key in sorted(merged))


def latest(settings: Iterable[Setting]) -> Setting:
    """Returns the last of several changes to a setting. Ties are broken as in a bucket's state."""
    return max(settings, key=lambda setting: (setting[0], setting[1] or b""))


def with_survivors(
    incarnations: Incarnations, state: BucketState, survivors: Collection[Incarnation], hlc: int
) -> Incarnations:
    """Revives the ended incarnations whose objects have outlived the deletion of their bucket."""
    ids = set(map(id_of, survivors))
    return tuple(
        replace(each, revived_hlc=hlc) if id_of(each) in ids and not is_live(each, state) else each
        for each in incarnations
    )


def stored_form(incarnations: Incarnations, state: BucketState) -> Incarnations:
    """Returns what is stored for a name, which is the same in all regions that agree on `state`."""
    live = [each for each in incarnations if is_live(each, state)]
    # Any other incarnation belongs to a bucket that has lost the name and continues under another.
    ended = [
        replace(each, revived_hlc=0)
        for each in incarnations
        if each not in live and each.created_hlc <= state.removed.get(each.owner_id, 0)
    ]
    kept = tuple(sorted([*ended[-ENDED_INCARNATIONS_MAX:], *live], key=id_of))
    is_plain = (
        state.bucket is not None and state.hlc == state.bucket.created_hlc and not state.removed
    )
    return () if is_plain and kept == (_implicit_incarnation(state),) else kept


def with_setting(state: BucketState, name: str, setting: Setting) -> Incarnations:
    """Returns the incarnations after a client has stored or deleted a setting."""
    if name in UNTRACKED_DOCUMENTS:
        return incarnations_of(state)
    written = (replace(each, settings={name: setting}) for each in live_incarnations(state))
    return merge_incarnations(incarnations_of(state), written)


def newest_incarnation_hlc(state: BucketState) -> int:
    """Returns the newest timestamp in the incarnations that a state carries, or 0."""
    return max(
        (
            max(each.created_hlc, each.revived_hlc, *(hlc for hlc, _ in each.settings.values()))
            for each in state.incarnations
        ),
        default=0,
    )


def with_last_documents(state: BucketState) -> BucketState:
    """Returns a bucket's state, with the last value of each document that was carried over.

    Restoring or renaming a bucket gives its documents a new timestamp. That timestamp would undo
    the changes that the region had not seen, such as the deletion of a lifecycle rule.
    """
    bucket = state.bucket
    if bucket is None or not state.incarnations:
        return state
    documents, changed = dict(bucket.configurations), dict(state.changed)
    live, removed_hlc = live_incarnations(state), state.removed.get(bucket.owner_id, 0)
    # Recreating a bucket resets the settings that the new bucket does not have.
    resets = [(each.created_hlc, None) for each in live if each.created_hlc > removed_hlc]
    for name, changed_hlc in state.changed.items():
        # `rucket.state.buckets.last_access_settings` corrects access settings in every release.
        if changed_hlc <= removed_hlc or (removed_hlc and name in ACCESS_DOCUMENTS):
            continue
        changes = [each.settings[name] for each in live if name in each.settings]
        if changes and changed_hlc not in (hlc for hlc, _ in changes):
            hlc, document = latest([*changes, *resets] if len(resets) < len(live) else changes)
            changed[name] = max(changed_hlc, hlc)
            documents.pop(name, None)
            if document is not None:
                documents[name] = document
    bucket = replace(bucket, configurations=dict(sorted(documents.items())))
    return replace(state, bucket=bucket, changed=changed)
