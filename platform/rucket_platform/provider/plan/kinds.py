"""The resources that give the plan its first and last turn in an `up`. A destroy gives it none."""

from __future__ import annotations

from typing import TYPE_CHECKING

from rucket_platform.clients.connection import Connection
from rucket_platform.errors import ResourceRefused
from rucket_platform.provider.engine import stack_state
from rucket_platform.provider.erasure import may_erase, missing_consent
from rucket_platform.provider.guards.change_check import RecordKind
from rucket_platform.provider.plan.protection import retained_without_nodes
from rucket_platform.provider.properties import is_unknown
from rucket_platform.provider.resource_kind import Effect, changed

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
    """`rucket:platform:Removals`: follows all contents, and precedes them in a destroy."""

    token = "rucket:platform:Removals"
    inputs: Mapping[str, bool] = dict.fromkeys(("connections", "key_ids", "stack", "data"), False)

    def diff(self, state: Properties, inputs: Properties) -> dict[str, Effect]:
        """Update the resource if there is anything to remove or to record."""
        key_ids = inputs.get("key_ids", {})
        has_work = is_unknown(key_ids) or self._planner.has_work(key_ids)
        keys = [*changed(("stack", "data"), state, inputs), *["key_ids"] * has_work]
        return dict.fromkeys(keys, Effect.UPDATE)

    def update(self, resource_id: str, state: Properties, inputs: Properties) -> Properties:
        """Carry out the plan."""
        del resource_id, state
        regions = {name: Connection(**it) for name, it in inputs.get("connections", {}).items()}
        self._planner.finish(regions, inputs.get("key_ids", {}))
        return dict(inputs)

    def delete(self, resource_id: str, state: Properties) -> None:
        """Refuse to erase the nodes under retained contents, which the engine drops unasked."""
        del resource_id
        # The provider has already changed `data` to `keep` if the operator has not consented.
        if self._planner.is_checked or not may_erase(state):
            return
        if regions := retained_without_nodes(stack_state.read_resources(state["stack"])):
            raise ResourceRefused(
                f"The contents of region {', '.join(regions)} have `retain_on_delete`, but this "
                "run would erase them along with the nodes' data. No data was erased. To keep the "
                "data, repeat the command without your consent. To erase the data, first finish an "
                "`up` without the option."
            )
