"""Decides who has a grant that an earlier release stored without an ID. No I/O.

::

    META   "legacy_grants_until"   HLC timestamp (u64), or empty until all regions are upgraded

Releases up to 0.7.0 stored a name with a digest of its former holders, which is empty for the first
holder. Such a *legacy grant* belongs to the holder who has that digest, and who got the name before
the upgrade. Binding the grant only writes that result into the policy, so a request gets the same
decision before and after (`rucket.state.rules.grant_binding`).

While a node or a region of 0.7.0 may still run, it knows only the digests. Each change of a name's
holder is therefore recorded as a `FORMER_HOLDER` until the upgrade has reached all regions.
"""

from __future__ import annotations

import hashlib
from typing import TYPE_CHECKING, Final

from rucket.model.feature_versions import BOUND_GRANTS_VERSION
from rucket.policy.principal_tags import FORMER, NOBODY
from rucket.ports.index import Table
from rucket.state.cluster_version import cluster_version
from rucket.state.iam.holders import find_holder
from rucket.state.regions.entities import EntityKind, latest_or_present
from rucket.state.replay_versions import GUARANTEES_VERSION
from rucket.state.rows import JOINED_REGION_NAME, Codec

if TYPE_CHECKING:
    from rucket.policy.principal_tags import Name, TaggedPrincipal
    from rucket.ports.index import Snapshot, Transaction
    from rucket.state.iam.holders import Holder

FORMER_HOLDER: Final = EntityKind(
    111,
    "former-name-holder",
    ("name", "principal_id"),
    Codec(bool),
    latest_or_present,
    GUARANTEES_VERSION,
)
"""Marks a user or role that has had a name. It has no effect while that holder keeps the name."""

_UNTIL: Final = b"legacy_grants_until"
_DIGEST_LENGTH: Final = 16


def key_of_name(name: Name) -> str:
    """Returns the owner of a name's `FORMER_HOLDER` entities."""
    return f"{name.account_id}/{name.type}/{name.name.lower()}"


def legacy_until_hlc(snapshot: Snapshot) -> int | None:
    """Returns the time of the upgrade, or None while an earlier release may still store grants."""
    if cluster_version(snapshot) < BOUND_GRANTS_VERSION:
        return None
    value = snapshot.get(Table.META, _UNTIL)
    return None if value == b"" else int.from_bytes(value or b"")


def record_upgrade(hlc: int, transaction: Transaction) -> None:
    """Records that the cluster version has been raised. A region must still await its peers."""
    is_region = transaction.get(Table.META, JOINED_REGION_NAME) is not None
    transaction.put(Table.META, _UNTIL, b"" if is_region else hlc.to_bytes(8))


def record_upgraded_regions(hlc: int, transaction: Transaction) -> None:
    """Records that no region runs an earlier release any more."""
    if legacy_until_hlc(transaction) is None:
        transaction.put(Table.META, _UNTIL, hlc.to_bytes(8))


def legacy_digest(snapshot: Snapshot, name: Name, holder: Holder) -> str | None:
    """Returns the digest of a holder's legacy grants, or None if the holder can have none."""
    until_hlc = legacy_until_hlc(snapshot)
    if until_hlc is not None and holder.named_hlc >= until_hlc:
        return None
    return _digest(snapshot, name, holder.holder_id)


def grantee_of(snapshot: Snapshot, principal: TaggedPrincipal) -> str:
    """Returns the ID to which a stored principal is bound, or `NOBODY` or `FORMER`."""
    if principal.holder_id:
        return principal.holder_id
    name, holder = principal.name, find_holder(snapshot, principal.name)
    if holder is not None and legacy_digest(snapshot, name, holder) == principal.digest:
        return holder.holder_id
    is_unheld = holder is None and _digest(snapshot, name, "") == principal.digest
    return NOBODY if is_unheld else FORMER


def _digest(snapshot: Snapshot, name: Name, holder_id: str) -> str:
    holder_ids = [each.key.name for each in FORMER_HOLDER.entities_of(snapshot, key_of_name(name))]
    others = " ".join(each for each in holder_ids if each != holder_id)
    return others and hashlib.sha256(others.encode()).hexdigest()[:_DIGEST_LENGTH]
