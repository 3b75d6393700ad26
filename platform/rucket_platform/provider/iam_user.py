"""`rucket:platform:IamUser`: a user of the root account, with a policy and access keys.

The resource's ID is the user's name. The server generates the keys and reveals each secret only
once, so the stack's state is the only record of them. The resource owns all keys of the user and
deletes any key that the state does not know, such as one left by an interrupted update.
"""

from __future__ import annotations

from dataclasses import asdict
from typing import TYPE_CHECKING

from rucket_platform.clients.iam import IamClient
from rucket_platform.errors import ResourceRefused, ServerUnreachable
from rucket_platform.provider.properties import UNKNOWN, Properties
from rucket_platform.provider.resource_kind import Effect, Found, changed, require_connection

if TYPE_CHECKING:
    from collections.abc import Mapping

    from rucket_platform.clients.connection import Connection
    from rucket_platform.clients.iam import IamUserRecord

_PATH = "/rucket-stack/"
"""Marks the users that a stack created. Other users are never adopted."""


class IamUserKind:
    """IAM users in the region that the provider instance is bound to."""

    token = "rucket:platform:IamUser"
    secrets = frozenset({"secret_access_key"})
    inputs: Mapping[str, bool] = {"user": True, "policy": True, "key_count": True}
    desired: Mapping[str, object] = {}

    def __init__(self, connection: Connection | None) -> None:
        self._connection = connection

    def check(self, inputs: Properties) -> dict[str, str]:
        """Accept all inputs, which the topology has validated."""
        del inputs
        return {}

    def diff(self, state: Properties, inputs: Properties) -> dict[str, Effect]:
        """Replace the user if its name changes, and update everything else in place."""
        effects = dict.fromkeys(changed(("policy", "key_count"), state, inputs), Effect.UPDATE)
        return effects | dict.fromkeys(changed(("user",), state, inputs), Effect.REPLACE)

    def preview(self, state: Properties, inputs: Properties) -> Properties:
        """Predict the state. New keys are unknown until the server has generated them."""
        has_keys = bool(state) and not changed(("key_count",), state, inputs)
        return {
            **inputs,
            "user_id": state.get("user_id", UNKNOWN),
            "access_keys": state["access_keys"] if has_keys else UNKNOWN,
        }

    def create(self, inputs: Properties) -> tuple[str, Properties]:
        """Create the user, or adopt one that an earlier deployment left in kept data."""
        return inputs["user"], self.update(inputs["user"], {}, inputs)

    def read(self, resource_id: str, state: Properties, inputs: Properties) -> Found | None:
        """Read the user. If the region is down, keep the recorded state."""
        try:
            with self._iam() as iam:
                record = iam.find_user(resource_id)
        except ServerUnreachable:
            if not state:
                raise
            return Found(state, inputs)
        if record is None or record.path != _PATH:
            return None
        keys = _known_keys(state, record)
        seen = {"user": resource_id, "policy": record.policy, "key_count": len(keys)}
        return Found({**seen, "user_id": record.user_id, "access_keys": keys}, inputs or seen)

    def update(self, resource_id: str, state: Properties, inputs: Properties) -> Properties:
        """Apply the policy and the number of keys. The oldest keys are deleted first."""
        count = inputs["key_count"]
        with self._iam() as iam:
            record = iam.find_user(resource_id) or iam.create_user(resource_id, _PATH)
            if record.path != _PATH:
                raise ResourceRefused(
                    f"IAM user {resource_id} already exists and was not created by a stack. "
                    "Delete that user, or choose another name."
                )
            iam.put_policy(resource_id, inputs["policy"])
            keys = _known_keys(state, record)[-count:] if count else []
            for access_key_id in {*record.access_key_ids} - {key["access_key_id"] for key in keys}:
                iam.delete_access_key(resource_id, access_key_id)
            keys += [asdict(iam.create_access_key(resource_id)) for _ in range(count - len(keys))]
        return {**inputs, "user_id": record.user_id, "access_keys": keys}

    def delete(self, resource_id: str, state: Properties) -> None:
        """Delete the user. Its buckets and objects belong to the root account, and remain."""
        del state
        with self._iam() as iam:
            iam.delete_user(resource_id)

    def _iam(self) -> IamClient:
        return IamClient(require_connection(self._connection))


def _known_keys(state: Properties, record: IamUserRecord) -> list[dict[str, str]]:
    keys = state.get("access_keys", [])
    return [key for key in keys if key["access_key_id"] in record.access_key_ids]
