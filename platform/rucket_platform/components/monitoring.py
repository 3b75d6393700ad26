"""Declares the services that monitor a deployment."""

from __future__ import annotations

from dataclasses import dataclass
from typing import TYPE_CHECKING, Any

import pulumi

from rucket_platform.components.canary import canary_config
from rucket_platform.components.host_address import HostAddress, properties_of
from rucket_platform.components.kubernetes_region import canary_values
from rucket_platform.provider.resources import (
    Canary,
    CanaryArgs,
    CanaryPod,
    CanaryPodArgs,
    Monitoring,
    MonitoringArgs,
)
from rucket_platform.resources import product_version
from rucket_platform.substrates.helm_releases import chart_digest

if TYPE_CHECKING:
    from collections.abc import Mapping, Sequence
    from pathlib import Path

    from rucket_platform import topology


@dataclass(frozen=True, slots=True)
class Monitored:
    """The deployment to monitor. `DeploymentArgs` describes most of the fields.

    Attributes:
        regions: The outputs of each region, by name.
        contents: The buckets, users and other resources of the regions.
    """

    name: str
    topology: topology.Topology
    directory: Path
    release: str | None
    addresses: Mapping[str, HostAddress]
    regions: Mapping[str, Mapping[str, Any]]
    owner: Mapping[str, Any] | None
    contents: Sequence[pulumi.Resource]


def create_monitoring(
    monitored: Monitored, opts: pulumi.ResourceOptions
) -> tuple[dict[str, pulumi.Output[Any]] | None, list[pulumi.Resource]]:
    """Declare the services, and return their outputs and their resources."""
    regions = monitored.topology.regions
    declared = monitored.topology.monitoring
    if declared is None:
        return None, []
    # The canary starts after its bucket exists, and stops before that bucket is deleted.
    after_contents = pulumi.ResourceOptions.merge(
        opts, pulumi.ResourceOptions(depends_on=list(monitored.contents))
    )
    if not any(region.nodes for region in regions):
        return None, [_create_canary_pod(monitored, after_contents)] if declared.canary else []
    host = None if declared.host is None else monitored.topology.host_named(declared.host)
    monitoring = Monitoring(
        f"{monitored.name}-monitoring",
        MonitoringArgs(
            stack=monitored.name,
            # The underscore prevents a clash with a region name.
            directory=str(monitored.directory / "_monitoring"),
            port=declared.port,
            grafana_port=declared.grafana_port,
            retention=declared.retention,
            alertmanagers=list(declared.alertmanagers) or None,
            scraped=[
                one
                for region in regions
                if region.nodes
                for one in _scrape_targets(region, monitored.regions[region.name])
            ],
            data=monitored.topology.data.value,
            host=None if host is None else properties_of(host, monitored.addresses),
            start_timeout_s=monitored.topology.start_timeout_s,
            owner=monitored.owner,
            canary_port=declared.canary_port if declared.canary else None,
        ),
        opts,
    )
    outputs: dict[str, pulumi.Output[Any]] = {
        "prometheus": monitoring.prometheus,
        "grafana": monitoring.grafana,
        "tunnel": monitoring.tunnel,
    }
    if not declared.canary:
        return outputs, [monitoring]
    args = CanaryArgs(
        stack=monitored.name,
        directory=str(monitored.directory / "_canary"),
        port=declared.canary_port,
        config=canary_config(monitored.topology, monitored.regions),
        release=monitored.release or product_version(),
        data=monitored.topology.data.value,
        start_timeout_s=monitored.topology.start_timeout_s,
        host=None if host is None else properties_of(host, monitored.addresses),
        owner=monitored.owner,
    )
    return outputs, [monitoring, Canary(f"{monitored.name}-canary", args, after_contents)]


def _create_canary_pod(monitored: Monitored, opts: pulumi.ResourceOptions) -> CanaryPod:
    region = monitored.topology.regions[0]
    pods = region.kubernetes
    assert pods is not None
    args = CanaryPodArgs(
        region=region.name,
        namespace=pods.namespace,
        context=pods.context,
        config=canary_config(monitored.topology, monitored.regions, pods),
        chart_values=canary_values(region.name, pods, str(monitored.topology.image)),
        chart=chart_digest(),
        start_timeout_s=monitored.topology.start_timeout_s,
    )
    return CanaryPod(f"{monitored.name}-canary", args, opts)


def _scrape_targets(
    region: topology.Region, outputs: Mapping[str, Any]
) -> list[pulumi.Output[str]]:
    return [
        pulumi.Output.concat(f"{region.s3_region}/{node.name}=", url)
        for node, url in zip(region.nodes, outputs["metrics"], strict=True)
    ]
