"""`rucket:platform:Region`: the nodes, buckets and users of a region."""

from __future__ import annotations

from dataclasses import dataclass, field, replace
from functools import cache
from typing import TYPE_CHECKING, Any

import pulumi

from rucket_platform.components.contents import Items, declared_items
from rucket_platform.components.host_address import merged_tables
from rucket_platform.components.restores import pause_for_restore
from rucket_platform.provider.plan.items import Item
from rucket_platform.provider.properties import packed
from rucket_platform.provider.resources import (
    CatchUp,
    CatchUpArgs,
    Certificates,
    Contents,
    ContentsArgs,
    Credentials,
    CredentialsArgs,
    HelmRelease,
    HostNode,
    HostSecrets,
    KeyBackup,
    KeyBackupArgs,
    Node,
    NodeArgs,
    Replication,
)
from rucket_platform.settings_file.cluster_section import CLUSTER, member_settings
from rucket_platform.settings_file.device_section import device_settings, machine_settings
from rucket_platform.settings_file.geo_section import GEO, geo_address, region_addresses
from rucket_platform.settings_file.proxy_networks import SERVER
from rucket_platform.settings_file.server_config import CONSOLE, console_settings
from rucket_platform.substrates.local_process import code_fingerprint
from rucket_platform.substrates.stack_names import encode_names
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
    user_keys: dict[str, pulumi.Output[Any]] = field(default_factory=dict)

    def geo_secret_of(self, region: str) -> pulumi.Output[str]:
        """Return the replication secret, which a region gets only if it counts as a member.

        If the record of an earlier handover remained, the region's next removal would skip its own.
        """
        secret = self.replication.geo_secret

        def admit(handed_over: list[str] | None) -> pulumi.Output[str]:
            if region in (handed_over or ()):
                raise pulumi.RunError(
                    f"Region {region} was not added, because an option of Pulumi has skipped the "
                    "resource that records the replicating regions. Run `up` without `--target`, "
                    "`--exclude` or `ignore_changes`."
                )
            return secret

        # Only a real update of the resource removes a region from the record.
        return secret if pulumi.runtime.is_dry_run() else self.replication.handed_over.apply(admit)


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
        copy_keys: The items for the keys with which other regions copy buckets to this region.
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
    copy_keys: Items = field(default_factory=dict)


class Region(pulumi.ComponentResource):
    """A region and its resources.

    Attributes:
        outputs: `endpoints`, `access_key_id`, `secret_access_key` and `metrics`. Also `users`
            and `consoles` if any are declared, and `authority` if clients need a CA certificate.
        contents: The resource with the region's buckets and identities.
        access_keys: The keys of each user that the region declares.
        catch_ups: The resources that wait until the region serves clients.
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
        self._nodes = self._create_nodes()
        self.access_keys: dict[str, pulumi.Output[list[dict[str, str]]]] = {}
        self.catch_ups = self._create_catch_ups()
        self.connection = self._connection()
        self._has_saved_keys = False
        self.contents = self._create_contents(args.copy_keys)
        if args.deployment is None:
            self.save_keys([])
        self.outputs = {
            "endpoints": [node.endpoint for node in self._nodes],
            "access_key_id": self._credentials.access_key_id,
            "secret_access_key": pulumi.Output.secret(self._credentials.secret_access_key),
            "metrics": [node.metrics for node in self._nodes],
            "s3_region": args.region.s3_region,
            **self._content_outputs(),
            **self._consoles(),
            **self._ca_outputs(),
            **self._location_outputs(),
        }
        self.register_outputs({})  # The deployment records the outputs, which can be large.

    def save_keys(self, peers: Iterable[Region]) -> None:
        """Save the keys of this region's users and of its peers' users with this region's nodes.

        A user's declaration can move here in the `up` that removes the user's previous region.
        """
        keys = {name: each for one in (*peers, self) for name, each in one.access_keys.items()}
        layouts = self._key_locations([self._args.region])
        if keys and layouts and not self._has_saved_keys:
            self._has_saved_keys = True
            # The contents wait for the nodes, even if the region declares none.
            opts = pulumi.ResourceOptions(parent=self, depends_on=[self.contents])
            text = pulumi.Output.from_input(keys).apply(packed)
            users: pulumi.Output[str] = pulumi.Output.secret(text)
            KeyBackup(f"{self._name}-keys", KeyBackupArgs(layouts, users), opts)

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
                release=_fingerprint(args.command) if args.image is None else None,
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
                stack_names=self._stack_names(node.name),
                **self._certificate(node),
            ),
            self._child_options(),
        )

    def _stack_names(self, node: str) -> str:
        shared = self._args.deployment
        regions = [self._args.region] if shared is None else shared.topology.regions
        return encode_names(pulumi.get_stack(), node, {one.s3_region: one.name for one in regions})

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
                {"secret": self._args.deployment.geo_secret_of(region.name)},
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

    def _create_contents(self, copy_keys: Items) -> Contents:
        """Declare the contents even if there are none, because the plan may have to remove some."""
        region, shared = self._args.region, self._args.deployment
        items = declared_items(region) | copy_keys
        for user in (each for each in region.users if not each.is_iam):
            items[Item.KEYS.named(user.name)] = self._account_keys(user)
        after_nodes = pulumi.ResourceOptions(parent=self, depends_on=self._nodes)
        pauses = pause_for_restore(region, self._args.directory, self._args.image, after_nodes)
        contents = Contents(
            self._name,
            ContentsArgs(
                region.name, self.connection, items, self._key_locations(self._sharing_regions())
            ),
            pulumi.ResourceOptions(parent=self, depends_on=[*pauses, *self.catch_ups]),
        )
        for user in region.users:
            title = (Item.USER if user.is_iam else Item.KEYS).named(user.name)
            # A run that leaves the contents out has no keys for a new user.
            keys = contents.field(title, "access_keys").apply(lambda found: found or [])
            self.access_keys[user.name] = keys
            if shared is not None and not user.is_iam:
                shared.user_keys.setdefault(user.name, keys)
        return contents

    def _account_keys(self, user: topology.User) -> dict[str, Any]:
        """Replicating regions that declare the same user share its keys."""
        count = max(
            other.access_keys
            for region in self._sharing_regions()
            for other in region.users
            if other.name == user.name
        )
        first = self._args.deployment.user_keys.get(user.name) if self._args.deployment else None
        return {"user": user.name, "key_count": count} | (
            {} if first is None else {"shared": first}
        )

    def _content_outputs(self) -> dict[str, Any]:
        region = self._args.region
        outputs = {
            "users": {user.name: self._user_outputs(user) for user in region.users},
            "roles": {
                it.name: self._public(Item.ROLE.named(it.name), "arn") for it in region.roles
            },
        }
        return {key: value for key, value in outputs.items() if value}

    def _user_outputs(self, user: topology.User) -> dict[str, Any]:
        keys = self.access_keys[user.name]
        if user.is_iam:
            return {
                "canonical_id": self._public(Item.USER.named(user.name), "user_id"),
                "access_keys": pulumi.Output.secret(keys),
            }
        return {
            "canonical_id": self._public(Item.ACCOUNT.named(user.name), "canonical_id"),
            "access_keys": [_key_outputs(keys, index) for index in range(user.access_keys)],
        }

    def _public(self, title: str, name: str) -> pulumi.Output[Any]:
        # One secret key makes the output of all items secret.
        return pulumi.Output.unsecret(self.contents.field(title, name))

    def _sharing_regions(self) -> Sequence[topology.Region]:
        """Return this region and all regions that replicate with it."""
        shared = self._args.deployment
        return shared.topology.regions if shared else [self._args.region]

    def _key_locations(self, regions: Sequence[topology.Region]) -> list[dict[str, Any]]:
        """Return the regions' layouts without their contents, which do not locate the keys."""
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

    def _child_options(self) -> pulumi.ResourceOptions:
        return pulumi.ResourceOptions(parent=self)


@cache
def _fingerprint(command: tuple[str, ...]) -> str:
    """Read the server's code once for all nodes."""
    return code_fingerprint(command)


def _without_dependencies(output: pulumi.Output[Any]) -> pulumi.Output[Any]:
    value = output.future(with_unknowns=True)
    return pulumi.Output(set(), value, output.is_known(), output.is_secret())


def _key_outputs(keys: pulumi.Output[Any], index: int) -> dict[str, pulumi.Output[Any]]:
    key: pulumi.Output[dict[str, str]] = keys.apply(
        lambda found: found[index] if index < len(found or ()) else {}
    )
    return {
        "access_key_id": pulumi.Output.unsecret(key.apply(lambda one: one.get("access_key_id"))),
        # An imported key has no secret.
        "secret_access_key": pulumi.Output.secret(
            key.apply(lambda one: one.get("secret_access_key"))
        ),
    }
