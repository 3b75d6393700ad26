"""Regions whose nodes run on hosts."""

from __future__ import annotations

from dataclasses import dataclass, field, replace
from functools import partial
from typing import TYPE_CHECKING, Any

import pulumi

from rucket_platform.components.host_address import (
    HostAddress,
    merged_tables,
    properties_of,
    with_addresses,
)
from rucket_platform.components.kubernetes_locations import kubernetes_locations
from rucket_platform.components.region import Region, RegionArgs, SharedArgs
from rucket_platform.provider.resources import (
    HostCheck,
    HostCheckArgs,
    HostNode,
    HostNodeArgs,
    HostSecrets,
    HostSecretsArgs,
)
from rucket_platform.settings_file.cluster_section import CLUSTER
from rucket_platform.settings_file.device_section import device_settings, machine_settings
from rucket_platform.settings_file.geo_section import GEO
from rucket_platform.settings_file.host_addresses import (
    host_cluster_settings,
    host_geo_settings,
    host_metrics_settings,
    peer_addresses_of,
    ports_of,
)

if TYPE_CHECKING:
    from collections.abc import Callable, Iterable, Mapping

    from rucket_platform import topology
    from rucket_platform.topology import Node, Topology

_BOOT_TIMEOUT_S = 600.0


@dataclass(frozen=True, slots=True)
class HostsArgs:
    """The hosts of a deployment.

    Attributes:
        stack: The stack that owns the hosts.
        release: The release to run.
        topology: The topology that assigns nodes to the hosts.
        addresses: The addresses of hosts that other resources create, by host name.
        is_rollback: Whether `release` is an earlier release rather than the installed release.
    """

    stack: str
    release: str
    topology: Topology
    addresses: Mapping[str, HostAddress] = field(default_factory=dict)
    is_rollback: bool = False

    def properties_of(self, node: Node) -> dict[str, Any]:
        """Return the provider properties of the host that runs `node`."""
        return properties_of(self.topology.host_of(node), self.addresses)

    def instance_of(self, node: Node) -> dict[str, Any]:
        """Return the provider property `instance_id` of the host that runs `node`, if it is set."""
        address = self.addresses.get(self.topology.host_of(node).name)
        if address is None or address.instance_id is None:
            return {}
        return {"instance_id": address.instance_id}

    def with_addresses[Result](
        self, nodes: Iterable[Node], work: Callable[[Topology], Result]
    ) -> Result | pulumi.Output[Result]:
        """Call the given function with the topology once the hosts' addresses are known."""
        hosts = [node.host for node in nodes]
        return with_addresses(self.topology, self.addresses, hosts, work)


@dataclass(frozen=True, slots=True, kw_only=True)
class HostRegionArgs(RegionArgs):
    """The arguments of a region on hosts. `directory`, `command` and `image` are ignored.

    Attributes:
        hosts: The hosts of the deployment.
        check: The preflight check that all nodes depend on.
    """

    hosts: HostsArgs
    check: HostCheck


class HostRegion(Region):
    """A region whose nodes run on hosts."""

    _args: HostRegionArgs

    def _create_credentials(self) -> HostSecrets:
        region, hosts = self._args.region, self._args.hosts
        args = HostSecretsArgs(
            hosts.stack,
            CLUSTER,
            _nodes(hosts, (region,)),
            regions_of_deployment=list(self._args.regions),
        )
        if region.credentials is not None:
            args = _with_credentials(args, region.credentials)
        if self._args.deployment is not None:
            shared = self._args.deployment.replication
            args = replace(
                args,
                shared_access_key_id=shared.access_key_id,
                shared_secret_access_key=shared.secret_access_key,
                replaced_pair_digest=shared.replaced_pair_digest,
            )
        return HostSecrets(f"{self._name}-root", args, self._options_after_check())

    def _create_node(self, node: topology.Node) -> HostNode:
        args, hosts = self._args, self._args.hosts
        secrets = self._credentials
        assert isinstance(secrets, HostSecrets)
        sections: dict[str, Any] = self._sections(node)
        metrics = hosts.with_addresses(
            [node], lambda resolved: host_metrics_settings(resolved.host_of(node))
        )
        sections["metrics"] = merged_tables(metrics, sections.get("metrics", {}))
        sections["storage"] = _storage(sections.get("storage", {}), hosts) | device_settings(node)
        if node.parity:
            sections["machine"] = sections.get("machine", {}) | machine_settings(node)
        if args.region.is_cluster:
            auth = sections.get("auth", {})
            sections["auth"] = secrets.sealing_key.apply(
                lambda key: {"sealing_key": key, **auth} if key else auth
            )
        return HostNode(
            f"{self._name}-{node.name}",
            HostNodeArgs(
                stack=hosts.stack,
                region=args.region.name,
                node=node.name,
                hosts={one.name: hosts.properties_of(one) for one in args.region.nodes},
                release=hosts.release,
                bind=args.bind,
                port=node.port,
                metrics_port=node.metrics_port,
                s3_region=args.region.s3_region,
                data_dir=_data_directory(node),
                access_key_id=secrets.access_key_id,
                secret_access_key=secrets.secret_access_key,
                sections=sections,
                data=args.data.value,
                start_timeout_s=args.start_timeout_s,
                root_disk_paths=_root_disk_paths(node) or None,
                owner=args.owner,
                stack_names=self._stack_names(node.name),
                **self._certificate(node),
                **hosts.instance_of(node),
            ),
            self._options_after_check(),
        )

    def _member_settings(self, node: topology.Node) -> pulumi.Input[dict[str, Any]]:
        region = self._args.region
        return self._args.hosts.with_addresses(
            region.nodes, lambda resolved: host_cluster_settings(region, node, resolved)
        )

    def _geo_settings(
        self, node: topology.Node, deployment: topology.Topology
    ) -> pulumi.Input[dict[str, Any]]:
        nodes = [one for region in deployment.regions for one in region.nodes]
        return self._args.hosts.with_addresses(
            nodes, lambda resolved: host_geo_settings(node, resolved)
        )

    def _options_after_check(self) -> pulumi.ResourceOptions:
        return pulumi.ResourceOptions(parent=self, depends_on=[self._args.check])


def create_check(hosts: HostsArgs, opts: pulumi.ResourceOptions) -> HostCheck:
    """Declare the preflight check that all hosts must pass before any node changes."""
    all_nodes = [node for region in hosts.topology.regions for node in region.nodes]
    nodes = [
        {
            **properties,
            "data_dir": _data_directory(node),
            **_disk_settings(region, node),
            **hosts.instance_of(node),
            "ports": ports_of(node, hosts.topology),
            "reaches": hosts.with_addresses(all_nodes, partial(_peer_targets, node)),
        }
        for region in hosts.topology.regions
        for node, properties in zip(region.nodes, _nodes(hosts, (region,)), strict=True)
    ]
    # A newly created machine needs time to boot before it accepts SSH connections.
    boot_timeout_s = _BOOT_TIMEOUT_S if hosts.addresses else None
    args = HostCheckArgs(hosts.stack, hosts.release, nodes, boot_timeout_s)
    return HostCheck("hosts", args, opts)


def create_shared_secrets(hosts: HostsArgs, opts: pulumi.ResourceOptions) -> SharedArgs:
    """Declare the secrets shared by replicating regions."""
    args = HostSecretsArgs(
        hosts.stack,
        GEO,
        _nodes(hosts, hosts.topology.regions),
        pods=kubernetes_locations(hosts.topology) or None,
    )
    given = hosts.topology.given_credentials
    if given is not None:
        args = _with_credentials(args, given)
    return SharedArgs(HostSecrets(f"{hosts.stack}-replication", args, opts), hosts.topology)


def _peer_targets(node: topology.Node, resolved: topology.Topology) -> list[list[Any]]:
    return [list(reached) for reached in peer_addresses_of(node, resolved)]


def _nodes(hosts: HostsArgs, regions: tuple[topology.Region, ...]) -> list[dict[str, Any]]:
    return [
        {
            "region": region.name,
            "node": node.name,
            "host": hosts.properties_of(node),
        }
        for region in regions
        for node in region.nodes
    ]


def _storage(declared: Mapping[str, Any], hosts: HostsArgs) -> dict[str, Any]:
    """Return the `[storage]` settings. By default, upgrades must be finalized manually.

    A rollback omits this default, because the earlier release may not support the setting.
    """
    defaults = {} if hosts.is_rollback else {"finish_upgrades": "manual"}
    return {**defaults, **declared}


def _with_credentials(args: HostSecretsArgs, credentials: topology.Credentials) -> HostSecretsArgs:
    return replace(
        args,
        given_access_key_id=credentials.access_key_id,
        given_secret_access_key=pulumi.Output.secret(credentials.secret_access_key),
    )


def _data_directory(node: topology.Node) -> str:
    return node.devices[0].path_on_host


def _root_disk_paths(node: topology.Node) -> list[str]:
    return [device.path_on_host for device in node.devices if device.allow_root_disk]


def _disk_settings(region: topology.Region, node: topology.Node) -> dict[str, Any]:
    """Return the disk settings that the host check needs, excluding all secrets."""
    target = region.settings_of(node).get("backup", {}).get("target")
    sections = {
        "storage": device_settings(node),
        "machine": machine_settings(node),
        "backup": {"target": target} if target else {},
    }
    properties = {
        "sections": {name: values for name, values in sections.items() if values},
        "root_disk_paths": _root_disk_paths(node),
    }
    return {key: value for key, value in properties.items() if value}
