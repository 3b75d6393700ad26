"""`rucket:platform:Deployment`: all regions of a topology and their shared resources."""

from __future__ import annotations

from dataclasses import dataclass, field, replace
from typing import TYPE_CHECKING, Any, cast

import pulumi

from rucket_platform.components.backups import with_backup_settings
from rucket_platform.components.bucket_links import BucketLinks
from rucket_platform.components.encryption import DeliveredKeys
from rucket_platform.components.exposure import check_exposure
from rucket_platform.components.host_address import (
    HostAddress,
    properties_of,
    report_unknown_hosts,
    with_addresses,
)
from rucket_platform.components.host_region import (
    HostRegion,
    HostRegionArgs,
    HostsArgs,
    create_check,
    create_shared_secrets,
)
from rucket_platform.components.identity import (
    declare_identity,
    qualified_stack,
    stable_name,
    stack_root,
)
from rucket_platform.components.interrupts import exit_quietly_when_interrupted
from rucket_platform.components.kubernetes_locations import chart_secret, kubernetes_locations
from rucket_platform.components.kubernetes_region import (
    PODS,
    KubernetesRegion,
    KubernetesRegionArgs,
)
from rucket_platform.components.monitoring import Monitored, create_monitoring
from rucket_platform.components.region import Region, RegionArgs, SharedArgs
from rucket_platform.components.region_layouts import region_layouts
from rucket_platform.components.removals import create_removals, declared_contents
from rucket_platform.components.restores import check_restore
from rucket_platform.errors import TopologyError
from rucket_platform.hosts.release import release_name
from rucket_platform.provider.plan.declarations import expanded
from rucket_platform.provider.regions.replication import obsolete_replication_directory
from rucket_platform.provider.resources import (
    Certificates,
    CertificatesArgs,
    ChangeCheck,
    ChangeCheckArgs,
    DeletionGuard,
    DeletionGuardArgs,
    Endpoint,
    EndpointArgs,
    MasterKeys,
    MasterKeysArgs,
    Replication,
    ReplicationArgs,
)
from rucket_platform.provider.schema.component_schema import DEPLOYMENT_TYPE
from rucket_platform.settings_file.backup_section import backup_settings
from rucket_platform.settings_file.proxy_networks import proxy_settings, receives_client_addresses
from rucket_platform.topology import DataRemoval, pod_tls
from rucket_platform.topology.backups import BACKUP, destinations_first
from rucket_platform.topology.encryption import declared_key_digests, key_digest

if TYPE_CHECKING:
    from collections.abc import Mapping, Sequence
    from pathlib import Path

    from rucket_platform import topology
    from rucket_platform.components.output_types import StackOutputs
    from rucket_platform.topology import Topology


@dataclass(frozen=True, slots=True)
class DeploymentArgs:
    """The arguments of a `Deployment`.

    Attributes:
        topology: A validated topology.
        directory: The absolute path under which each region gets a directory.
        command: The server's executable and leading arguments.
        release: The release to run, if the nodes run on hosts.
        addresses: The addresses of hosts that other resources create, by host name.
        names: Additional DNS names for the nodes, such as a load balancer's name. Certificates
            from the deployment's CA include them along with `tls.names`.
    """

    topology: Topology
    directory: Path
    command: tuple[str, ...]
    release: str | None = None
    addresses: Mapping[str, HostAddress] = field(default_factory=dict)
    names: Sequence[pulumi.Input[str]] = ()


class Deployment(pulumi.ComponentResource):
    """A set of regions, with optional replication, load balancing and monitoring.

    Attributes:
        regions: The outputs of each region, by name.
        endpoint: The URL of the load balancer (on its first host), or None if none is declared.
        monitoring: The `prometheus` URL, the `grafana` URL if Grafana is installed, and the SSH
            `tunnel` command if they run on a host. None if monitoring is not declared.
    """

    regions: dict[str, dict[str, pulumi.Input[Any]]]
    endpoint: pulumi.Output[str] | None
    monitoring: dict[str, pulumi.Output[Any]] | None

    def __init__(
        self, name: str, args: DeploymentArgs, opts: pulumi.ResourceOptions | None = None
    ) -> None:
        exit_quietly_when_interrupted()
        check_restore(args.topology)
        check_exposure(args.topology, args.addresses)
        owner, opts = declare_identity(name, opts)
        super().__init__(DEPLOYMENT_TYPE, name, None, opts)
        self._owner = owner
        self._name = name
        self._contents = declared_contents(args.topology)
        topology = expanded(args.topology)
        self._args = replace(args, topology=topology)
        layouts = region_layouts(name, topology, args.directory, args.addresses)
        self._layouts = layouts
        self._check = ChangeCheck(
            stable_name(name, "changes"),
            ChangeCheckArgs(
                layouts,
                owner,
                declared_key_digests(topology) or None,
                self._contents,
                qualified_stack(),
                topology.data.value,
            ),
            pulumi.ResourceOptions(parent=self, aliases=[pulumi.Alias(name=f"{name}-changes")]),
        )
        self._guarded: list[pulumi.Resource] = []
        self._catch_ups: list[pulumi.Resource] = []
        self._region_components: list[pulumi.Resource] = []
        self._certificates = (
            None if topology.tls is None else self._create_certificates(topology.tls)
        )
        self._links = BucketLinks(
            topology, args.addresses, self._certificates, self._child_options()
        )
        self.regions = self._create_on_hosts() if topology.hosts else self._create_without_hosts()
        endpoints = self._create_endpoints()
        self.endpoint = endpoints[0].endpoint if endpoints else None
        monitored = Monitored(
            name,
            topology,
            args.directory,
            args.release,
            args.addresses,
            self.regions,
            owner,
            list(self._guarded),
        )
        self.monitoring, services = create_monitoring(monitored, self._child_options())
        last = [*self._guarded, *services, *endpoints, self._removals, *self._region_components]
        last += self._guard_master_keys(last)
        guard = DeletionGuard(
            stable_name(name, "deletion-guard"),
            DeletionGuardArgs(layouts),
            pulumi.ResourceOptions(parent=self, depends_on=last, deleted_with=stack_root()),
        )
        DeletionGuard(
            stable_name(name, "deletion-marker"),
            DeletionGuardArgs([]),
            pulumi.ResourceOptions(parent=self, depends_on=[guard], deleted_with=self),
        )
        endpoint = {} if self.endpoint is None else {"endpoint": self.endpoint}
        self.register_outputs({"regions": self.regions, **endpoint})

    @property
    def outputs(self) -> pulumi.Output[StackOutputs]:
        """All outputs as one secret value, in the shape that `rucketctl outputs` prints."""
        return cast("pulumi.Output[StackOutputs]", pulumi.Output.secret(self.stack_outputs))

    @property
    def stack_outputs(self) -> dict[str, Any]:
        """The stack outputs that `rucketctl` reads."""
        declared = self._args.topology
        outputs: dict[str, Any] = {"regions": self.regions}
        if declared.replicate:
            outputs["replicates"] = True
        if declared.encryption or any(region.backup for region in declared.regions):
            outputs["needs_saved_secrets"] = True
        if self.monitoring is not None:
            outputs["monitoring"] = self.monitoring
        if self.endpoint is not None:
            outputs |= {"endpoint": self.endpoint, "preferred_region": declared.regions[0].name}
        return outputs

    def _create_on_hosts(self) -> dict[str, dict[str, pulumi.Input[Any]]]:
        assert self._args.release is not None
        topology, addresses = self._args.topology, self._args.addresses
        _require_hosts(topology, addresses)
        if pulumi.runtime.is_dry_run() and addresses:
            report_unknown_hosts(addresses)
        release = self._args.release
        hosts = HostsArgs(self._name, release, topology, addresses, release != release_name())
        check = create_check(hosts, self._child_options())
        after_check = pulumi.ResourceOptions(parent=self, depends_on=[check])
        self._keys = self._create_master_keys(after_check)
        shared = create_shared_secrets(hosts, after_check) if topology.replicate else None
        regions: dict[str, Region] = {}
        for region in destinations_first(topology):
            args = self._region_args(with_backup_settings(region, self._links, regions), shared)
            if region.kubernetes is None:
                host_args = HostRegionArgs(**args, hosts=hosts, check=check)
                regions[region.name] = HostRegion(region.name, host_args, self._child_options())
            else:
                kubernetes_args = KubernetesRegionArgs(**args, topology=topology, hosts=hosts)
                regions[region.name] = KubernetesRegion(
                    region.name, kubernetes_args, self._child_options()
                )
        return self._connect(regions)

    def _create_without_hosts(self) -> dict[str, dict[str, pulumi.Input[Any]]]:
        """Create regions that run locally or in Kubernetes."""
        topology = self._args.topology
        self._keys = self._create_master_keys(self._child_options())
        shared = self._create_replication() if topology.replicate else None
        regions: dict[str, Region] = {}
        for region in destinations_first(topology):
            args = self._region_args(with_backup_settings(region, self._links, regions), shared)
            if region.kubernetes is None:
                regions[region.name] = Region(
                    region.name, RegionArgs(**args), self._child_options()
                )
            else:
                kubernetes_args = KubernetesRegionArgs(**args, topology=topology)
                regions[region.name] = KubernetesRegion(
                    region.name, kubernetes_args, self._child_options()
                )
        return self._connect(regions)

    def _connect(self, regions: Mapping[str, Region]) -> dict[str, dict[str, pulumi.Input[Any]]]:
        """Declare the resources that need all regions, and return the regions' outputs."""
        topology = self._args.topology
        if topology.replicate:
            for region in regions.values():
                region.save_keys(regions.values())
        self._catch_ups += [one for region in regions.values() for one in region.catch_ups]
        self._guarded += [region.contents for region in regions.values()]
        self._guarded += self._links.create_routing(regions)
        after_contents = pulumi.ResourceOptions(
            parent=self, depends_on=[self._check, *self._guarded]
        )
        self._removals = create_removals(self._name, topology, regions, after_contents)
        self._region_components += regions.values()
        return {one.name: regions[one.name].outputs for one in topology.regions}

    def _region_args(self, region: topology.Region, shared: SharedArgs | None) -> dict[str, Any]:
        declared = self._args.topology
        return {
            "region": self._links.with_targets(region),
            "directory": self._args.directory / region.name,
            "command": self._args.command,
            "bind": declared.bind,
            "data": declared.data,
            "start_timeout_s": declared.start_timeout_s,
            "image": declared.image,
            "deployment": shared,
            "certificates": self._certificates,
            "regions": [one.name for one in declared.regions],
            "proxies": self._proxies_of(region),
            "owner": self._owner,
            "layouts": self._layouts,
            "master_keys": self._keys,
            "copy_keys": self._links.keys_in(region.name),
        }

    def _create_master_keys(self, opts: pulumi.ResourceOptions) -> DeliveredKeys | None:
        declared = self._args.topology.encryption
        if declared is None:
            return None
        args = MasterKeysArgs(self._layouts, declared.key_version)
        resource = MasterKeys(f"{self._name}-master-keys", args, opts)
        self._guarded.append(resource)
        return DeliveredKeys(declared, resource)

    def _guard_master_keys(self, last: Sequence[pulumi.Resource]) -> list[MasterKeys]:
        """Declare the resource that a destroy deletes first, which refuses if keys are unsaved."""
        declared = self._args.topology
        backups = sorted(filter(None, map(_outside_backup, declared.regions)))
        if self._keys is None or declared.data is not DataRemoval.DELETE or not backups:
            return []
        assert declared.encryption is not None
        digests = self._keys.resource.keys.apply(
            lambda keys: [key_digest(key["master_key"]) for key in keys]
        )
        args = MasterKeysArgs(
            self._layouts,
            declared.encryption.key_version,
            outside_backups=backups,
            key_digests=pulumi.Output.unsecret(digests),
            stack=pulumi.get_stack(),
            data=declared.data.value,
        )
        options = pulumi.ResourceOptions(parent=self, depends_on=list(last))
        return [MasterKeys(f"{self._name}-key-guard", args, options)]

    def _proxies_of(self, region: topology.Region) -> pulumi.Input[dict[str, Any]] | None:
        declared = self._args.topology
        if not receives_client_addresses(region, declared):
            return None
        return with_addresses(
            declared,
            self._args.addresses,
            declared.endpoint_hosts,
            lambda resolved: proxy_settings(region, resolved),
        )

    def _create_certificates(self, tls: topology.Tls) -> Certificates:
        declared = self._args.topology
        args = CertificatesArgs(
            stack=self._name,
            names={
                f"{region.name}/{node.name}": self._certificate_names(node)
                for region in declared.regions
                for node in region.nodes
            }
            | {
                f"{region.name}/{PODS}": pod_tls.certificate_names(region.name, region.kubernetes)
                for region in declared.regions
                if region.kubernetes and pod_tls.has_stack_certificate(region.kubernetes, declared)
            },
            more_names=[*tls.names, *self._args.names, *self._load_balancer_addresses()],
            given_certificate=tls.certificate,
            given_key=None if tls.key is None else pulumi.Output.secret(tls.key),
            given_authority=tls.authority,
        )
        return Certificates(f"{self._name}-certificates", args, self._child_options())

    def _certificate_names(self, node: topology.Node) -> pulumi.Input[list[str]]:
        return with_addresses(
            self._args.topology,
            self._args.addresses,
            [node.host],
            lambda resolved: resolved.certificate_names_of(node),
        )

    def _create_replication(self) -> SharedArgs:
        topology = self._args.topology
        args = ReplicationArgs(
            directory=str(self._args.directory),
            data=topology.data.value,
            regions=[f"{region.name}={region.s3_region}" for region in topology.regions],
        )
        if topology.has_pods:
            args = replace(
                args,
                directory=obsolete_replication_directory(self._args.directory),
                pods=kubernetes_locations(topology),
                chart_secrets=[chart_secret(region) for region in topology.regions],
            )
        given = topology.given_credentials
        if given is not None:
            args = replace(
                args,
                given_access_key_id=given.access_key_id,
                given_secret_access_key=pulumi.Output.secret(given.secret_access_key),
            )
        replication = Replication(f"{self._name}-replication", args, self._child_options())
        return SharedArgs(replication, topology)

    def _create_endpoints(self) -> list[Endpoint]:
        topology = self._args.topology
        port = topology.endpoint_port
        if port is None:
            return []
        proxied = [
            region.name
            for region in topology.regions
            if receives_client_addresses(region, topology)
        ]
        args = EndpointArgs(
            # The underscore prevents a clash with a region name.
            directory=str(self._args.directory / "_endpoint"),
            bind=topology.bind,
            port=port,
            regions=[_region_argument(name, outputs) for name, outputs in self.regions.items()],
            start_timeout_s=topology.start_timeout_s,
            proxy_protocol=proxied or None,
            owner=self._owner,
        )
        needed = [self._check, *self._catch_ups]
        if not topology.hosts:
            options = pulumi.ResourceOptions(parent=self, depends_on=needed)
            return [Endpoint(f"{self._name}-endpoint", args, options)]
        endpoints: list[Endpoint] = []
        for name in topology.endpoint_hosts:
            host_args = replace(
                args,
                regions=[
                    _region_argument(region.name, self.regions[region.name])
                    for region in topology.regions_nearest_first(name)
                ],
                stack=self._name,
                host=properties_of(topology.host_named(name), self._args.addresses),
                release=self._args.release,
            )
            # Update the load balancers in sequence, so that clients always find a running instance.
            options = pulumi.ResourceOptions(parent=self, depends_on=[*needed, *endpoints[-1:]])
            endpoints.append(Endpoint(f"{self._name}-endpoint-{name}", host_args, options))
        return endpoints

    def _load_balancer_addresses(self) -> list[pulumi.Input[str]]:
        """Return the load balancers' addresses, which the nodes' certificates must include."""
        return [
            properties_of(self._args.topology.host_named(name), self._args.addresses)["address"]
            for name in self._args.topology.endpoint_hosts
        ]

    def _child_options(self) -> pulumi.ResourceOptions:
        return pulumi.ResourceOptions(parent=self, depends_on=[self._check])


def _outside_backup(region: topology.Region) -> str | None:
    """Return the target of the region's backup if that backup outlives the stack."""
    if region.backup is not None:
        return None if region.backup.region else str(backup_settings(region.backup)["target"])
    charted = region.kubernetes.values.get("settings") if region.kubernetes else None
    sources = (region.settings, *(node.settings for node in region.nodes), charted or {})
    targets = ((settings.get(BACKUP) or {}).get("target") for settings in sources)
    return next((str(target) for target in targets if target), None)


def _require_hosts(topology: Topology, addresses: Mapping[str, HostAddress]) -> None:
    names = {host.name for host in topology.hosts}
    for name in addresses:
        if name not in names:
            raise TopologyError(
                "hosts",
                f"an address was passed for {name!r} in your Pulumi program, but no host with "
                "that name is declared. Declare the host, or remove the address.",
            )


def _region_argument(name: str, outputs: Mapping[str, Any]) -> pulumi.Output[str]:
    urls = pulumi.Output.all(*outputs["endpoints"])
    return urls.apply(lambda resolved: f"{name}={','.join(map(str, resolved))}")
