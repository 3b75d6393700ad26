"""Decides whether the pods of a Kubernetes region serve TLS, and under which names."""

from __future__ import annotations

from typing import TYPE_CHECKING, Any
from urllib.parse import urlsplit

if TYPE_CHECKING:
    from rucket_platform.topology.model import Pods, Topology

_CHART_NAME_LENGTH_MAX = 36


def has_own_certificate(pods: Pods) -> bool:
    """Whether the chart values name a Secret with the operator's certificate."""
    return bool(_value(pods, "tls", "existingSecret"))


def declines_tls(pods: Pods) -> bool:
    """Whether the chart values ask for plain HTTP."""
    return _value(pods, "tls", "enabled") is False


def has_stack_certificate(pods: Pods, topology: Topology) -> bool:
    """Whether the stack's CA issues the certificate of the pods."""
    has_ca = topology.tls is not None and topology.tls.certificate is None
    return has_ca and not has_own_certificate(pods) and not declines_tls(pods)


def clients_need_stack_ca(pods: Pods, topology: Topology) -> bool:
    """Whether clients see the stack's certificate. An ingress has a certificate of its own."""
    return has_stack_certificate(pods, topology) and not _value(pods, "ingress", "enabled")


def serves_tls(pods: Pods, topology: Topology) -> bool:
    """Whether the pods serve HTTPS."""
    is_requested = _value(pods, "tls", "enabled") is True
    return is_requested or has_own_certificate(pods) or has_stack_certificate(pods, topology)


def service_url(region: str, pods: Pods, topology: Topology) -> str:
    """Return the URL of the region's S3 API inside Kubernetes."""
    scheme, default_port = ("https", 443) if serves_tls(pods, topology) else ("http", 80)
    port = int(_value(pods, "service", "port") or default_port)
    return f"{scheme}://{_chart_name(region, pods)}.{pods.namespace}.svc:{port}"


def certificate_names(region: str, pods: Pods) -> list[str]:
    """Return the names under which clients and the chart's jobs connect to the pods."""
    name, domain = _chart_name(region, pods), pods.values.get("clusterDomain") or "cluster.local"
    names = []
    for service in (name, f"{name}-console"):
        short = f"{service}.{pods.namespace}"
        names += [f"{short}.svc", f"{short}.svc.{domain}", short, service]
    names.append(f"*.{name}-headless.{pods.namespace}.svc.{domain}")
    if endpoint_host := urlsplit(pods.endpoint or "").hostname:
        names.append(endpoint_host)
    return [*names, *(_value(pods, "tls", "names") or ())]


def _chart_name(region: str, pods: Pods) -> str:
    name: str = pods.values.get("fullnameOverride") or region
    return name[:_CHART_NAME_LENGTH_MAX].removesuffix("-")


def _value(pods: Pods, section: str, key: str) -> Any:
    return (pods.values.get(section) or {}).get(key)
