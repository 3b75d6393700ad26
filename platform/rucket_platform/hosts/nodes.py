"""Runs nodes as systemd services on hosts."""

from __future__ import annotations

import hashlib
from dataclasses import dataclass, replace
from typing import TYPE_CHECKING

from rucket_platform.errors import HostUnreachable, SubstrateError
from rucket_platform.hosts.agent import messages
from rucket_platform.hosts.agent.server import health_url
from rucket_platform.hosts.connection import call
from rucket_platform.hosts.node_requirements import directories_of, has_low_ports
from rucket_platform.hosts.peers import HostPeers
from rucket_platform.hosts.restart_lock import RestartLock
from rucket_platform.hosts.unit import render_unit
from rucket_platform.settings_file.server_config import join_address, render
from rucket_platform.substrates.disk_changes import change_disks, finish_disk_change
from rucket_platform.substrates.node_files import digest
from rucket_platform.substrates.rolling_restarts import (
    ensure_rolling,
    wait_to_stop,
    with_time_to_join,
)
from rucket_platform.substrates.substrate import ConfigStatus, NodeStatus, Observation

if TYPE_CHECKING:
    from collections.abc import Callable, Mapping, Sequence

    from rucket_platform.substrates.certificate_files import Certificate
    from rucket_platform.substrates.substrate import NodePlan
    from rucket_platform.topology import Host


@dataclass(frozen=True, slots=True)
class HostPlan:
    """The desired state of a node on a host.

    Attributes:
        stack: The stack that owns the node.
        node: The node's plan. Its `directory` is the settings directory on the host.
        release: The release to run.
        hosts: Maps the name of each node in the region, including this one, to its host.
        root_disk_paths: The devices that the stack file allows to be on the root disk.
    """

    stack: str
    node: NodePlan
    release: str
    hosts: Mapping[str, Host]
    root_disk_paths: tuple[str, ...] = ()

    @property
    def host(self) -> Host:
        """The host that runs this node."""
        return self.hosts[self.node.name]

    @property
    def health(self) -> str:
        """The URL of the readiness check, as seen from the host itself."""
        settings, has_tls = self.node.settings, self.node.certificate is not None
        return health_url(join_address(settings.bind, settings.port), has_tls=has_tls)

    @property
    def directories(self) -> list[messages.Directory]:
        """The directories that the node writes to, beginning with its data directory."""
        settings = self.node.settings
        return directories_of(settings.data_dir, settings.sections, self.root_disk_paths)

    @property
    def devices(self) -> list[str]:
        """The paths of the node's additional blob devices."""
        return [one["path"] for one in self.directories if one["role"] == "blobs"]

    def unit(self, engine: str | None = None) -> str:
        """Render the systemd unit.

        `engine` is the container engine that provides Python, if any.
        """
        settings = self.node.settings
        return render_unit(
            settings.data_dir,
            engine,
            settings.sections,
            has_low_ports=has_low_ports(settings),
            stack_names=self.node.stack_names,
        )

    @property
    def digest(self) -> str:
        """A hash of the node's settings, unit and release."""
        # The engine is left out, because the unit file on the host already reflects it.
        texts = (render(self.node.settings), self.unit(), self.release)
        return hashlib.sha256("\0".join(texts).encode()).hexdigest()

    def owner(self, node: str | None = None) -> dict[str, str]:
        """Return the ownership record of this node, or of another node in the same region."""
        return {"stack": self.stack, "region": self.node.region, "node": node or self.node.name}


@dataclass(frozen=True, slots=True)
class HostObservation:
    """The observed state of a node on a host.

    Attributes:
        observation: The basic state that is reported for every node, wherever it runs.
        release: The current release, or None if there is none.
        used_bytes: The disk usage of the node's data, if it was requested.
    """

    observation: Observation
    release: str | None = None
    used_bytes: int = 0


class HostNodes:
    """Runs nodes on hosts. All methods are idempotent and can be retried after an interruption.

    Args:
        restarts: The restart lock, which is shared with any Kubernetes regions in the stack.
    """

    def __init__(self, restarts: RestartLock | None = None) -> None:
        self._restarts = restarts or RestartLock()

    def ensure(self, plan: HostPlan) -> HostObservation:
        """Ensure that the node is running as planned, restarting only if necessary.

        Raises:
            SubstrateError: The host is unreachable, the node's peers are unhealthy, or the node did
                not become ready with the new settings or certificate.
        """
        peers = self.peers(plan)
        if plan.node.certificate is not None:
            _install_certificate(plan, plan.node.certificate, peers)

        def run(node: NodePlan) -> None:
            step = replace(plan, node=node)
            ensure_rolling(
                node,
                lambda: self.observe(step).observation,
                lambda: self._restart(step, peers),
                peers,
            )

        disks = _HostDisks(self, plan, run)
        change_disks(plan.node, disks, peers)
        run(plan.node)
        finish_disk_change(plan.node, disks, peers)
        return self.observe(plan)

    def peers(self, plan: HostPlan) -> HostPeers:
        """Return a `HostPeers` for accessing the nodes in this node's region."""
        return HostPeers(plan.stack, plan.node.region, plan.hosts, self._restarts, plan.node.name)

    def observe(self, plan: HostPlan, *, with_size: bool = False) -> HostObservation:
        """Return the node's current state. Include its disk usage if `with_size` is true."""
        try:
            found = _observe(plan, with_size=with_size)
        except HostUnreachable:
            observation = Observation(NodeStatus.UNREACHABLE, ConfigStatus.AS_DECLARED, None)
            return HostObservation(observation)
        observation = Observation(_status(found), _config(plan, found), found["pid"])
        return HostObservation(observation, found["release"], found["used_bytes"])

    def remove(self, plan: HostPlan, *, delete_data: bool) -> None:
        """Stop the node. Its data and settings are kept unless `delete_data` is set.

        Raises:
            SubstrateError: The host is unreachable.
        """
        request: messages.RemoveRequest = {
            "owner": plan.owner(),
            "data_dir": plan.node.settings.data_dir,
            "devices": plan.devices,
            "delete_data": delete_data,
        }
        call(plan.host, messages.REMOVE, request)

    def _restart(self, plan: HostPlan, peers: HostPeers) -> None:
        settings = plan.node.settings
        found = _observe(plan)
        if not found["pid"]:
            plan = replace(plan, node=with_time_to_join(plan.node, peers))
        request: messages.ApplyRequest = {
            "owner": plan.owner(),
            "release": plan.release,
            "config": render(settings),
            "unit": plan.unit(found["engine"]),
            "digest": plan.digest,
            "directories": plan.directories,
            "has_low_ports": has_low_ports(settings),
            "has_tls": plan.node.certificate is not None,
            "health": plan.health,
            "timeout_s": plan.node.start_timeout_s,
        }
        try:
            call(plan.host, messages.APPLY, request)
        except SubstrateError:
            peers.halt_rolling_update()
            raise


class _HostDisks:
    """Implements `NodeDisks` for a node on a host."""

    def __init__(self, nodes: HostNodes, plan: HostPlan, run: Callable[[NodePlan], None]) -> None:
        self._nodes, self._plan, self._run = nodes, plan, run

    def is_running(self) -> bool:
        return _observe(self._plan)["pid"] is not None

    def stop(self) -> None:
        self._nodes.remove(self._plan, delete_data=False)

    def run(self, plan: NodePlan) -> None:
        self._run(plan)

    def contents(self, paths: Sequence[str]) -> dict[str, str]:
        return call(self._plan.host, messages.INSPECT_DISKS, self._request(paths))["contents"]

    def retire(self, paths: Sequence[str]) -> None:
        call(self._plan.host, messages.RETIRE_DISKS, self._request(paths))

    def erase(self, paths: Sequence[str], keep: Sequence[str]) -> None:
        request: messages.EraseDisksRequest = {**self._request(paths), "keep": list(keep)}
        call(self._plan.host, messages.ERASE_DISKS, request)

    def _request(self, paths: Sequence[str]) -> messages.DisksRequest:
        return {"owner": self._plan.owner(), "paths": list(paths)}


def _observe(plan: HostPlan, *, with_size: bool = False) -> messages.NodeState:
    request: messages.ObserveRequest = {
        "health": plan.health,
        "data_dir": plan.node.settings.data_dir,
        "devices": plan.devices,
        "with_size": with_size,
    }
    return call(plan.host, messages.OBSERVE, request)


def _install_certificate(plan: HostPlan, certificate: Certificate, peers: HostPeers) -> None:
    """Install the node's certificate.

    A certificate that is in use is replaced only when it would be safe to stop the node.
    """
    request: messages.InstallCertificateRequest = {
        "owner": plan.owner(),
        "certificate": certificate.certificate,
        "key": certificate.key,
        "has_turn": False,
        "digest": plan.digest,
        "timeout_s": plan.node.start_timeout_s,
    }
    if not call(plan.host, messages.INSTALL_CERTIFICATE, request)["needs_turn"]:
        return
    request["has_turn"] = True
    refusal = f"the certificate of node {plan.node.region}/{plan.node.name} was not replaced"
    with wait_to_stop(plan.node, peers, refusal):
        try:
            call(plan.host, messages.INSTALL_CERTIFICATE, request)
        except SubstrateError:
            peers.halt_rolling_update()
            raise


def _status(found: messages.NodeState) -> NodeStatus:
    if found["pid"] is not None:
        return NodeStatus.RUNNING if found["is_ready"] else NodeStatus.NOT_READY
    return NodeStatus.DEAD if found["has_data"] or found["config_digest"] else NodeStatus.ABSENT


def _config(plan: HostPlan, found: messages.NodeState) -> ConfigStatus:
    if found["config_digest"] is None or found["unit_digest"] is None:
        return ConfigStatus.MISSING
    declared = (
        digest(render(plan.node.settings)),
        digest(plan.unit(found["engine"])),
    )
    if (found["config_digest"], found["unit_digest"]) != declared or not found["is_enabled"]:
        return ConfigStatus.CHANGED_BY_HAND
    certificate = plan.node.certificate
    if certificate is not None and found["tls_digests"] != [
        digest(certificate.certificate),
        digest(certificate.key),
    ]:
        return ConfigStatus.CHANGED_BY_HAND
    if found["applied"] != plan.digest:
        return ConfigStatus.NOT_LOADED
    is_complete = found["release"] == plan.release and found["has_scripts"]
    return ConfigStatus.AS_DECLARED if is_complete else ConfigStatus.CHANGED_BY_HAND
