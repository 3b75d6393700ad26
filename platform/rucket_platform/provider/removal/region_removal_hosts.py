"""Implements `RemovedRegion` for a region on hosts."""

from __future__ import annotations

from concurrent.futures import ThreadPoolExecutor
from typing import TYPE_CHECKING, Any

from rucket_platform.clients.admin import AdminClient, DataCheck, GeoStatus, PeerComparison
from rucket_platform.clients.connection import Connection
from rucket_platform.errors import ResourceRefused, SubstrateError
from rucket_platform.hosts.agent import messages
from rucket_platform.hosts.connection import call
from rucket_platform.hosts.peers import HostTransport
from rucket_platform.provider.host_properties import host_of
from rucket_platform.settings_file.geo_section import GEO

if TYPE_CHECKING:
    from collections.abc import Callable, Mapping, Sequence

    from rucket_platform.provider.properties import Properties
    from rucket_platform.topology import Host

_RESTART_TIMEOUT_S = 180.0


class RemovedHostRegion:
    """Accesses a region over SSH, since the servers' ports may not be directly reachable.

    Args:
        nodes: The `host`, `region` and `node` of each node in the region.
        stack: The stack that owns the nodes.
    """

    def __init__(self, nodes: Sequence[Properties], stack: str) -> None:
        self._nodes, self._stack = nodes, stack

    @property
    def name(self) -> str:
        """The region's name in the stack file."""
        return str(self._nodes[0]["region"])

    def geo_status(self) -> GeoStatus | None:
        """Return the replication status, or None if the region never ran or does not replicate.

        Raises:
            SubstrateError: No node is ready.
            ServerUnreachable: The selected node stopped responding.
        """
        client = self._connect()
        return None if client is None else client.geo_status()

    def compare(
        self, stall_timeout_s: float, on_progress: Callable[[Sequence[DataCheck]], None]
    ) -> dict[str, PeerComparison]:
        """Compare the region with its peers, and return the results by S3 region name."""
        client = self._connect()
        if client is None:
            return {}
        return client.compare_regions(stall_timeout_s=stall_timeout_s, on_progress=on_progress)

    def _connect(self) -> AdminClient | None:
        found = _settings_of(self._nodes, self._stack)
        if all(response is not None and not response["settings"] for response in found):
            return None
        for node, response in zip(self._nodes, found, strict=True):
            if response is not None and response["is_ready"]:
                return self._admin(node, response["settings"])
        raise SubstrateError("none of the region's nodes is ready")

    def refuse_clients(self) -> None:
        """Restart the nodes on loopback, where clients cannot reach them.

        Raises:
            SubstrateError: A host is unreachable.
        """

        def hide(host: Host, owner: messages.Owner) -> messages.Empty:
            return call(
                host, messages.HIDE, messages.HideRequest(owner=owner, timeout_s=_RESTART_TIMEOUT_S)
            )

        hidden = _call_all_hosts(self._nodes, self._stack, hide)
        unresponsive = [
            node["node"]
            for node, response in zip(self._nodes, hidden, strict=True)
            if response is None
        ]
        if unresponsive:
            raise SubstrateError(f"node {', '.join(unresponsive)} can't be restarted")

    def _admin(self, node: Properties, settings: Mapping[str, Any]) -> AdminClient | None:
        if not settings.get(GEO):
            return None
        auth = settings["auth"]
        connection = Connection(
            f"http://{node['node']}",
            settings["server"]["region"],
            auth["access_key"],
            auth["secret_key"],
        )
        transport = HostTransport(host_of(node["host"]), _owner(node, self._stack))
        return AdminClient(connection, transport)


def s3_regions(nodes: Sequence[Properties], stack: str) -> frozenset[str]:
    """Return the S3 region names of the regions that `nodes` belong to.

    Raises:
        ResourceRefused: A region is unreachable or not deployed, so it cannot receive the
            removed region's data.
    """
    known = {}
    for node, response in zip(nodes, _settings_of(nodes, stack), strict=True):
        if response is not None and response["settings"]:
            known[node["region"]] = str(response["settings"]["server"]["region"])
    unresponsive = sorted({node["region"] for node in nodes} - known.keys())
    if unresponsive or not known:
        raise ResourceRefused(
            "a region was deleted from the stack file, but replication of its data cannot be "
            f"confirmed because {', '.join(unresponsive) or 'its peers'} cannot be reached. Add "
            "the region back to the stack file and run `up`. When all regions are running, "
            "remove the region again."
        )
    return frozenset(known.values())


def _settings_of(nodes: Sequence[Properties], stack: str) -> list[messages.NodeSettings | None]:
    return _call_all_hosts(
        nodes,
        stack,
        lambda host, owner: call(host, messages.SETTINGS, messages.OwnerRequest(owner=owner)),
    )


def _call_all_hosts[Response](
    nodes: Sequence[Properties],
    stack: str,
    send: Callable[[Host, messages.Owner], Response],
) -> list[Response | None]:
    """Send a request to all hosts concurrently. The result is None for each host that fails."""

    def request_one(node: Properties) -> Response | None:
        try:
            return send(host_of(node["host"]), _owner(node, stack))
        except SubstrateError:
            return None

    with ThreadPoolExecutor(max_workers=max(1, len(nodes))) as pool:
        return list(pool.map(request_one, nodes))


def _owner(node: Properties, stack: str) -> dict[str, str]:
    return {"stack": stack, "region": node["region"], "node": node["node"]}
