"""The resource classes that a Pulumi program uses to declare the provider's resources."""

from __future__ import annotations

from dataclasses import dataclass, fields
from inspect import get_annotations
from typing import TYPE_CHECKING, Any

import pulumi

from rucket_platform.provider.discovery import make_provider_discoverable
from rucket_platform.provider.schema.provider_schema import PACKAGE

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
    """The data layout of each region. See `provider/guards/change_check.py`."""

    layouts: list[dict[str, Any]]
    owner: Mapping[str, Any] | None = None
    declared_keys: dict[str, list[str]] | None = None
    contents: dict[str, dict[str, Any]] | None = None


class ChangeCheck(_Resource[ChangeCheckArgs]):
    """Runs before any other resource is modified, and refuses changes that would lose data."""


@dataclass(frozen=True, slots=True)
class IntentArgs:
    """The inputs of an `Intent`. See `provider/plan/kinds.py`."""

    region: str
    digest: str
    connection: Mapping[str, Any]


class Intent(_Resource[IntentArgs]):
    """Records what an `up` is about to create in a region."""


@dataclass(frozen=True, slots=True)
class RemovalsArgs:
    """The inputs of `Removals`. See `provider/plan/kinds.py`."""

    connections: Mapping[str, Any]
    key_ids: Mapping[str, Any]


class Removals(_Resource[RemovalsArgs]):
    """Removes the buckets, identities, keys and settings that are no longer declared."""


@dataclass(frozen=True, slots=True)
class RemovalGuardArgs:
    """The names of a deployment's regions. See `provider/guards/change_check.py`."""

    regions: list[str]


class RemovalGuard(_Resource[RemovalGuardArgs]):
    """Refuses an `up` that removes the whole deployment."""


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
class RegionProviderArgs:
    """The endpoint and credentials of a `RegionProvider`.

    Attributes:
        other_endpoints: The endpoints of the region's other nodes, separated by spaces.
        authority: The region's CA certificate, or None for the public CAs.
        declared_elsewhere: Contents outside a `Deployment` that a deletion only forgets, such as
            `Bucket/photos`, separated by spaces.
    """

    endpoint: pulumi.Input[str]
    s3_region: pulumi.Input[str]
    access_key_id: pulumi.Input[str]
    secret_access_key: pulumi.Input[str]
    other_endpoints: pulumi.Input[str] | None = None
    authority: pulumi.Input[str | None] | None = None
    declared_elsewhere: str | None = None


class RegionProvider(pulumi.ProviderResource):
    """Binds buckets, users and access keys to a region."""

    def __init__(self, name: str, args: RegionProviderArgs, opts: pulumi.ResourceOptions) -> None:
        make_provider_discoverable()
        super().__init__(PACKAGE, name, _properties(args), opts)


class Bucket(pulumi.CustomResource):
    """A bucket.

    Args:
        settings: Values for `topology.BUCKET_SETTINGS`. Omitted settings are not managed.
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
    """The inputs of a `User`."""

    user: str
    display_name: str | None = None
    email: str | None = None
    rate_limits: Mapping[str, int] | None = None
    quota_bytes: int | None = None
    quota_objects: int | None = None


class User(_Resource[UserArgs]):
    """A user with a separate account."""

    canonical_id: pulumi.Output[str]


@dataclass(frozen=True, slots=True)
class IamUserArgs:
    """An IAM user in the root account."""

    user: str
    policy: Mapping[str, Any] | None
    key_count: int
    policies: list[str] | None = None
    boundary: str | None = None
    tags: Mapping[str, str] | None = None
    layouts: list[dict[str, Any]] | None = None
    rate_limits: Mapping[str, int] | None = None


class IamUser(_Resource[IamUserArgs]):
    """An IAM user with its policy and access keys."""

    user_id: pulumi.Output[str]
    access_keys: pulumi.Output[list[dict[str, str]]]


@dataclass(frozen=True, slots=True)
class IamPolicyArgs:
    """The inputs of an `IamPolicy`. See `stack_models.Policy` for the fields."""

    policy_name: str
    document: Mapping[str, Any]
    tags: Mapping[str, str]


class IamPolicy(_Resource[IamPolicyArgs]):
    """A managed policy in the root account."""

    arn: pulumi.Output[str]


@dataclass(frozen=True, slots=True)
class IamGroupArgs:
    """The inputs of an `IamGroup`. See `stack_models.Group` for the fields."""

    group: str
    members: list[str]
    policy: Mapping[str, Any] | None
    policies: list[str]


class IamGroup(_Resource[IamGroupArgs]):
    """An IAM group in the root account."""

    arn: pulumi.Output[str]


@dataclass(frozen=True, slots=True)
class IamRoleArgs:
    """The inputs of an `IamRole`. See `stack_models.Role` for the fields."""

    role: str
    trust_policy: Mapping[str, Any]
    max_session_s: int
    description: str | None
    policy: Mapping[str, Any] | None
    policies: list[str]
    boundary: str | None
    tags: Mapping[str, str]


class IamRole(_Resource[IamRoleArgs]):
    """An IAM role in the root account."""

    arn: pulumi.Output[str]


@dataclass(frozen=True, slots=True)
class OidcProviderArgs:
    """The inputs of an `OidcProvider`. See `stack_models.OidcProvider` for the fields."""

    url: str
    client_ids: list[str]
    thumbprints: list[str]
    tags: Mapping[str, str]


class OidcProvider(_Resource[OidcProviderArgs]):
    """An OpenID Connect provider in the root account."""

    arn: pulumi.Output[str]


@dataclass(frozen=True, slots=True)
class UserKeysArgs:
    """The inputs of `UserKeys`. See `provider/contents/user_keys.py`."""

    user: str
    key_count: int
    inherited: list[dict[str, Any]]
    shared: pulumi.Input[list[dict[str, str]]] | None
    layouts: list[dict[str, Any]]


class UserKeys(_Resource[UserKeysArgs]):
    """The access keys of a user with a separate account, oldest first."""

    access_keys: pulumi.Output[list[dict[str, str]]]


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
    users: Mapping[str, Any]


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


class AccessKey(pulumi.CustomResource):
    """A user's access key."""

    access_key_id: pulumi.Output[str]
    secret_access_key: pulumi.Output[str]

    def __init__(
        self,
        name: str,
        user: str,
        number: int,
        opts: pulumi.ResourceOptions,
        *,
        is_record: bool = False,
    ) -> None:
        computed = dict.fromkeys(("access_key_id", "secret_access_key"))
        properties = {"user": user, "number": number, "is_record": is_record or None, **computed}
        super().__init__("rucket:platform:AccessKey", name, properties, opts)
