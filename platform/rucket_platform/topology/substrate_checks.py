"""Validates a topology against the restrictions of containers and Kubernetes."""

from __future__ import annotations

from typing import TYPE_CHECKING

from rucket_platform.errors import TopologyError
from rucket_platform.topology.model import (
    SECRET_SETTINGS,
    Device,
)
from rucket_platform.topology.setting_checks import settings_in
from rucket_platform.topology.value_checks import (
    check_ip_address,
    check_name,
    is_dns_name,
)

if TYPE_CHECKING:
    from collections.abc import Mapping

    from rucket_platform.topology.model import SettingValue, Topology

_PATHS = (("storage", "devices"), ("storage.encryption", "key_file"), ("database", "password_file"))
_SECRET_URL_SECTIONS = ("audit", "events")


def check_containers(topology: Topology) -> None:
    """Reject settings that are not supported for nodes in containers."""
    for position, region in enumerate(topology.regions):
        path = f"regions[{position}]"
        if region.credentials is not None and region.credentials.are_weak:
            raise TopologyError(
                f"{path}.credentials",
                "a short or publicly known secret cannot be used with containers, because remote "
                "clients could use it too. Remove the `credentials` field, and Rucket will "
                "generate random credentials.",
            )
        for number, node in enumerate(region.nodes):
            if node.host is None and node.devices != (Device(node.devices[0].path),):
                raise TopologyError(
                    f"{path}.nodes[{number}].devices",
                    "a local container has only one device, which supports only `path`. For "
                    "several devices or their options, use `substrate: processes` or "
                    "`substrate: hosts`.",
                )
        for field_path, section, key, value in settings_in(region, path):
            tables = value if isinstance(value, list) else []
            references_file = any(
                name.endswith("_file") or name == "client_cert"
                for table in tables
                if isinstance(table, dict)
                for name in table
            )
            if (section, key) in _PATHS or references_file:
                raise TopologyError(
                    field_path,
                    "this setting refers to a file on this machine, but containers cannot access "
                    "local files. Use `substrate: processes` instead.",
                )


def check_kubernetes(topology: Topology) -> None:
    """Check the regions that run in Kubernetes."""
    if topology.endpoint_port is not None:
        raise TopologyError(
            "endpoint",
            "a shared endpoint is not supported with Kubernetes, because the endpoint would run "
            "on this machine instead of in the cluster. Use a Service or Ingress instead.",
        )
    for position, region in enumerate(topology.regions):
        path, pods = f"regions[{position}]", region.kubernetes
        if pods is None:
            continue
        check_name(pods.namespace, f"{path}.kubernetes.namespace")
        if region.credentials is not None and region.credentials.are_weak:
            raise TopologyError(
                f"{path}.credentials",
                "a short or publicly known secret is not allowed in Kubernetes. Omit `credentials` "
                "to generate random credentials.",
            )
        if topology.replicate:
            _check_region_address(pods.region_address, f"{path}.kubernetes.region_address")
        if region.has_contents and pods.endpoint is None:
            raise TopologyError(
                f"{path}.kubernetes.endpoint",
                "this field is missing. Set it to a URL at which this machine can reach the "
                "region, so that `up` can create buckets and users",
            )
        for section, settings in region.settings.items():
            for key in sorted(settings.keys() & set(SECRET_SETTINGS)):
                if key == "url" and section not in _SECRET_URL_SECTIONS:
                    continue
                raise TopologyError(
                    f"{path}.settings.{section}.{key}",
                    "this secret would be readable in a ConfigMap. Store the value in a "
                    "Kubernetes Secret, and refer to it with existingSecret or extraEnv in "
                    "kubernetes.values.",
                )
        _check_target_secrets(region.settings.get("notifications", {}), path)


def _check_target_secrets(notifications: Mapping[str, SettingValue], path: str) -> None:
    """Reject inline secrets in notification targets, because they would end up in a ConfigMap."""
    for kind, targets in notifications.items():
        for position, target in enumerate(targets if isinstance(targets, list) else []):
            values = target if isinstance(target, dict) else {}
            for key in sorted(values.keys() & set(SECRET_SETTINGS)):
                if key != "url" or any(mark in str(values[key]) for mark in "@?"):
                    raise TopologyError(
                        f"{path}.settings.notifications.{kind}[{position}].{key}",
                        "this secret would be readable in a ConfigMap. Mount a Secret with "
                        "extraVolumes and extraVolumeMounts in kubernetes.values, and set "
                        f"{key}_file instead.",
                    )


def _check_region_address(address: str | None, path: str) -> None:
    if address is None:
        raise TopologyError(
            path,
            "this field is missing. Set it to the address at which other regions can reach this "
            "region",
        )
    if not is_dns_name(address):
        check_ip_address(address, path)
