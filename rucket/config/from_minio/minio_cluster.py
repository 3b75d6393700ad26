"""Translates the URLs of a distributed MinIO deployment to the nodes of a cluster.

Every server gets the same URLs, and finds itself among them. A node's name and ports depend only
on its own URL, so that they stay the same when a pool is added. A node keeps its first name when
its URL changes (`stored_names`).

Source: ``NewEndpoint`` in ``cmd/endpoint.go`` and ``isLocalHost`` in ``cmd/net.go`` of MinIO.
"""

from __future__ import annotations

import hashlib
import ipaddress
import posixpath
import re
import socket
from contextlib import suppress
from dataclasses import dataclass
from pathlib import Path
from typing import TYPE_CHECKING, Final
from urllib.parse import unquote, urlsplit

from rucket.config.tables.cluster import NODE_COUNT_MAX, NODE_COUNT_MIN
from rucket.datadir.cluster_membership import stored_node_name
from rucket.datadir.data_directory import DataDirectory
from rucket.datadir.member_registry import MemberRegistry
from rucket.disk.os_disk import OsDisk
from rucket.model.encoding.bind_address import PeerAddress, parse_peer_address
from rucket.model.errors import ConfigurationError, OperatingError
from rucket.net.cluster.host_members import is_local_address, resolve
from rucket.store.blobs.devices.device_preparation import read_owner

if TYPE_CHECKING:
    from collections.abc import Collection, Mapping, Sequence

    from rucket.model.encoding.bind_address import BindAddress

_NAME_LENGTH_MAX: Final = 40
_USUAL_PORT: Final = 9000
_PORTS_PER_NODE: Final = 3
_PORT_BLOCK_COUNT: Final = 4000
_INTERNAL_PORTS: Final = range(19_000, 19_000 + _PORTS_PER_NODE * _PORT_BLOCK_COUNT)
"""These ports are below Linux's ephemeral range, so outgoing connections do not occupy them."""

_OTHER_FIRST_PORT: Final = 5000
"""The start of the internal ports for a node whose S3 port is itself in `_INTERNAL_PORTS`."""


@dataclass(frozen=True, slots=True)
class MinioNode:
    """One server of a distributed deployment.

    Attributes:
        address: the host and S3 port in the server's URLs.
        drives: the paths in the server's URLs, in their given order.
    """

    address: PeerAddress
    drives: tuple[Path, ...]

    @property
    def name(self) -> str:
        """The node's name in the cluster, such as ``minio1`` or ``minio1-9010``."""
        host, port, _ = self.address
        return _label(host if port == _USUAL_PORT else f"{host}-{port}")

    @property
    def cluster_port(self) -> int:
        """The first of the two ports for traffic between nodes, which is 19000 for S3 port 9000.

        Servers on one host often have consecutive S3 ports, so a fixed offset would not work.
        """
        port = self.address.port
        first = _OTHER_FIRST_PORT if port in _INTERNAL_PORTS else _INTERNAL_PORTS.start
        return first + _PORTS_PER_NODE * ((port - _USUAL_PORT) % _PORT_BLOCK_COUNT)

    @property
    def spare_port(self) -> int:
        """A port for the metrics that does not collide with other nodes on the same host."""
        return self.cluster_port + _PORTS_PER_NODE - 1


def parse_nodes(urls: Sequence[str], default_port: int) -> list[MinioNode]:
    """Groups the URLs of drives by server.

    Args:
        urls: the URLs, whose ranges have already been expanded.
        default_port: this server's S3 port. As in MinIO, it applies to URLs without a port.

    Raises:
        ConfigurationError: the URLs are invalid, or describe neither one server nor a cluster.
    """
    drives: dict[PeerAddress, list[Path]] = {}
    for url in urls:
        address, path = _parse_url(url, default_port)
        if url.partition(":")[0].lower() != urls[0].partition(":")[0].lower():
            raise ConfigurationError(
                f"{urls[0]} and {url} have different schemes. Use either http or https in all URLs"
            )
        if path in drives.setdefault(address, []):
            raise ConfigurationError(f"the drive {url} is listed twice. Remove one of the entries")
        drives[address].append(path)
    if len(drives) != 1 and not NODE_COUNT_MIN <= len(drives) <= NODE_COUNT_MAX:
        raise ConfigurationError(
            f"the URLs name {len(drives)} servers, but a Rucket cluster needs {NODE_COUNT_MIN} to "
            f"{NODE_COUNT_MAX}. Change the number of servers, or run a single server with local "
            "paths such as /data{1...4}"
        )
    return [MinioNode(address, tuple(paths)) for address, paths in drives.items()]


def _parse_url(url: str, default_port: int) -> tuple[PeerAddress, Path]:
    if "@" in url.partition("://")[2].partition("/")[0]:
        raise ConfigurationError(
            "the URL of a drive contains credentials. Remove them, and set MINIO_ROOT_USER and "
            "MINIO_ROOT_PASSWORD"
        )
    invalid = ConfigurationError(
        f"{url} is not a valid URL of a drive. Use the form http://HOST[:PORT]/PATH for all "
        "drives, or use only local paths"
    )
    try:
        parts = urlsplit(url)
        has_port = parts.port is not None
        address = parse_peer_address(parts.netloc if has_port else f"{parts.netloc}:{default_port}")
    except ValueError:
        raise invalid from None
    path = posixpath.normpath("/" + unquote(parts.path).lstrip("/"))
    if parts.scheme not in ("http", "https") or parts.query or parts.fragment or path == "/":
        raise invalid
    return address, Path(path)


def find_local_node(
    nodes: Sequence[MinioNode], bind: BindAddress, node_id: str, *, has_own_names: bool = False
) -> MinioNode:
    """Returns the node that this server is.

    As in MinIO, the node has this server's port and a host that resolves to a local address. If
    several nodes match, the listen address decides. The machine's host name is the last resort,
    because a pod's name may not resolve yet.

    Args:
        bind: the address on which this server listens for S3 requests.
        node_id: the configured `cluster.node_id`, which takes precedence if a URL has that name,
            unless the node with that name has moved to this server's address.
        has_own_names: whether the operator has named the nodes in `cluster.discover`.

    Raises:
        ConfigurationError: no node matches, or several do.
    """
    found = _nodes_at(nodes, bind)
    has_moved = len(found) == 1 and (has_own_names or _own_name(found[0], ()) == node_id)
    if not has_moved:
        found = [node for node in nodes if node.name == node_id] or found
    if len(found) != 1:
        raise ConfigurationError(
            f"cannot determine which of the URLs belong to this server, which listens on {bind}. "
            "Exactly one server in the URLs must have that port and a host that resolves to this "
            "machine. Correct the URLs or --address, or set cluster.node_id to one of "
            f"{', '.join(node.name for node in nodes)}"
        )
    return found[0]


def are_on_loopback(nodes: Sequence[MinioNode]) -> bool:
    """Returns whether every host resolves, and only to loopback addresses.

    The local host alone is no evidence, because discovery replaces its loopback address if another
    host is remote.
    """
    found = (resolve(host) for host in {node.address.host for node in nodes})
    return all(
        addresses and all(ipaddress.ip_address(each).is_loopback for each in addresses)
        for addresses in found
    )


def _nodes_at(nodes: Sequence[MinioNode], bind: BindAddress) -> list[MinioNode]:
    candidates = [node for node in nodes if node.address.port == bind.port]
    addresses = {node: resolve(node.address.host) for node in candidates}
    local = [node for node in candidates if any(map(is_local_address, addresses[node]))]
    found = [node for node in local if bind.host in addresses[node]] or local
    if len(found) == 1:
        return found
    host_name = socket.gethostname().partition(".")[0].lower()
    return [
        node
        for node in found or (each for each in candidates if not addresses[each])
        if node.address.host.partition(".")[0] == host_name
    ]


def _own_name(node: MinioNode, doubtful: Collection[str]) -> str:
    """Returns the name that a node's drives have recorded, or an empty string.

    Args:
        doubtful: the names that only the first drive can prove. A further drive with such a name
            may have been mounted on the wrong node, which the server then reports.
    """
    directory = DataDirectory(str(node.drives[0]), OsDisk())
    registry = MemberRegistry(directory.disk, directory.members)
    with suppress(OperatingError):  # The server reports an unreadable drive.
        if name := registry.read_own_name() or stored_node_name(directory, directory.disk):
            return name
        owners = (read_owner(directory.disk, str(each)) for each in node.drives[1:])
        names = {each.node_name for each in owners if each is not None}
        if len(names) == 1 and names.isdisjoint(doubtful):
            return names.pop()
    return ""


def stored_names(
    nodes: Sequence[MinioNode], local: MinioNode, node_id: str = ""
) -> dict[MinioNode, str]:
    """Returns the name of each node whose URL no longer gives that name.

    This node's name comes from its drives. The other names are guesses: the unknown URLs take the
    names that no URL has any more, in their order. `cluster.discover_names` corrects the guesses.
    """
    directory, known = DataDirectory(str(local.drives[0]), OsDisk()), set[str]()
    with suppress(OperatingError):  # The server reports an unreadable registry.
        known = set(MemberRegistry(directory.disk, directory.members).read())
    own = _own_name(local, {each.name for each in nodes} - {node_id})
    vacant = sorted(known - {each.name for each in nodes}, key=_natural_order)
    names = {each: each.name for each in nodes}
    names.update(zip((each for each in nodes if each.name not in known), vacant, strict=False))
    if own and (own in known or not known):
        names |= {each: names[local] for each in nodes if names[each] == own} | {local: own}
    return {node: name for node, name in names.items() if name != node.name}


def _natural_order(name: str) -> list[tuple[str, int]]:
    return [(text, int(digits or 0)) for text, digits in re.findall(r"(\D*)(\d*)", name)]


def discovery_source(
    nodes: Sequence[MinioNode],
    names: Mapping[MinioNode, str] | None = None,
    *,
    also_new: bool = False,
) -> str:
    """Returns the value of `cluster.discover` that finds the nodes.

    Args:
        names: the result of `stored_names`.
        also_new: also lists those nodes under the names of their URLs. An unknown URL may be a new
            node that takes the place of a lost node.
    """
    names = names or {}
    named = [(names.get(node, node.name), node) for node in nodes]
    named += [(each.name, each) for each in names if also_new and each.name not in names.values()]
    entries = (f"{name}={node.address._replace(port=node.cluster_port)}" for name, node in named)
    return f"hosts:{','.join(entries)}"


def location_of(node: MinioNode, nodes: Sequence[MinioNode]) -> str | None:
    """Returns a `cluster.location` if some of several hosts run more than one node."""
    host_count = len({each.address.host for each in nodes})
    return f"host={_label(node.address.host)}" if 1 < host_count < len(nodes) else None


def _label(text: str) -> str:
    """Converts a host to a valid node name. A checksum keeps shortened names distinct."""
    label = re.sub(r"[^a-z0-9]+", "-", text).strip("-")
    if len(label) <= _NAME_LENGTH_MAX:
        return label
    checksum = hashlib.sha256(text.encode()).hexdigest()[:8]
    return f"{label[: _NAME_LENGTH_MAX - len(checksum) - 1].rstrip('-')}-{checksum}"
