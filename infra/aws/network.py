"""Creates a region's VPC, security groups and a subnet in each availability zone."""

from __future__ import annotations

from dataclasses import dataclass
from typing import TYPE_CHECKING

import pulumi_aws as aws

if TYPE_CHECKING:
    from collections.abc import Iterable, Iterator
    from typing import TypeAlias

    import pulumi
    from settings import AwsSettings

    from rucket_platform.topology import Topology

    _Rule: TypeAlias = aws.vpc.SecurityGroupIngressRule | aws.vpc.SecurityGroupEgressRule

_SSH_PORT = 22


@dataclass(frozen=True, slots=True)
class Network:
    """The network resources used by the instances and the load balancer.

    Attributes:
        vpc: The VPC that contains all other resources.
        subnets: The subnets by availability zone.
        nodes: The security group of the instances.
        load_balancer: The security group of the load balancer.
        routes: The route table associations that connect the subnets to the internet.
        rules: The ingress and egress rules of both security groups.
    """

    vpc: aws.ec2.Vpc
    subnets: dict[str, aws.ec2.Subnet]
    nodes: aws.ec2.SecurityGroup
    load_balancer: aws.ec2.SecurityGroup
    routes: tuple[aws.ec2.RouteTableAssociation, ...]
    rules: tuple[_Rule, ...]


def create_network(
    topology: Topology, zones: Iterable[str], settings: AwsSettings, listener_port: int
) -> Network:
    """Create the network, opening only the ports listed in docs/guides/deploy-hosts.md."""
    vpc = aws.ec2.Vpc("rucket", cidr_block="10.20.0.0/16", tags={"Name": "rucket"})
    gateway = aws.ec2.InternetGateway("rucket", vpc_id=vpc.id)
    routes = aws.ec2.RouteTable(
        "rucket", vpc_id=vpc.id, routes=[{"cidr_block": "0.0.0.0/0", "gateway_id": gateway.id}]
    )
    subnets, associations = {}, []
    for zone in sorted(set(zones)):
        # Derive the block from the zone's letter, so that it is stable when zones are added or
        # removed.
        block = f"10.20.{ord(zone[-1]) - ord('a')}.0/24"
        subnets[zone] = aws.ec2.Subnet(
            f"rucket-{zone}", vpc_id=vpc.id, availability_zone=zone, cidr_block=block
        )
        associations.append(
            aws.ec2.RouteTableAssociation(
                f"rucket-{zone}", subnet_id=subnets[zone].id, route_table_id=routes.id
            )
        )
    nodes, load_balancer = (
        aws.ec2.SecurityGroup(name, vpc_id=vpc.id, description=description)
        for name, description in (
            ("rucket-nodes", "Nodes of Rucket"),
            ("rucket-clients", "Clients of Rucket, by its load balancer"),
        )
    )
    rules = _rules(nodes, load_balancer, topology, settings, listener_port)
    return Network(vpc, subnets, nodes, load_balancer, tuple(associations), tuple(rules))


def _rules(
    nodes: aws.ec2.SecurityGroup,
    balancer: aws.ec2.SecurityGroup,
    topology: Topology,
    settings: AwsSettings,
    listener_port: int,
) -> Iterator[_Rule]:
    (region,) = topology.regions
    s3_ports = {node.port for node in region.nodes}
    for operator in map(str, settings.operators):
        yield _ingress_rule(nodes, "ssh", _SSH_PORT, operator)
        for port in s3_ports:
            yield _ingress_rule(nodes, "s3", port, operator)
        for port in {node.console_port for node in region.nodes if node.console_port}:
            yield _ingress_rule(nodes, "console", port, operator)
    for port in s3_ports:
        yield _ingress_rule(nodes, "s3", port, balancer)
        yield _egress_rule(balancer, "s3", port, nodes)
    for port in {node.metrics_port for node in region.nodes}:
        for monitor in settings.monitoring:
            yield _ingress_rule(nodes, "metrics", port, str(monitor))
        if topology.monitoring is not None:  # Prometheus runs on one of the hosts.
            yield _ingress_rule(nodes, "metrics", port, nodes)
            yield _egress_rule(nodes, "metrics", port, nodes)
    if region.is_cluster:
        for port in {port for node in region.nodes for port in node.cluster_ports}:
            yield _ingress_rule(nodes, "cluster", port, nodes)
            yield _egress_rule(nodes, "cluster", port, nodes)
    for destination in settings.outgoing:
        yield _egress_rule(nodes, "outgoing", destination.port, str(destination.network))
    for client in settings.clients:
        yield _ingress_rule(balancer, "clients", listener_port, str(client))


def _ingress_rule(
    group: aws.ec2.SecurityGroup, purpose: str, port: int, source: str | aws.ec2.SecurityGroup
) -> _Rule:
    network, peer_group_id = _peer(source)
    return aws.vpc.SecurityGroupIngressRule(
        _rule_name(group, purpose, port, "from", source),
        security_group_id=group.id,
        ip_protocol="tcp",
        from_port=port,
        to_port=port,
        cidr_ipv4=network,
        referenced_security_group_id=peer_group_id,
        description=purpose,
    )


def _egress_rule(
    group: aws.ec2.SecurityGroup, purpose: str, port: int, target: str | aws.ec2.SecurityGroup
) -> _Rule:
    network, peer_group_id = _peer(target)
    return aws.vpc.SecurityGroupEgressRule(
        _rule_name(group, purpose, port, "to", target),
        security_group_id=group.id,
        ip_protocol="tcp",
        from_port=port,
        to_port=port,
        cidr_ipv4=network,
        referenced_security_group_id=peer_group_id,
        description=purpose,
    )


def _peer(peer: str | aws.ec2.SecurityGroup) -> tuple[str | None, pulumi.Output[str] | None]:
    return (peer, None) if isinstance(peer, str) else (None, peer.id)


def _rule_name(
    group: aws.ec2.SecurityGroup,
    purpose: str,
    port: int,
    direction: str,
    peer: str | aws.ec2.SecurityGroup,
) -> str:
    peer_name = peer if isinstance(peer, str) else peer.pulumi_resource_name
    return f"{group.pulumi_resource_name}-{purpose}-{port}-{direction}-{peer_name}"
