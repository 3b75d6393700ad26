"""A user in a region."""

from __future__ import annotations

from typing import TYPE_CHECKING

from rucket_platform.clients.admin import AdminClient, UserRecord
from rucket_platform.clients.limit_state import Limits
from rucket_platform.errors import AdminApiError, ResourceRefused, ServerUnreachable
from rucket_platform.provider.properties import UNKNOWN, Properties
from rucket_platform.provider.resource_kind import (
    Effect,
    ItemKind,
    ReadResult,
    changed,
    require_connection,
)
from rucket_platform.topology.model import USER_LIMITS

if TYPE_CHECKING:
    from collections.abc import Collection, Mapping

    from rucket_platform.clients.connection import Connection
    from rucket_platform.provider.contents.inventory import Inventory

_DETAILS = ("display_name", "email")


class UserKind(ItemKind):
    """Users of the region of a connection."""

    inputs: Mapping[str, bool] = {"user": True, **dict.fromkeys((*_DETAILS, *USER_LIMITS), False)}

    def __init__(self, connection: Connection | None, inventory: Inventory | None = None) -> None:
        self._connection, self._inventory = connection, inventory

    def diff(self, state: Properties, inputs: Properties) -> dict[str, Effect]:
        """Replace the user if its name changes, and update declared details in place."""
        declared = [key for key in _DETAILS if inputs.get(key) is not None]
        keys = changed((*declared, *USER_LIMITS), state, inputs)
        # An empty value removes what was set by hand, so it differs from an undeclared value.
        keys += _limit_names(state) ^ _limit_names(inputs)
        effects = dict.fromkeys(keys, Effect.UPDATE)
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
                created = admin.create_user(name, **details)
            except AdminApiError:
                # The user may have just been replicated from another region.
                existing = admin.find_user(name)
                if existing is None:
                    raise
            else:
                self._apply_limits(name, {}, inputs)
                return name, _state(inputs, created)
        if existing.source == "config":
            raise ResourceRefused(
                f"user {name} is defined in the server's settings. Choose another name."
            )
        return name, self.update(name, {}, inputs)

    def read(self, resource_id: str, state: Properties, inputs: Properties) -> ReadResult | None:
        """Read the user's declared details. If the region is down, keep the recorded state."""
        try:
            if (record := (self._inventory or self._admin()).find_user(resource_id)) is None:
                return None
            limits = {}
            if names := _limit_names(state) | _limit_names(inputs):
                limits = Limits.of_user(self._admin(), resource_id, is_iam=False).observe(names)
        except ServerUnreachable:
            if not state:
                raise
            return ReadResult(state, inputs)
        observed = {"user": record.name, "display_name": record.display_name, "email": record.email}
        declared = inputs if state else {key: value for key, value in observed.items() if value}
        details = {key: observed[key] for key in declared if key in observed}
        return ReadResult(_state(details | limits, record), declared)

    def update(self, resource_id: str, state: Properties, inputs: Properties) -> Properties:
        """Update the user's display name, email address and limits."""
        self._apply_limits(resource_id, state, inputs)
        details = {key: inputs.get(key) for key in _DETAILS}
        return _state(inputs, self._admin().update_user(resource_id, **details))

    def reset(self, name: str, settings: Collection[str]) -> None:
        """Remove the account's `rate_limits`, `quota_bytes` or `quota_objects`."""
        if self._admin().find_user(name) is not None:
            self._apply_limits(name, dict.fromkeys(settings, True), {})

    def _apply_limits(self, name: str, state: Properties, inputs: Properties) -> None:
        """Apply the declared limits, and remove the limits that are no longer declared."""
        if names := _limit_names(state) | _limit_names(inputs):
            limits = Limits.of_user(self._admin(), name, is_iam=False)
            limits.configure({key: inputs.get(key) for key in names})

    def _admin(self) -> AdminClient:
        return AdminClient(require_connection(self._connection))


def _limit_names(properties: Properties) -> set[str]:
    return {key for key in USER_LIMITS if properties.get(key) is not None}


def _state(inputs: Properties, record: UserRecord) -> Properties:
    return {**inputs, "canonical_id": record.canonical_id}
