"""Regions whose nodes run as Kubernetes pods."""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import dataclass, replace
from typing import TYPE_CHECKING, Any, Final

import pulumi

from rucket_platform.components.kubernetes_locations import chart_secret
from rucket_platform.components.pod_secrets import with_certificate
from rucket_platform.components.region import Region, RegionArgs
from rucket_platform.provider.regions.credentials import obsolete_directory
from rucket_platform.provider.resources import (
    Credentials,
    CredentialsArgs,
    HelmRelease,
    HelmReleaseArgs,
)
from rucket_platform.settings_file.host_addresses import replication_addresses
from rucket_platform.substrates.helm_releases import chart_digest
from rucket_platform.substrates.stack_names import STACK_NAMES_VARIABLE
from rucket_platform.topology import DataRemoval, pod_tls
from rucket_platform.topology.value_checks import is_dns_name

if TYPE_CHECKING:
    from collections.abc import Sequence

    from rucket_platform import topology
    from rucket_platform.components.host_region import HostsArgs

IMAGE: Final = "RUCKET_PODS_IMAGE"
"""The environment variable that overrides the stack file's image during a rollback."""

PODS: Final = "pods"
"""The name that stands for all nodes of the region in `Certificates`."""

_CANARY_VALUES: Final = (
    *("canary", "commonLabels", "global", "image", "imagePullSecrets", "metrics", "networkPolicy"),
    *("nodeSelector", "podSecurityContext", "priorityClassName", "securityContext", "tolerations"),
)


@dataclass(frozen=True, slots=True, kw_only=True)
class KubernetesRegionArgs(RegionArgs):
    """The arguments of a region in Kubernetes.

    Nothing is stored in `directory`, and `command` is ignored.

    Attributes:
        topology: The whole topology. It is required even if replication is disabled.
        hosts: The hosts of the other regions, or None if all regions run in Kubernetes.
    """

    topology: topology.Topology
    hosts: HostsArgs | None = None


class KubernetesRegion(Region):
    """A region that is deployed with the Helm chart in `infra/charts/rucket`."""

    _args: KubernetesRegionArgs

    def _location_outputs(self) -> dict[str, Any]:
        pods = self._pods
        context = {} if pods.context is None else {"context": pods.context}
        return {"kubernetes": {"namespace": pods.namespace, **context}}

    def _ca_outputs(self) -> dict[str, Any]:
        is_needed = pod_tls.clients_need_stack_ca(self._pods, self._args.topology)
        return super()._ca_outputs() if is_needed else {}

    def _credentials_args(self) -> CredentialsArgs:
        pods = self._pods
        names = [f"{self._name}-{number}" for number in range(pods.replicas)]
        members = names if pods.replicas > 1 else None
        return replace(
            super()._credentials_args(),
            directory=obsolete_directory(self._args.directory),
            members=members,
            in_kubernetes=True,
            chart_secret=chart_secret(self._args.region),
        )

    def _create_nodes(self) -> Sequence[HelmRelease]:
        args, pods = self._args, self._pods
        values = deep_merge(self._values(), pods.values)
        names = {"name": STACK_NAMES_VARIABLE, "value": self._stack_names("")}
        values["extraEnv"] = [*(values.get("extraEnv") or ()), names]
        if pod_tls.has_stack_certificate(pods, args.topology):
            assert args.certificates is not None
            issued = args.certificates.of(f"{args.region.name}/{PODS}")
            values = with_certificate(values, args.region.name, issued)
        service = pod_tls.service_url(args.region.name, pods, args.topology)
        release = HelmReleaseArgs(
            region=args.region.name,
            namespace=pods.namespace,
            context=pods.context,
            endpoint=pods.endpoint or _without_default_port(service),
            values=pulumi.Output.from_input(values),
            start_timeout_s=args.start_timeout_s,
            stack=None if args.hosts is None else args.hosts.stack,
            image=args.image,
            chart=chart_digest(),
            owner=args.owner,
        )
        return [HelmRelease(f"{self._name}-pods", release, self._child_options())]

    @property
    def _pods(self) -> topology.Pods:
        assert self._args.region.kubernetes is not None
        return self._args.region.kubernetes

    def _values(self) -> dict[str, Any]:
        """Return the chart values that are derived from fields of the stack file."""
        region, pods, secrets = self._args.region, self._pods, self._credentials
        assert isinstance(secrets, Credentials)
        repository, tag = _split_image(str(self._args.image))
        values: dict[str, Any] = {
            "fullnameOverride": region.name,
            "replicaCount": pods.replicas,
            "image": {"repository": repository, "tag": tag},
            "region": region.s3_region,
            "auth": {
                "accessKey": secrets.access_key_id,
                "secretKey": secrets.secret_access_key,
                **({"clusterSecret": secrets.cluster_secret} if pods.replicas > 1 else {}),
            },
            "settings": {name: dict(section) for name, section in region.settings.items()},
            "persistence": {
                "whenDeleted": "Retain" if self._args.data is DataRemoval.KEEP else "Delete"
            },
        }
        if not pod_tls.serves_tls(pods, self._args.topology):
            values["tls"] = {"enabled": False}
        elif self._args.topology.tls is not None and self._args.hosts is None:
            # Beside hosts, `tls` has not always applied to pods. The chart must then ask before it
            # changes the URL of a running region.
            values["tls"] = {"enabled": True}
        if self._args.topology.monitoring is not None:
            values["metrics"] = self._monitoring()
        if self._args.master_keys is not None:
            values = deep_merge(values, self._args.master_keys.chart_values(region.name))
        shared = self._args.deployment
        if shared is not None:
            values["geo"] = {
                "regions": self._region_addresses(shared.topology),
                "secret": shared.geo_secret_of(region.name),
                "service": self._replication_service(pods),
            }
        return values

    def _monitoring(self) -> dict[str, Any]:
        """Return the chart values for monitoring.

        Alerts and dashboards cover all regions, so only the first release in each Kubernetes
        cluster installs them.
        """
        first = next(
            region
            for region in self._args.topology.regions
            if region.kubernetes and region.kubernetes.context == self._pods.context
        )
        is_first = first.name == self._args.region.name
        return {
            "serviceMonitor": {"enabled": True},
            "prometheusRule": {"enabled": is_first},
            "dashboards": {"enabled": is_first},
        }

    def _region_addresses(self, resolved: topology.Topology) -> pulumi.Input[list[str]]:
        hosts = self._args.hosts
        if hosts is None:
            return replication_addresses(resolved)
        nodes = [node for region in resolved.regions for node in region.nodes]
        return hosts.with_addresses(nodes, replication_addresses)

    def _replication_service(self, pods: topology.Pods) -> dict[str, Any]:
        """Return the chart values for the replication Service.

        Hosts and other Kubernetes clusters cannot reach a cluster IP, so they need a load balancer.
        If the region has a DNS name, Kubernetes chooses the address.
        """
        requested: Any = pods.values
        for key in ("geo", "service", "type"):
            requested = requested.get(key) if isinstance(requested, Mapping) else None
        is_named = is_dns_name(pods.region_address or "")
        if self._args.hosts is None and requested != "LoadBalancer":
            return {} if is_named else {"clusterIP": pods.region_address}
        address = {} if is_named else {"loadBalancerIP": pods.region_address}
        return {"type": "LoadBalancer", **address}


def canary_values(region: str, pods: topology.Pods, image: str) -> dict[str, Any]:
    """Return the chart values of a canary that inherits the pod settings of a region."""
    repository, tag = _split_image(image)
    values = {
        "fullnameOverride": region,
        "image": {"repository": repository, "tag": tag},
        "metrics": {"serviceMonitor": {"enabled": True}},
    }
    if storage_class := (pods.values.get("persistence") or {}).get("storageClass"):
        values["persistence"] = {"storageClass": storage_class}
    return deep_merge(
        values, {key: pods.values[key] for key in _CANARY_VALUES if key in pods.values}
    )


def deep_merge(values: Mapping[str, Any], overrides: Mapping[str, Any]) -> dict[str, Any]:
    """Merge two mappings recursively. Values from the second mapping take precedence."""
    result = dict(values)
    for key, value in overrides.items():
        base = result.get(key)
        if isinstance(base, Mapping) and isinstance(value, Mapping):
            result[key] = deep_merge(base, value)
        else:
            result[key] = value
    return result


def _without_default_port(url: str) -> str:
    return url.removesuffix(":443" if url.startswith("https:") else ":80")


def _split_image(image: str) -> tuple[str, str]:
    """Split an image name into repository and tag, allowing for a port in the registry name."""
    repository, colon, tag = image.rpartition(":")
    return (repository, tag) if colon and "/" not in tag else (image, "latest")
