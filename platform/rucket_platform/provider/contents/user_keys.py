"""The access keys of a user with a separate account.

New keys are random, and surplus keys are deleted oldest first. A key that the server no longer has
is replaced with a new key. Keys that the stack did not create are left unchanged.
"""

from __future__ import annotations

from contextlib import suppress
from dataclasses import asdict
from typing import TYPE_CHECKING

from rucket_platform.clients.admin import AccessKeyPair, AdminClient
from rucket_platform.errors import ResourceRefused, ServerUnreachable, SubstrateError
from rucket_platform.provider.contents.derived_keys import derive_key
from rucket_platform.provider.known_keys import (
    existing_keys,
    known_keys,
    report_unmanaged,
    surplus_keys,
)
from rucket_platform.provider.properties import UNKNOWN, Properties
from rucket_platform.provider.regions.credentials import generated_pair
from rucket_platform.provider.resource_kind import (
    Effect,
    ItemKind,
    ReadResult,
    changed,
    require_connection,
)

if TYPE_CHECKING:
    from collections.abc import Callable, Iterable, Mapping

    from rucket_platform.clients.connection import Connection
    from rucket_platform.provider.contents.inventory import Inventory

_Key = dict[str, str]


class UserKeysKind(ItemKind):
    """Keeps `key_count` access keys for a user. The output `access_keys` lists them oldest first.

    `shared` lists the keys of another replicating region that declares the same user.

    Args:
        saved_keys: Returns the keys that an earlier deployment saved.
    """

    inputs: Mapping[str, bool] = {"user": True, "key_count": True, "shared": False}

    def __init__(
        self,
        connection: Connection | None,
        saved_keys: Callable[[Properties], list[_Key]],
        inventory: Inventory | None = None,
    ) -> None:
        self._connection, self._saved_keys, self._inventory = connection, saved_keys, inventory

    def diff(self, state: Properties, inputs: Properties) -> dict[str, Effect]:
        """Replace the keys if the user changes, and update everything else in place."""
        effects = dict.fromkeys(changed(("key_count", "shared"), state, inputs), Effect.UPDATE)
        return effects | dict.fromkeys(changed(("user",), state, inputs), Effect.REPLACE)

    def preview(self, state: Properties, inputs: Properties) -> Properties:
        """Predict the state. The keys are unknown until the server has been queried."""
        del state
        return {**inputs, "access_keys": UNKNOWN}

    def create(self, inputs: Properties) -> tuple[str, Properties]:
        """Recover the keys of an earlier deployment that are still valid, and create the rest."""
        return inputs["user"], self.update(inputs["user"], {}, inputs)

    def read(self, resource_id: str, state: Properties, inputs: Properties) -> ReadResult | None:
        """Forget the keys that were revoked. If the region is down, keep the recorded state."""
        try:
            users = self._inventory or AdminClient(require_connection(self._connection))
            record = users.find_user(resource_id)
        except ServerUnreachable:
            return ReadResult(state, inputs)
        if record is None:
            return None
        keys = existing_keys(state["access_keys"], record.access_key_ids)
        with suppress(SubstrateError):
            keys = known_keys(keys, lambda: self._saved_keys(inputs), record.access_key_ids)
        return ReadResult({**state, "access_keys": keys, "key_count": len(keys)}, inputs)

    def update(self, resource_id: str, state: Properties, inputs: Properties) -> Properties:
        """Create or delete keys until the user has the declared number."""
        connection, count = require_connection(self._connection), inputs["key_count"]
        admin = AdminClient(connection)
        record = admin.find_user(resource_id)
        if record is None:
            raise ResourceRefused(
                f"cannot create an access key, because there is no user {resource_id}"
            )
        existing, shared = record.access_key_ids, inputs.get("shared")
        known = state.get("access_keys", [])
        if existing and not state:
            numbers = range(1, count + len(existing) + 1)
            derived = [asdict(derive_key(connection, resource_id, number)) for number in numbers]
            known = [*self._saved_keys(inputs), *derived]
        keys = known_keys(known, lambda: self._saved_keys(inputs), existing)
        # A key that the other region has just deleted may still exist here.
        own_ids = _ids(keys) - _ids([*(shared or ()), *state.get("shared", ())])
        if shared is not None and not own_ids and admin.geo_status().is_joined:
            keys = shared[:count]
        else:
            if len(keys) < count:
                report_unmanaged(resource_id, keys, existing)
            for key in surplus_keys(keys, count, lambda: self._saved_keys(inputs)):
                admin.delete_access_key(resource_id, key["access_key_id"])
                keys.remove(key)
            while len(keys) < count:
                keys.append(generated_pair())
                admin.create_access_key(resource_id, AccessKeyPair(**keys[-1]))
        return {**inputs, "access_keys": keys}


def _ids(keys: Iterable[_Key]) -> set[str]:
    return {key["access_key_id"] for key in keys}
