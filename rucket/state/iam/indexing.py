"""Derives the IAM_LINKS rows of a user or record from its current state. No I/O.

The links depend only on that state, so they do not depend on the order in which entities arrive.
"""

from __future__ import annotations

from typing import TYPE_CHECKING

from rucket.state.cluster_version import cluster_version
from rucket.state.iam import kinds, links
from rucket.state.iam.kinds import values_of
from rucket.state.iam.links import Link, links_to, name_link, replace_links
from rucket.state.iam.lookups import find_as_requested
from rucket.state.iam.user_facts import MEMBERSHIP, USER_ATTACHMENT, USER_BOUNDARY, USER_NAME
from rucket.state.regions.entities import find_entity, purge_entity
from rucket.state.replay_versions import IAM_VERSION
from rucket.state.rows import find_user, find_user_name

if TYPE_CHECKING:
    from collections.abc import Iterable, Mapping

    from rucket.model.records import User
    from rucket.ports.index import Snapshot, Transaction


def supports_iam_records(snapshot: Snapshot) -> bool:
    """Returns whether the active cluster version supports IAM records."""
    return cluster_version(snapshot) >= IAM_VERSION


def requested_user_name(snapshot: Snapshot, user: User) -> tuple[str, int]:
    """Returns the name that was requested for an IAM user, and the timestamp of that request."""
    assert user.iam is not None, "root users are not renamed"
    fact = find_entity(snapshot, USER_NAME.key(user.canonical_id))
    if fact is None or fact.value is None:
        return user.iam.name, user.created_hlc
    return USER_NAME.codec.decode(fact.value), fact.hlc


def links_of_user(snapshot: Snapshot, user: User | None) -> list[Link]:
    """Computes the IAM_LINKS entries that a user should have. Only IAM users have such entries."""
    if user is None or user.iam is None:
        return []
    user_id, account_id = user.canonical_id, user.name.partition("/")[0]
    policy_ids = [*user.iam.managed_policies, *values_of(snapshot, USER_ATTACHMENT, user_id)]
    boundary = USER_BOUNDARY.get(snapshot, user_id)
    member = f"{links.USER}/{user_id}"
    groups = values_of(snapshot, MEMBERSHIP, user_id)
    return [
        name_link(account_id, links.USER, *requested_user_name(snapshot, user), user_id),
        *(Link(account_id, links.MEMBER, group_id, member) for group_id in groups),
        *_policy_links(account_id, member, policy_ids, boundary),
    ]


def links_of_record(snapshot: Snapshot, record_id: str) -> list[Link]:
    """Computes the IAM_LINKS entries that an IAM record should have."""
    found = find_as_requested(snapshot, record_id)
    if found is None or found.is_deleted:
        return []
    member = f"{found.type}/{record_id}"
    policy_ids = values_of(snapshot, kinds.ATTACHMENT, record_id)
    boundary = kinds.BOUNDARY.get(snapshot, record_id)
    return [
        name_link(found.account_id, found.type, found.name, found.named_hlc, record_id),
        Link("", links.OWNED, found.root_id, member),
        *_policy_links(found.account_id, member, policy_ids, boundary),
    ]


def _policy_links(
    account_id: str, member: str, policy_ids: Iterable[str], boundary: str | None
) -> list[Link]:
    found = [Link(account_id, links.ATTACHED, policy_id, member) for policy_id in policy_ids]
    if boundary is not None:
        found.append(Link(account_id, links.BOUNDED, boundary, member))
    return found


def index_record(record_id: str, transaction: Transaction) -> None:
    """Updates the IAM_LINKS entries of an IAM record."""
    replace_links(transaction, record_id, links_of_record(transaction, record_id))


def purge_record(record_id: str, transaction: Transaction) -> None:
    """Removes all of a record's rows. This is safe only if no other region has a copy."""
    for fact in kinds.facts_of_record(transaction, record_id):
        purge_entity(transaction, fact.key)
    purge_entity(transaction, kinds.RECORD.key(record_id))
    replace_links(transaction, record_id, ())


def remove_records_of(root_id: str, transaction: Transaction, *, has_regions: bool) -> None:
    """Removes the records of a deleted account.

    With multiple regions, the root user's deletion marker merely disables the records. Their
    entities are kept, so that all regions hold the same entities.
    """
    for link in links_to(transaction, "", links.OWNED, root_id):
        (index_record if has_regions else purge_record)(link.owner_id, transaction)


def owner_problems(snapshot: Snapshot, owner_id: str) -> list[str]:
    """Returns the differences between the stored and the derived links of a user or record."""
    name = find_user_name(snapshot, "canonical_id", owner_id)
    user = None if name is None else find_user(snapshot, name)
    derived = {*links_of_user(snapshot, user), *links_of_record(snapshot, owner_id)}
    return [
        (
            f"the IAM lookup rows of user or record {owner_id} do not match its stored attributes "
            f"(relation {link.relation}, target {link.target})"
        )
        for link in sorted(derived.symmetric_difference(links.links_of(snapshot, owner_id)))
    ]


def link_row_problems(snapshot: Snapshot, key: Mapping[str, object], value: object) -> list[str]:
    """Returns any inconsistencies in a row decoded by `links.decode_link_row`."""
    parts = [str(part) for part in key.values()]
    if isinstance(value, list):
        return owner_problems(snapshot, parts[0]) + links.missing_row_problems(snapshot, value)
    if isinstance(value, int):
        count = links.recount(snapshot, *parts)
        return (
            []
            if count == value
            else [f"the stored number of IAM links is {value}, but {count} links exist"]
        )
    if Link(*parts) not in links.links_of(snapshot, str(value)):
        return [f"this IAM link is missing from the link list of user or record {value}"]
    return []
