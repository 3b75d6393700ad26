"""Finds IAM records by ID, name and ARN, and reads their attributes. No I/O.

Two regions can give the same name to different records. The record that was given the name first
keeps it, and the others appear as NAME-ID.
"""

from __future__ import annotations

import re
from typing import TYPE_CHECKING, Final, NamedTuple

from rucket.state.iam import kinds
from rucket.state.iam.kinds import RecordType, values_of
from rucket.state.iam.links import name_requesters
from rucket.state.iam.user_facts import DELETION, USER_TAG
from rucket.state.regions.entities import find_entity

if TYPE_CHECKING:
    from rucket.ports.index import Snapshot

DEFAULT_SESSION_S: Final = 3600
NAME_LENGTH_MAX: Final = {
    RecordType.GROUP: 128,
    RecordType.ROLE: 64,
    RecordType.POLICY: 128,
    RecordType.OIDC_PROVIDER: 255,
}

_ARN: Final = re.compile(r"arn:aws:iam::([0-9]{12}):([a-z-]+)/(.+)")


class ResolvedRecord(NamedTuple):
    """The current state of a record.

    Attributes:
        named_hlc: The time at which the record was given its name.
        is_deleted: Whether the record or its account has been deleted.
        is_usable: Whether a role or provider may be used to sign in. Policies refer to roles and
            providers by name. A role that was renamed after a name conflict is unusable, because
            Deny statements with its original name would no longer apply to it.
    """

    record_id: str
    type: RecordType
    account_id: str
    root_id: str
    name: str
    path: str
    created_hlc: int
    named_hlc: int
    is_deleted: bool
    is_usable: bool

    @property
    def arn(self) -> str:
        """The ARN of the record."""
        return f"arn:aws:iam::{self.account_id}:{self.type}{self.path}{self.name}"


def find_as_requested(snapshot: Snapshot, record_id: str) -> ResolvedRecord | None:
    """Returns a record under its requested name, even if it was deleted or lost a name conflict.

    Returns None if the record is unknown, for example because it has not been replicated yet.
    """
    entity = find_entity(snapshot, kinds.RECORD.key(record_id))
    if entity is None or entity.value is None:
        return None
    record = kinds.RECORD.codec.decode(entity.value)
    name, named_hlc = record.name, entity.hlc
    renamed = find_entity(snapshot, kinds.NAME.key(record_id))
    if renamed is not None and renamed.value is not None:
        name, named_hlc = kinds.NAME.codec.decode(renamed.value), renamed.hlc
    is_deleted = bool(kinds.DELETED.get(snapshot, record_id)) or is_account_deleted(
        snapshot, record, entity.hlc
    )
    is_group = record.type is RecordType.GROUP
    return ResolvedRecord(
        record_id,
        record.type,
        record.account_id,
        record.root_id,
        name,
        (kinds.PATH.get(snapshot, record_id) if is_group else None) or record.path,
        entity.hlc,
        named_hlc,
        is_deleted,
        is_usable=not is_deleted and (is_group or name == record.name),
    )


def is_account_deleted(snapshot: Snapshot, record: kinds.IamRecord, created_hlc: int) -> bool:
    """Returns whether the account in which a record was created has been deleted."""
    deletion = find_entity(snapshot, DELETION.key(record.root_id))
    return deletion is not None and (record.root_created_hlc or created_hlc) <= deletion.hlc


def find_record(snapshot: Snapshot, record_id: str) -> ResolvedRecord | None:
    """Looks up a record by ID. Returns None if it is unknown or deleted."""
    found = find_referenced(snapshot, record_id)
    return None if found is None or found.is_deleted else found


def find_referenced(snapshot: Snapshot, record_id: str) -> ResolvedRecord | None:
    """Like `find_record`, but also returns a deleted record, which another region may still use."""
    found = find_as_requested(snapshot, record_id)
    if found is None or found.is_deleted:
        return found
    if name_requesters(snapshot, found.account_id, found.type, found.name)[:1] == [record_id]:
        return found
    name = f"{found.name[: NAME_LENGTH_MAX[found.type] - len(record_id) - 1]}-{record_id}"
    return found._replace(name=name, is_usable=False)


def find_by_name(
    snapshot: Snapshot, account_id: str, record_type: RecordType, name: str
) -> ResolvedRecord | None:
    """Looks up a record by name, ignoring case."""
    if record_ids := name_requesters(snapshot, account_id, record_type, name):
        return find_as_requested(snapshot, record_ids[0])
    found = find_record(snapshot, name.rpartition("-")[2].upper()) if "-" in name else None
    wanted = account_id, record_type, name.lower()
    if found is not None and (found.account_id, found.type, found.name.lower()) == wanted:
        return found
    return None


def find_by_arn(snapshot: Snapshot, record_type: RecordType, arn: str) -> ResolvedRecord | None:
    """Looks up a record by ARN. The path must match exactly, but the name is case-insensitive."""
    match = _ARN.fullmatch(arn)
    if match is None or match[2] != record_type:
        return None
    path, name = "/", match[3]
    if record_type is not RecordType.OIDC_PROVIDER:
        name = name.rpartition("/")[2]
        path += match[3].removesuffix(name)
    found = find_by_name(snapshot, match[1], record_type, name)
    return found if found is not None and found.path == path else None


def max_session_s_of(snapshot: Snapshot, role_id: str) -> int:
    """Returns the maximum session duration of a role."""
    return kinds.MAX_SESSION_S.get(snapshot, role_id) or DEFAULT_SESSION_S


def tags_of(snapshot: Snapshot, record_id: str) -> dict[str, str]:
    """Returns the tags of a record."""
    return {tag.key: tag.value for tag in values_of(snapshot, kinds.TAG, record_id).values()}


def tags_of_user(snapshot: Snapshot, user_id: str) -> dict[str, str]:
    """Returns the tags of an IAM user."""
    return {tag.key: tag.value for tag in values_of(snapshot, USER_TAG, user_id).values()}


def provider_url_of(snapshot: Snapshot, provider_id: str) -> str:
    """Returns the URL of an OIDC provider, including the scheme."""
    return kinds.PROVIDER_URL.get(snapshot, provider_id) or ""


def client_ids_of(snapshot: Snapshot, provider_id: str) -> list[str]:
    """Returns the client IDs of an OIDC provider, in the order in which they were added."""
    positions = values_of(snapshot, kinds.CLIENT_ID, provider_id)
    return sorted(positions, key=positions.__getitem__)
