"""Removes a node from a running cluster, draining its data to the remaining nodes first."""

from __future__ import annotations

from typing import TYPE_CHECKING, Any

from rucket_platform.clients.admin import AdminClient, SafetyCheck
from rucket_platform.clients.connection import Connection
from rucket_platform.clients.health import first_ready_endpoint
from rucket_platform.errors import AdminApiError, ResourceRefused, ServerUnreachable
from rucket_platform.provider.engine.messages import report_progress
from rucket_platform.provider.engine.operation import is_destroying
from rucket_platform.provider.removal.region_removal import is_declared_lost
from rucket_platform.settings_file.cluster_section import member_addresses
from rucket_platform.settings_file.server_config import client_url
from rucket_platform.substrates.blockers import Blocker, wait_until_unblocked
from rucket_platform.substrates.certificate_files import read_certificate
from rucket_platform.substrates.node_files import NodeFiles
from rucket_platform.wait import poll

if TYPE_CHECKING:
    from collections.abc import Callable, Mapping
    from pathlib import Path

LEAVE_TIMEOUT_S = 60 * 60.0
"""How long to wait for a node to drain. After a timeout, the next `up` continues waiting."""
_SAFETY_TIMEOUT_S = 60.0


def decommission_local_node(directory: Path, is_dead: Callable[[], bool]) -> None:
    """Drain the local node in `directory`, and wait until the drain is complete.

    Returns immediately if the node is standalone or the whole region is being removed.

    Raises:
        ResourceRefused: The drain timed out.
    """
    peer_settings = {
        file.parent.name: NodeFiles(file.parent).read_settings()
        for file in sorted(directory.parent.glob("*/rucket.toml"))
        if file.parent != directory
    }
    endpoints = {
        name: client_url(settings["server"]["bind"], settings["server"])
        for name, settings in peer_settings.items()
        if "server" in settings
    }
    node_settings = NodeFiles(directory).read_settings()
    certificate = read_certificate(directory)
    ca_pem = None if certificate is None else certificate.authority
    is_lost = is_declared_lost(directory.parent.name)
    decommission_node(
        directory.name, node_settings, peer_settings, endpoints, is_dead, ca_pem, is_lost=is_lost
    )


def decommission_node(
    name: str,
    node_settings: Mapping[str, Any],
    peer_settings: Mapping[str, Mapping[str, Any]],
    endpoints: Mapping[str, str],
    is_dead: Callable[[], bool],
    ca_pem: str | None = None,
    *,
    is_lost: bool = False,
) -> None:
    """Like `decommission_local_node`, but the node does not have to run on this machine.

    Args:
        peer_settings: The settings of the region's other nodes, by name.
        endpoints: The endpoints of those nodes, by name.
        is_dead: Returns whether the node is down and cannot be drained.
        ca_pem: The CA certificate of the other nodes, or None for the public CAs.
        is_lost: Whether the operator has accepted the loss of any data that only this node holds.

    Raises:
        ResourceRefused: The drain timed out.
    """
    remaining = {
        other: settings
        for other, settings in peer_settings.items()
        if (members := member_addresses(settings)) and name not in members
    }
    if not remaining or not member_addresses(node_settings) or is_destroying():
        return
    first = next(iter(remaining.values()))
    region = Connection(
        first_ready_endpoint([endpoints[other] for other in remaining]),
        first["server"]["region"],
        first["auth"]["access_key"],
        first["auth"]["secret_key"],
        authority=ca_pem,
    )
    client = AdminClient(region)
    cannot_drain = is_dead()
    if cannot_drain and not is_lost:
        _wait_until_safe_to_destroy(client, name)
    client.remove_node(name, is_lost=cannot_drain)
    report_progress(f"draining node {name} before removing it from its region")
    if not poll(lambda: name not in client.node_names(), timeout_s=LEAVE_TIMEOUT_S):
        raise ResourceRefused(
            f"node {name} is still leaving its region and must keep running until it is drained. "
            "Run `up` again. `rucket cluster rebalance` shows the progress."
        )
    if not is_lost:
        _wait_until_safe_to_destroy(client, name)


def _wait_until_safe_to_destroy(client: AdminClient, name: str) -> None:
    """Wait until the node passes the `safe-to-destroy` check."""

    def find_blocker() -> Blocker | None:
        try:
            reasons = client.run_check(SafetyCheck.DESTROY, [name])
            if not reasons:
                return None
            missing = sum(backlog.missing_blobs for backlog in client.backlogs().values())
        except (AdminApiError, ServerUnreachable) as error:
            return Blocker(f"The check failed: {error}.")
        return Blocker(" ".join(reasons), missing or None)

    wait_until_unblocked(
        find_blocker,
        title=f"Waiting to remove node {name}",
        wait_timeout_s=_SAFETY_TIMEOUT_S,
        refuse=lambda reason: ResourceRefused(
            f"The data of node {name} was not deleted, because the cluster still needs it. "
            f"{reason} If the node is down, add it back to the stack file and run `up`, so that "
            "it can be drained."
        ),
    )
