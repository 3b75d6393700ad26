"""`rucket:platform:User`: a user in a region. The resource ID is the user's name."""

from __future__ import annotations

from typing import TYPE_CHECKING

from rucket_platform.clients.admin import AdminClient, UserRecord
from rucket_platform.errors import AdminApiError, ResourceRefused, ServerUnreachable
from rucket_platform.provider.properties import UNKNOWN, Properties
from rucket_platform.provider.resource_kind import (
    Effect,
    ReadResult,
    ResourceKind,
    changed,
    require_connection,
)

if TYPE_CHECKING:
    from collections.abc import Mapping

    from rucket_platform.clients.connection import Connection

_DETAILS = ("display_name", "email")


class UserKind(ResourceKind):
    """Users of the region that the provider instance is bound to."""

    token = "rucket:platform:User"
    inputs: Mapping[str, bool] = {"user": True, **dict.fromkeys(_DETAILS, False)}

    def __init__(self, connection: Connection | None) -> None:
        self._connection = connection

    def check(self, inputs: Properties) -> dict[str, str]:
        """Reject empty values, because a user's details cannot be cleared.

        Details that are omitted are not managed.
        """
        return {key: "the value must not be empty" for key in _DETAILS if inputs.get(key) == ""}

    def diff(self, state: Properties, inputs: Properties) -> dict[str, Effect]:
        """Replace the user if its name changes, and update declared details in place."""
        declared = [key for key in _DETAILS if inputs.get(key) is not None]
        effects = dict.fromkeys(changed(declared, state, inputs), Effect.UPDATE)
        return effects | dict.fromkeys(changed(("user",), state, inputs), Effect.REPLACE)

    def preview(self, state: Properties, inputs: Properties) -> Properties:
        """Predict the state. A new user's canonical ID is unknown until the server assigns it."""
        return {**inputs, "canonical_id": state.get("canonical_id", UNKNOWN)}

    def create(self, inputs: Properties) -> tuple[str, Properties]:
        """Create the user, or adopt a user left over from an earlier deployment.

        A user that is defined in the server's settings cannot be adopted.
        """
        name = inputs["user"]
        admin = self._admin()
        existing = admin.find_user(name)
        if existing is None:
            details = {key: inputs.get(key) for key in _DETAILS}
            try:
                return name, _state(inputs, admin.create_user(name, **details))
            except AdminApiError:
                # The user may have just been replicated from another region.
                existing = admin.find_user(name)
                if existing is None:
                    raise
        if existing.source == "config":
            raise ResourceRefused(
                f"user {name} is defined in the server's settings. Choose another name."
            )
        return name, self.update(name, {}, inputs)

    def read(self, resource_id: str, state: Properties, inputs: Properties) -> ReadResult | None:
        """Read the user's declared details. If the region is down, keep the recorded state."""
        try:
            record = self._admin().find_user(resource_id)
        except ServerUnreachable:
            if not state:
                raise
            return ReadResult(state, inputs)
        if record is None:
            return None
        observed = {"user": record.name, "display_name": record.display_name, "email": record.email}
        declared = inputs if state else {key: value for key, value in observed.items() if value}
        return ReadResult(_state({key: observed[key] for key in declared}, record), declared)

    def update(self, resource_id: str, state: Properties, inputs: Properties) -> Properties:
        """Update the user's display name and email address."""
        del state
        details = {key: inputs.get(key) for key in _DETAILS}
        return _state(inputs, self._admin().update_user(resource_id, **details))

    def delete(self, resource_id: str, state: Properties) -> None:
        """Delete the user and its access keys. The server refuses if the user owns buckets."""
        del state
        self._admin().delete_user(resource_id)

    def _admin(self) -> AdminClient:
        return AdminClient(require_connection(self._connection))


def _state(inputs: Properties, record: UserRecord) -> Properties:
    return {**inputs, "canonical_id": record.canonical_id}
