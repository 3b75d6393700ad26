"""`rucket:platform:HostNode`: a server on a host that is managed over SSH.

`change_classes.py` lists the inputs that restart the node. Only a change of region or name replaces
the node. If the host is off, an update leaves the old inputs in the state, so that a later `up`
applies the change.
"""

from __future__ import annotations

import logging
from dataclasses import replace
from pathlib import Path
from typing import TYPE_CHECKING, Any

from rucket_platform.clients.health import Health, probe
from rucket_platform.errors import HostOff, HostUnreachable, ResourceRefused, SubstrateError
from rucket_platform.hosts.agent import messages
from rucket_platform.hosts.connection import call
from rucket_platform.hosts.nodes import HostNodes, HostObservation, HostPlan
from rucket_platform.hosts.peers import LOST_HOSTS, replacement_advice
from rucket_platform.invocation import command
from rucket_platform.provider.host_properties import host_of, lost_hosts
from rucket_platform.provider.properties import UNKNOWN, Properties, is_unknown
from rucket_platform.provider.regions.node import (
    CERTIFICATE,
    scheme_of,
    sections_of,
    wait_until_joined,
    with_history,
)
from rucket_platform.provider.removal.node_removal import decommission_node
from rucket_platform.provider.removal.region_removal import is_declared_lost
from rucket_platform.provider.resource_kind import Effect, ReadResult, ResourceKind, changed
from rucket_platform.settings_file.geo_section import GEO
from rucket_platform.settings_file.server_config import ServerSettings, client_url, join_address
from rucket_platform.substrates.certificate_files import certificate_of
from rucket_platform.substrates.substrate import ConfigStatus, NodePlan, NodeStatus
from rucket_platform.topology import SECRET_SETTINGS, DataRemoval
from rucket_platform.topology.change_classes import ChangeClass, node_properties

if TYPE_CHECKING:
    from collections.abc import Callable, Mapping

_REPLACING = ("region", "node")
_RESTARTING = node_properties(ChangeClass.ROLLING, without=("image", "command"))
_IN_PLACE = node_properties(ChangeClass.IN_PLACE, without=())
_DESIRED = {"status": NodeStatus.RUNNING.value, "config": ConfigStatus.AS_DECLARED.value}
_CONNECTION_TIMEOUT_S = 2.0

_logger = logging.getLogger(__name__)


class HostNodeKind(ResourceKind):
    """Manages a node on a host. The input `hosts` maps every node of the region to its host."""

    token = "rucket:platform:HostNode"
    secrets = frozenset({"secret_access_key", "certificate_key", *SECRET_SETTINGS})
    inputs: Mapping[str, bool] = {
        **dict.fromkeys(("stack", *_REPLACING, *_RESTARTING, *_IN_PLACE), True),
        "sections": False,
        "owner": False,
        "root_disk_paths": False,
        "instance_id": False,
        "stack_names": False,
        **dict.fromkeys(CERTIFICATE, False),
    }
    desired: Mapping[str, str] = _DESIRED

    def __init__(
        self, nodes: HostNodes, may_start_empty: Callable[[str], bool] = is_declared_lost
    ) -> None:
        self._nodes, self._may_start_empty = nodes, may_start_empty

    def diff(self, state: Properties, inputs: Properties) -> dict[str, Effect]:
        """Compare the inputs with the recorded or refreshed state."""
        keys = (*_RESTARTING, *_IN_PLACE, *CERTIFICATE, *_DESIRED, "instance_id")
        in_place = changed(keys, state, inputs)
        replacing = changed(_REPLACING, state, inputs)
        return dict.fromkeys(in_place, Effect.UPDATE) | dict.fromkeys(replacing, Effect.REPLACE)

    def preview(self, state: Properties, inputs: Properties) -> Properties:
        """Predict the state. The process ID is unknown if a restart is needed."""
        restarts = not state or bool(changed((*_RESTARTING, *_DESIRED), state, inputs))
        pid = UNKNOWN if restarts else state["pid"]
        return {**inputs, **_addresses(inputs), "pid": pid, "version": inputs["release"]}

    def create(self, inputs: Properties) -> tuple[str, Properties]:
        """Start the node, or adopt a node that is already running as declared."""
        return f"{inputs['stack']}/{inputs['region']}/{inputs['node']}", self._ensure({}, inputs)

    def update(self, resource_id: str, state: Properties, inputs: Properties) -> Properties:
        """Restart the node to apply new inputs or to repair it."""
        del resource_id
        plan = host_plan(inputs)
        peers = self._nodes.peers(plan)
        try:
            peers.settings(plan.node.name)
        except HostOff as error:
            problem = f"{error}. {replacement_advice(plan.host)}"
            is_pending = bool(changed((*_RESTARTING, *CERTIFICATE), state, inputs))
            is_moved = state["hosts"][plan.node.name] != inputs["hosts"][plan.node.name]
            is_replaced = state.get("instance_id") not in (None, inputs.get("instance_id"))
            if is_moved or is_replaced or (is_pending and not peers.ready(list(plan.hosts))):
                raise ResourceRefused(problem) from error
            _logger.warning("Node %s was skipped: %s", plan.node.name, problem)
            return {**state, "data": inputs["data"], "status": NodeStatus.UNREACHABLE.value}
        return self._ensure(state, inputs)

    def read(self, resource_id: str, state: Properties, inputs: Properties) -> ReadResult | None:
        """Check whether the node is running as declared."""
        if not state:
            raise ResourceRefused(
                f"{resource_id} can't be imported. Declare the node and its host in the stack "
                "file instead."
            )
        observed = self._nodes.observe(host_plan(state))
        if observed.observation.status is NodeStatus.ABSENT:
            return None
        return ReadResult(_state(state, observed), inputs)

    def delete(self, resource_id: str, state: Properties) -> None:
        """Drain and stop the node, then keep or delete its data as declared."""
        del resource_id
        plan = host_plan(state)
        is_lost = plan.host.name in lost_hosts()
        self._decommission(plan, is_lost=is_lost)
        if is_lost:
            return
        try:
            self._nodes.remove(plan, delete_data=state["data"] == DataRemoval.DELETE)
        except HostUnreachable as error:
            raise ResourceRefused(
                f"{error}. If the host is permanently lost, run: {LOST_HOSTS}={plan.host.name} "
                f"{command('up')}"
            ) from error

    def _decommission(self, plan: HostPlan, *, is_lost: bool) -> None:
        settings = {}
        for name, host in plan.hosts.items():
            try:
                settings[name] = call(
                    host, messages.SETTINGS, messages.OwnerRequest(owner=plan.owner(name))
                )["settings"]
            except SubstrateError:
                settings[name] = {}
        name, port = plan.node.name, plan.node.settings.port
        node_settings = settings.pop(name)
        if is_lost and not node_settings:
            node_settings = dict(plan.node.settings.sections)
        endpoints = {
            other: client_url(
                join_address(plan.hosts[other].address, _port(found, port)), found.get("server", {})
            )
            for other, found in settings.items()
        }

        def is_dead() -> bool:
            return is_lost or self._nodes.observe(plan).observation.pid is None

        certificate = plan.node.certificate
        ca_pem = None if certificate is None else certificate.authority
        accepts_data_loss = is_lost or is_declared_lost(plan.node.region)
        decommission_node(
            name, node_settings, settings, endpoints, is_dead, ca_pem, is_lost=accepts_data_loss
        )

    def _ensure(self, state: Properties, inputs: Properties) -> Properties:
        plan = host_plan(inputs)
        plan = replace(plan, node=with_history(plan.node, state, inputs, self._may_start_empty))
        observed = self._nodes.ensure(plan)
        if plan.node.settings.sections.get(GEO):
            endpoint = _addresses(inputs)["endpoint"]
            if probe(endpoint, timeout_s=_CONNECTION_TIMEOUT_S) is not Health.UNREACHABLE:
                wait_until_joined(inputs, endpoint)
        return _state(inputs, observed)


def host_plan(inputs: Mapping[str, Any]) -> HostPlan:
    """Build a node's plan from inputs or from recorded state."""
    directory = Path("/etc/rucket")
    return HostPlan(
        stack=inputs["stack"],
        node=NodePlan(
            region=inputs["region"],
            name=inputs["node"],
            directory=directory,
            command=("/opt/rucket/current/bin/rucket",),
            settings=ServerSettings(
                bind=inputs["bind"],
                port=int(inputs["port"]),
                metrics_port=int(inputs["metrics_port"]),
                s3_region=inputs["s3_region"],
                data_dir=inputs["data_dir"],
                access_key_id=inputs["access_key_id"],
                secret_access_key=inputs["secret_access_key"],
                sections=sections_of(inputs, directory),
            ),
            start_timeout_s=float(inputs["start_timeout_s"]),
            certificate=certificate_of(inputs),
            stack_names=inputs.get("stack_names"),
        ),
        release=inputs["release"],
        hosts={name: host_of(host) for name, host in inputs["hosts"].items()},
        root_disk_paths=tuple(inputs.get("root_disk_paths") or ()),
    )


def _port(settings: Mapping[str, Any], default: int) -> int:
    return int(str(settings.get("server", {}).get("bind", default)).rpartition(":")[2])


def _state(inputs: Properties, found: HostObservation) -> Properties:
    return {
        **inputs,
        **_addresses(inputs),
        "status": found.observation.status.value,
        "config": found.observation.config.value,
        "pid": found.observation.pid,
        "version": found.release,
    }


def _addresses(inputs: Mapping[str, Any]) -> Properties:
    properties = inputs["hosts"][inputs["node"]]
    if is_unknown(properties):
        return dict.fromkeys(("endpoint", "metrics"), UNKNOWN)
    host = host_of(properties)
    sections = inputs.get("sections")
    section = sections.get("metrics") if isinstance(sections, dict) else None
    bind = section.get("bind") if isinstance(section, dict) else None
    address = host.internal_address if bind in (None, UNKNOWN, "0.0.0.0", "::") else str(bind)
    metrics = join_address(address, int(inputs["metrics_port"]))
    return {
        "endpoint": f"{scheme_of(inputs)}://{join_address(host.address, int(inputs['port']))}",
        "metrics": f"http://{metrics}/metrics",
    }
