"""Refuses a deployment that would expose secrets or metrics without an explicit choice.

These rules are not part of the topology's validation, because `status` and `down` must still read
the stack file of an earlier release, and because other resources can supply a host's addresses.
"""

from __future__ import annotations

from typing import TYPE_CHECKING

from rucket_platform.errors import TopologyError
from rucket_platform.settings_file.host_addresses import private_ip_address
from rucket_platform.topology import is_loopback, pod_tls

if TYPE_CHECKING:
    from collections.abc import Mapping

    from rucket_platform.components.host_address import HostAddress
    from rucket_platform.topology import Pods, Topology

_RISK = "would serve plain HTTP, which exposes new secret keys and objects to the network"
_ACCEPT = "To accept plain HTTP, set `allow_plain_http: true`."


def check_exposure(topology: Topology, addresses: Mapping[str, HostAddress]) -> None:
    """Check that clients get TLS outside loopback, and that Prometheus can reach the metrics.

    Raises:
        TopologyError: The stack file needs a further field.
    """
    has_nodes = any(region.nodes for region in topology.regions)
    is_plain = has_nodes and topology.tls is None and not is_loopback(topology.bind)
    if is_plain and not topology.allow_plain_http:
        has_containers = topology.image is not None and not topology.hosts
        advice = (
            "Remove `bind`, and terminate TLS in a reverse proxy."
            if has_containers
            else "Add `tls: {}`, and move the clients to the new URL and CA certificate."
        )
        raise TopologyError(
            "bind" if has_containers else "tls", f"the nodes {_RISK}. {advice} {_ACCEPT}"
        )
    for position, region in enumerate(topology.regions):
        if region.kubernetes is not None:
            _check_pods(region.kubernetes, topology, f"regions[{position}].kubernetes")
    _check_metrics(topology, addresses)


def _check_pods(pods: Pods, topology: Topology, path: str) -> None:
    if pod_tls.has_stack_certificate(pods, topology):
        if (pods.endpoint or "").startswith("http://"):
            raise TopologyError(
                f"{path}.endpoint",
                "the pods serve TLS, so this URL must begin with https://. To keep plain HTTP in "
                "this region, set `tls: {enabled: false}` in `kubernetes.values`.",
            )
    elif not (
        pod_tls.serves_tls(pods, topology)
        or pod_tls.declines_tls(pods)
        or topology.allow_plain_http
    ):
        if topology.tls is not None:
            raise TopologyError(
                f"{path}.values",
                f"`tls.certificate` applies only to hosts, so the pods {_RISK}. Set "
                f"`tls.existingSecret` in these values. {_ACCEPT}",
            )
        raise TopologyError(
            "tls",
            f"the pods {_RISK}. Add `tls: {{}}`, and move the clients to the new URL and CA "
            f"certificate. {_ACCEPT}",
        )


def _check_metrics(topology: Topology, addresses: Mapping[str, HostAddress]) -> None:
    if topology.monitoring is None:
        return
    for region in topology.regions:
        for node in region.nodes:
            if node.host in (None, topology.monitoring.host):
                continue
            host = topology.host_of(node)
            supplied = addresses.get(host.name)
            if not (
                private_ip_address(host)
                or (supplied is not None and supplied.private_address is not None)
                or "bind" in region.settings_of(node).get("metrics", {})
            ):
                raise TopologyError(
                    f"hosts[{topology.hosts.index(host)}].private_address",
                    f"Prometheus cannot reach the metrics of node {node.name}. They have no "
                    "authentication, so they listen on loopback unless this field is an IP "
                    "address. Set this field, or set `settings.metrics.bind` to 0.0.0.0 and let "
                    f"only Prometheus through the firewall to port {node.metrics_port}.",
                )
