"""A bucket's settings that involve other regions or buckets.

These settings are not part of the bucket's own item, because two buckets can refer to each other,
and because they take effect only once all regions run.
"""

from __future__ import annotations

import logging
from typing import TYPE_CHECKING, Any

from rucket_platform.clients.admin import AdminClient
from rucket_platform.clients.bucket_state import configure, observe
from rucket_platform.clients.connection import Connection
from rucket_platform.clients.s3 import Buckets
from rucket_platform.errors import AdminApiError, ResourceRefused, ServerUnreachable
from rucket_platform.provider.resource_kind import (
    Effect,
    ItemKind,
    ReadResult,
    changed,
    require_connection,
)
from rucket_platform.topology.model import PLACEMENT_FIELDS, ROUTING_SETTINGS
from rucket_platform.wait import poll

if TYPE_CHECKING:
    from collections.abc import Callable, Mapping

    from rucket_platform.provider.properties import Properties

_APPLIED_HOME = "applied_home"
"""The output that records the `home` of the last `up`. A refresh does not change it."""

# Removing `home` from a stack leaves the home where it is.
ROUTING_DEFAULTS: Mapping[str, Any] = {
    "consistency": "Regional",
    "reads": "Nearest",
    "conditional_writes": "Home",
    "replication": {},
    "logging": {},
}

_logger = logging.getLogger(__name__)


class BucketRoutingKind(ItemKind):
    """Applies `ROUTING_SETTINGS` in one region, and waits for the regions in `peers`.

    `home` is an S3 region name. Each peer has the fields of a `Connection`.
    """

    inputs: Mapping[str, bool] = {
        "bucket": True,
        **dict.fromkeys(("peers", *ROUTING_SETTINGS), False),
    }

    def __init__(self, connection: Connection | None, timeout_s: float = 120.0) -> None:
        self._connection, self._timeout_s = connection, timeout_s

    def diff(self, state: Properties, inputs: Properties) -> dict[str, Effect]:
        """Replace the resource if the bucket changes, and apply all other changes in place."""
        keys = {*changed(self.inputs, state, inputs), *(_declared(inputs).keys() - state.keys())}
        if state.get(_APPLIED_HOME) != inputs.get("home"):
            keys.add("home")  # The operator has accepted a failover, which must be recorded.
        return {key: Effect.REPLACE if key == "bucket" else Effect.UPDATE for key in keys}

    def preview(self, state: Properties, inputs: Properties) -> Properties:
        """Predict the state, and warn about a failover that `up` will refuse to undo."""
        home = inputs.get("home")
        if home is not None and state.get(_APPLIED_HOME) == home != state.get("home"):
            _logger.warning("%s", _moved_home(inputs["bucket"], state["home"], home))
        return _state(inputs)

    def create(self, inputs: Properties) -> tuple[str, Properties]:
        """Apply the settings to the bucket, which must exist."""
        return inputs["bucket"], self.update(inputs["bucket"], {}, inputs)

    def read(self, resource_id: str, state: Properties, inputs: Properties) -> ReadResult | None:
        """Read the declared settings. If the region is down, keep the recorded state."""
        try:
            observed = _read(self._connection, resource_id, _declared(inputs))
        except ServerUnreachable:
            if not state:
                raise
            return ReadResult(state, inputs)
        identity = {"bucket": resource_id}
        if observed is None:
            return None
        return ReadResult({**identity, **state, **observed}, inputs or identity)

    def update(self, resource_id: str, state: Properties, inputs: Properties) -> Properties:
        """Apply the settings that differ, and return once every region reports them."""
        wanted = _resets(state) | _declared(inputs)
        if wanted.keys() & PLACEMENT_FIELDS.keys():
            # A region that has just restarted may not know about a failover yet. The server
            # stores these fields together, so writing any of them would restore the old home.
            placement = dict.fromkeys(PLACEMENT_FIELDS)
            self._await_peers(inputs, lambda: self._current(resource_id, placement))
        if wanted:
            self._apply(resource_id, wanted, state.get(_APPLIED_HOME))
            self._await_peers(inputs, lambda: wanted)
        return _state(inputs)

    def _current(self, bucket: str, settings: Properties) -> Properties:
        found = _read(self._connection, bucket, settings)
        if found is None:
            raise ResourceRefused(f"bucket {bucket} has been deleted. Run `up` again to create it.")
        return found

    def _apply(self, bucket: str, wanted: Properties, applied_home: str | None) -> None:
        found = self._current(bucket, wanted)
        changes = {key: wanted[key] for key in changed(wanted, found, wanted)}
        connection = require_connection(self._connection)
        with Buckets(connection) as buckets:
            # Without a record, as after `down`, the home of a bucket in use may be a failover.
            if "home" in changes and (
                applied_home == wanted["home"] if applied_home else buckets.has_versions(bucket)
            ):
                raise ResourceRefused(_moved_home(bucket, found["home"], wanted["home"]))
            configure(buckets, AdminClient(connection), bucket, changes)

    def _await_peers(self, inputs: Properties, expected: Callable[[], Properties]) -> None:
        bucket, problems = inputs["bucket"], dict[str, str]()
        peers = [Connection(**peer) for peer in inputs.get("peers") or ()]

        def is_confirmed() -> bool:
            problems.clear()
            for peer in peers:
                try:
                    if problem := self._difference(peer, bucket, expected()):
                        problems[peer.s3_region] = problem
                except (AdminApiError, ResourceRefused, ServerUnreachable) as error:
                    problems[peer.s3_region] = str(error)
            return not problems

        if not poll(is_confirmed, timeout_s=self._timeout_s, pause_s_max=1):
            region, problem = min(problems.items())
            raise ResourceRefused(
                f"region {region} did not confirm the settings of bucket {bucket} within "
                f"{self._timeout_s:g} s: {problem}. Check `rucket geo status`, and run `up` again."
            )

    def _difference(self, peer: Connection, bucket: str, expected: Properties) -> str | None:
        local = AdminClient(require_connection(self._connection))
        if peer.s3_region not in _peer_names(local):
            return None  # The region has left since the state was recorded.
        if _is_independent(local) or _is_independent(AdminClient(require_connection(peer))):
            _logger.warning(
                "The settings of bucket %s apply in region %s only after the regions have joined.",
                bucket,
                peer.s3_region,
            )
            return None
        found = _read(peer, bucket, expected)
        if found is None:
            return "the bucket has not arrived"
        keys = changed(expected, found, expected)
        return f"it has another value for {', '.join(keys)}" if keys else None


def _peer_names(admin: AdminClient) -> set[str]:
    try:
        return {peer.name for peer in admin.geo_status().peers}
    except AdminApiError as error:
        if error.code != "InvalidRequest":
            raise
        return set()  # Replication has been turned off.


def _is_independent(admin: AdminClient) -> bool:
    """Whether the region has its own data, and waits for the operator to join it."""
    return not admin.is_about_to_join() and not admin.geo_status().is_joined


def _read(region: Connection | None, bucket: str, settings: Properties) -> Properties | None:
    connection = require_connection(region)
    with Buckets(connection) as buckets:
        if not buckets.exists(bucket):
            return None
        return observe(buckets, AdminClient(connection), bucket, settings)


def _declared(values: Properties) -> Properties:
    return {key: values[key] for key in ROUTING_SETTINGS if values.get(key) is not None}


def _resets(state: Properties) -> Properties:
    return {key: value for key, value in ROUTING_DEFAULTS.items() if state.get(key)}


def _state(inputs: Properties) -> Properties:
    return {**inputs, _APPLIED_HOME: inputs.get("home")}


def _moved_home(bucket: str, current: str, declared: str) -> str:
    return (
        f"The home of bucket {bucket} is {current}, but the stack declares {declared}. `up` does "
        "not move the home, because that could undo a failover. To keep the current home, change "
        "`home` in the stack. To move it, wait until the regions have caught up, and run "
        f"`rucket geo bucket {bucket} --home {declared}`. Then run `up` again."
    )
