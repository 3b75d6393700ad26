"""Deploys Rucket regions on AWS, including their networks, EC2 instances and load balancers."""

from __future__ import annotations

import json
import os
import sys
from dataclasses import replace
from functools import partial
from pathlib import Path
from typing import TYPE_CHECKING, Any
from urllib.parse import urlsplit

import pulumi
import pulumi_aws as aws
from firewall import create_rules
from instance_types import InstanceType, check_zones, choose_instance_types
from load_balancer import create_load_balancer, uses_tls
from machines import Machine, attach_disks, create_instance, prepare_machine
from network import Network, create_network
from peering import connect_regions, s3_connections
from relocation import check_relocation
from resizing import RollingResize
from roles import create_on_call_role
from settings import AwsSettings, read_settings
from sites import Site, plan_sites
from vcpu_quota import check_vcpu_quota

from rucket_platform.components.deployment import Deployment, DeploymentArgs
from rucket_platform.errors import TopologyError
from rucket_platform.hosts.release import RELEASE, release_name
from rucket_platform.provider.hosts.host_secrets import HostSecretsKind
from rucket_platform.settings_file.cluster_section import CLUSTER
from rucket_platform.settings_file.stack_config import read_topology
from rucket_platform.topology import DataRemoval, Topology

if TYPE_CHECKING:
    from collections.abc import Mapping, Sequence

    from rucket_platform.components.host_address import HostAddress


def _config(name: str) -> object:
    text = pulumi.runtime.config.get_config(f"rucket:{name}")
    if text is None:
        raise TopologyError(f"rucket:{name}", "this field is missing")
    return json.loads(text)


def _options(connectivity: Sequence[pulumi.Resource], topology: Topology) -> pulumi.ResourceOptions:
    """Return the resource options for everything that is deployed to the instances."""

    def transform(args: pulumi.ResourceTransformationArgs) -> pulumi.ResourceTransformationResult:
        # The hosts must stay reachable until the last node is removed. If the stack keeps its data,
        # `down` stops only the servers, and keeps the host secrets with their instances and disks.
        is_protected = (
            topology.data is DataRemoval.KEEP
            and args.type_ == HostSecretsKind.token
            and args.props["section"] == CLUSTER
        )
        extra_options = pulumi.ResourceOptions(
            depends_on=list(connectivity), protect=True if is_protected else None
        )
        return pulumi.ResourceTransformationResult(
            args.props, pulumi.ResourceOptions.merge(args.opts, extra_options)
        )

    return pulumi.ResourceOptions(transformations=[transform])


def _prepare_machines(
    network: Network, topology: Topology, settings: AwsSettings, types: Mapping[str, InstanceType]
) -> dict[str, Machine]:
    site = network.site
    key = aws.kms.Key(
        site.name,
        region=site.region_override,
        description="Disks of Rucket",
        enable_key_rotation=True,
    )
    machines = [
        prepare_machine(
            node, topology, network, settings, key, instance_type=types[topology.host_of(node).name]
        )
        for node in site.region.nodes
    ]
    return {machine.host.name: machine for machine in machines}


def _create_instances(
    machines: Mapping[str, Machine],
    connectivity: Sequence[pulumi.CustomResource],
    topology: Topology,
    settings: AwsSettings,
) -> tuple[dict[str, aws.ec2.Instance], dict[str, HostAddress]]:
    """Return the instances, and addresses that become available once the hosts can be used."""
    resize = RollingResize(topology, machines, connectivity)
    instances, addresses = {}, {}
    is_peered = topology.replicate or s3_connections(topology)
    for name, machine in machines.items():
        instance, restarted = resize.declare(name, partial(create_instance, machine, settings))
        attached = [attachment.id for attachment in attach_disks(machine, instance)]
        usable = pulumi.Output.all(machine.public.public_ip, *attached, restarted)
        instances[name] = instance
        addresses[name] = replace(
            machine.address,
            address=usable.apply(lambda values: str(values[0])),
            replication_address=machine.interface.private_ip if is_peered else None,
            instance_id=instance.id,
        )
    return instances, addresses


def _endpoint_outputs(
    site: Site, dns_name: pulumi.Output[str], topology: Topology
) -> dict[str, Any]:
    scheme = "https" if uses_tls(site, topology) else "http"
    return {
        "endpoint": site.public_url or pulumi.Output.concat(scheme, "://", dns_name),
        "endpoint_has_public_certificate": site.certificate is not None,
        "preferred_region": site.region.name,
        "load_balancer": dns_name,
    }


def deploy(topology: Topology, settings: AwsSettings) -> None:
    """Declare all resources of all regions.

    Raises:
        TopologyError: This program cannot deploy the topology.
        RunError: A region would move, an instance type is unsuitable, or the account's vCPU quota
            is too low.
    """
    default_region = pulumi.runtime.config.get_config("aws:region")
    sites = plan_sites(topology, settings, default_region)
    check_relocation(sites, default_region)
    types: dict[str, InstanceType] = {}
    for site in sites:
        planned = choose_instance_types(site, settings)
        check_zones(site, planned, topology)
        check_vcpu_quota(site, planned)
        types |= planned
    networks = [create_network(site, topology) for site in sites]
    connectivity: list[pulumi.CustomResource] = [*connect_regions(topology, networks)]
    machines: dict[str, Machine] = {}
    for network in networks:
        connectivity += [*network.routes, *create_rules(network, sites, topology, settings)]
        machines |= _prepare_machines(network, topology, settings, types)
    instances, addresses = _create_instances(machines, connectivity, topology, settings)
    dns_names = {
        network.site.region.name: create_load_balancer(network, instances, topology, settings)
        for network in networks
    }
    public_names = [str(urlsplit(site.public_url).hostname) for site in sites if site.public_url]
    deployment = Deployment(
        pulumi.get_stack(),
        DeploymentArgs(
            topology=topology,
            directory=Path(),
            command=(),
            release=os.environ.get(RELEASE) or release_name(),
            addresses=addresses,
            names=[*dns_names.values(), *dict.fromkeys(public_names)],
        ),
        _options(connectivity, topology),
    )
    outputs = deployment.stack_outputs | {"load_balancers": dns_names}
    outputs |= _endpoint_outputs(sites[0], dns_names[sites[0].region.name], topology)
    if settings.on_call:
        keys = list(dict.fromkeys(machine.key for machine in machines.values()))
        outputs["on_call_role"] = create_on_call_role(settings.on_call, instances.values(), keys)
    for name, value in outputs.items():
        pulumi.export(name, value)


def main() -> None:
    """Deploy the topology in the stack file."""
    try:
        deploy(read_topology(_config("topology")), read_settings(_config("aws")))
    except TopologyError as error:
        pulumi.log.error(f"Pulumi.{pulumi.get_stack()}.yaml: {error}")
        sys.exit(1)


main()
