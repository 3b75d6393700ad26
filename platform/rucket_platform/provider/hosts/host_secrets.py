"""`rucket:platform:HostSecrets`: root credentials and the secret shared by nodes or regions.

The secrets are stored in the stack's encrypted state and in the nodes' settings on the hosts. If a
stack is destroyed but its data is kept, the next deployment recovers the secrets from the hosts.
Nothing is stored on the deploying machine, so any operator can run `up`.

For a region, the resource also refuses to move nodes or to replace too many at once, because
acknowledged writes would be lost if empty nodes formed a majority. For a deployment, the resource
waits for a removed region to hand over its data before any node is reconfigured.
"""

from __future__ import annotations

import secrets
from typing import TYPE_CHECKING, Any

from rucket_platform.errors import ResourceRefused, SubstrateError
from rucket_platform.hosts.agent import messages
from rucket_platform.hosts.connection import call
from rucket_platform.hosts.peers import LOST_HOSTS
from rucket_platform.invocation import command
from rucket_platform.provider.host_properties import host_of, lost_hosts
from rucket_platform.provider.properties import UNKNOWN, Properties, is_unknown
from rucket_platform.provider.regions.credentials import (
    REPLACED_PAIR,
    declared_pair,
    generated_pair,
    given_pair,
    replaced_pair,
    replacement_of,
    rotated_keys,
)
from rucket_platform.provider.removal.region_removal import (
    RemovedRegion,
    decommission_region,
    is_declared_lost,
    lost_regions,
)
from rucket_platform.provider.removal.region_removal_hosts import RemovedHostRegion, s3_regions
from rucket_platform.provider.removal.region_removal_pods import (
    RemovedKubernetesRegion,
    recorded_release,
)
from rucket_platform.provider.removal.replication_shutdown import REGIONS
from rucket_platform.provider.resource_kind import Effect, ReadResult, ResourceKind, changed
from rucket_platform.settings_file.cluster_section import CLUSTER, member_addresses
from rucket_platform.settings_file.geo_section import GEO
from rucket_platform.topology import MEMBER_COUNT_MIN

if TYPE_CHECKING:
    from collections.abc import Mapping

    from rucket_platform.substrates.helm_releases import HelmReleases

_SECRET_BYTES = 32
_GIVEN = ("given_access_key_id", "given_secret_access_key")
_SHARED = ("shared_access_key_id", "shared_secret_access_key")
_PERSISTED_KEYS = ("access_key_id", "secret_access_key", "secret")


class HostSecretsKind(ResourceKind):
    """Manages the secrets shared by the nodes of a region or by the regions of a deployment.

    `section` selects the scope, `cluster` or `geo`. Each element of `nodes` has `host`, `region`
    and `node`. With `geo`, the input `pods` gives the location of each Kubernetes region, as in
    `ReplicationKind`.
    """

    token = "rucket:platform:HostSecrets"
    secrets = frozenset(
        {_GIVEN[1], _SHARED[1], "secret_access_key", "secret", "sealing_key", REPLACED_PAIR}
    )
    inputs: Mapping[str, bool] = {
        **dict.fromkeys(("stack", "section", "nodes"), True),
        **dict.fromkeys((*_GIVEN, *_SHARED, "pods", REGIONS, REPLACED_PAIR), False),
    }

    def __init__(self, releases: HelmReleases) -> None:
        self._releases = releases

    def diff(self, state: Properties, inputs: Properties) -> dict[str, Effect]:
        """Update all changed properties in place."""
        keys = changed(("nodes", "pods", *_GIVEN), state, inputs)
        return dict.fromkeys((*keys, *rotated_keys(state, inputs)), Effect.UPDATE)

    def preview(self, state: Properties, inputs: Properties) -> Properties:
        """Predict the state. A secret is unknown until it has been loaded or generated."""
        _require_enough_members(_names(state), inputs)
        _require_same_hosts(state, inputs)
        unknown = dict.fromkeys(_PERSISTED_KEYS, UNKNOWN)
        return {**unknown, **state, **inputs, **declared_pair(state, inputs)}

    def create(self, inputs: Properties) -> tuple[str, Properties]:
        """Take the secrets from the inputs, the hosts or other regions, or else generate them."""
        responses = _fetch_settings(inputs)
        found = [response["settings"] for response in responses if response["settings"]]
        before = {name for settings in found for name in _members(settings)}
        _require_enough_members(before if inputs["section"] == CLUSTER else set(), inputs)
        shared = [inputs.get(key) for key in _SHARED]
        values = {**generated_pair(), "secret": secrets.token_hex(_SECRET_BYTES)}
        if None not in shared and not is_unknown(shared):
            values |= dict(zip(_PERSISTED_KEYS[:2], map(str, shared), strict=True))
        for settings in found[:1]:
            values["access_key_id"] = settings["auth"]["access_key"]
            values["secret_access_key"] = settings["auth"]["secret_key"]
            is_shared = inputs["section"] == GEO
            values |= (replaced_pair if is_shared else replacement_of)(values, inputs)
        known = [one[inputs["section"]]["secret"] for one in found if one.get(inputs["section"])]
        if known:
            values["secret"] = known[0]
        sealing_key = _sealing_key(responses, inputs)
        resource_id = f"{inputs['stack']}/{inputs['section']}"
        return resource_id, {**inputs, **values, **given_pair(inputs), "sealing_key": sealing_key}

    def read(self, resource_id: str, state: Properties, inputs: Properties) -> ReadResult | None:
        """Return the recorded state, which is authoritative."""
        if not state:
            raise ResourceRefused(
                f"{resource_id} can't be imported. No import is needed, because `up` reads "
                "existing secrets from the hosts."
            )
        # Enabling replication adds these inputs without an update.
        return ReadResult(state | {key: inputs[key] for key in _SHARED if key in inputs}, inputs)

    def update(self, resource_id: str, state: Properties, inputs: Properties) -> Properties:
        """Keep the secrets unless the inputs specify different credentials."""
        del resource_id
        _require_enough_members(_names(state), inputs)
        _require_same_hosts(state, inputs)
        _wait_for_leaving_regions(state, inputs, self._releases)
        sealing_key = state.get("sealing_key")
        if len(_names(state)) == 1 and len(_names(inputs)) > 1 and inputs["section"] == CLUSTER:
            sealing_key = _sealing_key(_fetch_settings(inputs), inputs)
        persisted = {key: state[key] for key in (*_PERSISTED_KEYS, REPLACED_PAIR) if key in state}
        return {**inputs, **persisted, **declared_pair(state, inputs), "sealing_key": sealing_key}

    def replicating_regions(self, state: Properties) -> set[str]:
        """Return the regions on hosts and in Kubernetes, if the resource is shared by regions."""
        return {*_names(state), *(state.get("pods") or ())} if state["section"] == GEO else set()

    def delete(self, resource_id: str, state: Properties) -> None:
        """Do nothing, because the nodes keep or delete the secrets along with their data."""


def _names(values: Properties) -> set[str]:
    """Return the node names of a region, or the region names of a deployment."""
    key = "node" if values.get("section") == CLUSTER else "region"
    return {node[key] for node in values.get("nodes", ())}


def _require_enough_members(before: set[str], inputs: Properties) -> None:
    after = _names(inputs)
    if inputs["section"] == GEO:
        return  # Removed regions hand over their data instead.
    grows = len(before) == 1 and before <= after
    is_replaced = is_declared_lost(inputs["nodes"][0]["region"]) and not before & after
    if is_replaced or grows:
        return
    if before and before != after and len(before & after) < MEMBER_COUNT_MIN:
        raise ResourceRefused(
            "this change replaces too many nodes at once. Add the new nodes and run `up` before "
            "you remove the old nodes. Each step must keep at least three existing nodes. A "
            "single-server region must keep its original node while it grows. The current nodes "
            f"are {', '.join(sorted(before))}. To delete all data and start again instead, "
            "restore the previous node list, set `data: delete`, and run `up` and then `down`."
        )


def _wait_for_leaving_regions(
    state: Properties, inputs: Properties, releases: HelmReleases
) -> None:
    """Wait until removed regions have handed over their data.

    This wait runs before any node is reconfigured, because all nodes depend on this resource. The
    nodes therefore still accept replication traffic from those regions.
    """
    if inputs["section"] != GEO:
        return
    pods, remaining_pods = (values.get("pods") or {} for values in (state, inputs))
    leaving: list[RemovedRegion] = []
    for region in sorted(_names(state) - _names(inputs) - lost_regions()):
        nodes = [node for node in state["nodes"] if node["region"] == region]
        leaving.append(RemovedHostRegion(nodes, inputs["stack"]))
    leaving += [
        RemovedKubernetesRegion(recorded_release(region, pods[region]), releases)
        for region in sorted(pods.keys() - remaining_pods.keys() - lost_regions())
    ]
    if not leaving:
        return
    # Ignore newly added regions, which are backfilled later.
    remaining = {
        str(location["s3_region"]) for name, location in remaining_pods.items() if name in pods
    }
    remaining_nodes = [node for node in inputs["nodes"] if node["region"] in _names(state)]
    if remaining_nodes or not remaining:
        remaining |= s3_regions(remaining_nodes, inputs["stack"])
    for removed in leaving:
        decommission_region(removed, frozenset(remaining))


def _require_same_hosts(state: Properties, inputs: Properties) -> None:
    """Refuse to move a node to another host, because its data would stay behind."""
    before = {node["node"]: node["host"]["name"] for node in state.get("nodes", ())}
    for node in inputs["nodes"] if inputs["section"] == CLUSTER else ():
        name, after = node["node"], node["host"]["name"]
        host = before.get(name, after)
        if host != after and host not in lost_hosts():
            raise ResourceRefused(
                f"node {name} has its data on host {host}, so it cannot move to host {after}. Add "
                f"a new node on host {after}, run `up`, and then remove the old node. If the old "
                "host is permanently lost, rebuild the node from the rest of the cluster by "
                f"running: {LOST_HOSTS}={host} {command('up')}"
            )


def _fetch_settings(inputs: Properties) -> list[messages.NodeSettings]:
    """Read the settings of all hosts.

    Every host must respond, because any host may store the secrets.
    """
    responses = []
    for node in inputs["nodes"]:
        owner = {"stack": inputs["stack"], "region": node["region"], "node": node["node"]}
        try:
            responses.append(
                call(host_of(node["host"]), messages.SETTINGS, messages.OwnerRequest(owner=owner))
            )
        except SubstrateError as error:
            raise ResourceRefused(str(error)) from error
    return responses


def _members(settings: Mapping[str, Any]) -> set[str]:
    return set(member_addresses(settings))


def _sealing_key(responses: list[messages.NodeSettings], inputs: Properties) -> str | None:
    """Return the sealing key of a formerly standalone node, for the whole cluster to use."""
    if inputs["section"] != CLUSTER or len(_names(inputs)) == 1:
        return None
    for response in responses:
        settings = response["settings"]
        configured = settings.get("auth", {}).get("sealing_key")
        if configured is not None:
            return str(configured)
        if settings and not _members(settings) and response["sealing_key"] is not None:
            return str(response["sealing_key"])
    return None
