"""Assigns each Rucket region to an AWS region, and rejects topologies that cannot be deployed."""

from __future__ import annotations

import re
from dataclasses import dataclass
from ipaddress import IPv4Network
from itertools import combinations
from typing import TYPE_CHECKING
from urllib.parse import urlsplit

from settings import RegionSettings

from rucket_platform.errors import TopologyError

if TYPE_CHECKING:
    from settings import AwsSettings

    from rucket_platform.topology import Host, Region, Topology

_ZONE = re.compile(r"(?P<region>[a-z-]+-\d+)[a-z0-9-]*[a-z]")
_CERTIFICATE_REGION = re.compile(r"arn:[a-z-]+:acm:([a-z0-9-]+):")
_DEFAULT_OCTET = 20
_VOLUME_COUNT_MAX = 16
# A region's position determines its default network, so new entries must go at the end.
_AWS_REGIONS = (
    *("us-east-1", "us-east-2", "us-west-1", "us-west-2", "ca-central-1", "ca-west-1"),
    *("mx-central-1", "sa-east-1", "eu-central-1", "eu-central-2", "eu-west-1", "eu-west-2"),
    *("eu-west-3", "eu-north-1", "eu-south-1", "eu-south-2", "il-central-1", "me-central-1"),
    *("me-south-1", "af-south-1", "ap-east-1", "ap-east-2", "ap-south-1", "ap-south-2"),
    *("ap-northeast-1", "ap-northeast-2", "ap-northeast-3", "ap-southeast-1", "ap-southeast-2"),
    *("ap-southeast-3", "ap-southeast-4", "ap-southeast-5", "ap-southeast-6", "ap-southeast-7"),
)


@dataclass(frozen=True, slots=True)
class Site:
    """A Rucket region and its place in AWS.

    No name or address depends on the order of the regions in the stack file, so adding, removing
    or reordering regions replaces no resource of another region.

    Attributes:
        region: The Rucket region.
        aws_region: The AWS region that contains its availability zones.
        is_default: Whether `aws_region` is the provider's default region, `aws:region`.
        zones: The availability zones that need a subnet.
        network: The address range of the VPC.
        instance_type: The instance type of the hosts that `instance_types` does not list.
        certificate: The ARN of the load balancer's certificate, if it terminates TLS.
        public_url: The value of `server.public_url`, if it is set.
        runs_monitoring: Whether Prometheus runs on one of the region's hosts.
    """

    region: Region
    aws_region: str
    is_default: bool
    zones: tuple[str, ...]
    network: IPv4Network
    instance_type: str
    certificate: str | None
    public_url: str | None
    runs_monitoring: bool

    @property
    def name(self) -> str:
        """The name of the resources that exist once in each region."""
        return "rucket" if self.is_default else f"rucket-{self.aws_region}"

    @property
    def region_override(self) -> str | None:
        """The `region` argument of the site's resources and lookups."""
        return None if self.is_default else self.aws_region


def plan_sites(topology: Topology, settings: AwsSettings, default_region: str | None) -> list[Site]:
    """Return a site for each region, in the order of the stack file.

    Args:
        default_region: The value of `aws:region`, or None if the stack file does not set it.

    Raises:
        TopologyError: This program cannot deploy the topology.
    """
    _check_topology(topology)
    if default_region is None and len(topology.regions) > 1:
        raise TopologyError(
            "aws:region",
            "this setting is missing, but a stack with several regions requires it. If the stack "
            "is already deployed, set it to the AWS region in which the stack runs.",
        )
    if unknown := sorted(settings.regions.keys() - {region.name for region in topology.regions}):
        raise TopologyError(
            f"rucket:aws.regions.{unknown[0]}",
            f"the topology has no region {unknown[0]}. Correct the name, or remove the entry.",
        )
    sites = [
        _plan_site(region, f"regions[{position}]", topology, settings, default_region)
        for position, region in enumerate(topology.regions)
    ]
    for first, second in combinations(sites, 2):
        _check_pair(first, second)
    return sites


def zone_of(host: Host) -> str:
    """Return the availability zone of a host.

    Raises:
        TopologyError: The host's location does not name an availability zone.
    """
    return _parse_zone(host)[0]


def _aws_region_of(host: Host) -> str:
    return _parse_zone(host)["region"]


def _parse_zone(host: Host) -> re.Match[str]:
    labels = dict(part.split("=") for part in (host.location or "").split(",") if part)
    zone = _ZONE.fullmatch(labels.get("zone", ""))
    if zone is None:
        raise TopologyError(
            f"hosts.{host.name}.location",
            "the location must include an AWS availability zone, such as zone=eu-central-1a",
        )
    return zone


def _check_topology(topology: Topology) -> None:
    if not topology.hosts or topology.has_pods:
        raise TopologyError(
            "regions", "the AWS template requires `substrate: hosts`, with nodes in every region"
        )
    if topology.endpoint_port is not None:
        raise TopologyError(
            "endpoint",
            "this field cannot be set, because the AWS template creates its own load balancer. "
            "Remove the field.",
        )
    if topology.monitoring is None:
        return
    if topology.monitoring.host is None:
        raise TopologyError(
            "monitoring.host",
            "this field is missing. Set it to the host that should run Prometheus.",
        )
    node_hosts = {node.host for region in topology.regions for node in region.nodes}
    if topology.monitoring.host not in node_hosts:
        raise TopologyError(
            "monitoring.host",
            "on AWS, monitoring must share a host with a node. Choose a host that runs a node.",
        )


def _plan_site(
    region: Region, path: str, topology: Topology, settings: AwsSettings, default_region: str | None
) -> Site:
    for position, node in enumerate(region.nodes):
        if len(node.devices) > _VOLUME_COUNT_MAX:
            raise TopologyError(
                f"{path}.nodes[{position}].devices",
                f"the node has {len(node.devices)} devices, but the AWS template creates at most "
                f"{_VOLUME_COUNT_MAX} EBS volumes per node. Declare fewer devices, and increase "
                "`disk_gib` for more space.",
            )
    aws_region, *others = sorted({_aws_region_of(topology.host_of(one)) for one in region.nodes})
    if others:
        raise TopologyError(
            f"{path}.nodes",
            f"the nodes of region {region.name} are in {aws_region} and {others[0]}, but a cluster "
            "must stay within one AWS region. Declare a region for each AWS region, and set "
            "`replicate: true`.",
        )
    overrides = settings.regions.get(region.name, RegionSettings())
    is_default = default_region in (None, aws_region)
    public_url = region.settings.get("server", {}).get("public_url")
    site = Site(
        region=region,
        aws_region=aws_region,
        is_default=is_default,
        zones=tuple(
            sorted({zone_of(host) for host in topology.hosts if _aws_region_of(host) == aws_region})
        ),
        network=overrides.network or _default_network(region, aws_region, is_default=is_default),
        instance_type=overrides.instance_type or settings.instance_type,
        certificate=overrides.certificate or settings.certificate,
        public_url=None if public_url is None else str(public_url),
        runs_monitoring=topology.monitoring is not None
        and any(node.host == topology.monitoring.host for node in region.nodes),
    )
    _check_public_name(site, f"{path}.settings.server.public_url")
    return site


def _default_network(region: Region, aws_region: str, *, is_default: bool) -> IPv4Network:
    if is_default:
        return IPv4Network(f"10.{_DEFAULT_OCTET}.0.0/16")
    if aws_region not in _AWS_REGIONS:
        raise TopologyError(
            f"rucket:aws.regions.{region.name}.network",
            f"this field is missing, and there is no default network for {aws_region}. Set it to "
            "an unused range, such as 10.100.0.0/16.",
        )
    return IPv4Network(f"10.{_DEFAULT_OCTET + 1 + _AWS_REGIONS.index(aws_region)}.0.0/16")


def _check_public_name(site: Site, path: str) -> None:
    if site.public_url is not None and urlsplit(site.public_url).hostname is None:
        raise TopologyError(
            path, f"{site.public_url!r} is not a URL. Use a value such as https://s3.example.com"
        )
    if site.certificate is None:
        return
    if site.public_url is None:
        raise TopologyError(
            path, "this field is missing. Set it to a URL whose host name matches the certificate."
        )
    issued = _CERTIFICATE_REGION.match(site.certificate)
    if issued is not None and issued[1] != site.aws_region:
        raise TopologyError(
            f"rucket:aws.regions.{site.region.name}.certificate",
            f"the load balancer in {site.aws_region} cannot use a certificate from {issued[1]}. "
            f"Set this field to the ARN of a certificate in {site.aws_region}.",
        )


def _check_pair(first: Site, second: Site) -> None:
    names = f"regions {first.region.name} and {second.region.name}"
    if first.aws_region == second.aws_region:
        raise TopologyError(
            "regions",
            f"{names} are both in {first.aws_region}. Move the hosts of one region to the "
            "availability zones of another AWS region.",
        )
    if first.network.overlaps(second.network):
        raise TopologyError(
            "rucket:aws.regions",
            f"the networks of {names} overlap ({first.network} and {second.network}), so AWS "
            "cannot route between them. Set another `network` for the region that is new.",
        )
