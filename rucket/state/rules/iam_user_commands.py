"""Applies the commands that create and delete IAM users, enforcing IAM's preconditions. No I/O."""

from __future__ import annotations

from typing import TYPE_CHECKING

from rucket.model.entities import Entity
from rucket.model.errors import NoSuchEntity
from rucket.state.commands import DeleteUser, PutUser
from rucket.state.iam import preconditions
from rucket.state.iam.indexing import supports_iam_records
from rucket.state.iam.preconditions import rejection_of
from rucket.state.iam.user_facts import USER_KINDS, USER_NAME
from rucket.state.outcomes import Committed, Rejected
from rucket.state.rows import find_user
from rucket.state.rules import user_commands
from rucket.state.rules.entity_rules import UNSTORABLE, are_storable
from rucket.state.users.user_view import merge_facts, refresh_user

if TYPE_CHECKING:
    from rucket.ports.index import Transaction
    from rucket.state.commands import CreateIamUser, DeleteIamUser
    from rucket.state.outcomes import Outcome


def create_iam_user(command: CreateIamUser, hlc: int, transaction: Transaction) -> Outcome:
    """Creates an IAM user, along with any permissions boundary and tags."""
    user, user_id = command.user, command.user.canonical_id
    keys = [write.key for write in command.writes]
    if (
        user.iam is None
        or not supports_iam_records(transaction)
        or not are_storable(transaction, command.writes)
        or any(key.owner != user_id or key.kind not in USER_KINDS for key in keys)
    ):
        return UNSTORABLE

    def check() -> None:
        preconditions.check_new_user(transaction, user, command.root_created_hlc)
        preconditions.check_user_writes(transaction, user, command.writes)

    if (rejected := rejection_of(check)) is not None:
        return rejected
    creation = PutUser(command.commit_id, user, must_be_new=True, region=command.region)
    outcome = user_commands.put_user(creation, hlc, transaction)
    if isinstance(outcome, Committed):
        writes = *command.writes, USER_NAME.write(user_id, user.iam.name)
        merge_facts([Entity(write.key, write.value, hlc) for write in writes], transaction)
        refresh_user(user_id, transaction)
    return outcome


def delete_iam_user(command: DeleteIamUser, hlc: int, transaction: Transaction) -> Outcome:
    """Deletes a user who has no access keys or policies."""
    user = find_user(transaction, command.name)
    if user is None or user.iam is None or user.canonical_id != command.user_id:
        return Rejected(NoSuchEntity.code, "The user has been deleted or renamed.")
    rejected = rejection_of(lambda: preconditions.check_user_deletion(transaction, user))
    deletion = DeleteUser(command.commit_id, command.name, command.region)
    return rejected or user_commands.delete_user(deletion, hlc, transaction)
