"""The values that describe a deployment: its regions, nodes, hosts and ports.

Each class inherits the plain fields of its stack model, and adds the fields that are converted.
"""

from __future__ import annotations

import ipaddress
import posixpath
from dataclasses import dataclass, field
from enum import StrEnum
from typing import TYPE_CHECKING, Any

from rucket_platform.topology import plain_fields
from rucket_platform.topology.admin_settings import ADMIN_KEYS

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

USER_LIMITS = ("rate_limits", "quota_bytes", "quota_objects")
"""The admin settings of a user. Only a separate account has a quota."""

BUCKET_SETTINGS = (
    *("public_access_block", "ownership", "acl", "policy", "versioning", "object_lock"),
    *("encryption", "lifecycle", "cors", "website", "tags", "notifications"),
    *ADMIN_KEYS,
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
class Device(plain_fields.Device):
    """A directory in which a node stores data.

    Attributes:
        weight: None for the server's default.
    """

    @property
    def path_on_host(self) -> str:
        """The absolute path of the directory on a host."""
        return posixpath.join(DATA_DIRECTORY, self.path)


@dataclass(frozen=True, slots=True)
class Host(plain_fields.Host):
    """A machine that is reached over SSH."""

    address: str

    @property
    def internal_address(self) -> str:
        """The address that other nodes in the same region use to reach this host."""
        return self.private_address or self.address

    @property
    def geo_address(self) -> str:
        """The address that nodes in other regions use to reach this host."""
        return self.replication_address or self.address


@dataclass(frozen=True, slots=True)
class Node(plain_fields.Node):
    """One node of a region.

    Attributes:
        host: The name of its host, or None for the local machine.
        settings: Only the node's own settings. `Region.settings_of` returns all that apply.
    """

    port: int
    metrics_port: int
    devices: tuple[Device, ...] = (Device("data"),)
    settings: Mapping[str, Mapping[str, SettingValue]] = field(default_factory=dict, hash=False)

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
class Credentials(plain_fields.Credentials):
    """A region's root credentials, when they are given instead of generated."""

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
class Copies(plain_fields.Copies):
    """The other regions that store a bucket.

    Attributes:
        is_mutual: Whether the writes of every region are copied to all other regions.
    """

    is_mutual: bool = False


@dataclass(frozen=True, slots=True)
class Bucket(plain_fields.Bucket):
    """A declared bucket.

    Attributes:
        settings: The declared `BUCKET_SETTINGS`. The other settings are not managed.
        routing: The declared `ROUTING_SETTINGS`.
        is_retained: Whether the bucket stays on the server when it is no longer declared.
        is_top_level: Whether the stack declares the bucket outside of its regions.
    """

    settings: Mapping[str, Any] = field(default_factory=dict)
    routing: Mapping[str, Any] = field(default_factory=dict)
    copies: Copies | None = None
    is_retained: bool = False
    is_top_level: bool = False


@dataclass(frozen=True, slots=True)
class User(plain_fields.User):
    """A declared user.

    Attributes:
        is_top_level: Whether the stack declares the user outside of its regions.
    """

    is_top_level: bool = False
    rate_limits: Mapping[str, int] | None = field(default=None, hash=False)
    quota_bytes: int | None = None

    @property
    def is_iam(self) -> bool:
        """Whether the user is an IAM user of the root account, instead of a separate account."""
        return self.iam or self.policy is not None


Pods = plain_fields.Kubernetes


@dataclass(frozen=True, slots=True)
class Backup(plain_fields.Backup):
    """A region's scheduled backups."""

    bucket: str
    prefix: str
    interval_s: float
    credentials: Credentials | None = None


@dataclass(frozen=True, slots=True)
class Region(plain_fields.Region):
    """One region.

    Attributes:
        settings: Sections of `rucket.toml`, including the stack's settings.
    """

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


Tls = plain_fields.Tls
"""Certificates and keys are PEM text here, never file names."""

Encryption = plain_fields.Encryption
Monitoring = plain_fields.Monitoring


@dataclass(frozen=True, slots=True)
class Topology(plain_fields.Stack):
    """A whole deployment.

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
    endpoint_port: int | None = None
    endpoint_hosts: tuple[str, ...] = ()
    hosts: tuple[Host, ...] = ()
    tls: Tls | None = None
    monitoring: Monitoring | None = None
    encryption: Encryption | None = None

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

    @property
    def given_credentials(self) -> Credentials | None:
        """The credentials of the first region that declares any."""
        given = (region.credentials for region in self.regions if region.credentials is not None)
        return next(given, None)


def is_loopback(address: str) -> bool:
    """Return whether only this machine can reach `address`."""
    return address == "localhost" or ipaddress.ip_address(address).is_loopback
