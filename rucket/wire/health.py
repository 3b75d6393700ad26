"""The health routes. All but ``caught-up`` have the same paths and status codes as MinIO's.

Source: MinIO documentation, "Healthcheck API".
"""

from __future__ import annotations

from typing import TYPE_CHECKING, Final

from rucket.service.health.region_condition import Degradation
from rucket.wire.http.request_target import parse_query
from rucket.wire.s3.protocol.operation import S3Response

if TYPE_CHECKING:
    from rucket.service.health.health_checks import HealthChecks

HEALTH_PREFIX: Final = b"/minio/health/"

_REGION_HEADER: Final = "x-rucket-region"
_DEGRADED_HEADER: Final = "x-rucket-degraded"
_ALL_PEERS: Final = "*"
_OK: Final = 200
_NOT_FOUND: Final = 404
_UNSAFE_TO_STOP: Final = 412
_UNAVAILABLE: Final = 503


async def health_response(
    checks: HealthChecks, method: str, raw_path: bytes, raw_query: bytes
) -> S3Response:
    """Serves a request whose path starts with `HEALTH_PREFIX`."""
    if method not in ("GET", "HEAD"):
        return S3Response(status=_NOT_FOUND)
    route = raw_path.removeprefix(HEALTH_PREFIX)
    if route == b"live":
        return S3Response()
    if route == b"ready":
        return await _ready_response(checks, parse_query(raw_query).get("scope"))
    if route == b"caught-up":
        return S3Response(await _caught_up_status(checks, parse_query(raw_query).get("from")))
    if route not in (b"cluster", b"cluster/read"):
        return S3Response(status=_NOT_FOUND)
    if not await (checks.can_write() if route == b"cluster" else checks.can_read()):
        return S3Response(status=_UNAVAILABLE)
    if parse_query(raw_query).get("maintenance") == "true" and not await checks.can_stop():
        return S3Response(status=_UNSAFE_TO_STOP)
    return S3Response()


async def _ready_response(checks: HealthChecks, scope: str | None) -> S3Response:
    headers = [(_REGION_HEADER, checks.peer_barriers.region)]
    if scope == "node":
        return S3Response(_OK if await checks.is_node_ready() else _UNAVAILABLE, headers)
    degradations = await checks.degradations()
    if degradations:
        headers.append((_DEGRADED_HEADER, ",".join(degradations)))
    return S3Response(_UNAVAILABLE if degradations is None else _OK, headers)


async def _caught_up_status(checks: HealthChecks, listed: str | None) -> int:
    """Checks the lag, or that this region has all writes of the comma-separated `listed`."""
    barriers = checks.peer_barriers
    names = barriers.peer_names if listed in (None, _ALL_PEERS) else str(listed).split(",")
    sources = set(names) - {barriers.region}
    if not sources.issubset(barriers.peer_names):
        return _NOT_FOUND
    degradations = await checks.degradations()
    if degradations is None:
        return _UNAVAILABLE
    if listed is not None:
        return _OK if await barriers.has_all_writes(sources) else _UNAVAILABLE
    if not await barriers.has_caught_up():
        return _UNAVAILABLE
    # Lost data counts as a lag, unless the clients have no other region to use.
    lacks_data = Degradation.READS in degradations and barriers.has_reachable_peer
    return _UNAVAILABLE if lacks_data else _OK
