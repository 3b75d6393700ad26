"""`rucket:platform:Contents`: all buckets and identities of a region. Deleting it only forgets.

`rucket:platform:Routing` works in the same way. It holds the settings that must wait for the
contents of other regions, which can in turn wait for this region.

Every `up` begins with a refresh, which uses the root key in the state. That key is outdated on some
nodes after an interrupted rotation. A region may also have lost its quorum, or may exclude this
machine from `admin_networks`. Only `up` can fix these conditions, so the refresh must not fail. The
resource is then updated, which compares the items once the nodes run.
"""

from __future__ import annotations

import json
import logging
from dataclasses import replace
from typing import TYPE_CHECKING, Any, Final

from rucket_platform.clients.admin import AdminClient
from rucket_platform.clients.connection import Connection
from rucket_platform.clients.health import Health, probe
from rucket_platform.errors import AdminApiError, PlatformError, ResourceRefused, ServerUnreachable
from rucket_platform.provider.guards.key_backup import SavedKeys
from rucket_platform.provider.guards.restore_pause import restoring_region
from rucket_platform.provider.plan.items import CONTENTS, ROUTING, thing_of
from rucket_platform.provider.plan.protection import unprotect_advice, unprotected_names
from rucket_platform.provider.plan.region_items import RegionItems
from rucket_platform.provider.properties import UNKNOWN
from rucket_platform.provider.removal.region_removal import lost_regions
from rucket_platform.provider.resource_kind import (
    Effect,
    PartialCreateError,
    ReadResult,
    ResourceKind,
    changed,
)

if TYPE_CHECKING:
    from collections.abc import Mapping

    from rucket_platform.provider.plan.planner import Planner
    from rucket_platform.provider.properties import Properties

_PROBE_TIMEOUT_S: Final = 2.0
_SHARED_ENDPOINT_PROBES: Final = 64
_ID: Final = "contents"

_logger = logging.getLogger(__name__)


class RoutingKind(ResourceKind):
    """Applies `items`, which maps titles to fields, in the region that `connection` reaches."""

    token = ROUTING
    secrets = frozenset({"secret_access_key", "applied"})
    inputs: Mapping[str, bool] = {
        **dict.fromkeys(("region", "connection", "items"), True),
        "layouts": False,
    }
    desired: Mapping[str, Any] = {"compared": True}

    def __init__(self, planner: Planner) -> None:
        self._planner, self._saved_keys = planner, SavedKeys()

    def diff(self, state: Properties, inputs: Properties) -> dict[str, Effect]:
        """Name each item that differs. New nodes may lack the items, so they count too."""
        if inputs["items"] == UNKNOWN:
            return {"items": Effect.UPDATE}
        paths = []
        for title, fields in RegionItems(inputs, state, self._saved_keys).differences().items():
            path = f"items[{json.dumps(title, ensure_ascii=False)}]"
            paths += [f"{path}.{field}" for field in fields] or [path]
        if inputs["items"]:
            paths += changed(("connection", "layouts", "compared"), state, inputs)
            paths += ["region"] if lost_regions() else []
        return dict.fromkeys(paths, Effect.UPDATE)

    def preview(self, state: Properties, inputs: Properties) -> Properties:
        """Predict the state. The IDs and keys of unchanged users stay known."""
        items = RegionItems(inputs, state or self._earlier_state(inputs), self._saved_keys)
        items.predict()
        return {**inputs, **items.state}

    def create(self, inputs: Properties) -> tuple[str, Properties]:
        """Create the items, or adopt those that the region has."""
        return _ID, self.update(_ID, self._earlier_state(inputs), inputs)

    def read(self, resource_id: str, state: Properties, inputs: Properties) -> ReadResult | None:
        """Read the items, or record that the region as a whole cannot serve the requests."""
        del resource_id
        if not state:
            raise ResourceRefused("Declare the buckets and users in the stack, which adopts them.")
        if not state.get("items"):
            return ReadResult(state, inputs)
        region, unchecked = Connection(**inputs["connection"]), {**state, "compared": False}
        # Without a quorum, each request would wait and retry for a minute before it failed. A
        # region that is catching up would report the users that have not arrived yet as deleted.
        # Before a restore, the state must keep the access keys that the restore will bring back.
        if restoring_region() or not _is_ready(region):
            return ReadResult(unchecked, inputs)
        items = RegionItems(inputs, state, self._saved_keys)
        try:
            items.refresh()
        except ResourceRefused:
            problem = _refusal(region) if _is_ready(region) else "no node is ready"
            if problem is None:
                raise
            _logger.warning(
                "The contents of region %s were not checked for drift yet, because %s.",
                *(inputs["region"], problem),
            )
            return ReadResult(unchecked, inputs)
        return ReadResult({**state, **items.state, "compared": True}, inputs)

    def update(self, resource_id: str, state: Properties, inputs: Properties) -> Properties:
        """Create and change the items. The plan removes the undeclared items afterwards.

        Raises:
            PartialCreateError: An item has failed. The state keeps the keys of the other items.
        """
        items = RegionItems(inputs, state, self._saved_keys)
        items.forget_keys(self._planner.has_recorded_user)
        try:
            self._prepare(inputs)
            items.apply()
        except PlatformError as error:
            partial = {**inputs, **items.state, **self._guards(inputs), "compared": False}
            raise PartialCreateError(str(error), resource_id, partial) from error
        return {**inputs, **items.state, **self._guards(inputs)}

    def delete(self, resource_id: str, state: Properties) -> None:
        """Do nothing, because the nodes keep or erase the items along with their data."""

    def _earlier_state(self, inputs: Properties) -> Properties:
        return self._planner.conversion.state_of(self.token, inputs["region"])

    def _prepare(self, inputs: Properties) -> None:
        del inputs

    def _guards(self, inputs: Properties) -> Properties:
        del inputs
        return {}


class ContentsKind(RoutingKind):
    """Also records in the ledger what it creates, and lets the plan remove what it has dropped."""

    token = CONTENTS

    def check(self, inputs: Properties) -> dict[str, str]:
        """Report to the plan that the engine includes the region's contents in this run."""
        if isinstance(inputs["items"], dict):
            self._planner.admit(inputs["region"], filter(None, map(thing_of, inputs["items"])))
        return {}

    def diff(self, state: Properties, inputs: Properties) -> dict[str, Effect]:
        """Also record which items an earlier release has protected."""
        effects = super().diff(state, inputs)
        if self._planner.is_checked and changed(("protected",), state, self._guards(inputs)):
            effects["region"] = Effect.UPDATE
        return effects

    def update(self, resource_id: str, state: Properties, inputs: Properties) -> Properties:
        """Refuse to drop the last items in a run without a plan, which would not remove them."""
        if state.get("items"):
            self._planner.require_admitted([inputs["region"]])
        return super().update(resource_id, state, inputs)

    def delete(self, resource_id: str, state: Properties) -> None:
        """Forget the items, unless an item's own resource was protected before the conversion."""
        del resource_id
        if titles := [it for it in state.get("protected", ()) if not unprotected_names([it])]:
            raise ResourceRefused(
                f"Region {state['region']} cannot be removed. {unprotect_advice(titles)}"
            )

    def _prepare(self, inputs: Properties) -> None:
        if inputs["items"]:
            self._planner.record_intent(inputs["region"], Connection(**inputs["connection"]))

    def _guards(self, inputs: Properties) -> Properties:
        return {"protected": self._planner.protected_items(inputs["region"])}


def _is_ready(region: Connection) -> bool:
    endpoints = (region.endpoint, *region.other_endpoints)
    return any(probe(each, timeout_s=_PROBE_TIMEOUT_S) is Health.READY for each in endpoints)


def _refusal(region: Connection) -> str | None:
    """Describe the first node that refuses the root user's requests, if there is such a node."""
    # A single endpoint may be a Kubernetes Service, which sends each connection to a random pod.
    repeat_count = 1 if region.other_endpoints else _SHARED_ENDPOINT_PROBES
    for endpoint in (region.endpoint, *region.other_endpoints) * repeat_count:
        try:
            AdminClient(replace(region, endpoint=endpoint)).info()
        except AdminApiError as error:
            return f"{endpoint} refuses the root key of the last `up` with {error.code}"
        except ServerUnreachable:
            if not region.other_endpoints:
                break
    return None
