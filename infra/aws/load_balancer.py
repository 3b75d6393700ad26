"""A Network Load Balancer that routes clients to the nodes that are ready."""

from __future__ import annotations

from typing import TYPE_CHECKING

import pulumi
import pulumi_aws as aws

if TYPE_CHECKING:
    from collections.abc import Mapping

    from network import Network
    from settings import AwsSettings
    from sites import Site

    from rucket_platform.topology import Topology

# TLS 1.2 and 1.3. The API's default, ELBSecurityPolicy-2016-08, offers TLS 1.0 to 1.2.
_TLS_POLICY = "ELBSecurityPolicy-TLS13-1-2-2021-06"


def uses_tls(site: Site, topology: Topology) -> bool:
    """Return whether clients use TLS, which terminates at the nodes or at the load balancer."""
    return topology.tls is not None or site.certificate is not None


def listener_port(site: Site, topology: Topology) -> int:
    """Return the port on which the load balancer accepts clients."""
    return 443 if uses_tls(site, topology) else 80


def create_load_balancer(
    network: Network,
    instances: Mapping[str, aws.ec2.Instance],
    topology: Topology,
    settings: AwsSettings,
) -> pulumi.Output[str]:
    """Create a region's load balancer and return its DNS name.

    The load balancer forwards TCP connections, so nodes receive requests exactly as clients signed
    them. By default, TLS terminates at the nodes. If a certificate is configured, TLS terminates at
    the load balancer, which re-encrypts the traffic to nodes that serve TLS.
    """
    site, has_tls = network.site, topology.tls is not None
    region, terminates_tls = site.region, site.certificate is not None
    balancer = aws.lb.LoadBalancer(
        site.name,
        region=site.region_override,
        load_balancer_type="network",
        subnets=[subnet.id for subnet in network.subnets.values()],
        security_groups=[network.load_balancer.id],
        # Client addresses are preserved. If two zones routed to one node, two connections from the
        # same NAT address and port would collide there and be reset.
        enable_cross_zone_load_balancing=settings.cross_zone,
        # AWS refuses a public load balancer until the VPC has an internet gateway.
        opts=pulumi.ResourceOptions(depends_on=network.routes),
    )
    group = aws.lb.TargetGroup(
        site.name,
        region=site.region_override,
        vpc_id=network.vpc.id,
        port=region.nodes[0].port,
        protocol="TLS" if terminates_tls and has_tls else "TCP",
        preserve_client_ip="true",  # for server.admin_networks, aws:SourceIp and the logs
        health_check={
            "protocol": "HTTPS" if has_tls else "HTTP",
            "path": "/minio/health/ready",
            "interval": 10,
        },
    )
    for node in region.nodes:
        assert node.host is not None
        aws.lb.TargetGroupAttachment(
            # A node's name is unique only within its region.
            node.name if site.is_default else f"{site.name}-{node.name}",
            region=site.region_override,
            target_group_arn=group.arn,
            target_id=instances[node.host].id,
            port=node.port,
        )
    aws.lb.Listener(
        site.name,
        region=site.region_override,
        load_balancer_arn=balancer.arn,
        port=listener_port(site, topology),
        protocol="TLS" if terminates_tls else "TCP",
        certificate_arn=site.certificate,
        ssl_policy=_TLS_POLICY if terminates_tls else None,
        default_actions=[{"type": "forward", "target_group_arn": group.arn}],
    )
    name: pulumi.Output[str] = balancer.dns_name
    return name
