"""Builds the message that copies a user to another region or restores a user from a backup."""

from __future__ import annotations

from typing import TYPE_CHECKING

from rucket.model.region_messages import SentUser
from rucket.state.iam.user_facts import DELETION, stored_facts
from rucket.state.registers import RegisterKind, recorded_changes
from rucket.state.rows import find_access_key, find_user, find_user_name
from rucket.state.users.legacy_users import with_receipts
from rucket.state.users.user_merging import user_changed_hlc
from rucket.state.users.user_view import is_converted

if TYPE_CHECKING:
    from rucket.ports.index import Snapshot
    from rucket.state.changes import UserChange


def sent_user(snapshot: Snapshot, change: UserChange) -> SentUser | None:
    """Returns the current state of a user, or None if the user is deleted and the name is unknown.

    The message has the whole record for regions with earlier cluster versions, and the individually
    replicated attributes (`facts`) for newer regions. The receiver merges the attributes in a
    single command, so the user never exists there without their restrictions.
    """
    name = find_user_name(snapshot, "canonical_id", change.canonical_id) or change.name
    if change.access_key_id and (key := find_access_key(snapshot, change.access_key_id)):
        name = key.user_name
    if not name:
        return None
    user, removed = (
        find_user(snapshot, name),
        recorded_changes(snapshot, RegisterKind.USER_REMOVAL, name),
    )
    facts = []
    if user is not None and is_converted(snapshot, user.canonical_id):
        facts = stored_facts(snapshot, user.canonical_id)
        user = with_receipts(user, facts)
    for user_id in removed:
        facts += [each for each in DELETION.entities_of(snapshot, user_id) if each not in facts]
    changed_hlc = max([user_changed_hlc(snapshot, name), *(fact.newest_hlc for fact in facts)])
    return SentUser(name, user, changed_hlc, removed, tuple(facts))


def deletion_of_previous_users(sent: SentUser) -> SentUser | None:
    """Returns a message that deletes earlier users of the same name, or None if there were none.

    This message must be sent first. A region below cluster version 4 deletes a user only when it
    receives a message that has no user record. Without this message it would keep the deleted user,
    and rename the new user.
    """
    if sent.user is None:
        return None
    removed = {each: hlc for each, hlc in sent.removed.items() if each != sent.user.canonical_id}
    if not removed:
        return None
    facts = tuple(fact for fact in sent.facts if fact.key.owner in removed)
    return SentUser(sent.name, None, sent.changed_hlc, removed, facts)
