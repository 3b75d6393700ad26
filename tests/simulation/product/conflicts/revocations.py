"""Checks that revocations hold: only a later change of the same thing may undo one.

The history is read from the rows of users and access keys before and after each command that a
client has sent. It does not depend on how regions merge.
"""

from __future__ import annotations

from dataclasses import dataclass, field
from typing import TYPE_CHECKING, Any

from rucket.ports.index import Table
from rucket.state.commands import PutEntities
from rucket.state.iam.user_facts import DISABLED, INACTIVE_KEY, INLINE_POLICY
from rucket.state.rows import ACCESS_KEY, USER
from tests.simulator.errors import SimulationError

if TYPE_CHECKING:
    from collections.abc import Mapping, Sequence

    from rucket.ports.index import Snapshot
    from rucket.state.commands import Command

_ROW_COUNT_MAX = 100_000
_RESTATABLE = {
    DISABLED.number: "disabled",
    INACTIVE_KEY.number: "inactive",
    INLINE_POLICY.number: "policy",
}

Subject = tuple[str, str, str]
"""A user's canonical id, an aspect of the user, and the name of a key or policy."""


class RevocationUndoneError(SimulationError):
    """A region shows something of a user that a later change had replaced or removed."""


def identities(snapshot: Snapshot) -> dict[Subject, Any]:
    """Everything that decides what users may do. It leaves out names, which a clash may change."""
    found: dict[Subject, Any] = {}
    rows = snapshot.scan(Table.USERS, b"", None, _ROW_COUNT_MAX)
    users = {user.name: user for user in (USER.decode(value) for _, value in rows)}
    for user in users.values():
        user_id = user.canonical_id
        found[user_id, "user", ""] = user.created_hlc
        found[user_id, "display name", ""] = user.display_name
        if user.is_disabled:
            found[user_id, "disabled", ""] = True
        if user.iam is not None:
            found[user_id, "root", ""] = user.iam.root_id
            found[user_id, "path", ""] = user.iam.path
            found |= {(user_id, "policy", name): text for name, text in user.iam.policies.items()}
            found |= {(user_id, "attached", arn): True for arn in user.iam.managed_policies}
    for _, value in snapshot.scan(Table.ACCESS_KEYS, b"", None, _ROW_COUNT_MAX):
        key = ACCESS_KEY.decode(value)
        user = users[key.user_name]
        found[user.canonical_id, "key", key.access_key_id] = True
        if user.iam is not None and key.access_key_id in user.iam.inactive_access_key_ids:
            found[user.canonical_id, "inactive", key.access_key_id] = True
    return found


@dataclass
class IdentityHistory:
    """What clients have done in one region.

    Attributes:
        writes: the timestamp, subject and new value of each change. None is a removal.
        depends_on: for each key and IAM user, the id and creation time of the user it belongs to.
    """

    writes: list[tuple[int, Subject, Any]] = field(default_factory=list)
    depends_on: dict[Subject, tuple[str, int]] = field(default_factory=dict)

    def add(
        self,
        command: Command,
        hlc: int,
        before: Mapping[Subject, Any],
        after: Mapping[Subject, Any],
    ) -> None:
        """Records a client's command that has taken effect."""
        subjects = {each for each in {*before, *after} if before.get(each) != after.get(each)}
        if isinstance(command, PutEntities):
            keys = [write.key for write in command.writes if write.key.kind in _RESTATABLE]
            subjects |= {(key.owner, _RESTATABLE[key.kind], key.name) for key in keys}
        for subject in sorted(subjects):
            user_id, aspect, _ = subject
            self.writes.append((hlc, subject, after.get(subject)))
            if subject in after and aspect in ("key", "root"):
                owner_id = user_id if aspect == "key" else after[subject]
                if (owner_id, "user", "") in after:
                    self.depends_on[subject] = owner_id, after[owner_id, "user", ""]

    def recreates_user_after(self, hlc: int, subject: Subject) -> bool:
        """Returns whether this region made a change and later created the same user again.

        The new user inherits nothing, even if the change is newer than the old user's deletion.
        """
        user = subject[0], "user", ""
        return any(write[:2] == (hlc, subject) for write in self.writes) and any(
            at > hlc and each == user and value is not None for at, each, value in self.writes
        )


def check_revocations(
    histories: Sequence[IdentityHistory], region: str, shown: Mapping[Subject, Any]
) -> int:
    """Compares a region that has received everything with the histories of all regions.

    Returns:
        The number of revocations that were checked.

    Raises:
        RevocationUndoneError: something that was deleted exists, or a fact of an existing user is
            not what was last written.
    """
    writes = sorted((write for each in histories for write in each.writes), key=lambda w: w[0])
    deleted = {subject: hlc for hlc, subject, value in writes if value is None}
    for history in histories:
        for subject, (owner_id, created_hlc) in history.depends_on.items():
            if subject in shown and created_hlc <= deleted.get((owner_id, "user", ""), 0):
                raise RevocationUndoneError(f"{region} has {subject}, whose owner was deleted")
    last: dict[Subject, tuple[int, list[Any]]] = {}
    for hlc, subject, value in writes:
        last_hlc, values = last.get(subject, (0, []))
        last[subject] = hlc, [*values, value] if hlc == last_hlc else [value]
    count = 0
    for subject, (hlc, values) in last.items():
        user_id, aspect, name = subject
        user_deleted_hlc = deleted.get((user_id, "user", ""), 0)
        has_key = aspect != "inactive" or (user_id, "key", name) in shown
        has_owner = has_key and (user_id, "user", "") in shown
        if aspect in ("user", "key", "root"):
            # These may also be gone because their owner is.
            is_wrong = values == [None] and subject in shown
        elif (
            not has_owner
            or hlc <= user_deleted_hlc
            or any(each.recreates_user_after(hlc, subject) for each in histories)
        ):
            continue
        else:
            is_wrong = shown.get(subject) not in values
        if is_wrong:
            raise RevocationUndoneError(
                f"{region} has {shown.get(subject)!r} for {subject}, but the last change, "
                f"at {hlc}, set {values}"
            )
        count += values == [None] or aspect in ("inactive", "disabled")
    return count
