"""`rucket:platform:AccessKey`: a user's access key. The resource ID is `USER/ACCESS_KEY_ID`.

A new key is random. Releases before 0.3.0 derived each key from the root secret and the key's
number, and such a key is adopted as long as the server has it.

A region manages its users' keys with `UserKeys`, and declares this resource with `is_record`. The
resource then creates nothing. It only passes on a key that was imported, or that an earlier release
recorded in the state.
"""

from __future__ import annotations

import base64
import hashlib
import hmac
from typing import TYPE_CHECKING

from rucket_platform.clients.admin import AccessKeyPair, AdminClient
from rucket_platform.errors import ResourceRefused, ServerUnreachable
from rucket_platform.provider.properties import UNKNOWN, Properties
from rucket_platform.provider.regions.credentials import generated_pair
from rucket_platform.provider.resource_kind import (
    Effect,
    ReadResult,
    ResourceKind,
    changed,
    require_connection,
)

if TYPE_CHECKING:
    from collections.abc import Container, Mapping

    from rucket_platform.clients.connection import Connection

_ID_LENGTH = 20
_SECRET_LENGTH = 40


class AccessKeyKind(ResourceKind):
    """Access keys in the region that the provider instance is bound to.

    Args:
        managed_ids: The IDs of the keys that a `UserKeys` resource has taken over.
    """

    token = "rucket:platform:AccessKey"
    secrets = frozenset({"secret_access_key"})
    inputs: Mapping[str, bool] = {"user": True, "number": True, "is_record": False}

    def __init__(self, connection: Connection | None, managed_ids: Container[str] = ()) -> None:
        self._connection, self._managed_ids = connection, managed_ids

    def diff(self, state: Properties, inputs: Properties) -> dict[str, Effect]:
        """Replace the key if its user or number changes."""
        if state.get("number") is None:
            # An imported key has no number, and declaring a number for it changes nothing.
            return dict.fromkeys(changed(("user",), state, inputs), Effect.REPLACE)
        return dict.fromkeys(changed(("user", "number"), state, inputs), Effect.REPLACE)

    def preview(self, state: Properties, inputs: Properties) -> Properties:
        """Predict the state. A new key's ID and secret are unknown until the key is created."""
        keys = ("access_key_id", "secret_access_key")
        return {**inputs, **{key: state.get(key, UNKNOWN) for key in keys}}

    def create(self, inputs: Properties) -> tuple[str, Properties]:
        """Add the key to the user unless it already exists."""
        if inputs.get("is_record"):
            return f"{inputs['user']}/{inputs['number']}", dict(inputs)
        connection = require_connection(self._connection)
        admin = AdminClient(connection)
        user = inputs["user"]
        key = derive_key(connection, user, inputs["number"])
        record = admin.find_user(user)
        if record is None:
            raise ResourceRefused(f"cannot create an access key, because there is no user {user}")
        if key.access_key_id not in record.access_key_ids:
            key = AccessKeyPair(**generated_pair())
            admin.create_access_key(user, key)
        return f"{user}/{key.access_key_id}", {
            **inputs,
            "access_key_id": key.access_key_id,
            "secret_access_key": key.secret_access_key,
        }

    def read(self, resource_id: str, state: Properties, inputs: Properties) -> ReadResult | None:
        """Check that the key exists. If the region is down, keep the recorded state.

        The server reveals a secret only at creation, so an imported key has no secret.
        """
        if inputs.get("is_record"):
            return ReadResult(state, inputs)
        user, access_key_id = _split(resource_id)
        try:
            record = AdminClient(require_connection(self._connection)).find_user(user)
        except ServerUnreachable:
            if not state:
                raise
            return ReadResult(state, inputs)
        if record is None or access_key_id not in record.access_key_ids:
            return None
        if state:
            return ReadResult(state, inputs)
        return ReadResult({"user": user, "access_key_id": access_key_id}, {"user": user})

    def update(self, resource_id: str, state: Properties, inputs: Properties) -> Properties:
        """Record the new inputs. The key itself never changes in place."""
        del resource_id
        return {**state, **inputs}

    def delete(self, resource_id: str, state: Properties) -> None:
        """Delete the key."""
        del state
        user, access_key_id = _split(resource_id)
        if access_key_id in self._managed_ids:
            return
        admin = AdminClient(require_connection(self._connection))
        admin.delete_access_key(user, access_key_id)


def derive_key(connection: Connection, user: str, number: int) -> AccessKeyPair:
    """Derive a key pair, skipping secrets that start with `-` and would be parsed as options.

    When a secret is skipped, its key ID is skipped too, because an earlier release may already have
    created a key with that ID and secret.
    """

    def digest(purpose: str, attempt: int) -> bytes:
        version = "1" if attempt == 1 else f"1, attempt {attempt}"
        message = f"rucket access key, format {version}\0{purpose}\0{number}\0{user}"
        return hmac.digest(connection.secret_access_key.encode(), message.encode(), hashlib.sha256)

    attempt = 1
    while base64.urlsafe_b64encode(digest("secret", attempt)).startswith(b"-"):
        attempt += 1
    secret = base64.urlsafe_b64encode(digest("secret", attempt)).decode()
    return AccessKeyPair(
        access_key_id=base64.b32encode(digest("id", attempt)).decode()[:_ID_LENGTH],
        secret_access_key=secret[:_SECRET_LENGTH],
    )


def _split(resource_id: str) -> tuple[str, str]:
    user, separator, access_key_id = resource_id.rpartition("/")
    if not separator or not user or not access_key_id:
        raise ResourceRefused(
            f"{resource_id!r} is not a valid resource ID. Use the form USER/ACCESS_KEY_ID"
        )
    return user, access_key_id
