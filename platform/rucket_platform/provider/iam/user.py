"""`rucket:platform:IamUser`: a user in the root account, with a policy and access keys.

The resource's ID is the user's name. The server generates the keys and reveals each secret only
once, so the stack's state and its `KeyBackup` are the only records of them. The resource owns all
of the user's keys and deletes any key that is not recorded, such as one left by an interrupted
update.

Attachments, the boundary and tags are managed only if they are declared, or were declared at the
last update. Otherwise, any values that were set manually are left unchanged.
"""

from __future__ import annotations

import logging
from dataclasses import asdict
from typing import TYPE_CHECKING

from rucket_platform.clients.iam import POLICY_NAME, IamClient
from rucket_platform.errors import ServerUnreachable
from rucket_platform.provider.iam.attributes import Permissions, apply_tags, tags_of
from rucket_platform.provider.iam.record import require_managed
from rucket_platform.provider.properties import UNKNOWN, Properties
from rucket_platform.provider.resource_kind import Effect, ReadResult, changed, require_connection
from rucket_platform.topology import IAM_PATH

if TYPE_CHECKING:
    from collections.abc import Callable, Mapping

    from rucket_platform.clients.connection import Connection
    from rucket_platform.clients.iam import IamUserRecord

_OPTIONAL = ("policies", "boundary", "tags")

_logger = logging.getLogger(__name__)


class IamUserKind:
    """IAM users in the region that the provider instance is bound to."""

    token = "rucket:platform:IamUser"
    secrets = frozenset({"secret_access_key"})
    inputs: Mapping[str, bool] = {
        "user": True,
        "policy": False,
        "key_count": True,
        "layouts": False,
        **dict.fromkeys(_OPTIONAL, False),
    }
    desired: Mapping[str, object] = {}

    def __init__(
        self,
        connection: Connection | None,
        saved_keys: Callable[[Properties], list[dict[str, str]]] = lambda _: [],
    ) -> None:
        self._connection, self._saved_keys = connection, saved_keys

    def check(self, inputs: Properties) -> dict[str, str]:
        """Accept all inputs, because they were already validated as part of the topology."""
        del inputs
        return {}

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
                optional = _observe(iam, record, _declared(state) | _declared(inputs))
        except ServerUnreachable:
            if not state:
                raise
            return ReadResult(state, inputs)
        keys = _known_keys(state, record)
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
            _apply(iam, record, inputs, _declared(state) | _declared(inputs))
            if record.access_key_ids and not state:
                state = {"access_keys": self._saved_keys(inputs)}
            known = _known_keys(state, record)
            keys = known[-count:] if count else []
            for access_key_id in {*record.access_key_ids} - {key["access_key_id"] for key in keys}:
                iam.delete_access_key(resource_id, access_key_id)
                if all(key["access_key_id"] != access_key_id for key in known):
                    _logger.warning(
                        "Deleted access key %s of IAM user %s, because the stack has no record of "
                        "that key. Switch its clients to a key from the stack's outputs.",
                        access_key_id,
                        resource_id,
                    )
            keys += [asdict(iam.create_access_key(resource_id)) for _ in range(count - len(keys))]
        return {**inputs, "user_id": record.user_id, "access_keys": keys}

    def delete(self, resource_id: str, state: Properties) -> None:
        """Delete the user. Its buckets and objects belong to the root account, and remain."""
        del state
        with self._iam() as iam:
            record = iam.find_user(resource_id)
            if record is not None and record.path == IAM_PATH:
                iam.delete_user(resource_id)

    def _iam(self) -> IamClient:
        return IamClient(require_connection(self._connection))


def _declared(properties: Properties) -> set[str]:
    return {key for key in _OPTIONAL if properties.get(key) is not None}


def _observe(iam: IamClient, record: IamUserRecord, managed: set[str]) -> Properties:
    permissions = Permissions(iam, "user", record.description["UserName"])
    observed = {
        "policies": permissions.attached() if "policies" in managed else None,
        "boundary": permissions.boundary(record.description),
        "tags": tags_of(record.description),
    }
    return {key: observed[key] for key in managed}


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


def _known_keys(state: Properties, record: IamUserRecord) -> list[dict[str, str]]:
    keys = state.get("access_keys", [])
    return [key for key in keys if key["access_key_id"] in record.access_key_ids]
