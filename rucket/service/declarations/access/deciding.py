"""Compares a node's file with the record of earlier declarations. Nothing is committed."""

from __future__ import annotations

import hashlib
from dataclasses import replace
from typing import TYPE_CHECKING, NamedTuple

import msgspec

from rucket.model.buckets.configurations import ACL, POLICY, encode_configuration
from rucket.model.feature_versions import DECLARED_ACCESS_VERSION
from rucket.service.declarations.access.bucket_items import BUCKET_ITEMS, PolicyItem
from rucket.service.declarations.access.contested_names import current_user_name, is_contested
from rucket.service.declarations.access.identity_items import (
    GroupItem,
    ManagedPolicyItem,
    UserItem,
    attachments_value,
)
from rucket.service.declarations.access.item import ReplaceableItem
from rucket.service.declarations.access.key_item import KeyItem, Secrets, key_ids_of
from rucket.service.declarations.buckets import with_owner
from rucket.service.identity.users import find_requester
from rucket.state.cluster_version import cluster_version
from rucket.state.declarations import (
    DECLARED_BEFORE,
    DECLARED_BY_NODE,
    DECLARED_VALUE,
    DeclaredValue,
    values_by_owner,
)
from rucket.state.iam.kinds import RecordType

if TYPE_CHECKING:
    from collections.abc import Iterator

    from rucket.ports.index import Snapshot
    from rucket.service.context import ServiceContext, ServiceSettings
    from rucket.service.declarations.access.item import Item
    from rucket.service.declarations.plan import Declarations, DeclaredBucket

_FINGERPRINT_LENGTH = 32
_POLICY, _GROUP = RecordType.POLICY, RecordType.GROUP
_IDENTITY_ITEMS: dict[str, type[ManagedPolicyItem | GroupItem | UserItem]] = {
    "policy": ManagedPolicyItem,
    "group": GroupItem,
    "user": UserItem,
}
_ORDER = ("key", *_IDENTITY_ITEMS, *(f"bucket-{name}" for name in BUCKET_ITEMS))


class _Wanted(NamedTuple):
    """An item's value in this node's file, and every fingerprint that stands for the value."""

    value: bytes
    fingerprints: tuple[str, ...]


def fingerprint_of(value: bytes) -> str:
    """Identifies a declared value."""
    return hashlib.sha256(value).hexdigest()[:_FINGERPRINT_LENGTH]


def node_key(region: str, node: str) -> str:
    """Identifies a node in all regions. `node` is empty for a single server."""
    return f"{region}/{node}"


def _remembered(settings: ServiceSettings, snapshot: Snapshot, node: str) -> dict[str, str] | None:
    """Returns what a node declared at its last start.

    A single server has the only file, so it continues the record of a renamed or restored store.
    """
    remembered = DECLARED_BY_NODE.get(snapshot, node_key(settings.region, node))
    if remembered is not None or node or settings.other_regions:
        return remembered
    files = values_by_owner(snapshot, DECLARED_BY_NODE).values()
    return {key: it for each in files for key, it in each.items()} if files else None


def has_declared_access(settings: ServiceSettings, snapshot: Snapshot, node: str) -> bool:
    """Returns whether a node's earlier declarations are still in force, or are being removed."""
    remembered = _remembered(settings, snapshot, node)
    if remembered is None:
        return False
    records = values_by_owner(snapshot, DECLARED_VALUE).values()
    return bool(remembered) or not all(each.is_settled for each in records)


class Decision:
    """What the record must contain once this node's file is taken into account.

    An item's key is its kind and its lowercase name, such as ``bucket-policy/photos``.

    Attributes:
        is_recorded: Whether the cluster version can store the record. If not, every decision rests
            on what the stored access reveals about earlier declarations.
        stored: The stored record of each item.
        records: The new record of each item, in the order in which the items must be enforced.
        remembered: What this node declared at its last start, or None if it declared nothing yet.
        contested: The items that must not widen access, because they may mean a foreign namesake.
    """

    def __init__(self, context: ServiceContext, declarations: Declarations, node: str) -> None:
        root = find_requester(context, context.settings.users[0].name)
        assert root is not None, "the first configured user is the root user"
        self._context, self._root, self._declarations = context, root, declarations
        self._keys = {each.name.lower(): each.key for each in declarations.users}
        self.node_key = node_key(context.settings.region, node)
        self.secrets = Secrets(context)
        with context.index.snapshot() as snapshot:
            self.is_recorded = cluster_version(snapshot) >= DECLARED_ACCESS_VERSION
            self.stored = values_by_owner(snapshot, DECLARED_VALUE)
            self.remembered = _remembered(context.settings, snapshot, node)
            self._user_names = self._find_users(snapshot)
            self.contested = self._find_contested(snapshot)
        self._wanted = dict(self._declared_values())
        keys = {*self.stored, *self._wanted, *self._possibly_removed()}
        decided = {key: self._decide(key) for key in sorted(keys, key=_position)}
        self.records = {key: record for key, record in decided.items() if record is not None}

    def _find_users(self, snapshot: Snapshot) -> dict[str, str | None]:
        """Returns the `current_user_name` of each user in the file or in the record."""
        recorded = (key.removeprefix("user/") for key in self.stored if key.startswith("user/"))
        names = {}
        for name in {*self._keys, *recorded}:
            key_ids = key_ids_of(self.stored.get(f"key/{name}"))
            if (key := self._keys.get(name)) is not None:
                key_ids.append(key.access_key_id)
            names[name] = current_user_name(snapshot, self._root.account_id, name, key_ids)
        return names

    def _find_contested(self, snapshot: Snapshot) -> set[str]:
        def any_of(record_type: RecordType, *names: str) -> bool:
            account_id = self._root.account_id
            return any(is_contested(snapshot, account_id, record_type, each) for each in names)

        declared = self._declarations
        keys = [f"policy/{it.name}" for it in declared.policies if any_of(_POLICY, it.name)]
        keys += (
            f"group/{group.name}"
            for group in declared.groups
            if any_of(_GROUP, group.name) or any_of(_POLICY, *group.policies)
        )
        for user in declared.users:
            if self._user_names[user.name.lower()] is None:
                keys += f"key/{user.name}", f"user/{user.name}"
            elif any_of(_GROUP, *user.groups) or any_of(_POLICY, *user.policies):
                keys.append(f"user/{user.name}")
        return {key.lower() for key in keys}

    def _user_name(self, name: str) -> str:
        """Returns the name that a declared user has now."""
        current = self._user_names.get(name.lower())
        return name if current is None or current.lower() == name.lower() else current

    def item(self, key: str) -> Item:
        """Returns the item with this key."""
        kind, _, name = key.partition("/")
        if kind == "key":
            return self._key_item(name)
        item_type = _IDENTITY_ITEMS.get(kind) or BUCKET_ITEMS[kind.removeprefix("bucket-")]
        name = self._user_name(name) if kind == "user" else name
        return item_type(self._context, self._root, name)

    def _key_item(self, name: str) -> KeyItem:
        key = self._keys.get(name)
        return KeyItem(self._context, self._root, self._user_name(name), self.secrets, key)

    def fingerprints(self) -> dict[str, str]:
        """Returns the fingerprint of each item in this node's file."""
        return {key: wanted.fingerprints[0] for key, wanted in self._wanted.items()}

    def value_of(self, key: str) -> bytes | None:
        """Returns an item's value in this node's file."""
        return self._wanted[key].value if key in self._wanted else None

    def is_superseded(self, key: str) -> bool:
        """Returns whether this node's file has another value than the record."""
        record, wanted = self.records.get(key), self._wanted.get(key)
        return bool(record and wanted and record.fingerprint not in wanted.fingerprints)

    def is_agreed(self, key: str) -> bool:
        """Returns whether the stored access has the recorded value, or its holder is missing."""
        item, record = self.item(key), self.records[key]
        if item.stored() is None:
            return not (record.is_held and record.fingerprint)
        if isinstance(item, ReplaceableItem) and not all(
            item.is_narrower(record.value, each) for each in record.kept
        ):
            return False
        has_old_keys = isinstance(item, KeyItem) and item.replaced_ids(record)
        return not has_old_keys and item.is_in_force(record.value)

    def current_declarations(self) -> Declarations:
        """Returns the declarations without the access that this node must not create."""
        declared = self._declarations
        users = [
            replace(
                user,
                name=self._user_name(user.name),
                key=user.key if self._is_current(f"key/{user.name}") else None,
                policies=user.policies if self._is_current(f"user/{user.name}") else (),
                groups=user.groups if self._is_current(f"user/{user.name}") else (),
            )
            for user in declared.users
        ]
        return replace(
            declared,
            buckets=tuple(map(self._current_bucket, declared.buckets)),
            policies=tuple(it for it in declared.policies if self._is_current(f"policy/{it.name}")),
            groups=tuple(
                each if self._is_current(f"group/{each.name}") else replace(each, policies=())
                for each in declared.groups
            ),
            users=tuple(users),
        )

    def _current_bucket(self, bucket: DeclaredBucket) -> DeclaredBucket:
        omitted = {it for it in BUCKET_ITEMS if not self._is_current(f"bucket-{it}/{bucket.name}")}
        return replace(
            bucket,
            documents={name: it for name, it in bucket.documents.items() if name not in omitted},
            is_public=bucket.is_public and POLICY not in omitted,
            acl=None if ACL in omitted else bucket.acl,
        )

    def _is_current(self, name: str) -> bool:
        kind, _, rest = name.partition("/")
        key = f"{kind}/{rest.lower()}"
        if key in self.contested:
            return False
        if (record := self.records.get(key)) is None or record.is_settled:
            return not self.is_superseded(key)
        # Without a record, a missing grant may be one that another node's file has removed.
        may_add = self.is_recorded or kind == "key" or self.item(key).stored() is None
        return may_add and not record.is_held and not self.is_superseded(key)

    def _declared_values(self) -> Iterator[tuple[str, _Wanted]]:
        declared, values = self._declarations, dict[str, bytes]()
        for bucket in declared.buckets:
            documents = dict(bucket.documents)
            if bucket.is_private:
                documents[POLICY] = b""
            if bucket.acl is not None:
                documents[ACL] = encode_configuration(
                    with_owner(bucket.acl, self._root.canonical_id)
                )
            for name in documents.keys() & BUCKET_ITEMS.keys():
                values[f"bucket-{name}/{bucket.name}"] = documents[name]
        values |= {f"policy/{it.name.lower()}": it.document for it in declared.policies}
        for group in declared.groups:
            values[f"group/{group.name.lower()}"] = attachments_value(group.policies)
        for user in declared.users:
            values[f"user/{user.name.lower()}"] = attachments_value(user.policies, user.groups)
        for key, value in values.items():
            yield key, _Wanted(value, (fingerprint_of(value),))
        for name, access_key in self._keys.items():
            if access_key is not None and not self._key_item(name).is_unreadable():
                key_id, secret = access_key.access_key_id, access_key.secret_access_key
                aliases = self.secrets.values_of(key_id, secret)
                yield f"key/{name}", _Wanted(aliases[0], tuple(map(fingerprint_of, aliases)))

    def _possibly_removed(self) -> list[str]:
        """Returns the policies that ``anonymous`` may have created before any record existed."""
        if self.remembered is not None:
            return []
        return [f"bucket-{POLICY}/{each.name}" for each in self._declarations.buckets]

    def _decide(self, key: str) -> DeclaredValue | None:
        item, record, wanted = self.item(key), self.stored.get(key), self._wanted.get(key)
        if isinstance(item, KeyItem) and item.is_unreadable():
            return record
        if wanted is None:
            return self._decide_removal(key, item, record)
        if record is None:
            return self._new_record(item, wanted, self._first_base(item, wanted), is_held=False)
        revision = self._declarations.revision
        is_raised, is_same = revision > record.revision, record.fingerprint in wanted.fingerprints
        if is_raised and is_same:
            is_forced = not record.is_settled
            return msgspec.structs.replace(
                record, revision=revision, is_held=False, is_forced=is_forced, kept=()
            )
        if not is_raised and (self.remembered or {}).get(key) in wanted.fingerprints:
            return record
        is_held = not is_raised and self._may_be_superseded(key, item, wanted, record)
        if is_same:
            return record if is_held else msgspec.structs.replace(record, is_held=False, kept=())
        if is_held and isinstance(item, KeyItem) and not item.is_copy(wanted.value, record):
            return record  # A secret cannot restrict, and a wrong file must not end the right one.
        if record.is_settled and not record.fingerprint:
            base = self._first_base(item, wanted)
        else:
            base = _base_after(item, record)
        new = self._new_record(item, wanted, base, is_held=is_held)
        is_settled = new.is_settled and record.is_settled
        if is_held and isinstance(item, ReplaceableItem) and not record.is_settled:
            limits = dict.fromkeys((record.value, *record.kept))
            kept = tuple(each for each in limits if each != wanted.value)
            new = msgspec.structs.replace(new, is_held=True, kept=kept)
        revision = max(revision, record.revision)
        return msgspec.structs.replace(new, revision=revision, is_settled=is_settled)

    def _may_be_superseded(
        self, key: str, item: Item, wanted: _Wanted, record: DeclaredValue
    ) -> bool:
        if self._declarations.revision < record.revision:
            return True
        with self._context.index.snapshot() as snapshot:
            if any(DECLARED_BEFORE.get(snapshot, key, each) for each in wanted.fingerprints):
                return True
        # The file of a node that has never started with declarations may predate the record.
        is_first_secret = (
            isinstance(item, KeyItem)
            and item.has_original(wanted.value)
            and not item.has(wanted.value)
        )
        is_lost = isinstance(item, KeyItem) and self.secrets.is_lost(record.value)
        return self.remembered is None and not (is_first_secret or is_lost)

    def _first_base(self, item: Item, wanted: _Wanted) -> bytes | None:
        if item.stored() is None or item.is_in_force(wanted.value):
            return wanted.value
        return item.inferred_base(wanted.value)

    def _new_record(
        self, item: Item, wanted: _Wanted, base: bytes | None, *, is_held: bool
    ) -> DeclaredValue:
        is_unchanged = item.is_same(base, wanted.value) and not (is_held and item.stored() is None)
        return DeclaredValue(
            wanted.fingerprints[0],
            wanted.value,
            base,
            self._declarations.revision,
            is_settled=is_unchanged,
            is_held=is_held and not is_unchanged,
        )

    def _decide_removal(
        self, key: str, item: Item, record: DeclaredValue | None
    ) -> DeclaredValue | None:
        """Only a node that has declared an item removes it, so files may have different items."""
        revision = self._declarations.revision
        if record is None:
            if isinstance(item, PolicyItem) and item.was_declared():
                return DeclaredValue("", b"", item.stored(), revision, is_held=True)
            return None
        if not record.fingerprint:
            if record.is_settled or revision <= record.revision:
                return record
            return msgspec.structs.replace(
                record, revision=revision, is_held=False, is_forced=True, kept=()
            )
        if key not in (self.remembered or {}):
            return record
        base = _base_after(item, record)
        value = item.withdrawn(record.value)
        # A superseded file also lacks items, so a removal may only restrict.
        is_settled = record.is_settled and item.is_same(base, value)
        if revision > record.revision and not record.is_settled:
            return DeclaredValue("", value, base, revision, is_forced=True)
        revision = max(revision, record.revision)
        return DeclaredValue(
            "", value, base, revision, is_settled, is_held=not is_settled, kept=record.kept
        )


def _base_after(item: Item, record: DeclaredValue) -> bytes | None:
    """Returns the last value that a declaration has stored."""
    is_stored = (
        item.has(record.value) if isinstance(item, KeyItem) else item.is_in_force(record.value)
    )
    return record.value if record.is_settled or is_stored else record.base


def _position(key: str) -> tuple[int, str]:
    return _ORDER.index(key.partition("/")[0]), key
