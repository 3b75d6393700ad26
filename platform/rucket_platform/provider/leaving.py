"""Removes a node from a running cluster, draining its data to the remaining nodes first."""

from __future__ import annotations

from typing import TYPE_CHECKING, Any

from rucket_platform.clients.admin import AdminClient, SafetyCheck
from rucket_platform.clients.connection import Connection
from rucket_platform.clients.health import answering
from rucket_platform.errors import AdminApiError, ResourceRefused, ServerUnreachable, WaitTimeout
from rucket_platform.provider.engine_messages import tell
from rucket_platform.provider.engine_operation import is_destroying
from rucket_platform.provider.region_leaving import is_given_up
from rucket_platform.settings_file.cluster_section import member_addresses
from rucket_platform.settings_file.server_config import client_url
from rucket_platform.substrates.certificate_files import read_certificate
from rucket_platform.substrates.node_files import NodeFiles
from rucket_platform.substrates.obstacles import Obstacle, wait_until_clear
from rucket_platform.wait import wait_until

if TYPE_CHECKING:
    from collections.abc import Callable, Mapping
    from pathlib import Path

LEAVE_TIMEOUT_S = 60 * 60.0
"""The maximum wait for a drain. After a timeout, the next `up` continues waiting."""
_SAFETY_TIMEOUT_S = 60.0


def leave_cluster(directory: Path, is_dead: Callable[[], bool]) -> None:
    """Drain the local node in `directory`, and wait until the drain is complete.

    Returns immediately if the node is standalone or the whole region is being removed.

    Raises:
        ResourceRefused: The drain timed out.
    """
    others = {
        file.parent.name: NodeFiles(file.parent).read_settings()
        for file in sorted(directory.parent.glob("*/rucket.toml"))
        if file.parent != directory
    }
    endpoints = {
        name: client_url(settings["server"]["bind"], settings["server"])
        for name, settings in others.items()
        if "server" in settings
    }
    own = NodeFiles(directory).read_settings()
    certificate = read_certificate(directory)
    authority = None if certificate is None else certificate.authority
    is_lost = is_given_up(directory.parent.name)
    leave_cluster_peers(directory.name, own, others, endpoints, is_dead, authority, is_lost=is_lost)


def leave_cluster_peers(
    name: str,
    own: Mapping[str, Any],
    others: Mapping[str, Mapping[str, Any]],
    endpoints: Mapping[str, str],
    is_dead: Callable[[], bool],
    authority: str | None = None,
    *,
    is_lost: bool = False,
) -> None:
    """Like `leave_cluster`, for a node on any substrate.

    Args:
        others: The settings of the region's other nodes, by name.
        endpoints: The endpoints of those nodes, by name.
        is_dead: Returns whether the node is down and cannot be drained.
        authority: The CA certificate of the other nodes, or None for the public CAs.
        is_lost: Whether the operator has accepted the loss of any data that only this node holds.

    Raises:
        ResourceRefused: The drain timed out.
    """
    going_on = {
        other: settings
        for other, settings in others.items()
        if (members := member_addresses(settings)) and name not in members
    }
    if not going_on or not member_addresses(own) or is_destroying():
        return
    one = next(iter(going_on.values()))
    region = Connection(
        answering([endpoints[other] for other in going_on]),
        one["server"]["region"],
        one["auth"]["access_key"],
        one["auth"]["secret_key"],
        authority=authority,
    )
    client = AdminClient(region)
    cannot_drain = is_dead()
    if cannot_drain and not is_lost:
        _wait_until_expendable(client, name)
    client.remove_node(name, is_lost=cannot_drain)
    tell(f"draining node {name} before removing it from its region")
    try:
        wait_until(
            lambda: name not in client.node_names(),
            timeout_s=LEAVE_TIMEOUT_S,
            what=f"{name} to be drained",
        )
    except WaitTimeout as error:
        raise ResourceRefused(
            f"node {name} is still leaving its region and must keep running until it is drained. "
            "Run `up` again. `rucket cluster rebalance` shows the progress."
        ) from error
    if not is_lost:
        _wait_until_expendable(client, name)


def _wait_until_expendable(client: AdminClient, name: str) -> None:
    """Wait until the node passes the `safe-to-destroy` check.

    Returns immediately if the server does not support that check.
    """

    def find() -> Obstacle | None:
        try:
            reasons = client.run_check(SafetyCheck.DESTROY, [name])
            if not reasons:
                return None
            missing = sum(backlog.missing_blobs for backlog in client.backlogs().values())
        except (AdminApiError, ServerUnreachable) as error:
            return Obstacle(f"The check failed: {error}.")
        return Obstacle(" ".join(reasons), missing or None)

    wait_until_clear(
        find,
        title=f"Waiting to remove node {name}",
        wait_timeout_s=_SAFETY_TIMEOUT_S,
        refuse=lambda reason: ResourceRefused(
            f"The data of node {name} was not deleted, because the cluster still needs it. "
            f"{reason} If the node is down, declare it again and run `up`, so that it can be "
            "drained."
        ),
    )
