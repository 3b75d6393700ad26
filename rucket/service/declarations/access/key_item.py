"""The access key of a declared user.

A value is a key ID and a token that stands for the secret. No request can have two secrets, so a
key whose secret was also changed by hand is deactivated.
"""

from __future__ import annotations

import hashlib
import hmac
import re
from contextlib import suppress
from typing import TYPE_CHECKING, Final, override

from rucket.model.errors import CorruptionError
from rucket.model.hlc import physical_ms_of
from rucket.service.declarations.access.item import Item
from rucket.service.identity import iam
from rucket.service.identity.key_wrapping import unwrap_key, wrap_key
from rucket.service.identity.sealed_secrets import sealer_of
from rucket.service.identity.user_administration import commit_access_key
from rucket.state.declarations import DECLARED_SECRET, DeclaredSecret, values_by_owner
from rucket.state.rows import find_access_key

if TYPE_CHECKING:
    from rucket.model.entities import EntityWrite
    from rucket.model.records import AccessKey, User
    from rucket.policy.requester import Requester
    from rucket.service.context import ServiceContext
    from rucket.service.identity.user_administration import NewAccessKey
    from rucket.state.declarations import DeclaredValue

_TOKEN_SIZE_BYTES: Final = 12
_ORIGINAL_KEY_MS_MAX: Final = 1000
"""A declaration creates a key right after its user. A key whose secret was replaced is newer."""

_GENERATED_ID: Final = re.compile(r"RKIA[A-Z2-7]{16}")


class Secrets:
    """The tokens of the declared secrets, including those that are not stored yet."""

    def __init__(self, context: ServiceContext) -> None:
        self._context = context
        self._digests: dict[str, bytes] = {}
        self._new_tokens: set[str] = set()
        stored = context.index.read(lambda snapshot: values_by_owner(snapshot, DECLARED_SECRET))
        for token, value in stored.items():
            with suppress(CorruptionError):
                self._digests[token] = unwrap_key(value.secret, context.settings.sealing_key)

    def values_of(self, key_id: str, secret: str) -> list[bytes]:
        """Returns all values that stand for a key. Each region may have chosen its own token."""
        digest = _digest(key_id, secret)
        tokens = sorted(it for it, known in self._digests.items() if known == digest)
        if not tokens:
            tokens = [self._context.random.token_bytes(_TOKEN_SIZE_BYTES).hex()]
            self._digests[tokens[0]] = digest
            self._new_tokens.add(tokens[0])
        return [f"{key_id} {token}".encode() for token in tokens]

    def stands_for(self, value: bytes, key_id: str, secret: str) -> bool:
        """Returns whether a value stands for a key."""
        known = self._digests.get(_token(value), b"")
        return hmac.compare_digest(known, _digest(key_id, secret))

    def is_same(self, first: bytes, second: bytes) -> bool:
        """Returns whether two values stand for the same key."""
        known = self._digests.get(_token(first))
        return first == second or (known is not None and known == self._digests.get(_token(second)))

    def is_lost(self, value: bytes) -> bool:
        """Returns whether a restore without the sealing key has dropped the secret of a value."""
        return bool(value) and _token(value) not in self._digests

    def writes_for(self, value: bytes | None) -> list[EntityWrite]:
        """Returns the write that stores the token of a value, if the token is new."""
        if (token := _token(value or b"")) not in self._new_tokens:
            return []
        wrapped = wrap_key(self._digests[token], self._context.settings.sealing_key)
        return [DECLARED_SECRET.write(token, DeclaredSecret(wrapped))]


def _digest(key_id: str, secret: str) -> bytes:
    return hashlib.sha256(f"{key_id}\0{secret}".encode()).digest()


def key_ids_of(record: DeclaredValue | None) -> list[str]:
    """Returns the IDs of a record's key and of the key that it replaces."""
    values = () if record is None else (record.value, record.base or b"")
    return [_key_id(each) for each in values if each]


def _key_id(value: bytes) -> str:
    return value.decode().partition(" ")[0]


def _token(value: bytes) -> str:
    return value.decode().partition(" ")[2]


class KeyItem(Item):
    """The declared key of a user. A base without a token names keys of unknown origin.

    Args:
        key: The key in this node's file, if any.
    """

    def __init__(
        self,
        context: ServiceContext,
        root: Requester,
        name: str,
        secrets: Secrets,
        key: NewAccessKey | None,
    ) -> None:
        super().__init__(context, root, name)
        self._secrets = secrets
        self._key = key

    @property
    @override
    def title(self) -> str:
        return f"the access key of the user {self.name}"

    def _user(self) -> User | None:
        return iam.find_iam_user(self.context, self.root.account_id, self.name)

    def _keys(self) -> dict[str, AccessKey]:
        user = self._user()
        keys = [] if user is None else iam.access_keys_of(self.context, user)
        return {each.access_key_id: each for each in keys}

    def _secret(self, key: AccessKey) -> str:
        """Returns an empty string for an unreadable key, which must not keep the node unready."""
        try:
            return sealer_of(self.context.settings.sealing_key).open(key)
        except CorruptionError:
            return ""

    def is_unreadable(self) -> bool:
        """Returns whether the key exists, but cannot be decrypted with this node's sealing key."""
        stored = None if self._key is None else self._keys().get(self._key.access_key_id)
        return stored is not None and not self._secret(stored)

    def _is_active(self, key_id: str) -> bool:
        user = self._user()
        return bool(user and user.iam and key_id not in user.iam.inactive_access_key_ids)

    @override
    def stored(self) -> bytes | None:
        return None if self._user() is None else b""  # `is_in_force` compares the secrets.

    @override
    def is_same(self, first: bytes | None, second: bytes | None) -> bool:
        if first is None or second is None:
            return first is second
        return self._secrets.is_same(first, second)

    def has(self, value: bytes) -> bool:
        """Returns whether the user has the key with this secret, whether or not it is active."""
        key = self._keys().get(_key_id(value))
        return key is not None and self._secrets.stands_for(
            value, key.access_key_id, self._secret(key)
        )

    def is_copy(self, value: bytes, record: DeclaredValue) -> bool:
        """Returns whether a value only repeats the stored secret of the recorded key."""
        return _key_id(value) == _key_id(record.value) and self.has(value)

    @override
    def is_in_force(self, value: bytes) -> bool:
        return not value or (self.has(value) and self._is_active(_key_id(value)))

    def replaced_ids(self, record: DeclaredValue) -> list[str]:
        """Returns the user's keys that the declaration has replaced with another ID or removed."""
        earlier = _key_id(record.base or b"").split(",")
        return [it for it in self._keys() if it in earlier and it != _key_id(record.value)]

    def has_original(self, value: bytes) -> bool:
        """Returns whether the key with this ID has kept the secret from its user's creation."""
        user, key = self._user(), self._keys().get(_key_id(value))
        if user is None or key is None:
            return False
        age_ms = physical_ms_of(key.created_hlc) - physical_ms_of(user.created_hlc)
        return age_ms <= _ORIGINAL_KEY_MS_MAX

    @override
    def inferred_base(self, declared: bytes) -> bytes | None:
        keys = self._keys()
        if (key := keys.get(_key_id(declared))) is None:
            # Rucket never generated these IDs, so an earlier file may have declared them.
            return ",".join(it for it in keys if not _GENERATED_ID.fullmatch(it)).encode()
        if self.has(declared):
            return declared
        if self.has_original(declared):
            return self._secrets.values_of(key.access_key_id, self._secret(key))[0]
        return None

    @override
    def withdrawn(self, value: bytes) -> bytes:
        return b""

    @override
    async def set_limit(self, *values: bytes) -> None:
        """Does nothing, because `enforce` deactivates a disputed key."""

    @override
    async def enforce(self, record: DeclaredValue, *, may_widen: bool) -> None:
        """See `Item.enforce`. A new secret is no grant, so it never waits for another region."""
        if (user := self._user()) is None:
            return
        for key_id in self.replaced_ids(record):
            if _token(record.base or b"") or record.is_forced:
                await iam.remove_access_key(self.context, user, key_id)
            else:
                await self._deactivate(key_id)
        key_id = _key_id(record.value)
        if self.has(record.value):
            return
        exists, was_active = key_id in self._keys(), self._is_active(key_id)
        if exists and not (record.is_forced or self._has_base(record)):
            await self._deactivate(key_id)
            return
        key = self._key
        if key is None or not self._secrets.stands_for(
            record.value, key.access_key_id, key.secret_access_key
        ):
            return  # Only a node with the current file knows the secret.
        if exists:
            await iam.remove_access_key(self.context, user, key_id)
        elif may_widen or not _token(record.base or b"") or self._is_taken(key_id):
            return  # The key is created after the user's policies have been attached.
        await commit_access_key(self.context, user.name, key, user.created_hlc)
        if not (was_active or record.is_forced):
            await self._deactivate(key_id)

    def _has_base(self, record: DeclaredValue) -> bool:
        base = record.base or b""
        return _key_id(base) == _key_id(record.value) and self.has(base)

    def _is_taken(self, key_id: str) -> bool:
        return self.context.index.read(lambda rows: find_access_key(rows, key_id)) is not None

    async def _deactivate(self, key_id: str) -> None:
        if (user := self._user()) is not None and self._is_active(key_id):
            await iam.set_access_key_active(
                self.context, user, key_id, is_active=False, blocks_owner=True
            )
