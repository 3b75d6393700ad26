"""Refreshes a region's buckets and identities without blocking the `up` that repairs the region.

Every `up` begins with a refresh, which uses the root key in the state. That key is outdated on some
nodes after an interrupted rotation. A region may also have lost its quorum, or may exclude this
machine from `admin_networks`. Only `up` can fix these conditions, so the refresh must not fail.
"""

from __future__ import annotations

import logging
from dataclasses import replace
from typing import TYPE_CHECKING

from rucket_platform.clients.admin import AdminClient
from rucket_platform.clients.health import Health, probe
from rucket_platform.errors import AdminApiError, ResourceRefused, ServerUnreachable
from rucket_platform.provider.guards.restore_pause import restoring_region

if TYPE_CHECKING:
    from rucket_platform.clients.connection import Connection
    from rucket_platform.provider.resource_kind import ReadResult, ResourceKind

_PROBE_TIMEOUT_S = 2.0
_SHARED_ENDPOINT_PROBES = 64
_NOT_READY = "no node of its region is ready"

_logger = logging.getLogger(__name__)


def refresh_content(
    region: Connection, kind: ResourceKind, resource_id: str, recorded: ReadResult
) -> ReadResult | None:
    """Read a resource, or return `recorded` if the region as a whole cannot serve the request."""
    if restoring_region():
        return recorded  # The state must keep the access keys that the restore will bring back.
    # Without a quorum, each request would wait and retry for a minute before it failed. A region
    # that is catching up would report the users that have not arrived yet as deleted.
    problem = _NOT_READY if _is_unready(region) else None
    if problem is None:
        try:
            return kind.read(resource_id, recorded.state, recorded.inputs)
        except AdminApiError, ResourceRefused:
            problem = _NOT_READY if _is_unready(region) else _refusal(region)
            if problem is None:
                raise
    _logger.warning("%s was not checked for drift, because %s.", resource_id, problem)
    return recorded


def _is_unready(region: Connection) -> bool:
    """Whether at least one node responds, but no node is ready."""
    is_responding = False
    for endpoint in (region.endpoint, *region.other_endpoints):
        health = probe(endpoint, timeout_s=_PROBE_TIMEOUT_S)
        if health is Health.READY:
            return False
        is_responding |= health is Health.NOT_READY
    return is_responding


def _refusal(region: Connection) -> str | None:
    """Describe the first node that refuses the root user's requests, if there is such a node."""
    # A single endpoint may be a Kubernetes Service, which sends each connection to a random pod.
    repeat_count = 1 if region.other_endpoints else _SHARED_ENDPOINT_PROBES
    for endpoint in (region.endpoint, *region.other_endpoints) * repeat_count:
        try:
            AdminClient(replace(region, endpoint=endpoint)).info()
        except AdminApiError as error:
            return f"{endpoint} refuses the root key of the last `up` with {error.code}"
        except ServerUnreachable:
            if not region.other_endpoints:
                break
    return None
