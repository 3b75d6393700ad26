"""Validates a region's nodes, devices, credentials, buckets and users."""

from __future__ import annotations

import posixpath
import re
from pathlib import PurePosixPath
from typing import TYPE_CHECKING

from rucket_platform.errors import TopologyError
from rucket_platform.topology.model import (
    MEMBER_COUNT_MIN,
    CanonicalIdOf,
    Device,
)
from rucket_platform.topology.setting_checks import check_settings
from rucket_platform.topology.value_checks import (
    PORT_MAX,
    check_name,
    check_path,
    check_port,
    check_unique,
)

if TYPE_CHECKING:
    from collections.abc import Iterator

    from rucket_platform.topology.model import Credentials, Node, Region

_WEIGHT_MAX = 1_000_000
_PARITY_DEVICE_COUNTS = range(3, 65)
_BUCKET_NAME = re.compile(r"[a-z0-9][a-z0-9.-]{1,61}[a-z0-9]")


def check_region(region: Region, path: str, *, loopback: bool) -> None:
    """Check a region. `loopback` is true if only this machine can reach its nodes."""
    check_name(region.name, f"{path}.name")
    check_name(region.s3_region, f"{path}.s3_region")
    node_count = len(region.nodes) if region.kubernetes is None else region.kubernetes.replicas
    if node_count != 1 and node_count < MEMBER_COUNT_MIN:
        raise TopologyError(
            f"{path}.nodes" if region.kubernetes is None else f"{path}.kubernetes.replicas",
            f"{node_count} nodes are declared, but a region needs either one node or at least "
            "three. A two-node cluster cannot tolerate any failure",
        )
    check_unique([node.name for node in region.nodes], f"{path}.nodes", "name")
    for position, node in enumerate(region.nodes):
        _check_node(node, f"{path}.nodes[{position}]", is_cluster=region.is_cluster)
    if region.credentials is not None:
        _check_credentials(region.credentials, f"{path}.credentials", loopback=loopback)
    check_settings(region, path)
    _check_buckets(region, path)


def _check_node(node: Node, path: str, *, is_cluster: bool) -> None:
    check_name(node.name, f"{path}.name")
    check_port(node.port, f"{path}.port")
    check_port(node.metrics_port, f"{path}.metrics_port")
    if node.console_port is not None:
        check_port(node.console_port, f"{path}.console_port")
    if node.cluster_port is not None and not is_cluster:
        raise TopologyError(
            f"{path}.cluster_port",
            "this field applies only to a region that has several nodes. Remove it.",
        )
    if is_cluster and not 1 <= node.cluster_ports[0] < PORT_MAX:
        raise TopologyError(
            f"{path}.cluster_port",
            f"{node.cluster_ports[0]} is out of range. Use a port from 1 to {PORT_MAX - 1}, "
            "because the cluster also uses the next higher port.",
        )
    _check_devices(node, f"{path}.devices")
    if node.parity:
        _check_parity(node, path, is_cluster=is_cluster)


def _check_parity(node: Node, path: str, *, is_cluster: bool) -> None:
    if is_cluster:
        raise TopologyError(
            f"{path}.parity",
            "this field applies only to a region with one node. A cluster spreads its fragments "
            "over the devices of all nodes without this field.",
        )
    if len(node.devices) not in _PARITY_DEVICE_COUNTS:
        raise TopologyError(
            f"{path}.devices",
            f"{len(node.devices)} devices are declared, but parity needs "
            f"{_PARITY_DEVICE_COUNTS[0]} to {_PARITY_DEVICE_COUNTS[-1]}. Declare a directory on "
            "each disk.",
        )
    for position, device in enumerate(node.devices):
        if device != Device(device.path, allow_root_disk=device.allow_root_disk):
            raise TopologyError(
                f"{path}.devices[{position}]",
                "with parity, every device stores a fragment of each object. Remove `weight`, "
                "`storage_classes` and `draining`.",
            )


def _check_devices(node: Node, path: str) -> None:
    if not node.devices:
        raise TopologyError(path, "the list of devices is empty. Declare at least one device")
    directories: list[PurePosixPath] = []
    for position, device in enumerate(node.devices):
        field_path = f"{path}[{position}].path"
        if not device.path:
            raise TopologyError(field_path, "the value must not be empty")
        check_path(device.path, field_path)
        if node.host is None and device.allow_root_disk:
            raise TopologyError(
                f"{path}[{position}].allow_root_disk",
                "this field requires `substrate: hosts`. Remove the field",
            )
        if device.weight is not None and not 0 <= device.weight <= _WEIGHT_MAX:
            raise TopologyError(
                f"{path}[{position}].weight",
                f"the weight must be between 0 and {_WEIGHT_MAX}, not {device.weight:g}",
            )
        directory = PurePosixPath(posixpath.normpath(device.path_on_host))
        for index, other in enumerate(directories):
            if directory.is_relative_to(other) or other.is_relative_to(directory):
                raise TopologyError(
                    field_path,
                    f"{device.path!r} overlaps {path}[{index}]. Use separate directories.",
                )
        directories.append(directory)
    if all(device.draining or device.weight == 0 for device in node.devices):
        raise TopologyError(
            path,
            "all devices are draining or have weight 0. At least one device must accept new data.",
        )


def _check_credentials(credentials: Credentials, path: str, *, loopback: bool) -> None:
    if not credentials.access_key_id or not credentials.secret_access_key:
        raise TopologyError(path, "access_key_id and secret_access_key must not be empty")
    if credentials.are_weak and not loopback:
        raise TopologyError(
            path,
            "a short or publicly known secret is allowed only if the nodes listen on a loopback "
            "address. Omit `credentials` to generate random credentials.",
        )


def check_bucket_name(name: str, path: str) -> None:
    """Refuse a name that S3 does not allow for a bucket."""
    if not _BUCKET_NAME.fullmatch(name):
        raise TopologyError(
            path,
            f"{name!r} is not a valid bucket name (use 3 to 63 characters from a-z, 0-9, '.' and "
            "'-')",
        )


def _check_buckets(region: Region, path: str) -> None:
    for position, bucket in enumerate(region.buckets):
        check_bucket_name(bucket.name, f"{path}.buckets[{position}].name")
        for field_path, name in _references(bucket.settings, f"{path}.buckets[{position}]"):
            if name not in {user.name for user in region.users}:
                raise TopologyError(field_path, f"the user {name!r} is not declared in this region")
            if any(user.name == name and user.is_iam for user in region.users):
                raise TopologyError(
                    field_path,
                    f"a bucket's settings cannot refer to the user {name!r}, because it is an "
                    "IAM user. Grant access in the user's `policy` instead.",
                )


def _references(value: object, path: str) -> Iterator[tuple[str, str]]:
    """Yield the path and user name for each user reference in a bucket's settings."""
    if isinstance(value, CanonicalIdOf):
        yield path, value.user
    elif isinstance(value, list):
        for position, item in enumerate(value):
            yield from _references(item, f"{path}[{position}]")
    elif isinstance(value, dict):
        for key, item in value.items():
            yield from _references(item, f"{path}.{key}")
