"""The resource classes that a Pulumi program uses to declare the provider's resources."""

from __future__ import annotations

from dataclasses import dataclass, fields
from inspect import get_annotations
from typing import TYPE_CHECKING, Any

import pulumi

from rucket_platform.provider.discovery import make_provider_discoverable

if TYPE_CHECKING:
    from collections.abc import Mapping


class _Resource[Args](pulumi.CustomResource):
    """A resource. The fields of `args` are the inputs, and class annotations are the outputs."""

    def __init__(self, name: str, args: Args, opts: pulumi.ResourceOptions) -> None:
        make_provider_discoverable()
        kind = type(self)
        outputs = get_annotations(kind)
        properties = dict.fromkeys(outputs) | _properties(args)
        super().__init__(f"rucket:platform:{kind.__name__}", name, properties, opts)
        for key, annotation in outputs.items():
            if annotation.endswith("| None]"):
                setattr(self, key, self._optional(getattr(self, key)))

    def _optional(self, output: pulumi.Output[Any]) -> pulumi.Output[Any]:
        """Resolve an absent output to None if the resource already exists.

        In a preview, Pulumi reports every absent output as unknown, even if the resource is
        unchanged. All resources that use the output would then appear to change.
        """
        known: pulumi.Output[Any] = output.apply(
            lambda value: None if pulumi.contains_unknowns(value) else value, run_with_unknowns=True
        )
        return self.id.apply(lambda _: known)


def _properties(args: Any) -> dict[str, Any]:
    return {field.name: getattr(args, field.name) for field in fields(args)}


@dataclass(frozen=True, slots=True)
class NodeArgs:
    """The inputs of a `Node`. See `provider/regions/node.py` for the effects of changes."""

    directory: str
    region: str
    node: str
    command: list[str]
    image: str | None
    bind: str
    port: int
    metrics_port: int
    s3_region: str
    data_dir: str
    access_key_id: pulumi.Input[str]
    secret_access_key: pulumi.Input[str]
    sections: Mapping[str, Any]
    data: str
    start_timeout_s: float
    certificate: pulumi.Input[str] | None = None
    certificate_key: pulumi.Input[str] | None = None
    authority: pulumi.Input[str | None] | None = None
    release: str | None = None
    owner: Mapping[str, Any] | None = None
    stack_names: str | None = None


class Node(_Resource[NodeArgs]):
    """A local server process or container."""

    endpoint: pulumi.Output[str]
    metrics: pulumi.Output[str]


@dataclass(frozen=True, slots=True)
class CredentialsArgs:
    """The inputs of `Credentials`. The credentials are generated unless they are given.

    Attributes:
        members: The node names, if the region is a cluster. A cluster also gets a cluster secret.
        shared_access_key_id: The ID of the key pair that a new region adopts instead of
            generating a pair.
        in_kubernetes: Whether the nodes run in Kubernetes. If so, `directory` is set only if an
            earlier release left a credentials file there.
        regions_of_deployment: The names of all regions. See
            `provider/removal/replication_shutdown.py`.
        chart_secret: The `release`, `namespace`, `context` and name (`secret`) of the Kubernetes
            Secret from which a new resource recovers existing credentials.
        replaced_pair_digest: See `REPLACED_PAIR` in `provider/regions/credentials.py`.
    """

    directory: str | None
    data: str
    given_access_key_id: pulumi.Input[str] | None = None
    given_secret_access_key: pulumi.Input[str] | None = None
    members: list[str] | None = None
    shared_access_key_id: pulumi.Input[str] | None = None
    shared_secret_access_key: pulumi.Input[str] | None = None
    in_kubernetes: bool | None = None
    regions_of_deployment: list[str] | None = None
    chart_secret: Mapping[str, str | None] | None = None
    replaced_pair_digest: pulumi.Input[str | None] = None


class Credentials(_Resource[CredentialsArgs]):
    """A region's root credentials and cluster secret."""

    access_key_id: pulumi.Output[str]
    secret_access_key: pulumi.Output[str]
    cluster_secret: pulumi.Output[str]


@dataclass(frozen=True, slots=True)
class CertificatesArgs:
    """The inputs of `Certificates`. See `provider/regions/certificates.py`."""

    stack: str
    names: Mapping[str, pulumi.Input[list[str]]]
    more_names: list[pulumi.Input[str]]
    given_certificate: str | None = None
    given_key: pulumi.Input[str] | None = None
    given_authority: str | None = None


class Certificates(_Resource[CertificatesArgs]):
    """A TLS certificate for each node, and the CA certificate."""

    authority: pulumi.Output[str | None]
    issued: pulumi.Output[Mapping[str, Mapping[str, str]]]

    def of(self, node: str) -> dict[str, pulumi.Input[Any]]:
        """Return the TLS inputs for a node, given its name in the form `REGION/NODE`."""
        return {
            "certificate": self.issued.apply(lambda issued: issued[node]["certificate"]),
            "certificate_key": pulumi.Output.secret(
                self.issued.apply(lambda issued: issued[node]["certificate_key"])
            ),
            "authority": self.authority,
        }


@dataclass(frozen=True, slots=True)
class ReplicationArgs:
    """The inputs of `Replication`.

    Attributes:
        regions: A `NAME=S3_REGION` entry for each region, in declaration order.
        pods: The location of each Kubernetes region, by name. If this is set, `directory` is set
            only if an earlier release left a secrets file there.
        chart_secrets: The `chart_secret` of each Kubernetes region. See `CredentialsArgs`.
    """

    directory: str | None
    data: str
    regions: list[str]
    given_access_key_id: pulumi.Input[str] | None = None
    given_secret_access_key: pulumi.Input[str] | None = None
    pods: Mapping[str, Any] | None = None
    chart_secrets: list[dict[str, str | None]] | None = None


class Replication(_Resource[ReplicationArgs]):
    """The replication secret, and the root credentials for new regions."""

    access_key_id: pulumi.Output[str]
    secret_access_key: pulumi.Output[str]
    geo_secret: pulumi.Output[str]
    handed_over: pulumi.Output[list[str] | None]
    replaced_pair_digest: pulumi.Output[str | None]


@dataclass(frozen=True, slots=True)
class HelmReleaseArgs:
    """The inputs of a `HelmRelease`. See `provider/regions/helm_release.py`."""

    region: str
    namespace: str
    context: str | None
    endpoint: str
    values: pulumi.Input[Mapping[str, Any]]
    start_timeout_s: float
    stack: str | None = None
    image: str | None = None
    chart: str | None = None
    owner: Mapping[str, Any] | None = None


class HelmRelease(_Resource[HelmReleaseArgs]):
    """The pods of a region."""

    endpoint: pulumi.Output[str]
    metrics: pulumi.Output[str]


@dataclass(frozen=True, slots=True)
class IdentityArgs:
    """The inputs of an `Identity`. See `provider/guards/identity.py`."""

    stack: str
    parent_types: pulumi.Input[str]


class Identity(_Resource[IdentityArgs]):
    """The random ID with which a deployment claims its hosts, directories and releases."""

    deployment_id: pulumi.Output[str]
    state_id: pulumi.Output[str]
    former_parent_types: pulumi.Output[str]


@dataclass(frozen=True, slots=True)
class ChangeCheckArgs:
    """The data layout of each region. See `provider/plan/kinds.py`."""

    layouts: list[dict[str, Any]]
    owner: Mapping[str, Any] | None = None
    declared_keys: dict[str, list[str]] | None = None
    contents: dict[str, dict[str, Any]] | None = None
    stack: str | None = None
    data: str | None = None


class ChangeCheck(_Resource[ChangeCheckArgs]):
    """Runs before any other resource is modified, and refuses changes that would lose data."""


@dataclass(frozen=True, slots=True)
class RemovalsArgs:
    """The inputs of `Removals`. See `provider/plan/kinds.py`."""

    connections: Mapping[str, Any]
    key_ids: Mapping[str, Any]
    stack: str
    data: str


class Removals(_Resource[RemovalsArgs]):
    """Removes the buckets, identities, keys and settings that are no longer declared."""


@dataclass(frozen=True, slots=True)
class DeletionGuardArgs:
    """The inputs of a `DeletionGuard`. See `provider/guards/deletion_guard.py`."""

    layouts: list[dict[str, Any]]


class DeletionGuard(_Resource[DeletionGuardArgs]):
    """Stops an update whose program has lost its deployment."""


@dataclass(frozen=True, slots=True)
class HostCheckArgs:
    """The inputs of a `HostCheck`. See `provider/hosts/host_check.py`."""

    stack: str
    release: str
    nodes: list[dict[str, Any]]
    boot_timeout_s: float | None = None


class HostCheck(_Resource[HostCheckArgs]):
    """The preflight check that all hosts must pass before any node changes."""


@dataclass(frozen=True, slots=True)
class HostSecretsArgs:
    """The inputs of `HostSecrets`. See `provider/hosts/host_secrets.py`."""

    stack: str
    section: str
    nodes: list[dict[str, Any]]
    given_access_key_id: pulumi.Input[str] | None = None
    given_secret_access_key: pulumi.Input[str] | None = None
    shared_access_key_id: pulumi.Input[str] | None = None
    shared_secret_access_key: pulumi.Input[str] | None = None
    pods: Mapping[str, Any] | None = None
    regions_of_deployment: list[str] | None = None
    replaced_pair_digest: pulumi.Input[str | None] = None


class HostSecrets(_Resource[HostSecretsArgs]):
    """The root credentials and the cluster or replication secret for a deployment on hosts."""

    access_key_id: pulumi.Output[str]
    secret_access_key: pulumi.Output[str]
    secret: pulumi.Output[str]
    sealing_key: pulumi.Output[str | None]
    handed_over: pulumi.Output[list[str] | None]
    replaced_pair_digest: pulumi.Output[str | None]

    @property
    def cluster_secret(self) -> pulumi.Output[str]:
        """The secret that authenticates the nodes of a cluster to each other."""
        return self.secret

    @property
    def geo_secret(self) -> pulumi.Output[str]:
        """The secret that authenticates regions to each other."""
        return self.secret


@dataclass(frozen=True, slots=True)
class HostNodeArgs:
    """The inputs of a `HostNode`. See `provider/hosts/host_node.py` for the effects of changes."""

    stack: str
    region: str
    node: str
    hosts: Mapping[str, Any]
    release: str
    bind: str
    port: int
    metrics_port: int
    s3_region: str
    data_dir: str
    access_key_id: pulumi.Input[str]
    secret_access_key: pulumi.Input[str]
    sections: Mapping[str, Any]
    data: str
    start_timeout_s: float
    certificate: pulumi.Input[str] | None = None
    certificate_key: pulumi.Input[str] | None = None
    authority: pulumi.Input[str | None] | None = None
    root_disk_paths: list[str] | None = None
    owner: Mapping[str, Any] | None = None
    instance_id: pulumi.Input[str] | None = None
    stack_names: str | None = None


class HostNode(_Resource[HostNodeArgs]):
    """A server on a host."""

    endpoint: pulumi.Output[str]
    metrics: pulumi.Output[str]


@dataclass(frozen=True, slots=True)
class EndpointArgs:
    """The inputs of an `Endpoint`.

    Attributes:
        regions: A `NAME=URL[,URL...]` entry for each region, without spaces, in order of
            preference.
        host: The host to run on, or None for this machine.
        release: The Rucket release to run on that host. The nodes run the same release.
        proxy_protocol: The names of the regions that receive PROXY protocol headers.
    """

    directory: str
    bind: str
    port: int
    regions: list[pulumi.Input[str]]
    start_timeout_s: float
    stack: str | None = None
    host: Mapping[str, Any] | None = None
    release: str | None = None
    proxy_protocol: list[str] | None = None
    owner: Mapping[str, Any] | None = None


class Endpoint(_Resource[EndpointArgs]):
    """A load balancer that routes clients to the first healthy region."""

    endpoint: pulumi.Output[str]


@dataclass(frozen=True, slots=True)
class MonitoringArgs:
    """The inputs of `Monitoring`. See `provider/services/monitoring.py`.

    Attributes:
        scraped: An `S3_REGION/NODE=URL` entry for each node's metrics endpoint.
        host: The host to run on, or None for this machine.
    """

    stack: str
    directory: str
    port: int
    grafana_port: int
    retention: str
    scraped: list[pulumi.Input[str]]
    data: str
    start_timeout_s: float
    host: Mapping[str, Any] | None = None
    alertmanagers: list[str] | None = None
    owner: Mapping[str, Any] | None = None
    canary_port: int | None = None


class Monitoring(_Resource[MonitoringArgs]):
    """Prometheus, and Grafana if it is installed."""

    prometheus: pulumi.Output[str]
    grafana: pulumi.Output[str | None]
    tunnel: pulumi.Output[str | None]


@dataclass(frozen=True, slots=True)
class CanaryArgs:
    """The inputs of a `Canary`. See `CanaryPlan` for the fields."""

    stack: str
    directory: str
    port: int
    config: pulumi.Input[str]
    release: str
    data: str
    start_timeout_s: float
    host: Mapping[str, Any] | None
    owner: Mapping[str, Any] | None


class Canary(_Resource[CanaryArgs]):
    """The canary, on the machine that runs Prometheus."""


@dataclass(frozen=True, slots=True)
class CanaryPodArgs:
    """The inputs of a `CanaryPod`. See `provider/services/canary_pod.py`."""

    region: str
    namespace: str
    context: str | None
    config: pulumi.Input[str]
    chart_values: Mapping[str, Any]
    chart: str
    start_timeout_s: float


class CanaryPod(_Resource[CanaryPodArgs]):
    """The canary of a deployment that runs entirely in Kubernetes."""


@dataclass(frozen=True, slots=True)
class ContentsArgs:
    """The inputs of `Contents` and `Routing`. See `provider/plan/region_contents.py`.

    Attributes:
        connection: The fields of a `Connection` to the region.
        items: The fields of each item, by title.
        layouts: The layouts of the regions that save the users' access keys.
    """

    region: str
    connection: Mapping[str, Any]
    items: Mapping[str, Any]
    layouts: list[dict[str, Any]] | None = None


class Contents(_Resource[ContentsArgs]):
    """The buckets and identities of a region."""

    items: pulumi.Output[dict[str, Any]]

    def field(self, title: str, name: str) -> pulumi.Output[Any]:
        """Return an output of one item. A preview knows it even if other items are unknown."""

        def select(items: Any) -> Any:
            return items.get(title, {}).get(name) if isinstance(items, dict) else pulumi.UNKNOWN

        return self.items.apply(select, run_with_unknowns=True)


class Routing(_Resource[ContentsArgs]):
    """The settings of a region's buckets that involve other buckets or regions."""


@dataclass(frozen=True, slots=True)
class CopySecretArgs:
    """The inputs of a `CopySecret`. See `provider/contents/copy_key.py`."""

    key_version: int


class CopySecret(_Resource[CopySecretArgs]):
    """The secret with which the source of a copy writes to the destination."""

    secret_access_key: pulumi.Output[str]


@dataclass(frozen=True, slots=True)
class CatchUpArgs:
    """The inputs of a `CatchUp`. See `provider/regions/catch_up.py`."""

    layout: dict[str, Any]
    endpoints: list[pulumi.Output[str]]
    start_timeout_s: float
    has_contents: bool


class CatchUp(_Resource[CatchUpArgs]):
    """The wait until a replicating region serves clients."""


@dataclass(frozen=True, slots=True)
class KeyBackupArgs:
    """The inputs of a `KeyBackup`. See `provider/guards/key_backup.py`."""

    layouts: list[dict[str, Any]]
    users: pulumi.Input[str]


class KeyBackup(_Resource[KeyBackupArgs]):
    """The copy of a region's access keys that survives `down` with `data: keep`."""


@dataclass(frozen=True, slots=True)
class MasterKeysArgs:
    """The inputs of `MasterKeys`. See `provider/guards/master_keys.py`."""

    layouts: list[dict[str, Any]]
    key_version: int
    outside_backups: list[str] | None = None
    key_digests: pulumi.Input[list[str]] | None = None
    stack: str | None = None
    data: str | None = None


class MasterKeys(_Resource[MasterKeysArgs]):
    """The generated keys that encrypt a deployment's objects, starting with the active key."""

    keys: pulumi.Output[list[Any]]
