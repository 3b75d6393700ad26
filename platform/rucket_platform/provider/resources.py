"""The provider's resources as a Pulumi program declares them."""

from __future__ import annotations

from dataclasses import dataclass, fields
from inspect import get_annotations
from typing import TYPE_CHECKING, Any, Generic, TypeVar

import pulumi

from rucket_platform.provider.discovery import make_provider_discoverable
from rucket_platform.provider.schema import PACKAGE

if TYPE_CHECKING:
    from collections.abc import Mapping

Args = TypeVar("Args")


class _Resource(pulumi.CustomResource, Generic[Args]):
    """A resource that has the fields of its arguments, and as outputs those that it declares."""

    def __init__(self, name: str, args: Args, opts: pulumi.ResourceOptions) -> None:
        make_provider_discoverable()
        kind = type(self)
        properties = dict.fromkeys(get_annotations(kind)) | _properties(args)
        super().__init__(f"rucket:platform:{kind.__name__}", name, properties, opts)


def _properties(args: Any) -> dict[str, Any]:
    return {field.name: getattr(args, field.name) for field in fields(args)}


@dataclass(frozen=True, slots=True)
class NodeArgs:
    """A node; see `provider/node.py` for which change does what."""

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


class Node(_Resource[NodeArgs]):
    """One server process."""

    endpoint: pulumi.Output[str]
    metrics: pulumi.Output[str]


@dataclass(frozen=True, slots=True)
class CredentialsArgs:
    """A region's root credentials; generated where none are given.

    Attributes:
        members: The nodes of a region that has several; they share one more secret.
        shared_access_key_id: With its secret, what is taken instead of generating a pair, in a
            region that has none yet.
        in_kubernetes: Whether its nodes are, so that `directory` has nothing else of it.
        regions_of_deployment: The names of all; see `provider/end_of_replication.py`.
    """

    directory: str
    data: str
    given_access_key_id: pulumi.Input[str] | None = None
    given_secret_access_key: pulumi.Input[str] | None = None
    members: list[str] | None = None
    shared_access_key_id: pulumi.Input[str] | None = None
    shared_secret_access_key: pulumi.Input[str] | None = None
    in_kubernetes: bool | None = None
    regions_of_deployment: list[str] | None = None


class Credentials(_Resource[CredentialsArgs]):
    """Root credentials, and the secret of a cluster's nodes."""

    access_key_id: pulumi.Output[str]
    secret_access_key: pulumi.Output[str]
    cluster_secret: pulumi.Output[str]


@dataclass(frozen=True, slots=True)
class CertificatesArgs:
    """By what clients know nodes; see `provider/certificates.py`."""

    stack: str
    names: Mapping[str, pulumi.Input[list[str]]]
    more_names: list[pulumi.Input[str]]
    given_certificate: str | None = None
    given_key: pulumi.Input[str] | None = None
    given_authority: str | None = None


class Certificates(_Resource[CertificatesArgs]):
    """A certificate for each node, and what vouches for them."""

    authority: pulumi.Output[str | None]
    issued: pulumi.Output[Mapping[str, Mapping[str, str]]]

    def of(self, node: str) -> dict[str, pulumi.Input[Any]]:
        """What a node is told, by its region's name and its own."""
        return {
            "certificate": self.issued.apply(lambda issued: issued[node]["certificate"]),
            "certificate_key": pulumi.Output.secret(
                self.issued.apply(lambda issued: issued[node]["certificate_key"])
            ),
            "authority": self.authority,
        }


@dataclass(frozen=True, slots=True)
class ReplicationArgs:
    """What regions that replicate have in common.

    Attributes:
        regions: `NAME=S3_REGION` each, the first ones first.
        pods: Where the regions in Kubernetes are, by their names.
    """

    directory: str
    data: str
    regions: list[str]
    given_access_key_id: pulumi.Input[str] | None = None
    given_secret_access_key: pulumi.Input[str] | None = None
    pods: Mapping[str, Any] | None = None


class Replication(_Resource[ReplicationArgs]):
    """The secret that regions know each other by, and the root credentials of new ones."""

    access_key_id: pulumi.Output[str]
    secret_access_key: pulumi.Output[str]
    geo_secret: pulumi.Output[str]


@dataclass(frozen=True, slots=True)
class HelmReleaseArgs:
    """A region in Kubernetes; see `provider/helm_release.py`."""

    region: str
    namespace: str
    context: str | None
    endpoint: str
    values: pulumi.Input[Mapping[str, Any]]
    start_timeout_s: float
    stack: str | None = None
    image: str | None = None


class HelmRelease(_Resource[HelmReleaseArgs]):
    """The pods of a region."""

    endpoint: pulumi.Output[str]
    metrics: pulumi.Output[str]


@dataclass(frozen=True, slots=True)
class ChangeCheckArgs:
    """Where each region keeps its data; see `provider/change_check.py`."""

    layouts: list[dict[str, Any]]


class ChangeCheck(_Resource[ChangeCheckArgs]):
    """Refuses a change that would lose data, before any other resource changes."""


@dataclass(frozen=True, slots=True)
class RemovalGuardArgs:
    """The names of a deployment's regions; see `provider/change_check.py`."""

    regions: list[str]


class RemovalGuard(_Resource[RemovalGuardArgs]):
    """Refuses an `up` that removes the whole deployment."""


@dataclass(frozen=True, slots=True)
class HostCheckArgs:
    """The hosts of a deployment; see `provider/host_check.py`."""

    stack: str
    release: str
    nodes: list[dict[str, Any]]
    boot_timeout_s: float | None = None


class HostCheck(_Resource[HostCheckArgs]):
    """What all hosts need before any node changes."""


@dataclass(frozen=True, slots=True)
class HostSecretsArgs:
    """What nodes or regions on hosts have in common; see `provider/host_secrets.py`."""

    stack: str
    section: str
    nodes: list[dict[str, Any]]
    given_access_key_id: pulumi.Input[str] | None = None
    given_secret_access_key: pulumi.Input[str] | None = None
    shared_access_key_id: pulumi.Input[str] | None = None
    shared_secret_access_key: pulumi.Input[str] | None = None
    pods: Mapping[str, Any] | None = None
    regions_of_deployment: list[str] | None = None


class HostSecrets(_Resource[HostSecretsArgs]):
    """Root credentials, and the secret that nodes or regions know each other by."""

    access_key_id: pulumi.Output[str]
    secret_access_key: pulumi.Output[str]
    secret: pulumi.Output[str]
    sealing_key: pulumi.Output[str | None]

    @property
    def cluster_secret(self) -> pulumi.Output[str]:
        """What the nodes of a region know each other by."""
        return self.secret

    @property
    def geo_secret(self) -> pulumi.Output[str]:
        """What regions know each other by."""
        return self.secret


@dataclass(frozen=True, slots=True)
class HostNodeArgs:
    """A node on a host; see `provider/host_node.py` for which change does what."""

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


class HostNode(_Resource[HostNodeArgs]):
    """One server on a host."""

    endpoint: pulumi.Output[str]
    metrics: pulumi.Output[str]


@dataclass(frozen=True, slots=True)
class EndpointArgs:
    """One address for all regions.

    Attributes:
        regions: `NAME=URL` each, with blanks nowhere and a comma between the URLs of several nodes;
            the preferred one first.
        host: Where it runs; None for this machine.
        release: What nodes run there.
        proxy_protocol: The names of the regions that are told each client's address.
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


class Endpoint(_Resource[EndpointArgs]):
    """A process that leads clients to the first region that is well."""

    endpoint: pulumi.Output[str]


@dataclass(frozen=True, slots=True)
class MonitoringArgs:
    """What watches all regions; see `provider/monitoring.py`.

    Attributes:
        scraped: `S3_REGION/NODE=URL` of the metrics of each node.
        host: Where it runs; None for this machine.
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


class Monitoring(_Resource[MonitoringArgs]):
    """Prometheus and, where it is installed, Grafana."""

    prometheus: pulumi.Output[str]
    grafana: pulumi.Output[str | None]
    tunnel: pulumi.Output[str | None]


@dataclass(frozen=True, slots=True)
class RegionProviderArgs:
    """Where a region answers and as whom to talk to it.

    Attributes:
        other_endpoints: Of further nodes, with blanks between them.
        authority: What vouches for its certificate; None for the public authorities.
    """

    endpoint: pulumi.Input[str]
    s3_region: pulumi.Input[str]
    access_key_id: pulumi.Input[str]
    secret_access_key: pulumi.Input[str]
    other_endpoints: pulumi.Input[str] | None = None
    authority: pulumi.Input[str | None] | None = None


class RegionProvider(pulumi.ProviderResource):
    """Binds buckets, users and access keys to a region."""

    def __init__(self, name: str, args: RegionProviderArgs, opts: pulumi.ResourceOptions) -> None:
        make_provider_discoverable()
        super().__init__(PACKAGE, name, _properties(args), opts)


class Bucket(pulumi.CustomResource):
    """A bucket.

    Args:
        settings: Of `topology.BUCKET_SETTINGS`; one that isn't there is left alone.
    """

    def __init__(
        self,
        name: str,
        bucket: str,
        *,
        force_destroy: bool,
        opts: pulumi.ResourceOptions,
        settings: Mapping[str, Any] | None = None,
    ) -> None:
        properties = {"bucket": bucket, "force_destroy": force_destroy, **(settings or {})}
        super().__init__("rucket:platform:Bucket", name, properties, opts)


@dataclass(frozen=True, slots=True)
class UserArgs:
    """A user."""

    user: str
    display_name: str | None = None
    email: str | None = None


class User(_Resource[UserArgs]):
    """A user."""

    canonical_id: pulumi.Output[str]


@dataclass(frozen=True, slots=True)
class IamUserArgs:
    """An IAM user of the root account."""

    user: str
    policy: Mapping[str, Any]
    key_count: int


class IamUser(_Resource[IamUserArgs]):
    """An IAM user with its policy and access keys."""

    user_id: pulumi.Output[str]
    access_keys: pulumi.Output[list[dict[str, str]]]


class AccessKey(pulumi.CustomResource):
    """An access key of a user."""

    access_key_id: pulumi.Output[str]
    secret_access_key: pulumi.Output[str]

    def __init__(self, name: str, user: str, number: int, opts: pulumi.ResourceOptions) -> None:
        computed = dict.fromkeys(("access_key_id", "secret_access_key"))
        properties = {"user": user, "number": number, **computed}
        super().__init__("rucket:platform:AccessKey", name, properties, opts)
