"""Validates a whole topology, and checks the sections that apply to all regions."""

from __future__ import annotations

import re
from typing import TYPE_CHECKING

from rucket_platform.errors import TopologyError
from rucket_platform.topology.backups import check_backups
from rucket_platform.topology.copy_checks import checking_copies
from rucket_platform.topology.database_checks import check_databases
from rucket_platform.topology.directory_checks import check_directories
from rucket_platform.topology.encryption import check_encryption
from rucket_platform.topology.host_checks import check_hosts
from rucket_platform.topology.iam_checks import check_iam
from rucket_platform.topology.model import (
    is_loopback,
)
from rucket_platform.topology.monitoring_checks import check_monitoring
from rucket_platform.topology.port_checks import check_ports
from rucket_platform.topology.region_checks import check_region
from rucket_platform.topology.routing_checks import check_routing
from rucket_platform.topology.setting_checks import settings_in
from rucket_platform.topology.substrate_checks import check_containers, check_kubernetes
from rucket_platform.topology.user_checks import check_users
from rucket_platform.topology.value_checks import (
    check_ip_address,
    check_port,
)

if TYPE_CHECKING:
    from rucket_platform.topology.model import Topology

_CERTIFICATE_NAME = re.compile(r"(\*\.)?[A-Za-z0-9:][A-Za-z0-9.:_-]*")
_GEO_SETTINGS = ("regions", "bind", "secret")


def validate(topology: Topology) -> None:
    """Check that a topology's values are valid and that its parts are consistent.

    Raises:
        TopologyError: A field is invalid. The error names the first one.
    """
    with checking_copies(topology) as expanded:
        _validate(expanded)


def _validate(topology: Topology) -> None:
    if not topology.regions:
        raise TopologyError("regions", "the list is empty. Declare at least one region")
    if topology.start_timeout_s <= 0:
        raise TopologyError("start_timeout_s", "the timeout must be greater than 0 seconds")
    if topology.bind != "localhost":
        check_ip_address(topology.bind, "bind")
    for position, region in enumerate(topology.regions):
        check_region(region, f"regions[{position}]", loopback=is_loopback(topology.bind))
        check_users(topology, region, f"regions[{position}]")
        check_iam(topology, region, f"regions[{position}]")
        check_routing(topology, region, f"regions[{position}]")
    if topology.replicate:
        _check_replication(topology)
    _check_endpoint(topology)
    check_hosts(topology)
    _check_tls(topology)
    check_encryption(topology)
    check_backups(topology)
    check_monitoring(topology)
    check_ports(topology)
    check_directories(topology)
    check_databases(topology)
    if topology.has_pods:
        check_kubernetes(topology)
    elif topology.image is not None:
        check_containers(topology)


def _check_replication(topology: Topology) -> None:
    names = [region.s3_region for region in topology.regions]
    given = topology.given_credentials
    for position, region in enumerate(topology.regions):
        path = f"regions[{position}]"
        first = names.index(region.s3_region)
        if first < position:
            raise TopologyError(
                f"{path}.s3_region",
                f"{region.s3_region!r} is also the S3 region of regions[{first}]. With "
                "replication, each region needs a unique `s3_region`.",
            )
        if region.credentials is not None and region.credentials != given:
            raise TopologyError(
                f"{path}.credentials",
                "all regions must have the same root credentials when replication is enabled. If "
                "you omit `credentials`, Rucket generates one set for all regions.",
            )
        for field_path, section, key, _ in settings_in(region, path):
            if section == "geo" and key in _GEO_SETTINGS:
                raise TopologyError(
                    field_path, "this setting is controlled by `replicate`. Remove it."
                )


def _check_endpoint(topology: Topology) -> None:
    if topology.endpoint_port is None:
        return
    check_port(topology.endpoint_port, "endpoint.port")
    if len(topology.regions) > 1 and not topology.replicate:
        raise TopologyError(
            "endpoint",
            "a shared endpoint requires replication, because it can send a client to any region. "
            "Set `replicate: true`, or declare only one region.",
        )


def _check_tls(topology: Topology) -> None:
    tls = topology.tls
    if tls is None:
        return
    if topology.has_pods and not topology.hosts and tls.certificate is not None:
        raise TopologyError(
            "tls.certificate",
            "this field applies only to nodes outside Kubernetes. For pods, set "
            "`tls.existingSecret` in the chart's values.",
        )
    if topology.image is not None and not topology.hosts and not topology.has_pods:
        raise TopologyError(
            "tls",
            "this field does not apply to `substrate: containers`. Terminate TLS in a reverse "
            "proxy.",
        )
    if (tls.certificate is None) != (tls.key is None):
        missing = "certificate" if tls.certificate is None else "key"
        raise TopologyError(
            f"tls.{missing}",
            "this field is missing. Set both `certificate` and `key`, or omit both.",
        )
    if tls.certificate is None and tls.authority is not None:
        raise TopologyError(
            "tls.authority",
            "this field can be set only if you supply your own certificate. Set "
            "`tls.certificate` and `tls.key` as well.",
        )
    if tls.certificate is not None and tls.names:
        raise TopologyError(
            "tls.names",
            "this field cannot be set if you supply your own certificate. Remove this field.",
        )
    for position, name in enumerate(tls.names):
        if not _CERTIFICATE_NAME.fullmatch(name):
            raise TopologyError(
                f"tls.names[{position}]", f"{name!r} is not an IP address or a host name"
            )
