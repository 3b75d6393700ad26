"""Looks up the instance type of each host, and rejects types that cannot run the hosts."""

from __future__ import annotations

import functools
from dataclasses import dataclass
from typing import TYPE_CHECKING

import pulumi
import pulumi_aws as aws
from sites import zone_of

if TYPE_CHECKING:
    from collections.abc import Mapping

    from settings import AwsSettings
    from sites import Site

    from rucket_platform.topology import Topology


@dataclass(frozen=True, slots=True)
class InstanceType:
    """The properties of an EC2 instance type that the program depends on."""

    name: str
    architecture: str
    vcpus: int
    is_xen: bool


@functools.cache
def describe_instance_type(name: str, region: str | None) -> InstanceType:
    """Look up an instance type in an AWS region, or in the default region."""
    described = aws.ec2.get_instance_type(region=region, instance_type=name)
    return InstanceType(
        name=name,
        architecture="arm64" if "arm64" in described.supported_architectures else "x86_64",
        vcpus=int(described.default_vcpus),
        is_xen=described.hypervisor == "xen",
    )


def choose_instance_types(site: Site, settings: AwsSettings) -> dict[str, InstanceType]:
    """Return the instance type of each host that runs a node of the site, by host name.

    Raises:
        RunError: A host could not find its volumes on its instance type.
    """
    chosen = {}
    for node in site.region.nodes:
        assert node.host is not None
        name = settings.instance_types.get(node.host, site.instance_type)
        chosen[node.host] = describe_instance_type(name, site.region_override)
        if chosen[node.host].is_xen:
            raise pulumi.RunError(
                f"host {node.host} cannot use the instance type {name}. Hosts find their volumes "
                "by NVMe names, which Xen instances do not have. Nothing was changed. Choose a "
                "Nitro instance type in `rucket:aws`, such as m7g.large or t3.medium."
            )
    return chosen


def check_zones(site: Site, planned: Mapping[str, InstanceType], topology: Topology) -> None:
    """Check that the zone of each host offers its instance type, unless a lookup fails.

    A host that already has an instance of its type passes, even if the offer has ended.

    Raises:
        RunError: A zone does not offer the instance type.
    """
    region = site.region_override
    for host, instance_type in planned.items():
        name, zone = instance_type.name, zone_of(topology.host_named(host))
        try:
            zones = _zones_offering(name, region)
            if zone in zones or _has_instance(host, name, zone, region):
                continue
        except Exception as error:  # noqa: BLE001 -- Pulumi raises a plain Exception
            pulumi.log.warn(
                f"cannot check the instance types of the zones in {site.aws_region}: {error}. Make "
                "sure that the zone of each host offers its instance type."
            )
            return
        raise pulumi.RunError(
            f"host {host} cannot use the instance type {name}, because this account's zone {zone} "
            f"does not offer it. Zones that offer it: {', '.join(zones) or 'none'}. Nothing was "
            "changed. Choose another type in `rucket:aws.instance_types`. For a host that does not "
            "exist yet, you can also choose another zone in its `location`."
        )


@functools.cache
def _zones_offering(name: str, region: str | None) -> list[str]:
    offerings = aws.ec2.get_instance_type_offerings(
        region=region,
        location_type="availability-zone",
        filters=[{"name": "instance-type", "values": [name]}],
    )
    return sorted(offerings.locations or ())


def _has_instance(host: str, type_name: str, zone: str, region: str | None) -> bool:
    filters = {"tag:Name": host, "instance-type": type_name, "availability-zone": zone}
    found = aws.ec2.get_instances(
        region=region,
        filters=[{"name": name, "values": [value]} for name, value in filters.items()],
        instance_state_names=["pending", "running", "stopping", "stopped"],
    )
    return bool(found.ids)
