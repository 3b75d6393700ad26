"""Converts between individual user attributes and whole user records. No I/O.

Cluster versions before 4 store whole records. Such records come from unconverted rows, from
backups, and from regions that have not finalized their upgrade. A whole record has a single
timestamp and does not indicate which field was changed, so its other fields may be stale.

An *explicit write* sets a single attribute directly. It takes precedence over a value inferred from
a whole record, unless the region that wrote the record had already seen the explicit write. To
track which writes a region has seen, each outgoing record carries a *receipt* for every explicit
write. Receipts are entries of `inactive_access_key_ids` that match no key. Earlier releases
preserve them through their own changes and never display them.

Root users have no such list. A whole record can disable any user, but it cannot enable a user that
an explicit write has disabled.
"""

from __future__ import annotations

import re
from typing import TYPE_CHECKING, Final

import msgspec

from rucket.model.entities import Entity, EntityKey
from rucket.state.iam.user_facts import (
    ATTACHED_POLICY,
    BASELINE,
    DISABLED,
    DISPLAY_NAME,
    EMAIL,
    INACTIVE_KEY,
    INLINE_POLICY,
    PATH,
    facts_in,
)
from rucket.state.regions.entities import find_entity
from rucket.state.users.user_rules import changed_hlc_of

if TYPE_CHECKING:
    from collections.abc import Sequence

    from rucket.model.records import User
    from rucket.ports.index import Snapshot

_KINDS_WITH_RECEIPTS: Final = frozenset(
    kind.number for kind in (PATH, INLINE_POLICY, ATTACHED_POLICY, INACTIVE_KEY)
)
_RECEIPT: Final = re.compile(r"seen/([0-9]{1,5})/([0-9]{1,20})/(.*)", re.DOTALL)
"""Parses the kind, timestamp and name from a receipt (see `with_receipts`).

A receipt cannot be mistaken for an access key ID, because those IDs never contain a slash.
"""


def with_receipts(user: User, facts: Sequence[Entity]) -> User:
    """Prepares a user record for another region by adding one receipt per explicit attribute write.

    The other region may still store whole records. When it sends the record back, the receipts show
    which writes it had seen.
    """
    if user.iam is None:
        return user
    receipts = [
        f"seen/{fact.key.kind}/{fact.hlc}/{fact.key.name}"
        for fact in facts
        if fact.hlc and fact.key.kind in _KINDS_WITH_RECEIPTS
    ]
    entries = (*user.iam.inactive_access_key_ids, *receipts)
    iam = msgspec.structs.replace(user.iam, inactive_access_key_ids=entries)
    return msgspec.structs.replace(user, iam=iam)


def without_receipts(user: User) -> tuple[User, dict[EntityKey, int]]:
    """Removes the receipts that `with_receipts` added to a user record.

    Returns the record, and the timestamp of each attribute write that the record's writer had seen.
    """
    if user.iam is None:
        return user, {}
    seen, key_ids = {}, []
    for entry in user.iam.inactive_access_key_ids:
        receipt = _RECEIPT.fullmatch(entry)
        if receipt is None:
            key_ids.append(entry)
        elif int(receipt[1]) in _KINDS_WITH_RECEIPTS:
            seen[EntityKey(int(receipt[1]), user.canonical_id, receipt[3])] = int(receipt[2])
    iam = msgspec.structs.replace(user.iam, inactive_access_key_ids=tuple(key_ids))
    return msgspec.structs.replace(user, iam=iam), seen


def inferred_facts(snapshot: Snapshot, record: User, changed_hlc: int) -> list[Entity]:
    """Splits a whole user record into the attributes that need to be merged.

    The result is empty if a newer record was already merged. The record's `BASELINE` entity makes
    the attributes from earlier records obsolete. An attribute that the record lacks therefore needs
    a tombstone only if it was written explicitly.
    """
    user_id = record.canonical_id
    record_hlc = max(changed_hlc, changed_hlc_of(record), record.created_hlc)
    baseline = find_entity(snapshot, BASELINE.key(user_id))
    if baseline is not None and baseline.hlc >= record_hlc:
        return []
    user, seen = without_receipts(record)
    record_facts = facts_in(user)
    facts = [Entity(BASELINE.key(user_id), BASELINE.codec.encode(True), record_hlc)]  # noqa: FBT003
    profile = DISPLAY_NAME.key(user_id), EMAIL.key(user_id), DISABLED.key(user_id)
    for key in dict.fromkeys((*record_facts, *seen, *profile)):
        value, stored = record_facts.get(key), find_entity(snapshot, key)
        stored_value, stored_hlc = (None, 0) if stored is None else (stored.value, stored.hlc)
        if key in profile:
            is_explicit = stored is not None and not stored.inferred_hlc
            would_enable = key.kind == DISABLED.number and value is None and is_explicit
            if value != stored_value and not would_enable:
                facts.append(Entity(key, value, record_hlc, record_hlc))
            continue
        seen_hlc = min(seen.get(key, 0), record_hlc)
        if value != stored_value or not 0 < seen_hlc <= stored_hlc:
            facts.append(Entity(key, value, seen_hlc, record_hlc))
    return facts
