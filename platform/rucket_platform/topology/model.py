"""The values that describe a deployment: its regions, nodes, hosts and ports."""

from __future__ import annotations

import ipaddress
import posixpath
from dataclasses import dataclass, field
from enum import StrEnum
from typing import TYPE_CHECKING, Any

if TYPE_CHECKING:
    from collections.abc import Mapping

    from rucket_platform.topology.iam_model import Group, OidcProvider, Policy, Role

type SettingValue = str | int | float | bool | list[str] | list[dict[str, Any]]
"""A value in the server's `rucket.toml`."""

_STRONG_SECRET_LENGTH_MIN = 8
_PUBLISHED_SECRETS = ("minioadmin", "rucket123")

MEMBER_COUNT_MIN = 3
"""The smallest cluster that survives the loss of a node."""

DATA_DIRECTORY = "/var/lib/rucket"
"""The base directory for relative device paths on a host."""

SECRET_SETTINGS = (
    *("master_key", "previous_keys", "kms_keys", "token", "sealing_key", "secret", "secret_key"),
    *("peer_keys", "active_secrets", "auth_token", "password"),
    "headers",  # tracing headers carry credentials
    "url",  # the URL in `events` may contain a token
)
"""The keys of `rucket.toml` that hold secrets, in any section."""

QUOTA_LIMITS = {"quota_bytes": "max_bytes", "quota_objects": "max_objects"}
"""The bucket settings that the admin API manages, with their names in that API."""

RATES = ("read_requests_per_s", "write_requests_per_s", "read_bytes_per_s", "write_bytes_per_s")
"""The keys of the setting `rate_limits`."""

COMPRESSION_FIELDS = {"compression": "algorithm", "compress_encrypted": "compress_encrypted"}
"""A bucket's compression settings, with their names in the admin API."""

USER_LIMITS = ("rate_limits", *QUOTA_LIMITS)
"""The limits of a user. Only a separate account has a quota."""

BUCKET_SETTINGS = (
    *("public_access_block", "ownership", "acl", "policy", "versioning", "object_lock"),
    *("encryption", "lifecycle", "cors", "website", "tags", "notifications", *QUOTA_LIMITS),
    *("rate_limits", *COMPRESSION_FIELDS),
)
"""The names of the bucket settings, in an order in which they can safely be applied."""

PLACEMENT_FIELDS = {
    "home": "home_region",
    "consistency": "consistency",
    "reads": "reads",
    "conditional_writes": "conditional_writes",
}
"""A bucket's multi-region settings, with their names in the admin API."""

ROUTING_SETTINGS = (*PLACEMENT_FIELDS, "replication", "logging")
"""The bucket settings that involve other regions or buckets, and are therefore applied last."""


class DataRemoval(StrEnum):
    """What happens to a node's data when the node is destroyed."""

    KEEP = "keep"
    DELETE = "delete"


@dataclass(frozen=True, slots=True)
class Device:
    """A directory in which a node stores data. See `stack_models.Device` for the fields.

    Attributes:
        weight: None for the server's default.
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
    """A machine that is reached over SSH. See `stack_models.Host` for the fields."""

    name: str
    address: str
    private_address: str | None = None
    user: str | None = None
    port: int | None = None
    jump_host: str | None = None
    location: str | None = None
    host_key: str | None = None
    runtime: str | None = None
    replication_address: str | None = None

    @property
    def internal_address(self) -> str:
        """The address that other nodes in the same region use to reach this host."""
        return self.private_address or self.address

    @property
    def geo_address(self) -> str:
        """The address that nodes in other regions use to reach this host."""
        return self.replication_address or self.address


@dataclass(frozen=True, slots=True)
class Node:
    """One node of a region. See `stack_models.Node` for the fields.

    Attributes:
        host: The name of its host, or None for the local machine.
        settings: Only the node's own settings. `Region.settings_of` returns all that apply.
    """

    name: str
    port: int
    metrics_port: int
    devices: tuple[Device, ...] = (Device(),)
    cluster_port: int | None = None
    geo_port: int | None = None
    host: str | None = None
    settings: Mapping[str, Mapping[str, SettingValue]] = field(default_factory=dict, hash=False)
    console_port: int | None = None
    parity: bool = False

    @property
    def replication_port(self) -> int:
        """The port for replication between regions.

        The default skips the cluster ports, so it stays the same when a single server grows into a
        cluster.
        """
        if self.geo_port is not None:
            return self.geo_port
        return max(self.port, self.metrics_port, *self.cluster_ports) + 1

    @property
    def cluster_ports(self) -> tuple[int, int]:
        """The two ports for traffic between the nodes of a cluster."""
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
    def are_weak(self) -> bool:
        """Whether the secret is short or publicly known, by the server's own definition."""
        secret = self.secret_access_key
        return len(secret) < _STRONG_SECRET_LENGTH_MIN or secret in _PUBLISHED_SECRETS


@dataclass(frozen=True, slots=True)
class CanonicalIdOf:
    """A placeholder for a user's canonical ID in a policy or ACL.

    The user belongs to the same region.
    """

    user: str


@dataclass(frozen=True, slots=True)
class Copies:
    """The other regions that store a bucket. See `stack_models.Copies` for the fields.

    Attributes:
        is_mutual: Whether the writes of every region are copied to all other regions.
    """

    regions: tuple[str, ...]
    is_mutual: bool = False
    key_version: int = 1


@dataclass(frozen=True, slots=True)
class Bucket:
    """A declared bucket.

    Attributes:
        force_destroy: Whether the bucket may be deleted while it contains objects.
        settings: The declared `BUCKET_SETTINGS`. The other settings are not managed.
        routing: The declared `ROUTING_SETTINGS`.
        is_retained: Whether the bucket stays on the server when it is no longer declared.
        is_top_level: Whether the stack declares the bucket outside of its regions.
    """

    name: str
    force_destroy: bool = False
    settings: Mapping[str, Any] = field(default_factory=dict)
    routing: Mapping[str, Any] = field(default_factory=dict)
    copies: Copies | None = None
    is_retained: bool = False
    is_top_level: bool = False


@dataclass(frozen=True, slots=True)
class User:
    """A declared user. See `stack_models.User` for the fields.

    Attributes:
        is_top_level: Whether the stack declares the user outside of its regions.
    """

    name: str
    display_name: str | None = None
    email: str | None = None
    access_keys: int = 1
    policy: Mapping[str, Any] | None = field(default=None, hash=False)
    iam: bool = False
    policies: tuple[str, ...] | None = None
    boundary: str | None = None
    tags: Mapping[str, str] | None = field(default=None, hash=False)
    regions: tuple[str, ...] = ()
    is_top_level: bool = False
    rate_limits: Mapping[str, int] | None = field(default=None, hash=False)
    quota_bytes: int | None = None
    quota_objects: int | None = None

    @property
    def is_iam(self) -> bool:
        """Whether the user is an IAM user of the root account, instead of a separate account."""
        return self.iam or self.policy is not None


@dataclass(frozen=True, slots=True)
class Pods:
    """The Helm release of a region. See `stack_models.Kubernetes` for the fields."""

    namespace: str
    context: str | None = None
    replicas: int = MEMBER_COUNT_MIN
    region_address: str | None = None
    endpoint: str | None = None
    values: Mapping[str, Any] = field(default_factory=dict)


@dataclass(frozen=True, slots=True)
class Backup:
    """A region's scheduled backups. See `stack_models.Backup` for the fields."""

    bucket: str
    prefix: str
    interval_s: float
    keep: int
    region: str | None = None
    url: str | None = None
    s3_region: str | None = None
    credentials: Credentials | None = None
    authority: str | None = None


@dataclass(frozen=True, slots=True)
class Region:
    """One region. See `stack_models.Region` for the fields.

    Attributes:
        settings: Sections of `rucket.toml`, including the stack's settings.
    """

    name: str
    s3_region: str
    nodes: tuple[Node, ...]
    settings: Mapping[str, Mapping[str, SettingValue]] = field(default_factory=dict)
    credentials: Credentials | None = None
    buckets: tuple[Bucket, ...] = ()
    users: tuple[User, ...] = ()
    kubernetes: Pods | None = None
    policies: tuple[Policy, ...] = ()
    groups: tuple[Group, ...] = ()
    roles: tuple[Role, ...] = ()
    oidc_providers: tuple[OidcProvider, ...] = ()
    backup: Backup | None = None

    @property
    def has_contents(self) -> bool:
        """Whether the region declares resources, such as buckets, that are created via its API."""
        iam = (self.policies, self.groups, self.roles, self.oidc_providers)
        return any((self.buckets, self.users, *iam))

    @property
    def is_cluster(self) -> bool:
        """Whether the declared nodes form a cluster."""
        return len(self.nodes) > 1

    @property
    def replication_targets(self) -> list[dict[str, Any]]:
        """The tables of the setting `replication.targets`."""
        value = self.settings.get("replication", {}).get("targets")
        return [one for one in value if isinstance(one, dict)] if isinstance(value, list) else []

    def settings_of(self, node: Node) -> dict[str, dict[str, SettingValue]]:
        """Return the region's settings, overridden key by key with the node's own."""
        return {
            section: {**self.settings.get(section, {}), **node.settings.get(section, {})}
            for section in sorted({*self.settings, *node.settings})
        }


@dataclass(frozen=True, slots=True)
class Tls:
    """TLS for clients. See `stack_models.Tls` for the fields.

    Certificates and keys are PEM text here, never file names.
    """

    names: tuple[str, ...] = ()
    certificate: str | None = None
    key: str | None = field(default=None, repr=False)
    authority: str | None = None


@dataclass(frozen=True, slots=True)
class Encryption:
    """The generated master keys. See `stack_models.Encryption` for the fields."""

    key_version: int = 1
    all_objects: bool = False


@dataclass(frozen=True, slots=True)
class Monitoring:
    """The monitoring servers. See `stack_models.Monitoring` for the fields."""

    port: int = 9090
    grafana_port: int = 3000
    retention: str = "15d"
    host: str | None = None
    alertmanagers: tuple[str, ...] = ()
    canary: bool = False
    canary_port: int = 9089


@dataclass(frozen=True, slots=True)
class Topology:
    """A whole deployment. See `stack_models.Stack` for the fields.

    The fields that are set determine where the nodes run. Nodes run in Kubernetes if their region
    has `kubernetes`, and on `hosts` if there are any. Otherwise they run in containers if there is
    an `image`, or else as processes.

    Attributes:
        endpoint_port: The port of the load balancer, or None if there is no load balancer.
        endpoint_hosts: The hosts that run the load balancer. Empty for the local machine.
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
    encryption: Encryption | None = None
    allow_plain_http: bool = False

    @property
    def has_pods(self) -> bool:
        """Whether there are regions in Kubernetes."""
        return any(region.kubernetes is not None for region in self.regions)

    def certificate_names_of(self, node: Node) -> list[str]:
        """Return the addresses for the node's certificate, starting with the public address."""
        if not self.hosts:
            return [self.bind]
        host = self.host_of(node)
        names = [host.address, host.internal_address]
        if any(bucket.copies for region in self.regions for bucket in region.buckets):
            names.append(host.geo_address)
        return list(dict.fromkeys(names))

    def region_named(self, name: str) -> Region:
        """Return the region with this name."""
        return next(region for region in self.regions if region.name == name)

    def host_of(self, node: Node) -> Host:
        """The host that `node` runs on."""
        return next(host for host in self.hosts if host.name == node.host)

    def host_named(self, name: str) -> Host:
        """Return the host with this name."""
        return next(host for host in self.hosts if host.name == name)

    def regions_nearest_first(self, host: str) -> list[Region]:
        """Return all regions, starting with the region that has a node on the given host."""
        return sorted(
            self.regions, key=lambda region: host not in {node.host for node in region.nodes}
        )

    def is_declared_elsewhere(self, declared: Bucket | User, region: Region) -> bool:
        """Whether a region that replicates with `region` declares the same bucket or user."""
        return self.replicate and any(
            type(entry) is type(declared) and entry.name == declared.name
            for other in self.regions
            if other.name != region.name
            for entry in (*other.buckets, *other.users)
        )

    @property
    def given_credentials(self) -> Credentials | None:
        """The credentials of the first region that declares any."""
        given = (region.credentials for region in self.regions if region.credentials is not None)
        return next(given, None)


def is_loopback(address: str) -> bool:
    """Return whether only this machine can reach `address`."""
    return address == "localhost" or ipaddress.ip_address(address).is_loopback
