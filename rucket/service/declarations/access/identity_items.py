"""The document of a declared policy, and the attachments of a declared user or group."""

from __future__ import annotations

import json
from abc import abstractmethod
from functools import reduce
from typing import TYPE_CHECKING, Final, override

import msgspec

from rucket.model.feature_versions import DECLARED_ACCESS_VERSION
from rucket.service.declarations.access import statements
from rucket.service.declarations.access.item import ReplaceableItem
from rucket.service.declarations.identities import first_nonce
from rucket.service.identity import iam
from rucket.service.identity.iam_commits import commit_writes
from rucket.service.identity.identities import granted_by
from rucket.service.identity.policy_versions import add_version, versions_of
from rucket.service.identity.principals import find_policy_id
from rucket.state.cluster_version import cluster_version
from rucket.state.declarations import DECLARED_LIMIT, DeclaredLimit
from rucket.state.iam import kinds, user_facts
from rucket.state.iam.kinds import RecordType, is_built_in
from rucket.state.iam.lookups import find_by_name, find_record
from rucket.state.regions.entities import find_entity, is_denial
from rucket.state.users.user_view import find_user_by_id

if TYPE_CHECKING:
    from collections.abc import Iterable

    from rucket.model.entities import Entity, EntityWrite
    from rucket.ports.index import Snapshot
    from rucket.state.declarations import DeclaredValue

_VERSIONS_MAX: Final = 5
_GRANTS_NOTHING: Final = (
    b'{"Version":"2012-10-17","Statement":[{"Effect":"Deny","Action":"s3:GetObject",'
    b'"Resource":"arn:aws:s3:::-/-"}]}'
)
"""A managed policy needs a statement. This one names a bucket that cannot exist."""

_POLICY, _GROUP, _INLINE = "policy:", "group:", "inline:"


def attachments_value(policies: Iterable[str], groups: Iterable[str] = ()) -> bytes:
    """Encodes the names of the policies and groups of a user or group."""
    return _encode([*(_POLICY + it for it in policies), *(_GROUP + it for it in groups)])


def _encode(names: Iterable[str]) -> bytes:
    # The ARN of a built-in policy is case-sensitive, unlike a name.
    return json.dumps(sorted({it if ":arn:" in it else it.lower() for it in names})).encode()


def _decode(value: bytes) -> set[str]:
    return set(json.loads(value))


class _IdentityItem(ReplaceableItem):
    @abstractmethod
    def _owner_id(self) -> str | None: ...

    @abstractmethod
    def _limit_of(self, value: bytes) -> DeclaredLimit: ...

    def _record_id(self, record_type: RecordType, name: str) -> str | None:
        with self.context.index.snapshot() as snapshot:
            found = find_by_name(snapshot, self.root.account_id, record_type, name)
        return None if found is None else found.record_id

    def _can_store_limits(self) -> bool:
        return self.context.index.read(cluster_version) >= DECLARED_ACCESS_VERSION

    @override
    async def enforce(self, record: DeclaredValue, *, may_widen: bool) -> None:
        # Until the upgrade is finalized, only the value from the item's creation has a known base.
        # That value is replaced once, so a node with the old file cannot bring it back.
        may_widen |= not self._can_store_limits() and self._replaces_original(record)
        await self._enforce(record, may_widen=may_widen)

    @abstractmethod
    def _replaces_original(self, record: DeclaredValue) -> bool: ...

    async def _enforce(self, record: DeclaredValue, *, may_widen: bool) -> None:
        await super().enforce(record, may_widen=may_widen)

    @override
    async def set_limit(self, *values: bytes) -> None:
        if (owner_id := self._owner_id()) is None or not self._can_store_limits():
            return
        limits = tuple(map(self._limit_of, values))
        limit = msgspec.structs.replace(limits[0], further=limits[1:]) if limits else None
        if self.context.index.read(lambda rows: DECLARED_LIMIT.get(rows, owner_id)) != limit:
            await commit_writes(self.context, DECLARED_LIMIT.write(owner_id, limit))


class ManagedPolicyItem(_IdentityItem):
    """The document of a managed policy."""

    @property
    @override
    def title(self) -> str:
        return f"the document of the policy {self.name}"

    @override
    def _owner_id(self) -> str | None:
        return self._record_id(RecordType.POLICY, self.name)

    def _version(self) -> kinds.PolicyVersion | None:
        if (policy_id := self._owner_id()) is None:
            return None
        return self.context.index.read(lambda rows: kinds.DEFAULT_VERSION.get(rows, policy_id))

    @override
    def stored(self) -> bytes | None:
        version = self._version()
        return None if version is None else version.document

    @override
    def is_same(self, first: bytes | None, second: bytes | None) -> bool:
        if first is None or second is None:
            return first is second
        return statements.is_same_policy(first, second)

    @override
    def inferred_base(self, declared: bytes) -> bytes | None:
        version = self._version()
        if version is None or version.nonce != first_nonce(version.document):
            return None
        return version.document

    @override
    def _replaces_original(self, record: DeclaredValue) -> bool:
        return record.base is not None

    @override
    def withdrawn(self, value: bytes) -> bytes:
        return value  # A policy grants nothing by itself, and its attachments are other items.

    @override
    def is_narrower(self, value: bytes, stored: bytes) -> bool:
        return statements.is_narrower_policy(value, stored)

    @override
    async def write(self, value: bytes) -> bool:
        if (policy_id := self._owner_id()) is None:
            return False
        versions = self.context.index.read(lambda rows: list(versions_of(rows, policy_id).values()))
        others = [each for each in versions if each != self._version()]
        if surplus := others[_VERSIONS_MAX - 2 :]:
            deletions = (kinds.POLICY_VERSION.write(policy_id, None, it.name) for it in surplus)
            await commit_writes(self.context, *deletions)
        await add_version(self.context, policy_id, value, is_default=True)
        return True

    @override
    def _limit_of(self, value: bytes) -> DeclaredLimit:
        return DeclaredLimit(document=value)

    @override
    async def set_limit(self, *values: bytes) -> None:
        if self._can_store_limits():
            await super().set_limit(*values)
        elif values and (stored := self.stored()):
            # The previous release would ignore a limit. The stored document remains as a version.
            common = reduce(statements.common_policy, values, stored) or _GRANTS_NOTHING
            if not self.is_same(common, stored):
                await self.write(common)


class _AttachmentsItem(_IdentityItem):
    """All policies and groups of a holder. An inline policy counts as a change by hand."""

    @abstractmethod
    def _entities(self, snapshot: Snapshot, owner_id: str) -> list[tuple[str, Entity]]:
        """Returns the holder's entities, each after the prefix for its kind."""

    @abstractmethod
    def _created_hlc(self, snapshot: Snapshot, owner_id: str) -> int: ...

    @abstractmethod
    def _write_of(
        self, owner_id: str, name: str, target_id: str, *, is_on: bool
    ) -> EntityWrite: ...

    def _attached(self) -> dict[str, Entity] | None:
        if (owner_id := self._owner_id()) is None:
            return None
        attached = {}
        with self.context.index.snapshot() as snapshot:
            for prefix, entity in self._entities(snapshot, owner_id):
                name = entity.key.name
                if entity.value is None:
                    continue
                if prefix == _INLINE or is_built_in(name):
                    attached[prefix + name] = entity
                elif (record := find_record(snapshot, name)) is not None:
                    attached[prefix + record.name.lower()] = entity
        return attached

    @override
    def stored(self) -> bytes | None:
        attached = self._attached()
        return None if attached is None else _encode(attached)

    @override
    def inferred_base(self, declared: bytes) -> bytes | None:
        attached, owner_id, wanted = self._attached() or {}, self._owner_id(), _decode(declared)
        created_hlc = self.context.index.read(lambda rows: self._created_hlc(rows, owner_id or ""))
        # Only a declaration attaches anything in the command that creates the holder.
        original = {
            name
            for name, entity in attached.items()
            if entity.hlc == created_hlc and not name.startswith(_INLINE)
        }
        return _encode(original | (wanted & attached.keys()))

    @override
    def _replaces_original(self, record: DeclaredValue) -> bool:
        return bool(_decode(record.base or b"[]") - _decode(record.value))

    def _target_id(self, name: str) -> str | None:
        if name.startswith(_GROUP):
            return self._record_id(RecordType.GROUP, name.removeprefix(_GROUP))
        with self.context.index.snapshot() as snapshot:
            return find_policy_id(snapshot, self.root.account_id, name.removeprefix(_POLICY))

    @override
    def _limit_of(self, value: bytes) -> DeclaredLimit:
        # A target that does not exist yet has an unknown ID, which denies everything.
        ids = {name: self._target_id(name) or name for name in sorted(_decode(value))}
        return DeclaredLimit(
            tuple(each for name, each in ids.items() if name.startswith(_POLICY)),
            tuple(each for name, each in ids.items() if name.startswith(_GROUP)),
        )

    def _documents(self, names: Iterable[str]) -> list[bytes]:
        limit = self._limit_of(_encode(names))
        with self.context.index.snapshot() as snapshot:
            found = granted_by(self.context.identities, snapshot, limit.policy_ids, limit.group_ids)
        return [each.document for each in found]

    @override
    def withdrawn(self, value: bytes) -> bytes:
        policies = (name for name in _decode(value) if name.startswith(_POLICY))
        existing = (name for name in policies if self._target_id(name))
        return _encode(name for name in existing if all(map(is_denial, self._documents([name]))))

    @override
    def is_narrower(self, value: bytes, stored: bytes) -> bool:
        new, old = _decode(value), _decode(stored)
        return (
            not any(name.startswith(_INLINE) for name in old)
            and all(map(is_denial, self._documents(new - old)))
            and not any(map(statements.denials, self._documents(old - new)))
        )

    @override
    async def _enforce(self, record: DeclaredValue, *, may_widen: bool) -> None:
        await super()._enforce(record, may_widen=may_widen)
        if (stored := self.stored()) is None or self.is_in_force(record.value):
            return
        # What was attached by hand stays, but the declared part changes. Removing the rest by hand
        # then ends the dispute.
        old, new, present = _decode(record.base or b"[]"), _decode(record.value), _decode(stored)
        if may_widen:
            await self.write(_encode((present - old) | new))
        elif not record.fingerprint:  # The declaration was removed.
            grants = {
                it for it in old - new if not any(map(statements.denials, self._documents([it])))
            }
            await self.write(_encode(present - grants))

    @override
    async def write(self, value: bytes) -> bool:
        attached, owner_id, wanted = self._attached(), self._owner_id(), _decode(value)
        if attached is None or owner_id is None:
            return False
        inline = {name for name in (*attached, *wanted) if name.startswith(_INLINE)}
        writes = [
            self._write_of(owner_id, name, attached[name].key.name, is_on=False)
            for name in sorted(attached.keys() - wanted - inline)
        ]
        for name in sorted(wanted - attached.keys() - inline):
            if (target_id := self._target_id(name)) is None:
                return False
            writes.append(self._write_of(owner_id, name, target_id, is_on=True))
        await commit_writes(self.context, *writes)
        return self.is_in_force(value)


class GroupItem(_AttachmentsItem):
    """The policies of a group."""

    @property
    @override
    def title(self) -> str:
        return f"the policies of the group {self.name}"

    @override
    def _owner_id(self) -> str | None:
        return self._record_id(RecordType.GROUP, self.name)

    @override
    def _entities(self, snapshot: Snapshot, owner_id: str) -> list[tuple[str, Entity]]:
        listed = (_POLICY, kinds.ATTACHMENT), (_INLINE, kinds.INLINE_POLICY)
        return [(it, each) for it, kind in listed for each in kind.entities_of(snapshot, owner_id)]

    @override
    def _created_hlc(self, snapshot: Snapshot, owner_id: str) -> int:
        record = find_entity(snapshot, kinds.RECORD.key(owner_id))
        return 0 if record is None else record.hlc

    @override
    def _write_of(self, owner_id: str, name: str, target_id: str, *, is_on: bool) -> EntityWrite:
        return kinds.ATTACHMENT.write(owner_id, is_on or None, target_id)


class UserItem(_AttachmentsItem):
    """The policies and groups of a user."""

    @property
    @override
    def title(self) -> str:
        return f"the policies and groups of the user {self.name}"

    @override
    def _owner_id(self) -> str | None:
        user = iam.find_iam_user(self.context, self.root.account_id, self.name)
        return None if user is None else user.canonical_id

    @override
    def _entities(self, snapshot: Snapshot, owner_id: str) -> list[tuple[str, Entity]]:
        listed = (
            (_POLICY, user_facts.ATTACHED_POLICY),
            (_POLICY, user_facts.USER_ATTACHMENT),
            (_GROUP, user_facts.MEMBERSHIP),
            (_INLINE, user_facts.INLINE_POLICY),
        )
        return [(it, each) for it, kind in listed for each in kind.entities_of(snapshot, owner_id)]

    @override
    def _created_hlc(self, snapshot: Snapshot, owner_id: str) -> int:
        user = find_user_by_id(snapshot, owner_id)
        return 0 if user is None else user.created_hlc

    @override
    def _write_of(self, owner_id: str, name: str, target_id: str, *, is_on: bool) -> EntityWrite:
        if name.startswith(_GROUP):
            return user_facts.MEMBERSHIP.write(owner_id, is_on or None, target_id)
        kind = user_facts.ATTACHED_POLICY if is_built_in(target_id) else user_facts.USER_ATTACHMENT
        return kind.write(owner_id, is_on or None, target_id)
