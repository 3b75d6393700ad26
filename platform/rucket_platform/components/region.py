"""`rucket:platform:Region`: the nodes, buckets and users of a region."""

from __future__ import annotations

from dataclasses import dataclass, field, replace
from typing import TYPE_CHECKING, Any

import pulumi

from rucket_platform.components.host_address import merged_tables
from rucket_platform.components.iam_records import IamRecords
from rucket_platform.components.restores import pause_for_restore
from rucket_platform.provider.resources import (
    AccessKey,
    Bucket,
    CatchUp,
    CatchUpArgs,
    Certificates,
    Credentials,
    CredentialsArgs,
    HelmRelease,
    HostNode,
    HostSecrets,
    Intent,
    IntentArgs,
    KeyBackup,
    KeyBackupArgs,
    Node,
    NodeArgs,
    RegionProvider,
    RegionProviderArgs,
    Replication,
    User,
    UserArgs,
    UserKeys,
    UserKeysArgs,
)
from rucket_platform.settings_file.cluster_section import CLUSTER, member_settings
from rucket_platform.settings_file.device_section import device_settings, machine_settings
from rucket_platform.settings_file.geo_section import GEO, geo_address, region_addresses
from rucket_platform.settings_file.proxy_networks import SERVER
from rucket_platform.settings_file.server_config import CONSOLE, console_settings
from rucket_platform.substrates.local_process import code_fingerprint
from rucket_platform.topology import CanonicalIdOf
from rucket_platform.topology.encryption import ENCRYPTION

if TYPE_CHECKING:
    from collections.abc import Iterable, Mapping, Sequence
    from pathlib import Path

    from rucket_platform import topology
    from rucket_platform.components.encryption import DeliveredKeys


@dataclass(frozen=True, slots=True)
class SharedArgs:
    """The resources shared by replicating regions.

    Attributes:
        replication: The replication secret, and the root credentials for new regions.
        topology: The topology that contains all the regions.
        user_keys: The keys of each user, from the first region that declares the user.
    """

    replication: Replication | HostSecrets
    topology: topology.Topology
    user_keys: dict[str, UserKeys] = field(default_factory=dict)


@dataclass(frozen=True, slots=True)
class RegionArgs:
    """The arguments of a `Region`.

    Attributes:
        region: The region's part of the topology.
        directory: The absolute path under which the nodes keep their files.
        command: The server's executable and leading arguments.
        bind: The address that the nodes listen on.
        data: What happens to the data when the region is destroyed.
        start_timeout_s: The maximum time for a node to become ready.
        image: The container image, if the nodes run in containers.
        deployment: The resources shared with other regions, if the region replicates.
        certificates: The nodes' TLS certificates, or None for plain HTTP.
        regions: The names of all regions in the deployment, including this region.
        proxies: The derived proxy settings to merge into each node's `[server]` section.
        owner: The identity with which the deployment claims the nodes.
        layouts: The layouts of all regions, which locate the saved access keys.
        master_keys: The generated master keys, if the stack declares `encryption`.
        contents_digest: Set if the plan of a `Deployment` removes the region's contents.
    """

    region: topology.Region
    directory: Path
    command: tuple[str, ...]
    bind: str
    data: topology.DataRemoval
    start_timeout_s: float
    image: str | None
    deployment: SharedArgs | None = None
    certificates: Certificates | None = None
    regions: Sequence[str] = ()
    proxies: pulumi.Input[dict[str, Any]] | None = None
    owner: Mapping[str, Any] | None = None
    layouts: Sequence[dict[str, Any]] = ()
    master_keys: DeliveredKeys | None = None
    contents_digest: str | None = None


class Region(pulumi.ComponentResource):
    """A region and its resources.

    Attributes:
        outputs: `endpoints`, `access_key_id`, `secret_access_key` and `metrics`. Also `users`
            and `consoles` if any are declared, and `authority` if clients need a CA certificate.
        guarded: The resources that the deployment's `RemovalGuard` depends on. Nodes are excluded
            so that `pulumi state delete` still works on them. Each node has its own removal check.
        buckets: The bucket resources, by bucket name.
        access_keys: The keys of each user that the region declares.
        catch_ups: The resources that wait until the region serves clients.
        provider: The provider of the region's contents.
        connection: The fields of a `Connection` to the region.
    """

    outputs: dict[str, pulumi.Input[Any]]

    def __init__(
        self, name: str, args: RegionArgs, opts: pulumi.ResourceOptions | None = None
    ) -> None:
        super().__init__("rucket:platform:Region", name, None, opts)
        self._name = name
        self._args = args
        self._credentials = self._create_credentials()
        self.guarded: list[pulumi.Resource] = [self._credentials]
        self._nodes = self._create_nodes()
        self.buckets: dict[str, Bucket] = {}
        self.access_keys: dict[str, pulumi.Output[list[dict[str, str]]]] = {}
        self.catch_ups = self._create_catch_ups()
        self.connection = self._connection()
        self.provider = self._create_provider()
        self._has_saved_keys = False
        contents = self._create_contents()
        if args.deployment is None or args.contents_digest is None:
            self.save_keys([])
        self.outputs = {
            "endpoints": [node.endpoint for node in self._nodes],
            "access_key_id": self._credentials.access_key_id,
            "secret_access_key": pulumi.Output.secret(self._credentials.secret_access_key),
            "metrics": [node.metrics for node in self._nodes],
            "s3_region": args.region.s3_region,
            **{key: value for key, value in contents.items() if value},
            **self._consoles(),
            **self._ca_outputs(),
            **self._location_outputs(),
        }
        self.register_outputs(self.outputs)

    def after_buckets(self, *names: str) -> pulumi.ResourceOptions:
        """Return the options for a resource in this region that needs the given buckets."""
        needed = pulumi.ResourceOptions(depends_on=[self.buckets[name] for name in names])
        return pulumi.ResourceOptions.merge(self._contents_options, needed)

    def save_keys(self, peers: Iterable[Region]) -> None:
        """Save the keys of this region's users and of its peers' users with this region's nodes.

        A user's declaration can move here in the `up` that removes the user's previous region.
        """
        keys = {name: each for one in (*peers, self) for name, each in one.access_keys.items()}
        layouts = self._key_locations([self._args.region])
        if keys and layouts and not self._has_saved_keys:
            self._has_saved_keys = True
            # The provider waits for the nodes, even if the region has no contents.
            opts = pulumi.ResourceOptions(parent=self, depends_on=[self.provider])
            KeyBackup(f"{self._name}-keys", KeyBackupArgs(layouts, keys), opts)

    def _consoles(self) -> dict[str, Any]:
        """Return the web console URLs.

        Unless `public_url` is set, a console's URL has the same host as its node's endpoint.
        """
        region = self._args.region
        urls = [
            region.settings_of(declared).get(CONSOLE, {}).get("public_url")
            or pulumi.Output.format(
                "{}:{}",
                node.endpoint.apply(lambda url: url.rpartition(":")[0]),
                declared.console_port,
            )
            for declared, node in zip(region.nodes, self._nodes, strict=False)
            if declared.console_port is not None
        ]
        return {"consoles": urls} if urls else {}

    def _location_outputs(self) -> dict[str, Any]:
        """Return any additional outputs that describe where the nodes run."""
        return {}

    def _credentials_args(self) -> CredentialsArgs:
        nodes = [node.name for node in self._args.region.nodes]
        return CredentialsArgs(
            str(self._args.directory),
            self._args.data.value,
            members=nodes if self._args.region.is_cluster else None,
            regions_of_deployment=list(self._args.regions),
        )

    def _create_credentials(self) -> Credentials | HostSecrets:
        given = self._args.region.credentials
        args = self._credentials_args()
        if given is not None:
            args = replace(
                args,
                given_access_key_id=given.access_key_id,
                given_secret_access_key=pulumi.Output.secret(given.secret_access_key),
            )
        if self._args.deployment is not None:
            shared = self._args.deployment.replication
            args = replace(
                args,
                shared_access_key_id=shared.access_key_id,
                shared_secret_access_key=shared.secret_access_key,
                replaced_pair_digest=shared.replaced_pair_digest,
            )
        return Credentials(f"{self._name}-root", args, self._child_options())

    def _create_nodes(self) -> Sequence[Node | HostNode | HelmRelease]:
        return [self._create_node(node) for node in self._args.region.nodes]

    def _create_node(self, node: topology.Node) -> Node | HostNode:
        args = self._args
        directory = args.directory / node.name
        sections = self._sections(node)
        for name, build in (("storage", device_settings), ("machine", machine_settings)):
            if disks := build(node, str(directory)):
                sections[name] = {**args.region.settings_of(node).get(name, {}), **disks}
        return Node(
            f"{self._name}-{node.name}",
            NodeArgs(
                directory=str(directory),
                region=args.region.name,
                node=node.name,
                # A container's image determines its command.
                command=list(args.command) if args.image is None else [],
                image=args.image,
                release=code_fingerprint(args.command) if args.image is None else None,
                bind=args.bind,
                port=node.port,
                metrics_port=node.metrics_port,
                s3_region=args.region.s3_region,
                data_dir=str(directory / node.devices[0].path),
                access_key_id=self._credentials.access_key_id,
                secret_access_key=self._credentials.secret_access_key,
                sections=sections,
                data=args.data.value,
                start_timeout_s=args.start_timeout_s,
                owner=args.owner,
                **self._certificate(node),
            ),
            self._child_options(),
        )

    def _certificate(self, node: topology.Node) -> dict[str, Any]:
        certificates = self._args.certificates
        return (
            {} if certificates is None else certificates.of(f"{self._args.region.name}/{node.name}")
        )

    def _ca_outputs(self) -> dict[str, Any]:
        certificates = self._args.certificates
        return {} if certificates is None else {"authority": certificates.authority}

    def _sections(self, node: topology.Node) -> dict[str, pulumi.Input[dict[str, Any]]]:
        """Return the node's declared settings plus the derived proxy, cluster and geo settings."""
        region = self._args.region
        sections: dict[str, pulumi.Input[dict[str, Any]]] = dict(region.settings_of(node))
        if node.console_port is not None:
            console = console_settings(self._args.bind, node.console_port)
            sections[CONSOLE] = merged_tables(sections.get(CONSOLE, {}), console)
        if self._args.proxies is not None:
            sections[SERVER] = merged_tables(sections.get(SERVER, {}), self._args.proxies)
        if self._args.master_keys is not None:
            keys = self._args.master_keys.settings()
            sections[ENCRYPTION] = merged_tables(sections.get(ENCRYPTION, {}), keys)
        if region.is_cluster:
            sections[CLUSTER] = merged_tables(
                sections.get(CLUSTER, {}),
                self._member_settings(node),
                {"node_id": node.name, "secret": self._credentials.cluster_secret},
            )
        if self._args.deployment is not None:
            sections[GEO] = merged_tables(
                sections.get(GEO, {}),
                self._geo_settings(node, self._args.deployment.topology),
                {"secret": self._args.deployment.replication.geo_secret},
            )
        return sections

    def _member_settings(self, node: topology.Node) -> pulumi.Input[dict[str, Any]]:
        del node
        return member_settings(self._args.region, self._args.bind)

    def _geo_settings(
        self, node: topology.Node, deployment: topology.Topology
    ) -> pulumi.Input[dict[str, Any]]:
        return {
            "regions": region_addresses(deployment),
            "bind": geo_address(node, self._args.bind),
        }

    def _create_contents(self) -> dict[str, Any]:
        """Create the buckets, users and IAM resources, and return their outputs."""
        region = self._args.region
        data = self._create_data_marker()
        if not region.has_contents:
            return {}
        opts = self._contents_options = self._content_options(data)
        iam = IamRecords(self._name, region, opts, self._key_locations(self._sharing_regions()))
        self.guarded += iam.resources.values()
        users = {user.name: self._create_user(user, iam, opts) for user in region.users}
        canonical_ids = {name: user["canonical_id"] for name, user in users.items()}
        for bucket in region.buckets:
            settings = _resolve_user_references(bucket.settings, canonical_ids)
            # The server refuses to repeat a grant to a deleted user or role before it exists again.
            policy = str(bucket.settings.get("policy"))
            principals = [
                each
                for name, each in iam.resources.items()
                if name.startswith(("user/", "role/")) and f"/{name.partition('/')[2]}'" in policy
            ]
            options = pulumi.ResourceOptions.merge(
                opts, pulumi.ResourceOptions(depends_on=principals)
            )
            resource = self.buckets[bucket.name] = Bucket(
                f"{self._name}-{bucket.name}",
                bucket.name,
                force_destroy=bucket.force_destroy,
                opts=_retained(options) if bucket.is_retained else options,
                settings=settings,
            )
            self.guarded.append(resource)
        return {"users": users, "roles": iam.role_arns}

    def _create_user(
        self, user: topology.User, records: IamRecords, opts: pulumi.ResourceOptions
    ) -> dict[str, Any]:
        name = f"{self._name}-{user.name}"
        if user.is_iam:
            iam = records.users[user.name]
            self.access_keys[user.name] = iam.access_keys
            return {
                "canonical_id": iam.user_id,
                "access_keys": pulumi.Output.secret(iam.access_keys),
            }
        args = UserArgs(
            user.name,
            user.display_name,
            user.email,
            user.rate_limits,
            user.quota_bytes,
            user.quota_objects,
        )
        resource = User(name, args, opts)
        with_user = pulumi.ResourceOptions(depends_on=[resource])
        keys = self._create_keys(user, pulumi.ResourceOptions.merge(opts, with_user))
        self.guarded += [resource, keys]
        self.access_keys[user.name] = keys.access_keys
        return {
            "canonical_id": resource.canonical_id,
            "access_keys": [_key_outputs(keys, index) for index in range(user.access_keys)],
        }

    def _create_keys(self, user: topology.User, opts: pulumi.ResourceOptions) -> UserKeys:
        """Declare a user's keys. Replicating regions that declare the same user share them."""
        name, shared = f"{self._name}-{user.name}", self._args.deployment
        counts = {
            region.name: other.access_keys
            for region in self._sharing_regions()
            for other in region.users
            if other.name == user.name
        }
        declared = shared.user_keys if shared else {}
        first, count = declared.get(user.name), max(counts.values())
        records = [
            AccessKey(f"{name}-{number}", user.name, number, _retained(opts), is_record=True)
            for number in range(1, user.access_keys + 1)
        ]
        args = UserKeysArgs(
            user.name,
            count,
            inherited=[
                {"access_key_id": key.access_key_id, "secret_access_key": key.secret_access_key}
                for key in records
            ],
            shared=None if first is None else first.access_keys,
            layouts=self._key_locations(self._sharing_regions()),
        )
        keys = UserKeys(name, args, opts)
        declared.setdefault(user.name, keys)
        return keys

    def _sharing_regions(self) -> Sequence[topology.Region]:
        """Return this region and all regions that replicate with it."""
        shared = self._args.deployment
        return shared.topology.regions if shared else [self._args.region]

    def _key_locations(self, regions: Sequence[topology.Region]) -> list[dict[str, Any]]:
        """Return the regions' layouts without their contents, which every user would repeat."""
        return [
            {**layout, "buckets": {}, "identities": []}
            for layout in self._args.layouts
            if any(layout["name"] == region.name for region in regions)
        ]

    def _create_catch_ups(self) -> list[CatchUp]:
        args = self._args
        layouts = self._key_locations([args.region])
        if args.deployment is None or len(args.deployment.topology.regions) == 1 or not layouts:
            return []
        # A dependency would prevent `pulumi state delete` on a node.
        endpoints = [_without_dependencies(node.endpoint) for node in self._nodes]
        inputs = CatchUpArgs(layouts[0], endpoints, args.start_timeout_s, args.region.has_contents)
        return [CatchUp(f"{self._name}-catch-up", inputs, self._child_options())]

    def _create_provider(self) -> RegionProvider:
        """Declare the provider for the region's contents, even if the region has no contents.

        The state may still list contents. Without a provider for the current nodes, the engine
        would delete those contents from earlier nodes, which are dead or must be kept.
        """
        region = self._args.region
        after_nodes = pulumi.ResourceOptions(parent=self, depends_on=self._nodes)
        pauses = pause_for_restore(region, self._args.directory, self._args.image, after_nodes)
        others = self.connection["other_endpoints"]
        joined = pulumi.Output.all(*others).apply(" ".join) if others else None
        return RegionProvider(
            self._name,
            RegionProviderArgs(**{**self.connection, "other_endpoints": joined}),
            pulumi.ResourceOptions(parent=self, depends_on=[*pauses, *self.catch_ups]),
        )

    def _connection(self) -> dict[str, Any]:
        endpoints = [node.endpoint for node in self._nodes]
        if not self._args.region.has_contents:
            # A dependency would prevent `pulumi state delete` on a node.
            endpoints = [_without_dependencies(endpoint) for endpoint in endpoints]
        return {
            "endpoint": endpoints[0],
            "other_endpoints": endpoints[1:],
            "s3_region": self._args.region.s3_region,
            "access_key_id": self._credentials.access_key_id,
            "secret_access_key": pulumi.Output.secret(self._credentials.secret_access_key),
            **self._ca_outputs(),
        }

    def _create_data_marker(self) -> pulumi.Resource:
        """Return a resource that the engine deletes whenever the region's data leaves the stack.

        A cluster's first node cannot serve this purpose, because the data outlives that node.
        Neither can the region, because a partial `pulumi destroy` keeps the region's component.
        """
        # Without contents, the marker has no dependencies, so that `pulumi state delete` works on
        # a node. The marker must still exist, or the engine would not delete the last contents.
        nodes = self._nodes if self._args.region.has_contents else []
        opts = pulumi.ResourceOptions(parent=self, depends_on=nodes)
        marker = pulumi.ComponentResource("rucket:platform:RegionData", self._name, None, opts)
        marker.register_outputs({})
        has_one_copy = len(self._nodes) == 1 and self._args.deployment is None
        return self._nodes[0] if has_one_copy else marker

    def _content_options(self, data: pulumi.Resource) -> pulumi.ResourceOptions:
        args, needed = self._args, list[pulumi.Resource](self._nodes)
        if args.contents_digest is not None:
            intent = IntentArgs(args.region.name, args.contents_digest, self.connection)
            opts = pulumi.ResourceOptions(parent=self, depends_on=[self.provider])
            needed.append(Intent(f"{self._name}-intent", intent, opts))
        # Outside a deployment, and after a downgrade, the provider deletes the contents itself.
        # These options keep it from emptying a destroyed region or deleting shared contents.
        return pulumi.ResourceOptions(
            parent=self,
            provider=self.provider,
            depends_on=needed,
            deleted_with=data,
            retain_on_delete=args.contents_digest is None and args.deployment is not None,
        )

    def _child_options(self) -> pulumi.ResourceOptions:
        return pulumi.ResourceOptions(parent=self)


def _without_dependencies(output: pulumi.Output[Any]) -> pulumi.Output[Any]:
    value = output.future(with_unknowns=True)
    return pulumi.Output(set(), value, output.is_known(), output.is_secret())


def _key_outputs(keys: UserKeys, index: int) -> dict[str, pulumi.Output[Any]]:
    key = keys.access_keys.apply(lambda found: found[index] if index < len(found or ()) else {})
    return {
        "access_key_id": pulumi.Output.unsecret(key.apply(lambda one: one.get("access_key_id"))),
        # An imported key has no secret.
        "secret_access_key": pulumi.Output.secret(
            key.apply(lambda one: one.get("secret_access_key"))
        ),
    }


def _retained(opts: pulumi.ResourceOptions) -> pulumi.ResourceOptions:
    """Return options that keep a bucket or key on the server when its resource is deleted."""
    return pulumi.ResourceOptions.merge(opts, pulumi.ResourceOptions(retain_on_delete=True))


def _resolve_user_references(value: Any, canonical_ids: Mapping[str, Any]) -> Any:
    """Replace the user references in a bucket's settings with canonical IDs."""
    if isinstance(value, CanonicalIdOf):
        return canonical_ids[value.user]
    if isinstance(value, list):
        return [_resolve_user_references(item, canonical_ids) for item in value]
    if isinstance(value, dict):
        return {key: _resolve_user_references(item, canonical_ids) for key, item in value.items()}
    return value
