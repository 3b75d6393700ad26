"""Builds the entries of `replication.targets` through which a region copies its buckets."""

from __future__ import annotations

from typing import TYPE_CHECKING, Any

from rucket_platform.settings_file.cluster_section import loopback_host
from rucket_platform.settings_file.server_config import join_address
from rucket_platform.topology import pod_tls

if TYPE_CHECKING:
    from rucket_platform.topology import Pods, Region, Topology
    from rucket_platform.topology.copies import CopyLink

REPLICATION = "replication"

_POD_CA_FILE = "/tls/ca.crt"


def target_settings(link: CopyLink) -> dict[str, Any]:
    """Return a link's target, without its address and its secret key."""
    return {"name": link.target, "access_key": link.access_key_id}


def address_settings(source_name: str, destination_name: str, topology: Topology) -> dict[str, Any]:
    """Return how one region reaches another region's S3 API, without the deployment's CA."""
    source, destination = map(topology.region_named, (source_name, destination_name))
    if destination.kubernetes is None:
        url, *others = _node_urls(destination, topology)
        address: dict[str, Any] = {"url": url, **({"fallback_urls": others} if others else {})}
    else:
        address = _service_address(
            destination.name, destination.kubernetes, source.kubernetes, topology
        )
    return {"region": destination.s3_region, **address}


def _node_urls(region: Region, topology: Topology) -> list[str]:
    tls, bind, urls = topology.tls, topology.bind, []
    for node in region.nodes:
        if node.host is None:
            address = loopback_host(bind) if bind in ("0.0.0.0", "::") else bind
        elif tls is not None and tls.certificate is not None:
            # A supplied certificate does not have to cover the replication address.
            address = topology.host_of(node).address
        else:
            address = topology.host_of(node).geo_address
        urls.append(f"{'http' if tls is None else 'https'}://{join_address(address, node.port)}")
    return urls


def _service_address(
    region: str, pods: Pods, source: Pods | None, topology: Topology
) -> dict[str, Any]:
    """Prefer the Service within one cluster, where `endpoint` may be a forwarded local port."""
    if source is not None and source.context == pods.context:
        url = pod_tls.service_url(region, pods, topology)
        if not pod_tls.serves_tls(pods, topology) or pod_tls.clients_need_stack_ca(pods, topology):
            return {"url": url}
        if pod_tls.has_own_certificate(pods) and pod_tls.has_own_certificate(source):
            return {"url": url, "ca_file": _POD_CA_FILE}
    return {"url": pods.endpoint}
