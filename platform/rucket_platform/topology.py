"""The topology of a deployment: which regions, which nodes, on which ports.

Values with their invariants and nothing else: no file, no Pulumi, no process. `settings_file`
reads one from a stack file and writes a node's `rucket.toml` from it.
"""

from __future__ import annotations

import ipaddress
import posixpath
import re
from dataclasses import dataclass, field
from enum import StrEnum
from pathlib import PurePosixPath
from typing import TYPE_CHECKING, Any, TypeAlias
from urllib.parse import urlsplit

from rucket_platform.errors import TopologyError

if TYPE_CHECKING:
    from collections.abc import Collection, Iterator, Mapping

SettingValue: TypeAlias = str | int | float | bool | list[str] | list[dict[str, Any]]
"""A value of the server's `rucket.toml`."""

DEFAULT_ACCESS_KEY_ID = "rucket"
DEFAULT_SECRET_ACCESS_KEY = "rucket123"

_NAME = re.compile(r"[a-z0-9]([a-z0-9-]{0,38}[a-z0-9])?")
# Settings that name files, besides those that the topology owns.
_PATHS = (
    ("storage", "devices"),
    ("storage.encryption", "key_file"),
)
MEMBER_COUNT_MIN = 3
"""The least nodes of a cluster: fewer survive no loss."""

DATA_DIRECTORY = "/var/lib/rucket"
"""The directory on a host that relative device paths start from."""

_PORT_MAX = 65535
_CONTROL_CHARACTER = re.compile("[\x00-\x1f\x7f-\x9f\u2028\u2029]")

# What OpenSSH takes as a name, and never as an option or a command.
_ADDRESS = re.compile(r"[A-Za-z0-9:][A-Za-z0-9.:_%-]*")
_DURATION = re.compile(r"[1-9][0-9]*(m|h|d|w|y)")
_CERTIFIED_NAME = re.compile(r"(\*\.)?[A-Za-z0-9:][A-Za-z0-9.:_-]*")
_USER = re.compile(r"[A-Za-z0-9_][A-Za-z0-9._@-]*")
_JUMP_HOST = re.compile(r"[A-Za-z0-9\[][A-Za-z0-9.:_@,\[\]-]*")
_RUNTIME = re.compile(r"python|podman|docker")
_LOCATION = re.compile(r"(region|zone|rack|host)=[^=,\s]+(,(region|zone|rack|host)=[^=,\s]+)*")
_HOST_KEY = re.compile(r"(ssh|ecdsa)-[a-z0-9-]+ [A-Za-z0-9+/]+={0,2}")

# Of the section `geo`; the deployment decides them where regions replicate.
_GEO_SETTINGS = ("regions", "bind", "secret")

SECRET_SETTINGS = (
    *("master_key", "previous_keys", "kms_keys", "token", "sealing_key", "secret", "secret_key"),
    "peer_keys",
    "headers",  # of `tracing`, with credentials
    "url",  # that of `events` may hold a token
)
"""Of `rucket.toml`, in whatever section."""
_SECTIONS_OF_SECRET_URLS = ("events",)

BUCKET_SETTINGS = (
    *("public_access_block", "ownership", "acl", "policy", "versioning", "object_lock"),
    *("encryption", "lifecycle", "cors", "website", "tags"),
)
"""How buckets can be configured, in an order in which S3 takes changes."""

# The general S3 rule, so that a wrong name fails before anything runs.
_BUCKET_NAME = re.compile(r"[a-z0-9][a-z0-9.-]{1,61}[a-z0-9]")


class DataRemoval(StrEnum):
    """What happens to a node's data when the node is destroyed."""

    KEEP = "keep"
    DELETE = "delete"


@dataclass(frozen=True, slots=True)
class Device:
    """A place where a node keeps data.

    Attributes:
        path: A directory. A relative path starts from the node's own directory.
        weight: Its share of new blobs relative to the other devices, or None for the default.
        storage_classes: The storage classes that it stores. Empty for all that no device lists.
        draining: Whether the node moves this device's blobs to its other devices.
        allow_root_disk: Whether the directory may be on the host's root file system.
    """

    path: str = "data"
    weight: float | None = None
    storage_classes: tuple[str, ...] = ()
    draining: bool = False
    allow_root_disk: bool = False

    @property
    def path_on_host(self) -> str:
        """The absolute path of the directory on a host."""
        return posixpath.join(DATA_DIRECTORY, self.path)


@dataclass(frozen=True, slots=True)
class Host:
    """A machine that is reached by SSH, and runs one node.

    Attributes:
        name: What nodes and messages call it.
        address: Where clients, other regions and SSH reach it: an IP address or a DNS name.
        private_address: Where the other nodes of its region reach it, and its metrics are read;
            `address` if None.
        user: Who logs in; None for what OpenSSH's own settings say.
        port: Of its SSH server; None likewise.
        jump_host: As `ssh -J` takes it.
        location: What the host may be lost with, as `zone=a,rack=7`.
        host_key: The public key of its SSH server, as `ssh-ed25519 AAAA…`; None for what
            `known_hosts` says.
        runtime: What has the Python that the server runs by: `python` of the host, or an image of
            `podman` or `docker`; None for the first of them that it has.
    """

    name: str
    address: str
    private_address: str | None = None
    user: str | None = None
    port: int | None = None
    jump_host: str | None = None
    location: str | None = None
    host_key: str | None = None
    runtime: str | None = None

    @property
    def address_of_region(self) -> str:
        """Where the other nodes of its region reach it."""
        return self.private_address or self.address


@dataclass(frozen=True, slots=True)
class Node:
    """One node of a region.

    Attributes:
        name: Unique within the region.
        port: S3 and admin API.
        metrics_port: `/metrics`.
        devices: Where it stores data. The first is the data directory, which holds the metadata.
        cluster_port: Where the other nodes of its cluster reach it, here and at the port above;
            None for the first one above its other ports.
        geo_port: Where the nodes of other regions reach it, if regions replicate; None for the
            first one above all others.
        host: The name of the host that it runs on; None for this machine.
        settings: Its own sections of `rucket.toml`. `Region.settings_of` merges them.
    """

    name: str
    port: int
    metrics_port: int
    devices: tuple[Device, ...] = (Device(),)
    cluster_port: int | None = None
    geo_port: int | None = None
    host: str | None = None
    settings: Mapping[str, Mapping[str, SettingValue]] = field(default_factory=dict, hash=False)

    @property
    def port_for_regions(self) -> int:
        """Where other regions reach it, if they replicate.

        Unless said it leaves room for the ports of members, so that nothing moves when a single
        node becomes one of several.
        """
        if self.geo_port is not None:
            return self.geo_port
        return max(self.port, self.metrics_port, *self.cluster_ports) + 1

    @property
    def cluster_ports(self) -> tuple[int, int]:
        """Both ports for other nodes, in a cluster."""
        first = self.cluster_port
        if first is None:
            first = max(self.port, self.metrics_port) + 1
        return first, first + 1


@dataclass(frozen=True, slots=True)
class Credentials:
    """A region's root credentials, when they are given instead of generated."""

    access_key_id: str
    secret_access_key: str = field(repr=False)

    @property
    def are_default(self) -> bool:
        """True if anybody who read the manual knows one of them."""
        return (
            self.access_key_id == DEFAULT_ACCESS_KEY_ID
            or self.secret_access_key == DEFAULT_SECRET_ACCESS_KEY
        )


@dataclass(frozen=True, slots=True)
class CanonicalIdOf:
    """Stands in a policy or an ACL for the canonical id of one of the region's users."""

    user: str


@dataclass(frozen=True, slots=True)
class Bucket:
    """A bucket that the deployment declares.

    Attributes:
        force_destroy: Whether destroying it may delete the objects in it.
        settings: Those of `BUCKET_SETTINGS` that are declared; the others are left alone.
    """

    name: str
    force_destroy: bool = False
    settings: Mapping[str, Any] = field(default_factory=dict)


@dataclass(frozen=True, slots=True)
class User:
    """A user that the deployment declares.

    Attributes:
        access_keys: How many access keys it gets.
    """

    name: str
    display_name: str | None = None
    email: str | None = None
    access_keys: int = 1


@dataclass(frozen=True, slots=True)
class Pods:
    """The pods of a region in Kubernetes, where the Helm chart says which nodes it has.

    Attributes:
        namespace: Where they are; made if it isn't there.
        context: Of the kubeconfig; None for the current one.
        replicas: How many nodes.
        region_address: The IP address where other regions reach it.
        endpoint: The URL where clients outside of Kubernetes reach it, and this machine does.
        values: More values of the chart.
    """

    namespace: str
    context: str | None = None
    replicas: int = MEMBER_COUNT_MIN
    region_address: str | None = None
    endpoint: str | None = None
    values: Mapping[str, Any] = field(default_factory=dict)


@dataclass(frozen=True, slots=True)
class Region:
    """One region.

    Attributes:
        name: Names the region in this deployment.
        nodes: One, or three and more, which are members of one store.
        s3_region: What clients sign for, and what regions that replicate know it by; `name` if not
            given.
        settings: Sections of `rucket.toml`, deployment-wide ones already merged in.
        credentials: Root credentials; None to have them generated.
        kubernetes: Its pods, in place of `nodes`.
    """

    name: str
    s3_region: str
    nodes: tuple[Node, ...]
    settings: Mapping[str, Mapping[str, SettingValue]] = field(default_factory=dict)
    credentials: Credentials | None = None
    buckets: tuple[Bucket, ...] = ()
    users: tuple[User, ...] = ()
    kubernetes: Pods | None = None

    @property
    def has_members(self) -> bool:
        """Whether its nodes are several, and know each other."""
        return len(self.nodes) > 1

    def settings_of(self, node: Node) -> dict[str, dict[str, SettingValue]]:
        """Return the region's settings, overridden key by key with the node's own."""
        return {
            section: {**self.settings.get(section, {}), **node.settings.get(section, {})}
            for section in sorted({*self.settings, *node.settings})
        }


@dataclass(frozen=True, slots=True)
class Tls:
    """How clients know the nodes, and speak with them unheard.

    Attributes:
        names: More names and addresses by which clients reach nodes.
        certificate: For all nodes, with its chain, in PEM; None to have an authority of the
            deployment's own make one for each.
        key: Of the certificate.
        authority: What vouches for the certificate; None for the public authorities.
    """

    names: tuple[str, ...] = ()
    certificate: str | None = None
    key: str | None = field(default=None, repr=False)
    authority: str | None = None


@dataclass(frozen=True, slots=True)
class Monitoring:
    """Prometheus, and Grafana where it is installed; in Kubernetes, those of its operator.

    Attributes:
        port: Of Prometheus.
        grafana_port: Of Grafana.
        retention: How long metrics are kept, as Prometheus writes it.
        host: The name of the host that they run on; None for this machine.
        alertmanagers: The URLs of the Alertmanagers that Prometheus sends alerts to.
    """

    port: int = 9090
    grafana_port: int = 3000
    retention: str = "15d"
    host: str | None = None
    alertmanagers: tuple[str, ...] = ()


@dataclass(frozen=True, slots=True)
class Topology:
    """A whole deployment.

    Attributes:
        regions: At least one, in the order of the stack file.
        bind: The address that every node listens on.
        data: What `destroy` does with the data.
        start_timeout_s: How long a node may take until it is ready.
        image: The container image that nodes run from, those on hosts aside; None for processes of
            this machine.
        replicate: Whether what is written to one region is read in all.
        endpoint_port: Where one address leads to whichever region is well; None for none.
        endpoint_hosts: The names of the hosts that have that port; none for this machine.
        hosts: The machines that nodes run on, each one node; none for this machine.
        tls: How clients know the nodes; None for plain HTTP.
        monitoring: What watches them; None for nothing.
        destroy_data: The names of the regions whose last copy of data a change may remove.
    """

    regions: tuple[Region, ...]
    bind: str = "127.0.0.1"
    data: DataRemoval = DataRemoval.KEEP
    start_timeout_s: float = 60.0
    image: str | None = None
    replicate: bool = False
    endpoint_port: int | None = None
    endpoint_hosts: tuple[str, ...] = ()
    hosts: tuple[Host, ...] = ()
    tls: Tls | None = None
    monitoring: Monitoring | None = None
    destroy_data: tuple[str, ...] = ()

    @property
    def has_pods(self) -> bool:
        """Whether there are regions in Kubernetes."""
        return any(region.kubernetes is not None for region in self.regions)

    def names_of(self, node: Node) -> list[str]:
        """What the certificate of `node` has to name: first where its endpoint is."""
        if not self.hosts:
            return [self.bind]
        host = self.host_of(node)
        return list(dict.fromkeys((host.address, host.address_of_region)))

    def host_of(self, node: Node) -> Host:
        """The host that `node` runs on."""
        return next(host for host in self.hosts if host.name == node.host)

    def host_named(self, name: str) -> Host:
        """One of the hosts."""
        return next(host for host in self.hosts if host.name == name)

    def regions_from(self, host: str) -> list[Region]:
        """All regions, the one that `host` is in first: it is the nearest to it."""
        return sorted(
            self.regions, key=lambda region: host not in {node.host for node in region.nodes}
        )

    def is_declared_elsewhere(self, declared: Bucket | User, region: Region) -> bool:
        """Whether another region that replicates with `region` has the same to declare."""
        return self.replicate and any(
            type(one) is type(declared) and one.name == declared.name
            for other in self.regions
            if other != region
            for one in (*other.buckets, *other.users)
        )

    @property
    def given_credentials(self) -> Credentials | None:
        """Those of the first region that has some in the stack file."""
        given = (region.credentials for region in self.regions if region.credentials is not None)
        return next(given, None)


def validate(topology: Topology) -> None:
    """Check what must hold between the parts.

    Raises:
        TopologyError: Naming the first key that is wrong.
    """
    if not topology.regions:
        raise TopologyError("regions", "declare at least one region")
    if topology.start_timeout_s <= 0:
        raise TopologyError("start_timeout_s", "must be above 0 seconds")
    _check_address(topology.bind)
    _check_unique([region.name for region in topology.regions], "regions", "name")
    for position, region in enumerate(topology.regions):
        _check_region(region, f"regions[{position}]", loopback=is_loopback(topology.bind))
    for position, name in enumerate(topology.destroy_data):
        _check_name(name, f"destroy_data[{position}]")
    if topology.replicate:
        _check_replication(topology)
    _check_endpoint(topology)
    _check_hosts(topology)
    _check_tls(topology)
    _check_monitoring(topology)
    _check_ports(topology)
    if topology.has_pods:
        _check_kubernetes(topology)
    elif topology.image is not None:
        _check_containers(topology)


def is_loopback(address: str) -> bool:
    """Tell whether only this machine can reach `address`."""
    return address == "localhost" or ipaddress.ip_address(address).is_loopback


def _check_address(address: str) -> None:
    if address == "localhost":
        return
    try:
        ipaddress.ip_address(address)
    except ValueError:
        raise TopologyError("bind", f"{address!r} is not an IP address") from None


def _check_region(region: Region, path: str, *, loopback: bool) -> None:
    _check_name(region.name, f"{path}.name")
    _check_name(region.s3_region, f"{path}.s3_region")
    node_count = len(region.nodes) if region.kubernetes is None else region.kubernetes.replicas
    if node_count != 1 and node_count < MEMBER_COUNT_MIN:
        raise TopologyError(
            f"{path}.nodes" if region.kubernetes is None else f"{path}.kubernetes.replicas",
            f"{node_count} nodes declared; a region has 1, or 3 and more: two bear no loss",
        )
    _check_unique([node.name for node in region.nodes], f"{path}.nodes", "name")
    for position, node in enumerate(region.nodes):
        _check_node(node, f"{path}.nodes[{position}]", has_members=region.has_members)
    if region.credentials is not None:
        _check_credentials(region.credentials, f"{path}.credentials", loopback=loopback)
    for place, section, key, value in _settings_in(region, path):
        if section == "server" and key in ("tls_cert", "tls_key"):
            raise TopologyError(
                place, "is set by tls of the whole stack, which also says what vouches for it"
            )
        if key.endswith("_file") or (section, key) == ("backup", "target"):
            _check_path(str(value), place)
    _check_buckets(region, path)
    _check_users(region, path)


def _settings_in(region: Region, path: str) -> Iterator[tuple[str, str, str, SettingValue]]:
    """Yield the path, section, key and value of each setting of a region and of its nodes."""
    owners = {path: region.settings}
    owners |= {f"{path}.nodes[{index}]": node.settings for index, node in enumerate(region.nodes)}
    for owner, settings in owners.items():
        for section, values in settings.items():
            for key, value in values.items():
                yield f"{owner}.settings.{section}.{key}", section, key, value


def _check_path(text: str, path: str) -> None:
    if _CONTROL_CHARACTER.search(text):
        raise TopologyError(
            path, f"{text!r} contains a control character, such as a line break; remove it"
        )


def _check_devices(node: Node, path: str) -> None:
    if not node.devices or (len(node.devices) > 1 and node.host is None):
        raise TopologyError(
            path,
            f"{len(node.devices)} devices declared; declare one, the node's data directory. "
            "Only a node on a host can have more",
        )
    directories: list[PurePosixPath] = []
    for position, device in enumerate(node.devices):
        place = f"{path}[{position}].path"
        if not device.path:
            raise TopologyError(place, "must not be empty")
        _check_path(device.path, place)
        if node.host is None and device != Device(device.path):
            raise TopologyError(f"{path}[{position}]", "takes only a path, except on a host")
        directory = PurePosixPath(posixpath.normpath(device.path_on_host))
        for index, other in enumerate(directories):
            if directory.is_relative_to(other) or other.is_relative_to(directory):
                raise TopologyError(
                    place, f"{device.path!r} overlaps {path}[{index}]; use separate directories"
                )
        directories.append(directory)
    if all(device.draining or device.weight == 0 for device in node.devices):
        raise TopologyError(
            path, "all devices are draining or have weight 0; leave one that accepts new data"
        )


def _check_alertmanager(url: str, path: str) -> None:
    try:
        parts = urlsplit(url)
        is_valid = parts.scheme in ("http", "https") and bool(parts.hostname) and parts.port != 0
    except ValueError:
        is_valid = False
    if "@" in url:
        raise TopologyError(path, "must not contain a user name or password")
    if not is_valid or re.search(r"[^!-~]|[?#]", url):
        raise TopologyError(path, f"{url!r} is not a URL such as http://alerts.example.com:9093")


def _check_replication(topology: Topology) -> None:
    names = [region.s3_region for region in topology.regions]
    given = topology.given_credentials
    for position, region in enumerate(topology.regions):
        path = f"regions[{position}]"
        first = names.index(region.s3_region)
        if first < position:
            raise TopologyError(
                f"{path}.s3_region",
                f"{region.s3_region!r} is also that of regions[{first}]; regions that replicate "
                f"know each other by it",
            )
        if region.credentials is not None and region.credentials != given:
            raise TopologyError(
                f"{path}.credentials",
                "regions that replicate have the same root credentials; "
                "leave them out to have some generated",
            )
        for place, section, key, _ in _settings_in(region, path):
            if section == "geo" and key in _GEO_SETTINGS:
                raise TopologyError(place, "is set by replicate")


def _check_endpoint(topology: Topology) -> None:
    if topology.endpoint_port is None:
        return
    if not 1 <= topology.endpoint_port <= _PORT_MAX:
        raise TopologyError(
            "endpoint.port", f"{topology.endpoint_port} is not a port (1 to {_PORT_MAX})"
        )
    if len(topology.regions) > 1 and not topology.replicate:
        raise TopologyError(
            "endpoint",
            "would lead to one region now and to another then, which have different objects; "
            "set replicate: true, or declare one region",
        )


def _check_node(node: Node, path: str, *, has_members: bool) -> None:
    _check_name(node.name, f"{path}.name")
    for key, port in (("port", node.port), ("metrics_port", node.metrics_port)):
        if not 1 <= port <= _PORT_MAX:
            raise TopologyError(f"{path}.{key}", f"{port} is not a port (1 to {_PORT_MAX})")
    if node.cluster_port is not None and not has_members:
        raise TopologyError(
            f"{path}.cluster_port", "is for the nodes of a region that has several; leave it out"
        )
    if has_members and not 1 <= node.cluster_ports[0] < _PORT_MAX:
        raise TopologyError(
            f"{path}.cluster_port",
            f"{node.cluster_ports[0]} is not a port with one above it (1 to {_PORT_MAX - 1})",
        )
    _check_devices(node, f"{path}.devices")


def _check_credentials(credentials: Credentials, path: str, *, loopback: bool) -> None:
    if not credentials.access_key_id or not credentials.secret_access_key:
        raise TopologyError(path, "access_key_id and secret_access_key must not be empty")
    if credentials.are_default and not loopback:
        raise TopologyError(
            path,
            "the default credentials are allowed on loopback only; "
            "leave them out to have some generated",
        )


def _check_containers(topology: Topology) -> None:
    for position, region in enumerate(topology.regions):
        path = f"regions[{position}]"
        if region.credentials is not None and region.credentials.are_default:
            raise TopologyError(
                f"{path}.credentials",
                "a container's server can't tell who reaches it and refuses the default "
                "credentials; leave them out to have some generated",
            )
        for place, section, key, _ in _settings_in(region, path):
            if (section, key) in _PATHS:
                raise TopologyError(
                    place,
                    "names a file of this machine, which a container doesn't see; "
                    "run this region's nodes as processes",
                )


def _check_kubernetes(topology: Topology) -> None:
    if topology.endpoint_port is not None:
        raise TopologyError(
            "endpoint",
            "is a process of this machine; in Kubernetes, clients use a Service or Ingress",
        )
    for position, region in enumerate(topology.regions):
        path, pods = f"regions[{position}]", region.kubernetes
        if pods is None:
            continue
        _check_name(pods.namespace, f"{path}.kubernetes.namespace")
        if region.credentials is not None and region.credentials.are_default:
            raise TopologyError(f"{path}.credentials", "the default credentials are refused there")
        if topology.replicate:
            _check_region_address(pods.region_address, f"{path}.kubernetes.region_address")
        if (region.buckets or region.users) and pods.endpoint is None:
            raise TopologyError(
                f"{path}.kubernetes.endpoint",
                "is missing: buckets and users are made from this machine, by that URL",
            )
        for section, settings in region.settings.items():
            for key in sorted(settings.keys() & set(SECRET_SETTINGS)):
                if key == "url" and section not in _SECTIONS_OF_SECRET_URLS:
                    continue
                raise TopologyError(
                    f"{path}.settings.{section}.{key}",
                    "would be readable in a ConfigMap; take it from a Secret, by existingSecret "
                    "or extraEnv of the chart in kubernetes.values",
                )


def _check_tls(topology: Topology) -> None:
    tls = topology.tls
    if tls is None:
        return
    if topology.has_pods and not topology.hosts:
        raise TopologyError(
            "tls", "is for nodes outside of Kubernetes; there, tls.existingSecret of the chart"
        )
    if topology.image is not None and not topology.hosts:
        raise TopologyError(
            "tls", "is for processes and hosts; end TLS in a proxy in front of the containers"
        )
    if (tls.certificate is None) != (tls.key is None):
        missing = "certificate" if tls.certificate is None else "key"
        raise TopologyError(f"tls.{missing}", "is missing: give certificate and key, or neither")
    if tls.certificate is None and tls.authority is not None:
        raise TopologyError("tls.authority", "vouches for a certificate: give that and its key")
    if tls.certificate is not None and tls.names:
        raise TopologyError("tls.names", "are those of the certificate that is given")
    for position, name in enumerate(tls.names):
        if not _CERTIFIED_NAME.fullmatch(name):
            raise TopologyError(f"tls.names[{position}]", f"{name!r} is not an address or a name")


def _check_monitoring(topology: Topology) -> None:
    monitoring = topology.monitoring
    if monitoring is None:
        return
    if topology.has_pods and not topology.hosts:
        if monitoring != Monitoring():
            raise TopologyError(
                "monitoring",
                "has no settings in Kubernetes, where the Prometheus operator decides them; leave "
                "{}",
            )
        return
    for key, port in (("port", monitoring.port), ("grafana_port", monitoring.grafana_port)):
        if not 1 <= port <= _PORT_MAX:
            raise TopologyError(f"monitoring.{key}", f"{port} is not a port (1 to {_PORT_MAX})")
    if not _DURATION.fullmatch(monitoring.retention):
        raise TopologyError(
            "monitoring.retention", f"{monitoring.retention!r} is no time such as 15d or 12h"
        )
    for position, url in enumerate(monitoring.alertmanagers):
        _check_alertmanager(url, f"monitoring.alertmanagers[{position}]")
    if monitoring.host is None:
        return
    if not topology.hosts:
        raise TopologyError("monitoring.host", "needs substrate: hosts")
    if monitoring.host not in {host.name for host in topology.hosts}:
        raise TopologyError(
            "monitoring.host", f"there is no {monitoring.host!r} among the hosts; declare it there"
        )


def _check_region_address(address: str | None, path: str) -> None:
    if address is None:
        raise TopologyError(path, "is missing: other regions reach this one there")
    try:
        ipaddress.ip_address(address)
    except ValueError:
        raise TopologyError(path, f"{address!r} is not an IP address") from None


def _check_hosts(topology: Topology) -> None:
    hosts = topology.hosts
    if not hosts:
        _refuse_hosts(topology)
        return
    _check_unique([host.name for host in hosts], "hosts", "name")
    _check_unique([_ssh_address(host) for host in hosts], "hosts", "address")
    for position, host in enumerate(hosts):
        check_host(host, f"hosts[{position}]")
    known = {host.name for host in hosts}
    nodes: dict[str, str] = {}
    for region_position, region in enumerate(topology.regions):
        for position, node in enumerate(region.nodes):
            path = f"regions[{region_position}].nodes[{position}].host"
            if node.host is None:
                raise TopologyError(path, f"is missing; hosts are {', '.join(sorted(known))}")
            if node.host not in known:
                raise TopologyError(path, f"there is no {node.host!r} among the hosts")
            if node.host in nodes:
                raise TopologyError(
                    path, f"host {node.host} has node {nodes[node.host]} already; a host has one"
                )
            nodes[node.host] = f"{region.name}/{node.name}"
    _check_endpoint_hosts(topology, nodes.keys())


def _check_endpoint_hosts(topology: Topology, with_nodes: Collection[str]) -> None:
    names = topology.endpoint_hosts
    if topology.endpoint_port is not None and not names:
        raise TopologyError("endpoint.hosts", "is missing: which of the hosts have it?")
    for position, name in enumerate(names):
        path = f"endpoint.hosts[{position}]"
        if name not in with_nodes:
            raise TopologyError(
                path, f"{name!r} is no host with a node; it runs beside one, from its release"
            )
        if name in names[:position]:
            raise TopologyError(path, f"{name!r} is there twice")


def _refuse_hosts(topology: Topology) -> None:
    if topology.endpoint_hosts:
        raise TopologyError("endpoint.hosts", "needs substrate: hosts")
    for region_position, region in enumerate(topology.regions):
        for position, node in enumerate(region.nodes):
            if node.host is not None:
                raise TopologyError(
                    f"regions[{region_position}].nodes[{position}].host", "needs substrate: hosts"
                )


def _ssh_address(host: Host) -> str:
    return host.address if host.port is None else f"{host.address} port {host.port}"


def check_host(host: Host, path: str) -> None:
    """Check a host by itself.

    Raises:
        TopologyError: Naming the key below `path` that is wrong.
    """
    _check_name(host.name, f"{path}.name")
    patterns = {
        "address": (_ADDRESS, "an IP address or a name"),
        "private_address": (_ADDRESS, "an IP address or a name"),
        "user": (_USER, "the name of a user"),
        "jump_host": (_JUMP_HOST, "USER@HOST:PORT, as `ssh -J` takes it"),
        "location": (_LOCATION, "as zone=a,rack=7"),
        "host_key": (_HOST_KEY, "a public key, as `ssh-keyscan` prints it behind the address"),
        "runtime": (_RUNTIME, "python, podman or docker"),
    }
    for key, (pattern, form) in patterns.items():
        value = getattr(host, key)
        if value is not None and not pattern.fullmatch(value):
            raise TopologyError(f"{path}.{key}", f"{value!r} is not {form}")
    if host.port is not None and not 1 <= host.port <= _PORT_MAX:
        raise TopologyError(f"{path}.port", f"{host.port} is not a port (1 to {_PORT_MAX})")


def _check_buckets(region: Region, path: str) -> None:
    _check_unique([bucket.name for bucket in region.buckets], f"{path}.buckets", "name")
    for position, bucket in enumerate(region.buckets):
        if not _BUCKET_NAME.fullmatch(bucket.name):
            raise TopologyError(
                f"{path}.buckets[{position}].name",
                f"{bucket.name!r} is not a bucket name (3 to 63 of a-z, 0-9, '.', '-')",
            )
        has_keys = any(section.startswith("storage.encryption") for section in region.settings)
        if "encryption" in bucket.settings and not has_keys:
            raise TopologyError(
                f"{path}.buckets[{position}].encryption",
                "needs a key to encrypt under: set settings.storage.encryption.master_key",
            )
        for place, name in _references(bucket.settings, f"{path}.buckets[{position}]"):
            if name not in {user.name for user in region.users}:
                raise TopologyError(place, f"there is no {name!r} among the region's users")


def _references(value: object, path: str) -> Iterator[tuple[str, str]]:
    """The users that a bucket's settings name, with the places where they do."""
    if isinstance(value, CanonicalIdOf):
        yield path, value.user
    elif isinstance(value, list):
        for position, item in enumerate(value):
            yield from _references(item, f"{path}[{position}]")
    elif isinstance(value, dict):
        for key, item in value.items():
            yield from _references(item, f"{path}.{key}")


def _check_users(region: Region, path: str) -> None:
    _check_unique([user.name for user in region.users], f"{path}.users", "name")
    for position, user in enumerate(region.users):
        if not user.name:
            raise TopologyError(f"{path}.users[{position}].name", "must not be empty")
        if user.access_keys < 0:
            raise TopologyError(f"{path}.users[{position}].access_keys", "must be 0 or more")


def _check_name(name: str, path: str) -> None:
    if not _NAME.fullmatch(name):
        raise TopologyError(
            path, f"{name!r} is not a name (1 to 40 of a-z, 0-9 and '-', no '-' at either end)"
        )


def _check_unique(names: list[str], path: str, key: str) -> None:
    for position, name in enumerate(names):
        first = names.index(name)
        if first < position:
            raise TopologyError(
                f"{path}[{position}].{key}", f"{name!r} is also the {key} of {path}[{first}]"
            )


def _check_ports(topology: Topology) -> None:
    nodes = [
        (f"regions[{region_position}].nodes[{position}]", node, region.has_members)
        for region_position, region in enumerate(topology.regions)
        for position, node in enumerate(region.nodes)
    ]
    if not topology.hosts:
        _check_ports_of_machine(topology, nodes)
    for one in nodes if topology.hosts else ():
        _check_ports_of_machine(topology, [one])


def _check_ports_of_machine(topology: Topology, nodes: list[tuple[str, Node, bool]]) -> None:
    taken: dict[int, str] = {}
    for path, node, _ in nodes:
        for key, port in (("port", node.port), ("metrics_port", node.metrics_port)):
            if port in taken:
                raise TopologyError(f"{path}.{key}", f"port {port} is also {taken[port]}")
            taken[port] = f"{path}.{key}"
    has_endpoint = not topology.hosts or any(
        node.host in topology.endpoint_hosts for _, node, _ in nodes
    )
    if topology.endpoint_port is not None and has_endpoint:
        if topology.endpoint_port in taken:
            port = topology.endpoint_port
            raise TopologyError("endpoint.port", f"port {port} is also {taken[port]}")
        taken[topology.endpoint_port] = "endpoint.port"
    watched = {node.host for _, node, _ in nodes}
    if topology.monitoring is not None and topology.monitoring.host in watched:
        _take_ports_of_monitoring(topology.monitoring, taken)
    # Last, so that a clash is told of the port that may have been left out.
    for path, node, has_members in nodes:
        for port in node.cluster_ports if has_members else ():
            if port in taken:
                raise TopologyError(
                    f"{path}.cluster_port",
                    f"members talk at ports {node.cluster_ports[0]} and {node.cluster_ports[1]}, "
                    f"but port {port} is also {taken[port]}; give another cluster_port",
                )
            taken[port] = f"{path}.cluster_port"
    for path, node, _ in nodes:
        _check_geo_port(node, path, taken, replicate=topology.replicate)


def _take_ports_of_monitoring(monitoring: Monitoring, taken: dict[int, str]) -> None:
    for key, port in (("port", monitoring.port), ("grafana_port", monitoring.grafana_port)):
        if port in taken:
            raise TopologyError(f"monitoring.{key}", f"port {port} is also {taken[port]}")
        taken[port] = f"monitoring.{key}"


def _check_geo_port(node: Node, path: str, taken: dict[int, str], *, replicate: bool) -> None:
    if not replicate:
        if node.geo_port is not None:
            raise TopologyError(
                f"{path}.geo_port", "is for regions that replicate; set replicate: true"
            )
        return
    port = node.port_for_regions
    if not 1 <= port <= _PORT_MAX:
        raise TopologyError(f"{path}.geo_port", f"{port} is not a port (1 to {_PORT_MAX})")
    if port in taken:
        raise TopologyError(
            f"{path}.geo_port",
            f"other regions reach it at port {port}, which is also {taken[port]}; "
            f"give another geo_port",
        )
    taken[port] = f"{path}.geo_port"
