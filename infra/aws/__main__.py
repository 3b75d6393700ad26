"""Deploys a Rucket region on AWS, including the network, EC2 instances and load balancer."""

from __future__ import annotations

import json
import os
import sys
from pathlib import Path
from urllib.parse import urlsplit

import pulumi
import pulumi_aws as aws
from load_balancer import create_load_balancer, listener_port, uses_tls
from machines import create_machine, zone_of
from network import Network, create_network
from roles import create_on_call_role
from settings import AwsSettings, read_settings

from rucket_platform.components.deployment import Deployment, DeploymentArgs
from rucket_platform.errors import TopologyError
from rucket_platform.hosts.release import RELEASE, release_name
from rucket_platform.provider.hosts.host_secrets import HostSecretsKind
from rucket_platform.settings_file.stack_config import read_topology
from rucket_platform.topology import DataRemoval, Topology


def _config(name: str) -> object:
    text = pulumi.runtime.config.get_config(f"rucket:{name}")
    if text is None:
        raise TopologyError(f"rucket:{name}", "this field is missing")
    return json.loads(text)


def _options(network: Network, *, keeps_data: bool) -> pulumi.ResourceOptions:
    """Return the resource options for everything that is deployed to the instances."""

    def transform(args: pulumi.ResourceTransformationArgs) -> pulumi.ResourceTransformationResult:
        # The hosts must stay reachable until the last node is removed. If the stack keeps its data,
        # `down` stops only the servers, and keeps the host secrets with their instances and disks.
        is_protected = keeps_data and args.type_ == HostSecretsKind.token
        extra_options = pulumi.ResourceOptions(
            depends_on=[*network.routes, *network.rules], protect=True if is_protected else None
        )
        return pulumi.ResourceTransformationResult(
            args.props, pulumi.ResourceOptions.merge(args.opts, extra_options)
        )

    return pulumi.ResourceOptions(transformations=[transform])


def _host(url: str) -> str:
    host = urlsplit(url).hostname
    if host is None:
        raise TopologyError(
            "regions[0].settings.server.public_url",
            f"{url!r} is not a URL. Use a value such as https://s3.example.com",
        )
    return host


def deploy(topology: Topology, settings: AwsSettings) -> None:
    """Declare all resources of the region.

    Raises:
        TopologyError: This program cannot deploy the topology.
    """
    if len(topology.regions) != 1 or not topology.hosts:
        raise TopologyError(
            "regions",
            "the AWS template supports exactly one region, and requires `substrate: hosts`",
        )
    if topology.endpoint_port is not None:
        raise TopologyError(
            "endpoint",
            "this field cannot be set, because the AWS template creates its own load balancer. "
            "Remove the field.",
        )
    if topology.monitoring is not None and topology.monitoring.host is None:
        raise TopologyError(
            "monitoring.host",
            "this field is missing. Set it to the host that should run Prometheus.",
        )
    (region,) = topology.regions
    for position, node in enumerate(region.nodes):
        if len(node.devices) > 1:
            raise TopologyError(
                f"regions[0].nodes[{position}].devices",
                f"the node has {len(node.devices)} devices, but the AWS template creates only one "
                "EBS volume per node. Declare one device, and increase `disk_gib` for more space.",
            )
    node_hosts = {node.host for node in region.nodes}
    if topology.monitoring is not None and topology.monitoring.host not in node_hosts:
        raise TopologyError(
            "monitoring.host",
            "on AWS, monitoring must share a host with a node. Choose a host that runs a node.",
        )
    public_url = region.settings.get("server", {}).get("public_url")
    if settings.certificate is not None and public_url is None:
        raise TopologyError(
            "regions[0].settings.server.public_url",
            "this field is missing. Set it to a URL whose host name matches the certificate.",
        )
    keeps_data = topology.data is DataRemoval.KEEP
    zones = [zone_of(host) for host in topology.hosts]
    network = create_network(topology, zones, settings, listener_port(topology, settings))
    key = aws.kms.Key("rucket", description="Disks of Rucket", enable_key_rotation=True)
    machines = {
        node.host: create_machine(
            topology.host_of(node),
            node.devices[0].path,
            network,
            settings,
            key,
            keep_disk=keeps_data,
        )
        for node in region.nodes
        if node.host is not None
    }
    instances = {name: instance for name, (instance, _) in machines.items()}
    dns_name = create_load_balancer(topology, instances, network, settings)
    deployment = Deployment(
        pulumi.get_stack(),
        DeploymentArgs(
            topology=topology,
            directory=Path(),
            command=(),
            release=os.environ.get(RELEASE) or release_name(),
            addresses={name: address for name, (_, address) in machines.items()},
            names=[dns_name, *([] if public_url is None else [_host(str(public_url))])],
        ),
        _options(network, keeps_data=keeps_data),
    )
    pulumi.export("regions", deployment.regions)
    scheme = "https" if uses_tls(topology, settings) else "http"
    pulumi.export("endpoint", public_url or pulumi.Output.concat(scheme, "://", dns_name))
    pulumi.export("endpoint_has_public_certificate", settings.certificate is not None)
    pulumi.export("preferred_region", region.name)
    if deployment.monitoring is not None:
        pulumi.export("monitoring", deployment.monitoring)
    pulumi.export("load_balancer", dns_name)
    if settings.on_call:
        role = create_on_call_role(settings.on_call, instances.values(), key)
        pulumi.export("on_call_role", role)


def main() -> None:
    """Deploy the topology in the stack file."""
    try:
        deploy(read_topology(_config("topology")), read_settings(_config("aws")))
    except TopologyError as error:
        pulumi.log.error(f"Pulumi.{pulumi.get_stack()}.yaml: {error}")
        sys.exit(1)


main()
