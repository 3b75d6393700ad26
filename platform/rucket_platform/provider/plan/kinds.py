"""The resources that give the plan its first and last turn in an `up`. A destroy gives it none."""

from __future__ import annotations

from typing import TYPE_CHECKING

from rucket_platform.clients.connection import Connection
from rucket_platform.provider.erasure import missing_consent
from rucket_platform.provider.guards.change_check import RecordKind
from rucket_platform.provider.properties import is_unknown
from rucket_platform.provider.resource_kind import Effect

if TYPE_CHECKING:
    from collections.abc import Mapping

    from rucket_platform.provider.plan.planner import Planner
    from rucket_platform.provider.properties import Properties


class _PlanKind(RecordKind):
    secrets = frozenset({"secret_access_key"})

    def __init__(self, planner: Planner) -> None:
        self._planner = planner

    def create(self, inputs: Properties) -> tuple[str, Properties]:
        """Do the same as `update`."""
        return "record", self.update("record", {}, inputs)

    def delete(self, resource_id: str, state: Properties) -> None:
        """Do nothing, because the nodes keep or erase the ledger along with their data."""


class ChangeCheckKind(_PlanKind):
    """`rucket:platform:ChangeCheck`: precedes all other resources of a deployment.

    Its inputs are the layouts of the regions and their contents. The engine passes the previous and
    the new inputs to the provider's `Check`, which refuses an unsafe change.
    """

    token = "rucket:platform:ChangeCheck"
    inputs: Mapping[str, bool] = {
        "layouts": True,
        **dict.fromkeys(("owner", "declared_keys", "contents", "stack", "data"), False),
    }

    def diff(self, state: Properties, inputs: Properties) -> dict[str, Effect]:
        """Report a change only to get a turn that a preview skips. The inputs are always saved."""
        del state, inputs
        return {"data": Effect.UPDATE} if self._planner.unconfirmed else {}

    def update(self, resource_id: str, state: Properties, inputs: Properties) -> Properties:
        """Refuse an erasure without consent, before anything changes."""
        del resource_id, state
        if self._planner.unconfirmed:
            raise missing_consent(self._planner.unconfirmed)
        return dict(inputs)


class RemovalsKind(_PlanKind):
    """`rucket:platform:Removals`: follows all contents. Both inputs are maps by region."""

    token = "rucket:platform:Removals"
    inputs: Mapping[str, bool] = dict.fromkeys(("connections", "key_ids"), False)

    def diff(self, state: Properties, inputs: Properties) -> dict[str, Effect]:
        """Update the resource if there is anything to remove or to record."""
        del state
        key_ids = inputs.get("key_ids", {})
        has_work = is_unknown(key_ids) or self._planner.has_work(key_ids)
        return {"key_ids": Effect.UPDATE} if has_work else {}

    def update(self, resource_id: str, state: Properties, inputs: Properties) -> Properties:
        """Carry out the plan."""
        del resource_id, state
        regions = {name: Connection(**it) for name, it in inputs.get("connections", {}).items()}
        self._planner.finish(regions, inputs.get("key_ids", {}))
        return dict(inputs)
