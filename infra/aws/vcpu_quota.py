"""Refuses an update that would exceed the account's vCPU quota for standard On-Demand instances.

EC2 rejects only the instance that exceeds the quota. By then, the other instances, the volumes and
the load balancers exist and are billed.
"""

from __future__ import annotations

import re
from typing import TYPE_CHECKING

import pulumi
import pulumi_aws as aws
from instance_types import describe_instance_type

if TYPE_CHECKING:
    from collections.abc import Mapping

    from instance_types import InstanceType
    from sites import Site

_QUOTA_CODE = "L-1216C47A"
# Other families have their own quotas, even if they begin with the same letter, as `inf2` does.
_STANDARD_FAMILY = re.compile(r"([acdhimrtz]|im|is)\d")
_NOT_ON_DEMAND = ["spot", "scheduled", "capacity-block"]


def check_vcpu_quota(site: Site, planned: Mapping[str, InstanceType]) -> None:
    """Check that the planned instances fit into the quota, unless a lookup fails.

    An update that adds no vCPUs always passes, even if the account already exceeds its quota.

    Args:
        planned: The instance type of each host of the site, by host name.

    Raises:
        RunError: The quota is too low.
    """
    region = site.region_override
    needed = sum(map(_counted_vcpus, planned.values()))
    try:
        existing = sum(_vcpus_of_host(host, region) for host in planned)
        if needed <= existing:
            return
        quota = aws.servicequotas.get_service_quota(
            region=region, service_code="ec2", quota_code=_QUOTA_CODE
        ).value
        others = max(_vcpus_of_account(region) - existing, 0)
    except Exception as error:  # noqa: BLE001 -- Pulumi raises a plain Exception for a failed lookup
        pulumi.log.warn(
            f"cannot check the vCPU quota in {site.aws_region}: {error}. Make sure that the quota "
            f"{_QUOTA_CODE} has {needed} vCPUs for this stack."
        )
        return
    if others + needed > quota:
        raise pulumi.RunError(
            f"region {site.region.name} needs {needed} vCPUs in {site.aws_region}, and other "
            f"instances use {others}, but the account's quota for standard On-Demand instances is "
            f"{quota:.0f}. Nothing was changed. Raise the EC2 quota {_QUOTA_CODE} in "
            f"{site.aws_region} to at least {others + needed}, or choose a smaller instance type."
        )


def _counted_vcpus(instance_type: InstanceType) -> int:
    return instance_type.vcpus if _STANDARD_FAMILY.match(instance_type.name) else 0


def _vcpus_of_host(host: str, region: str | None) -> int:
    """Return the vCPUs that the host's instance already uses.

    The stack's resource IDs are not known before its resources are declared, so the name tag must
    identify the instance. If another stack uses the same name, the check can only be too lenient.
    """
    found = _running_instances(region, {"tag:Name": [host]})
    return max((_counted_vcpus(_type_of(one, region)) for one in found), default=0)


def _vcpus_of_account(region: str | None) -> int:
    """Return the used part of the quota, with a few lookups for each instance type in use."""
    remaining = _running_instances(region, {"tenancy": ["default", "dedicated"]})
    remaining -= _running_instances(region, {"instance-lifecycle": _NOT_ON_DEMAND})
    total = 0
    while remaining:
        instance_type = _type_of(remaining.pop(), region)
        alike = remaining & _running_instances(region, {"instance-type": [instance_type.name]})
        total += (1 + len(alike)) * _counted_vcpus(instance_type)
        remaining -= alike
    return total


def _running_instances(region: str | None, filters: Mapping[str, list[str]]) -> set[str]:
    found = aws.ec2.get_instances(
        region=region,
        filters=[{"name": name, "values": values} for name, values in filters.items()],
        instance_state_names=["pending", "running"],
    )
    return set(found.ids or ())


def _type_of(instance_id: str, region: str | None) -> InstanceType:
    instance = aws.ec2.get_instance(region=region, instance_id=instance_id)
    return describe_instance_type(instance.instance_type, region)
