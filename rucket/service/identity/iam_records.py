"""Creates, renames, deletes and lists groups, roles, managed policies and OIDC providers."""

from __future__ import annotations

from typing import TYPE_CHECKING, Final

from rucket.model.errors import NoSuchEntity
from rucket.policy.principal_tags import Name
from rucket.service.identity.iam_commits import (
    commit_writes,
    new_id,
    record_holder,
    record_vacancy,
    root_created_hlc_of,
)
from rucket.state.iam import kinds, links
from rucket.state.iam.kinds import IamRecord, RecordType
from rucket.state.iam.lookups import find_record

if TYPE_CHECKING:
    from collections.abc import Callable, Sequence

    from rucket.model.entities import EntityWrite
    from rucket.policy.requester import Requester
    from rucket.ports.index import Snapshot
    from rucket.service.context import ServiceContext
    from rucket.state.iam.lookups import ResolvedRecord

PAGE_SIZE_MAX: Final = 100
"""The page size limit, which bounds the time per request.

As in AWS, a page may be shorter than the client requested.
"""

_EXAMINED_MAX: Final = 250
_ID_PREFIXES: Final = {
    RecordType.GROUP: "AGPA",
    RecordType.ROLE: "AROA",
    RecordType.POLICY: "ANPA",
    RecordType.OIDC_PROVIDER: "AOPA",
}


async def create_record(
    context: ServiceContext,
    requester: Requester,
    record_type: RecordType,
    name: str,
    *,
    path: str = "/",
    facts: Callable[[str], Sequence[EntityWrite]] = lambda _: (),
    record_id: str = "",
) -> ResolvedRecord:
    """Creates an IAM record and its initial attributes atomically, in the requester's account.

    Args:
        facts: Given the new record's ID, returns the writes that set the initial attributes.
        record_id: An ID that has never been used. By default, the ID is random.

    Raises:
        EntityAlreadyExists, LimitExceeded, NoSuchEntity: A precondition has failed.
    """
    record_id = record_id or new_id(context, _ID_PREFIXES[record_type])
    root_id = requester.canonical_id
    root_created_hlc = context.index.read(lambda snapshot: root_created_hlc_of(snapshot, root_id))
    record = IamRecord(record_type, requester.account_id, root_id, root_created_hlc, name, path)
    writes = facts(record_id)
    if record_type is RecordType.ROLE:
        await record_vacancy(context, Name(requester.account_id, "role", name))
    await commit_writes(context, *writes, kinds.RECORD.write(record_id, record))
    with context.index.snapshot() as snapshot:
        found = find_record(snapshot, record_id)
    if found is None:
        raise NoSuchEntity(f"The {record_type} was deleted by another request.")
    return found


async def delete_record(context: ServiceContext, found: ResolvedRecord) -> None:
    """Deletes a record.

    Raises:
        DeleteConflict: The record is in use, or still has policies or versions.
    """
    if found.type is RecordType.ROLE:
        await record_holder(context, Name(found.account_id, "role", found.name), found.record_id)
    deletion = kinds.DELETED.write(found.record_id, value=True)
    await commit_writes(context, *_pin_conflicting_names(context, found), deletion)


async def update_group(
    context: ServiceContext, group: ResolvedRecord, name: str, path: str
) -> None:
    """Changes the name and the path of a group. An empty value leaves the attribute unchanged."""
    writes = [kinds.PATH.write(group.record_id, path)] if path else []
    if name and name != group.name:
        writes += [*_pin_conflicting_names(context, group), kinds.NAME.write(group.record_id, name)]
    await commit_writes(context, *writes)


def _pin_conflicting_names(context: ServiceContext, found: ResolvedRecord) -> list[EntityWrite]:
    """Returns the writes that pin the current names of any records that conflict with `found`.

    When several records claim the same name, all but one get a suffix. These writes make the
    suffixes permanent. Otherwise, another record would take over the name when `found` gives it up.
    """
    with context.index.snapshot() as snapshot:
        record_ids = links.name_requesters(snapshot, found.account_id, found.type, found.name)
        conflicting = [
            find_record(snapshot, each) for each in record_ids if each != found.record_id
        ]
    return [
        kinds.NAME.write(other.record_id, other.name) for other in conflicting if other is not None
    ]


def list_records(
    snapshot: Snapshot,
    account_id: str,
    record_type: RecordType,
    *,
    after: str,
    limit: int,
    predicate: Callable[[ResolvedRecord], bool],
) -> tuple[list[ResolvedRecord], str | None]:
    """Returns a page of records in name order, and the marker for the next page, if any."""
    claims = links.names_after(snapshot, account_id, record_type, after, _EXAMINED_MAX + 1)
    page: list[ResolvedRecord] = []
    for count, claim in enumerate(claims):
        found = find_record(snapshot, claim.owner_id)
        is_listed = found is not None and predicate(found)
        if count == _EXAMINED_MAX or (is_listed and len(page) == min(limit, PAGE_SIZE_MAX)):
            return page, links.position_of(claims[count - 1])
        if found is not None and is_listed:
            page.append(found)
    return page, None
