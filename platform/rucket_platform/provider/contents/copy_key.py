"""The key with which one region copies a bucket to another region.

The source's nodes need the secret in their settings, but the key can be created only once the
destination runs. Two regions can copy to each other, so the secret is a separate resource that
precedes all nodes. A lost secret is simply replaced, and the source retries in the meantime.
"""

from __future__ import annotations

from dataclasses import replace
from typing import TYPE_CHECKING

from rucket_platform.clients.admin import AdminClient
from rucket_platform.clients.s3 import Buckets
from rucket_platform.errors import ServerUnreachable
from rucket_platform.provider.properties import UNKNOWN, Properties
from rucket_platform.provider.regions.credentials import generated_pair
from rucket_platform.provider.resource_kind import (
    Effect,
    ItemKind,
    ReadResult,
    ResourceKind,
    changed,
    require_connection,
)
from rucket_platform.topology.copies import CopyLink

if TYPE_CHECKING:
    from collections.abc import Mapping

    from rucket_platform.clients.connection import Connection

_SECRET = "secret_access_key"
_LINK = ("bucket", "source", "destination")


class CopySecretKind(ResourceKind):
    """`rucket:platform:CopySecret`: a random secret that exists only in the stack's state."""

    token = "rucket:platform:CopySecret"
    secrets = frozenset({_SECRET})
    inputs: Mapping[str, bool] = {"key_version": True}

    def diff(self, state: Properties, inputs: Properties) -> dict[str, Effect]:
        """Update the secret if the version changes."""
        return dict.fromkeys(changed(self.inputs, state, inputs), Effect.UPDATE)

    def preview(self, state: Properties, inputs: Properties) -> Properties:
        """Predict the state. A new secret is unknown."""
        return {**inputs, _SECRET: UNKNOWN} if self.diff(state, inputs) else state

    def create(self, inputs: Properties) -> tuple[str, Properties]:
        """Generate the secret."""
        return "secret", {**inputs, _SECRET: generated_pair()[_SECRET]}

    def read(self, resource_id: str, state: Properties, inputs: Properties) -> ReadResult | None:
        """Return the recorded state."""
        del resource_id
        return ReadResult(state, inputs) if state else None

    def update(self, resource_id: str, state: Properties, inputs: Properties) -> Properties:
        """Generate a new secret for a new version."""
        del resource_id
        return self.create(inputs)[1] if self.diff(state, inputs) else state

    def delete(self, resource_id: str, state: Properties) -> None:
        """Do nothing, because the resource exists only in the state."""


class CopyKeyKind(ItemKind):
    """A restricted service key in the destination."""

    inputs: Mapping[str, bool] = dict.fromkeys((*_LINK, "policy", _SECRET), True)
    desired: Mapping[str, object] = {"usable": True}

    def __init__(self, connection: Connection | None) -> None:
        self._connection = connection

    def diff(self, state: Properties, inputs: Properties) -> dict[str, Effect]:
        """Replace the key if its link changes, and apply all other changes in place."""
        keys = changed((*self.inputs, *self.desired), state, inputs)
        return {key: Effect.REPLACE if key in _LINK else Effect.UPDATE for key in keys}

    def create(self, inputs: Properties) -> tuple[str, Properties]:
        """Create the key, or give the key of an earlier deployment the new secret."""
        key_id = CopyLink(*(inputs[key] for key in _LINK)).access_key_id
        return key_id, self.update(key_id, {}, inputs)

    def read(self, resource_id: str, state: Properties, inputs: Properties) -> ReadResult | None:
        """Read the policy and try the secret. If the region is down, keep the recorded state."""
        if not state:
            return None
        connection = require_connection(self._connection)
        as_source = replace(connection, access_key_id=resource_id, secret_access_key=state[_SECRET])
        try:
            key = AdminClient(connection).find_service_key(resource_id)
            if key is None:
                return None
            with Buckets(as_source) as buckets:
                is_usable = not key.get("expiration") and buckets.accepts_key(state["bucket"])
        except ServerUnreachable:
            return ReadResult(state, inputs)
        return ReadResult({**state, "policy": key.get("policy"), "usable": is_usable}, inputs)

    def update(self, resource_id: str, state: Properties, inputs: Properties) -> Properties:
        """Store the key with its secret and policy."""
        del state
        fields = {
            "description": f"Copies bucket {inputs['bucket']} from region {inputs['source']}",
            "policy": inputs["policy"],
            "disabled": False,
            "expiration": None,
            _SECRET: inputs[_SECRET],
        }
        AdminClient(require_connection(self._connection)).put_service_key(resource_id, fields)
        return dict(inputs)
