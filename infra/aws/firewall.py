"""Opens the ports in docs/guides/deploy-hosts.md, each only to the networks that need it."""

from __future__ import annotations

from dataclasses import dataclass, field
from ipaddress import IPv4Network
from typing import TYPE_CHECKING, Literal

import pulumi_aws as aws
from load_balancer import listener_port
from peering import s3_connections

if TYPE_CHECKING:
    from collections.abc import Iterator, Sequence

    import pulumi
    from network import Network
    from settings import AwsSettings
    from sites import Site

    from rucket_platform.topology import Topology

_SSH_PORT = 22


@dataclass(frozen=True, slots=True)
class _PrefixList:
    """Address ranges that AWS maintains for one of its services."""

    service: str

    def id_in(self, site: Site) -> str:
        name = f"com.amazonaws.{site.aws_region}.{self.service}"
        found: str = aws.ec2.get_managed_prefix_list(name=name, region=site.region_override).id
        return found

    def __str__(self) -> str:
        return self.service


_HEALTH_CHECKERS = _PrefixList("route53-healthchecks")


@dataclass(frozen=True, slots=True)
class _Rule:
    """Allows TCP connections. AWS rejects two rules that differ only in their purpose."""

    group: aws.ec2.SecurityGroup
    purpose: str = field(compare=False)
    port: int
    direction: Literal["from", "to"]
    peer: IPv4Network | _PrefixList | aws.ec2.SecurityGroup


def create_rules(
    network: Network, sites: Sequence[Site], topology: Topology, settings: AwsSettings
) -> list[pulumi.CustomResource]:
    """Create the rules of a region's security groups."""
    rules = list(_rules_within_region(network, topology, settings))
    for other in sites:
        if other is not network.site:
            rules += _rules_between_regions(network, other, topology)
    return [_create_rule(rule, network.site) for rule in dict.fromkeys(rules)]


def _rules_within_region(
    network: Network, topology: Topology, settings: AwsSettings
) -> Iterator[_Rule]:
    region, nodes, balancer = network.site.region, network.nodes, network.load_balancer
    s3_ports = {node.port for node in region.nodes}
    for operator in settings.operators:
        yield _Rule(nodes, "ssh", _SSH_PORT, "from", operator)
        for port in s3_ports:
            yield _Rule(nodes, "s3", port, "from", operator)
        for port in {node.console_port for node in region.nodes if node.console_port}:
            yield _Rule(nodes, "console", port, "from", operator)
    for port in s3_ports:
        yield _Rule(nodes, "s3", port, "from", balancer)
        yield _Rule(balancer, "s3", port, "to", nodes)
    for port in {node.metrics_port for node in region.nodes}:
        for monitor in settings.monitoring:
            yield _Rule(nodes, "metrics", port, "from", monitor)
        if network.site.runs_monitoring:
            yield _Rule(nodes, "metrics", port, "from", nodes)
            yield _Rule(nodes, "metrics", port, "to", nodes)
    if region.is_cluster:
        for port in {port for node in region.nodes for port in node.cluster_ports}:
            yield _Rule(nodes, "cluster", port, "from", nodes)
            yield _Rule(nodes, "cluster", port, "to", nodes)
    for destination in settings.outgoing:
        yield _Rule(nodes, "outgoing", destination.port, "to", destination.network)
    listener = listener_port(network.site, topology)
    for client in settings.clients:
        yield _Rule(balancer, "clients", listener, "from", client)
    if settings.dns_failover:  # If all of its checks fail, Route 53 stays with the primary record.
        yield _Rule(balancer, "health-checks", listener, "from", _HEALTH_CHECKERS)


def _rules_between_regions(network: Network, other: Site, topology: Topology) -> Iterator[_Rule]:
    # A rule cannot refer to a security group in another AWS region, so it names that region's VPC.
    own_nodes, other_nodes = network.site.region.nodes, other.region.nodes
    if topology.replicate:
        for node in own_nodes:
            yield _Rule(network.nodes, "replication", node.replication_port, "from", other.network)
        for node in other_nodes:
            yield _Rule(network.nodes, "replication", node.replication_port, "to", other.network)
    own_name, connections = network.site.region.name, s3_connections(topology)
    if (other.region.name, own_name) in connections:
        for node in own_nodes:
            yield _Rule(network.nodes, "s3", node.port, "from", other.network)
    if (own_name, other.region.name) in connections:
        for node in other_nodes:
            yield _Rule(network.nodes, "s3", node.port, "to", other.network)
    if other.runs_monitoring:
        for node in own_nodes:
            yield _Rule(network.nodes, "metrics", node.metrics_port, "from", other.network)
    if network.site.runs_monitoring:
        for node in other_nodes:
            yield _Rule(network.nodes, "metrics", node.metrics_port, "to", other.network)


def _create_rule(rule: _Rule, site: Site) -> pulumi.CustomResource:
    peer = rule.peer
    group = None if isinstance(peer, IPv4Network | _PrefixList) else peer
    peer_name = str(peer) if group is None else group.pulumi_resource_name
    is_ingress = rule.direction == "from"
    create = aws.vpc.SecurityGroupIngressRule if is_ingress else aws.vpc.SecurityGroupEgressRule
    resource: pulumi.CustomResource = create(
        f"{rule.group.pulumi_resource_name}-{rule.purpose}-{rule.port}-{rule.direction}-{peer_name}",
        region=site.region_override,
        security_group_id=rule.group.id,
        ip_protocol="tcp",
        from_port=rule.port,
        to_port=rule.port,
        cidr_ipv4=str(peer) if isinstance(peer, IPv4Network) else None,
        prefix_list_id=peer.id_in(site) if isinstance(peer, _PrefixList) else None,
        referenced_security_group_id=None if group is None else group.id,
        description=rule.purpose,
    )
    return resource
