"""Looks up the instance type of each host, and rejects types that cannot run the hosts."""

from __future__ import annotations

import functools
from dataclasses import dataclass
from typing import TYPE_CHECKING

import pulumi
import pulumi_aws as aws

if TYPE_CHECKING:
    from settings import AwsSettings
    from sites import Site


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
