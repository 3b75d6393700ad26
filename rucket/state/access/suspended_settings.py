"""Keeps the objects of one bucket from coming under the looser rules of another. No I/O.

A merged bucket shows the last value of each setting. If one of its live incarnations has another
value, the setting is *suspended*: a request must pass the access settings of every incarnation, and
neither lifecycle nor replication rules run. Storing the setting again gives all incarnations the
same value.

An incarnation whose last settings may have been forgotten counts as having no rules, and a policy
that denies everything. The owner can always replace or delete a policy.
"""

from __future__ import annotations

import json
from itertools import islice
from typing import TYPE_CHECKING, Final, NamedTuple

import msgspec

from rucket.model.buckets.configurations import ABAC, LIFECYCLE, POLICY, TAGGING
from rucket.model.buckets.replication import REPLICATION
from rucket.model.buckets.suspensions import (
    FORMER_NAMES,
    SUSPENSION,
    Suspension,
    suspension_of,
)
from rucket.ports.index import Table
from rucket.state.access.access_effects import ORDERED_DOCUMENTS, revokes_document
from rucket.state.buckets.bucket_scan import buckets_with
from rucket.state.buckets.incarnations import forgotten_until_hlc, live_incarnations
from rucket.state.rows import BUCKET, find_bucket

if TYPE_CHECKING:
    from rucket.model.records import BucketInfo, BucketState
    from rucket.ports.index import Snapshot, Transaction

_RULES: Final = (LIFECYCLE, REPLICATION)
"""The documents that delete or copy objects without a request."""

_SUSPENDABLE: Final = (*ORDERED_DOCUMENTS, *_RULES)

_DENY_ALL: Final = (
    b'{"Version":"2012-10-17","Statement":[{"Effect":"Deny","Principal":"*","Action":"s3:*",'
    b'"Resource":"arn:aws:s3:::*"}]}'
)
_FORGOTTEN: Final[dict[str, bytes | None]] = {POLICY: _DENY_ALL, **dict.fromkeys(_RULES)}


class SuspendedSetting(NamedTuple):
    """A setting that lacks its full effect until a client stores it again."""

    bucket_name: str
    document_name: str
    hlc: int


def suspended_settings(
    snapshot: Snapshot, bucket_name: str = "", limit: int | None = None
) -> list[SuspendedSetting]:
    """Lists the first suspended settings of one bucket, or of all buckets in name order."""
    buckets = (
        [find_bucket(snapshot, bucket_name)] if bucket_name else buckets_with(snapshot, SUSPENSION)
    )
    found = (
        SuspendedSetting(bucket.name, name, hlc)
        for bucket in filter(None, buckets)
        for name, hlc in suspension_of(bucket).changed.items()
    )
    return list(islice(found, limit))


def store_restrictions(state: BucketState, transaction: Transaction) -> None:
    """Copies what a bucket's incarnations restrict into its row, where every request finds it."""
    bucket = find_bucket(transaction, state.name)
    if bucket is None:
        return
    documents = {
        name: document
        for name, document in bucket.configurations.items()
        if name not in (SUSPENSION, FORMER_NAMES)
    }
    if state.incarnations:
        if (suspension := _suspension(state)).states:
            documents[SUSPENSION] = msgspec.msgpack.encode(suspension)
        if names := {name for each in live_incarnations(state) for name in each.former_names}:
            documents[FORMER_NAMES] = "\n".join(sorted(names)).encode()
    if documents != bucket.configurations:
        changed = msgspec.structs.replace(bucket, configurations=documents)
        transaction.put(Table.BUCKETS, state.name.encode(), BUCKET.encode(changed))


def lifted_restrictions(before: BucketInfo, after: BucketInfo) -> dict[str, bytes | None]:
    """Returns the access settings of other incarnations that a merge has replaced.

    Ending a suspension is a grant, even if the bucket's own document stays the same.
    """
    remaining = [item for state in suspension_of(after).states for item in state.items()]
    return {
        name: document
        for state in suspension_of(before).states
        for name, document in state.items()
        if name not in _RULES and (name, document) not in remaining
    }


def _suspension(state: BucketState) -> Suspension:
    bucket, live = state.bucket, live_incarnations(state)
    assert bucket is not None, "the bucket must exist"
    tags_matter = ABAC in bucket.configurations or any(ABAC in each.settings for each in live)
    names = sorted(name for name in _SUSPENDABLE if name != TAGGING or tags_matter)
    states: list[dict[str, bytes | None]] = []
    for each in live:
        documents = {name: each.settings.get(name, (0, None))[1] for name in names}
        if until_hlc := forgotten_until_hlc(each, state):
            documents |= {
                name: document
                for name, document in _FORGOTTEN.items()
                if each.settings.get(name, (0, None))[0] <= until_hlc
            }
        stricter = {name: it for name, it in documents.items() if _may_loosen(bucket, name, it)}
        if stricter and stricter not in states:
            states.append(stricter)
    changed = {
        name: max([state.changed.get(name, 0), *(it.settings.get(name, (0,))[0] for it in live)])
        for name in names
        if any(name in each for each in states)
    }
    return Suspension(tuple(states), changed)


def _may_loosen(bucket: BucketInfo, name: str, other: bytes | None) -> bool:
    """Returns whether a bucket's document may allow or expire more than another value does."""
    own = bucket.configurations.get(name)
    if own == other:
        return False
    if own is None:
        return name not in _RULES
    if other is None:
        return not revokes_document(bucket, name)
    return name != POLICY or bool(json.loads(own) != json.loads(other))
