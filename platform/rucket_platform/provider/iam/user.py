"""A user in the root account, with a policy and access keys.

The server generates the keys and reveals each secret only once, so the stack's state and its
`KeyBackup` are the only records of them. A key that is in neither record is left unchanged.

Attachments, the boundary, tags and rate limits are managed only if they are declared, or were
declared at the last update. Otherwise, any values that were set manually are left unchanged.
"""

from __future__ import annotations

from dataclasses import asdict
from typing import TYPE_CHECKING

from rucket_platform.clients.admin import AdminClient
from rucket_platform.clients.iam import POLICY_NAME, IamClient
from rucket_platform.clients.limit_state import Limits
from rucket_platform.errors import ServerUnreachable, SubstrateError
from rucket_platform.provider.iam.attributes import Permissions, apply_tags, tags_of
from rucket_platform.provider.iam.record import require_managed
from rucket_platform.provider.known_keys import (
    existing_keys,
    known_keys,
    report_unmanaged,
    surplus_keys,
)
from rucket_platform.provider.properties import UNKNOWN, Properties
from rucket_platform.provider.resource_kind import (
    Effect,
    ItemKind,
    ReadResult,
    changed,
    require_connection,
)
from rucket_platform.provider.shared_clients import client_for
from rucket_platform.topology import IAM_PATH

if TYPE_CHECKING:
    from collections.abc import Callable, Collection, Mapping
    from contextlib import AbstractContextManager

    from rucket_platform.clients.connection import Connection
    from rucket_platform.clients.iam import IamUserRecord

_OPTIONAL = ("policies", "boundary", "tags", "rate_limits")


class IamUserKind(ItemKind):
    """IAM users in the region of a connection."""

    inputs: Mapping[str, bool] = {
        "user": True,
        "policy": False,
        "key_count": True,
        **dict.fromkeys(_OPTIONAL, False),
    }

    def __init__(
        self,
        connection: Connection | None,
        saved_keys: Callable[[Properties], list[dict[str, str]]] = lambda _: [],
    ) -> None:
        self._connection, self._saved_keys = connection, saved_keys

    def diff(self, state: Properties, inputs: Properties) -> dict[str, Effect]:
        """Replace the user if its name changes, and update everything else in place."""
        keys = changed(("policy", "key_count", *_OPTIONAL), state, inputs)
        # An empty value removes what was set by hand, so it differs from an undeclared value.
        keys += _declared(state) ^ _declared(inputs)
        effects = dict.fromkeys(keys, Effect.UPDATE)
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
        """Create the user, or adopt a user that remains from an earlier deployment."""
        return inputs["user"], self.update(inputs["user"], {}, inputs)

    def read(self, resource_id: str, state: Properties, inputs: Properties) -> ReadResult | None:
        """Read the user. If the region is down, keep the recorded state."""
        try:
            with self._iam() as iam:
                record = iam.find_user(resource_id)
                if record is None or record.path != IAM_PATH:
                    return None
                managed = _declared(state) | _declared(inputs)
                optional = _observe(iam, record, managed)
            if "rate_limits" in managed:
                optional |= self._limits(resource_id).observe(managed)
        except ServerUnreachable:
            if not state:
                raise
            return ReadResult(state, inputs)
        try:
            keys = self._known_keys(state, inputs, record)
        except SubstrateError:
            keys = existing_keys(state.get("access_keys", ()), record.access_key_ids)
        observed = {
            "user": resource_id,
            "policy": record.policy,
            "key_count": len(keys),
            **optional,
        }
        return ReadResult(
            {**observed, "user_id": record.user_id, "access_keys": keys}, inputs or observed
        )

    def update(self, resource_id: str, state: Properties, inputs: Properties) -> Properties:
        """Update the user's permissions and access keys. Surplus keys are deleted oldest first."""
        count = inputs["key_count"]
        with self._iam() as iam:
            record = iam.find_user(resource_id) or iam.create_user(resource_id, IAM_PATH)
            stored_name = record.description["UserName"]
            require_managed(
                "IAM user", resource_id, stored_name, is_managed=record.path == IAM_PATH
            )
            managed = _declared(state) | _declared(inputs)
            _apply(iam, record, inputs, managed)
            if "rate_limits" in managed:
                self._limits(resource_id).configure({"rate_limits": inputs.get("rate_limits")})
            keys = self._known_keys(state, inputs, record)
            if len(keys) < count:
                report_unmanaged(resource_id, keys, record.access_key_ids)
            for key in surplus_keys(keys, count, lambda: self._saved_keys(inputs)):
                iam.delete_access_key(resource_id, key["access_key_id"])
                keys.remove(key)
            keys += [asdict(iam.create_access_key(resource_id)) for _ in range(count - len(keys))]
        return {**inputs, "user_id": record.user_id, "access_keys": keys}

    def delete(self, resource_id: str, state: Properties) -> None:
        """Delete the user. Its buckets and objects belong to the root account, and remain."""
        del state
        with self._iam() as iam:
            record = iam.find_user(resource_id)
            if record is not None and record.path == IAM_PATH:
                iam.delete_user(resource_id)

    def reset(self, name: str, settings: Collection[str]) -> None:
        """Remove the user's `policies`, `boundary`, `tags` or `rate_limits`."""
        with self._iam() as iam:
            if (record := iam.find_user(name)) is not None and record.path == IAM_PATH:
                _apply(iam, record, {"policy": record.policy}, set(settings))
                if "rate_limits" in settings:
                    self._limits(name).configure({"rate_limits": None})

    def _limits(self, name: str) -> Limits:
        return Limits.of_user(AdminClient(require_connection(self._connection)), name, is_iam=True)

    def _known_keys(
        self, state: Properties, inputs: Properties, record: IamUserRecord
    ) -> list[dict[str, str]]:
        recorded = state.get("access_keys", ())
        return known_keys(recorded, lambda: self._saved_keys(inputs), record.access_key_ids)

    def _iam(self) -> AbstractContextManager[IamClient]:
        return client_for(IamClient, self._connection)


def _declared(properties: Properties) -> set[str]:
    return {key for key in _OPTIONAL if properties.get(key) is not None}


def _observe(iam: IamClient, record: IamUserRecord, managed: set[str]) -> Properties:
    permissions = Permissions(iam, "user", record.description["UserName"])
    observed = {
        "policies": permissions.attached() if "policies" in managed else None,
        "boundary": permissions.boundary(record.description),
        "tags": tags_of(record.description),
    }
    return {key: observed[key] for key in managed & observed.keys()}


def _apply(iam: IamClient, record: IamUserRecord, inputs: Properties, managed: set[str]) -> None:
    name, boundary = record.description["UserName"], inputs.get("boundary")
    permissions = Permissions(iam, "user", name)
    # A boundary is set before the policies that it limits, and removed after them.
    if boundary is not None:
        permissions.put_boundary(boundary)
    if "tags" in managed:
        tags = inputs.get("tags") or {}
        apply_tags(iam, "user", tags_of(record.description), tags, UserName=name)
    if inputs.get("policy") is not None:
        iam.put_policy(name, inputs["policy"])
    elif record.policy is not None:
        iam.call_if_exists("delete_user_policy", UserName=name, PolicyName=POLICY_NAME)
    if "policies" in managed:
        permissions.apply_attached(inputs.get("policies") or ())
    if boundary is None and "boundary" in managed:
        permissions.delete_boundary()
