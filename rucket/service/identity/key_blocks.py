"""Records that someone other than its owner deactivated an IAM user's access key.

Permission to rotate one's own keys is not enough to activate such a key, which may have leaked.
"""

from __future__ import annotations

from typing import TYPE_CHECKING

from rucket.service.commits import committed, new_commit_id
from rucket.state.commands import PutEntities
from rucket.state.credentials.service_keys import DISABLED_BY, user_block_name

if TYPE_CHECKING:
    from rucket.model.records import User
    from rucket.service.context import ServiceContext


def is_key_blocked(context: ServiceContext, user: User, key_id: str) -> bool:
    """Returns whether it is recorded that someone else deactivated the user's key."""
    return bool(context.index.read(lambda rows: DISABLED_BY.get(rows, key_id, _party(user))))


async def block_key(context: ServiceContext, user: User, key_id: str) -> None:
    """Stores the record."""
    write = DISABLED_BY.write(key_id, value=True, name=_party(user))
    committed(await context.commits.commit(PutEntities(new_commit_id(context), (write,))))


async def unblock_key(context: ServiceContext, user: User, key_id: str) -> None:
    """Deletes the record, if it exists."""
    if is_key_blocked(context, user, key_id):
        write = DISABLED_BY.write(key_id, None, _party(user))
        committed(await context.commits.commit(PutEntities(new_commit_id(context), (write,))))


def _party(user: User) -> str:
    return user_block_name(user.canonical_id)
