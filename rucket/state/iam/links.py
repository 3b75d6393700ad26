"""The IAM_LINKS table, which indexes users and IAM records by name and by reference. No I/O.

::

    IAM_LINKS   "l", ordered(account), ordered(relation), ordered(target), member   owner ID
                "c", ordered(account), ordered(relation), ordered(target)           link count
                "o", owner ID                                                       its links

All rows are derived from entities and users (`rucket.state.iam.indexing`), and are never sent to
other regions.
"""

from __future__ import annotations

import sys
from typing import TYPE_CHECKING, Final, NamedTuple

from rucket.ports.index import Table
from rucket.state.rows import Codec, decode_ordered, ordered, prefix_end

if TYPE_CHECKING:
    from collections.abc import Collection, Iterator

    from rucket.ports.index import Snapshot, Transaction

USER: Final = "user"
"""The type name for IAM users, used where a `RecordType` would otherwise appear."""

MEMBER: Final = "member"
"""Links a group's ID to its users."""

ATTACHED: Final = "attached"
"""Links a policy ID to the users, groups and roles that the policy is attached to."""

BOUNDED: Final = "bounded"
"""Links a policy ID to the users and roles that use the policy as their permissions boundary."""

OWNED: Final = "owned"
"""Links the canonical ID of a root user to the account's records.

These links have an empty `account_id`.
"""

_NAME: Final = "name/"
_LINK: Final = b"l"
_COUNT: Final = b"c"
_OWNER: Final = b"o"


class Link(NamedTuple):
    """An index row that maps a target, such as a name or a policy ID, to a user or an IAM record.

    Attributes:
        member: The sort key among the links of a target. It ends with a slash and the ID of the
            user or record.
    """

    account_id: str
    relation: str
    target: str
    member: str

    @property
    def row_key(self) -> bytes:
        """The key of the link's row."""
        return _LINK + _scope(self.account_id, self.relation, self.target) + self.member.encode()

    @property
    def count_key(self) -> bytes:
        """The key of the counter row for this link.

        Links that map names to records share one counter per record type.
        """
        target = "" if self.is_name else self.target
        return _COUNT + _scope(self.account_id, self.relation, target)

    @property
    def is_name(self) -> bool:
        """Whether the link maps a name to a user or record."""
        return self.relation.startswith(_NAME)

    @property
    def owner_id(self) -> str:
        """The ID of the user or record."""
        return self.member.partition("/")[2]


_LINKS: Final = Codec(list[Link])
_NUMBER: Final = Codec(int)
_TEXT: Final = Codec(str)


def name_link(account_id: str, owner_type: str, name: str, named_hlc: int, owner_id: str) -> Link:
    """Builds the link that claims a name for a user or record.

    Names are case-insensitive, and the earliest claim sorts first.
    """
    return Link(account_id, _NAME + owner_type, name.lower(), f"{named_hlc:020}/{owner_id}")


def name_requesters(snapshot: Snapshot, account_id: str, owner_type: str, name: str) -> list[str]:
    """Returns the IDs of the users or records that claim a name, starting with the earliest."""
    links = links_to(snapshot, account_id, _NAME + owner_type, name.lower())
    return [link.owner_id for link in links]


def names_after(
    snapshot: Snapshot, account_id: str, owner_type: str, after: str, limit: int
) -> list[Link]:
    """Returns the next page of name links for a record type, ordered by name.

    `after` is a marker from `position_of`.
    """
    prefix = _LINK + ordered(account_id) + ordered(_NAME + owner_type)
    name, _, member = after.rpartition(" ")
    start = prefix + ordered(name) + member.encode() + b"\0" if after else prefix
    rows = snapshot.scan(Table.IAM_LINKS, start, prefix_end(prefix), limit)
    return [_link_of(key) for key, _ in rows]


def position_of(claim: Link) -> str:
    """Returns the pagination marker for a name link, for use with `names_after`."""
    return f"{claim.target} {claim.member}"


def links_to(
    snapshot: Snapshot,
    account_id: str,
    relation: str,
    target: str,
    *,
    after: str = "",
    member_prefix: str = "",
    limit: int = sys.maxsize,
) -> list[Link]:
    """Returns a target's links in order, optionally starting after a given member."""
    scope = _LINK + _scope(account_id, relation, target)
    prefix = scope + member_prefix.encode()
    start = max(prefix, scope + after.encode() + b"\0") if after else prefix
    rows = snapshot.scan(Table.IAM_LINKS, start, prefix_end(prefix), limit)
    return [Link(account_id, relation, target, key[len(scope) :].decode()) for key, _ in rows]


def link_count(snapshot: Snapshot, account_id: str, relation: str, target: str) -> int:
    """Returns how many links a target has."""
    return _count_at(snapshot, _COUNT + _scope(account_id, relation, target))


def type_count(snapshot: Snapshot, account_id: str, owner_type: str) -> int:
    """Counts an account's users, or its IAM records of the given type."""
    return link_count(snapshot, account_id, _NAME + owner_type, "")


def links_of(snapshot: Snapshot, owner_id: str) -> list[Link]:
    """Returns the stored links of a user or record."""
    value = snapshot.get(Table.IAM_LINKS, _OWNER + owner_id.encode())
    return [] if value is None else _LINKS.decode(value)


def replace_links(transaction: Transaction, owner_id: str, links: Collection[Link]) -> None:
    """Replaces all links of a user or record."""
    before, after = set(links_of(transaction, owner_id)), set(links)
    if before == after:
        return
    for link in sorted(before - after):
        transaction.delete(Table.IAM_LINKS, link.row_key)
        _add_to_count(transaction, link, -1)
    for link in sorted(after - before):
        transaction.put(Table.IAM_LINKS, link.row_key, _TEXT.encode(owner_id))
        _add_to_count(transaction, link, 1)
    if after:
        transaction.put(Table.IAM_LINKS, _OWNER + owner_id.encode(), _LINKS.encode(sorted(after)))
    else:
        transaction.delete(Table.IAM_LINKS, _OWNER + owner_id.encode())


def decode_link_row(key: bytes, value: bytes) -> tuple[dict[str, str], object]:
    """Returns the named parts of a row's key, and the row's value.

    Raises:
        CorruptionError, ValueError: The row is malformed.
    """
    if key[:1] == _OWNER:
        return {"owner_id": key[1:].decode()}, _LINKS.decode(value)
    parts = _link_of(key)._asdict()
    if key[:1] == _LINK:
        return parts, _TEXT.decode(value)
    if key[:1] != _COUNT or parts.pop("member"):
        raise ValueError("the row key is not a valid key for an IAM relationship")
    return parts, _NUMBER.decode(value)


def missing_row_problems(snapshot: Snapshot, links: Collection[Link]) -> list[str]:
    """Reports each link whose row or counter is missing."""
    return [
        (
            f"an IAM lookup row or its counter is missing (relation {link.relation}, target "
            f"{link.target})"
        )
        for link in links
        if snapshot.get(Table.IAM_LINKS, link.row_key) is None
        or not _count_at(snapshot, link.count_key)
    ]


def recount(snapshot: Snapshot, account_id: str, relation: str, target: str) -> int:
    """Counts the link rows that a counter row covers."""
    start = _LINK + ordered(account_id) + ordered(relation)
    if not relation.startswith(_NAME):
        start += ordered(target)
    return len(snapshot.scan(Table.IAM_LINKS, start, prefix_end(start), sys.maxsize))


def linked_accounts(snapshot: Snapshot) -> Iterator[str]:
    """Yields the ID of each account that has a user or an IAM record, and an empty string."""
    start: bytes | None = _LINK
    while start and (rows := snapshot.scan(Table.IAM_LINKS, start, prefix_end(_LINK), 1)):
        account_id, _ = decode_ordered(rows[0][0], len(_LINK))
        yield account_id
        start = prefix_end(_LINK + ordered(account_id))


def _scope(account_id: str, relation: str, target: str) -> bytes:
    return ordered(account_id) + ordered(relation) + ordered(target)


def _link_of(key: bytes) -> Link:
    account_id, end = decode_ordered(key, 1)
    relation, end = decode_ordered(key, end)
    target, end = decode_ordered(key, end)
    return Link(account_id, relation, target, key[end:].decode())


def _count_at(snapshot: Snapshot, key: bytes) -> int:
    value = snapshot.get(Table.IAM_LINKS, key)
    return 0 if value is None else _NUMBER.decode(value)


def _add_to_count(transaction: Transaction, link: Link, change: int) -> None:
    key = link.count_key
    if (count := _count_at(transaction, key) + change) > 0:
        transaction.put(Table.IAM_LINKS, key, _NUMBER.encode(count))
    else:
        transaction.delete(Table.IAM_LINKS, key)
