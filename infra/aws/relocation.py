"""Refuses a change that would replace all instances of a deployed region at once.

Pulumi's `protect` option cannot do this for `data: delete`, because it would also block `down`.
"""

from __future__ import annotations

from typing import TYPE_CHECKING, Any

import pulumi

if TYPE_CHECKING:
    from collections.abc import Iterator, Mapping, Sequence

    from sites import Site

_VPC = "aws:ec2/vpc:Vpc"
_INSTANCE = "aws:ec2/instance:Instance"
_PROVIDER = "pulumi:providers:aws"


def check_relocation(sites: Sequence[Site], default_region: str | None) -> None:
    """Compare the planned sites with the stack's state, before any resource is declared.

    Raises:
        RunError: The change would move a region to another network or AWS region.
    """
    resources = _recorded_resources()
    if not any(resource["type"] == _INSTANCE for resource in resources.values()):
        return
    if changes := list(dict.fromkeys(_relocations(resources, sites, default_region))):
        raise pulumi.RunError(
            f"{', and '.join(changes)}. That would replace all instances of a region at once, so "
            "nothing was changed. Restore the previous value. To move a region, add a new region "
            "with new hosts, and then remove the old region. To start again without the data, "
            "deploy `data: delete` with the previous value, and remove the stack first."
        )


def _relocations(
    resources: Mapping[str, Any], sites: Sequence[Site], default_region: str | None
) -> Iterator[str]:
    networks = {urn.rpartition("::")[2] for urn, one in resources.items() if one["type"] == _VPC}
    for urn, resource in resources.items():
        kind, name, outputs = resource["type"], urn.rpartition("::")[2], resource["outputs"]
        if kind == _PROVIDER and name.startswith("default") and default_region is not None:
            if outputs.get("region") not in (None, default_region):
                yield f"`aws:region` has changed from {outputs['region']} to {default_region}"
        elif kind == _VPC:
            for site in (site for site in sites if site.name == name):
                if outputs.get("cidrBlock") not in (None, str(site.network)):
                    yield (
                        f"the network of region {site.region.name} has changed from "
                        f"{outputs['cidrBlock']} to {site.network}"
                    )
        elif kind == _INSTANCE and (zone := outputs.get("availabilityZone")):
            for site in sites:
                is_member = any(node.host == name for node in site.region.nodes)
                if is_member and not zone.startswith(site.aws_region):
                    yield f"host {name} has moved from {zone} to {site.aws_region}"
                elif is_member and site.name not in networks:
                    yield f"a changed `aws:region` gives region {site.region.name} a new network"


def _recorded_resources() -> dict[str, Any]:
    """Return the `type` and the `outputs` of each resource in this stack's state, by URN."""
    stack = f"{pulumi.get_organization()}/{pulumi.get_project()}/{pulumi.get_stack()}"
    # The second function requires a state, which a stack without outputs may not have.
    if not _read("readStackOutputs", name=stack):
        return {}
    return _read("readStackResourceOutputs", stackName=stack)


def _read(function: str, **arguments: str) -> dict[str, Any]:
    """Call a function of the engine. Unlike a `StackReference`, the call blocks the program."""
    result = pulumi.runtime.invoke(f"pulumi:pulumi:{function}", arguments).value
    return dict((result or {}).get("outputs") or {})
