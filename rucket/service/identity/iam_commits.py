"""Commits IAM changes."""

from __future__ import annotations

import base64
from typing import TYPE_CHECKING, Final

from rucket.model.errors import NoSuchEntity, NoSuchUser, OperationAborted
from rucket.policy.principal_tags import NOBODY
from rucket.service.commits import committed, new_commit_id
from rucket.service.identity.policy_principals import has_legacy_readers
from rucket.service.repeated_requests import writes_to_commit
from rucket.state.commands import PutEntities
from rucket.state.iam.holders import find_holder
from rucket.state.iam.legacy_grants import FORMER_HOLDER, key_of_name
from rucket.state.outcomes import Conflicted
from rucket.state.rows import find_user, find_user_name

if TYPE_CHECKING:
    from rucket.model.entities import EntityWrite
    from rucket.policy.principal_tags import Name
    from rucket.ports.index import Snapshot
    from rucket.service.context import ServiceContext

_ID_RANDOM_BYTES: Final = 10


def new_id(context: ServiceContext, prefix: str) -> str:
    """Generates the ID of a user or record."""
    return prefix + base64.b32encode(context.random.token_bytes(_ID_RANDOM_BYTES)).decode()


def root_created_hlc_of(snapshot: Snapshot, root_id: str) -> int:
    """Returns the creation time of a stored root user, or 0 for a user from the configuration."""
    name = find_user_name(snapshot, "canonical_id", root_id)
    root = None if name is None else find_user(snapshot, name)
    return 0 if root is None else root.created_hlc


async def record_holder(context: ServiceContext, name: Name, holder_id: str) -> None:
    """Records a user or role before it gives up its name, so that no successor gets its grants.

    Only a rolling upgrade needs the record (`rucket.state.iam.legacy_grants`). The record is
    harmless if the deletion or renaming then fails.
    """
    with context.index.snapshot() as snapshot:
        is_needed = has_legacy_readers(context.settings, snapshot)
        if not is_needed or FORMER_HOLDER.get(snapshot, key_of_name(name), holder_id):
            return
    write = FORMER_HOLDER.write(key_of_name(name), value=True, name=holder_id)
    committed(await context.commits.commit(PutEntities(new_commit_id(context), (write,))))


async def record_vacancy(context: ServiceContext, name: Name) -> None:
    """Keeps the legacy grants to a name that has no holder from the user or role that takes it."""
    if context.index.read(lambda snapshot: find_holder(snapshot, name)) is None:
        await record_holder(context, name, NOBODY)


async def commit_writes(
    context: ServiceContext, *writes: EntityWrite, seen: tuple[EntityWrite, ...] = ()
) -> None:
    """Commits writes atomically. A write that changes nothing may only be recorded.

    Raises:
        S3Error: A precondition has failed (`rucket.state.iam.preconditions`).
        OperationAborted: An entity no longer has its value in `seen`. See `PutEntities`.
    """
    with context.index.snapshot() as snapshot:
        writes = writes_to_commit(context.settings, snapshot, writes)
    if not writes:
        return
    try:
        outcome = await context.commits.commit(
            PutEntities(new_commit_id(context), writes, seen=seen)
        )
        if isinstance(outcome, Conflicted):
            raise OperationAborted
        committed(outcome)
    except NoSuchUser as error:
        raise NoSuchEntity("The user was deleted while the request was in progress.") from error
