"""Connects the VPCs of the regions, so that their traffic stays on AWS's private network."""

from __future__ import annotations

from itertools import combinations
from typing import TYPE_CHECKING

import pulumi_aws as aws

from rucket_platform.topology.copies import copy_links

if TYPE_CHECKING:
    from collections.abc import Iterable

    from network import Network

    from rucket_platform.topology import Topology


def s3_connections(topology: Topology) -> set[tuple[str, str]]:
    """Return the source and the destination region of all copies and backups within the stack."""
    copies = {(link.source, link.destination) for link in copy_links(topology)}
    return copies | {
        (one.name, one.backup.region)
        for one in topology.regions
        if one.backup and one.backup.region
    }


def connect_regions(topology: Topology, networks: Iterable[Network]) -> list[aws.ec2.Route]:
    """Peer each pair of regions that exchanges traffic, and return the routes between them.

    VPC peering is not transitive, so replicating regions form a full mesh.
    """
    routes, connected = [], list(map(set, s3_connections(topology)))
    ordered = sorted(networks, key=lambda network: network.site.aws_region)
    for pair in combinations(ordered, 2):
        sends_objects = topology.replicate or {one.site.region.name for one in pair} in connected
        if sends_objects or any(network.site.runs_monitoring for network in pair):
            routes += _peer(*pair)
    return routes


def _peer(requester: Network, accepter: Network) -> list[aws.ec2.Route]:
    name = f"rucket-{requester.site.aws_region}-{accepter.site.aws_region}"
    request = aws.ec2.VpcPeeringConnection(
        name,
        region=requester.site.region_override,
        vpc_id=requester.vpc.id,
        peer_vpc_id=accepter.vpc.id,
        peer_region=accepter.site.aws_region,
        tags={"Name": name},
    )
    # A request from another region must be accepted in the accepter's region.
    accepted = aws.ec2.VpcPeeringConnectionAccepter(
        name,
        region=accepter.site.region_override,
        vpc_peering_connection_id=request.id,
        auto_accept=True,
        tags={"Name": name},
    )
    # Pulumi deletes resources last. As separate resources, the routes to a removed region therefore
    # stay until that region has handed over its data.
    return [
        aws.ec2.Route(
            f"rucket-{source.site.aws_region}-to-{target.site.aws_region}",
            region=source.site.region_override,
            route_table_id=source.route_table.id,
            destination_cidr_block=str(target.site.network),
            vpc_peering_connection_id=accepted.vpc_peering_connection_id,
        )
        for source, target in ((requester, accepter), (accepter, requester))
    ]
