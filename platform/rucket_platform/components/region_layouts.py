"""Builds the provider inputs that describe where each region stores its data."""

from __future__ import annotations

from dataclasses import fields, replace
from itertools import combinations
from typing import TYPE_CHECKING, Any

from rucket_platform.components.host_address import properties_of
from rucket_platform.provider.guards.region_layout import RegionLayout, volume_values

if TYPE_CHECKING:
    from collections.abc import Mapping
    from pathlib import Path

    from rucket_platform.components.host_address import HostAddress
    from rucket_platform.topology import Region, Topology


def region_layouts(
    stack: str, topology: Topology, directory: Path, addresses: Mapping[str, HostAddress]
) -> list[dict[str, Any]]:
    """Return the inputs of a `ChangeCheck`."""
    layouts = [_layout(stack, one, topology, directory, addresses) for one in topology.regions]
    return [{field.name: getattr(one, field.name) for field in fields(one)} for one in layouts]


def _layout(
    stack: str,
    region: Region,
    topology: Topology,
    directory: Path,
    addresses: Mapping[str, HostAddress],
) -> RegionLayout:
    layout = RegionLayout(
        name=region.name,
        s3_region=region.s3_region,
        stack=stack,
        replicas=sorted(one.s3_region for one in topology.regions) if topology.replicate else [],
        nodes=[node.name for node in region.nodes],
        buckets=dict.fromkeys((bucket.name for bucket in region.buckets), False),
        identities=_identities(region),
        device_conflict=_device_conflict(region),
    )
    pods = region.kubernetes
    if pods is not None:
        volumes = volume_values(region.name, pods.values)
        return replace(layout, namespace=pods.namespace, context=pods.context, volumes=volumes)
    if topology.hosts:
        return replace(
            layout,
            hosts={
                one.name: properties_of(topology.host_of(one), addresses) for one in region.nodes
            },
            data_dirs={node.name: node.devices[0].path_on_host for node in region.nodes},
        )
    region_directory = directory / region.name
    return replace(
        layout,
        directory=str(region_directory),
        data_dirs={
            node.name: str(region_directory / node.name / node.devices[0].path)
            for node in region.nodes
        },
    )


def _device_conflict(region: Region) -> str:
    """A new node numbers its devices by position, and peers infer the classes from the number."""
    for node, other_node in combinations(region.nodes, 2):
        for device, other in zip(node.devices, other_node.devices, strict=False):
            classes, other_classes = set(device.storage_classes), set(other.storage_classes)
            if classes != other_classes and classes.isdisjoint(other_classes):
                return f"{device.path} of {node.name} and {other.path} of {other_node.name}"
    return ""


def _identities(region: Region) -> list[str]:
    names = [f"{'users' if user.is_iam else 'accounts'}/{user.name}" for user in region.users]
    for key in ("groups", "roles", "policies", "oidc_providers"):
        names += [f"{key}/{record.name}" for record in getattr(region, key)]
    return [name.lower() for name in names]
