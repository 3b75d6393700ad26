"""Serves GetObject and HeadObject without a read barrier if the index's lookups are always current.

Such a request looks up its object, which brings the node to the current authorization epoch. If the
epoch is then still the epoch in which the request was authenticated, no barrier could have changed
the result. A rejected request may not have reached its lookup, so a barrier confirms the rejection.
"""

from __future__ import annotations

from typing import TYPE_CHECKING, Final

from rucket.model.errors import S3Error, SlowDown
from rucket.state.access.authorization_epoch import authorization_epoch
from rucket.wire.s3.exchange import close_chunks

if TYPE_CHECKING:
    from collections.abc import Awaitable, Callable

    from rucket.ports.cluster import Cluster
    from rucket.service.context import ServiceContext
    from rucket.wire.http.request_target import RequestTarget
    from rucket.wire.s3.exchange import Exchange
    from rucket.wire.s3.protocol.operation import S3Response

BARRIER_INTERVAL_S: Final = 0.5
"""A barrier also proves that the node may serve requests, so it is repeated at this interval."""


class ProvisionalReads:
    """Tracks the read barriers of one gateway process."""

    def __init__(self, context: ServiceContext, cluster: Cluster) -> None:
        self._index, self._clock, self._cluster = context.index, context.clock, cluster
        self._confirmed_s = float("-inf")

    async def serve(
        self, attempt: Callable[[], Awaitable[S3Response]], forget_attempt: Callable[[], None]
    ) -> S3Response:
        """Calls `attempt`, which must authenticate the request and look up its object."""
        epoch = self._index.read(authorization_epoch)
        if epoch and self._clock.monotonic_s() - self._confirmed_s < BARRIER_INTERVAL_S:
            try:
                response = await attempt()
            except SlowDown:
                raise  # A barrier would only add load.
            except S3Error:
                await self._read_barrier()
                if self._index.read(authorization_epoch) == epoch:
                    raise
            else:
                if self._index.read(authorization_epoch) == epoch:
                    return response
                if not isinstance(response.body, bytes | bytearray | memoryview):
                    await close_chunks(response.body)
            forget_attempt()
        await self._read_barrier()
        return await attempt()

    async def _read_barrier(self) -> None:
        requested_s = self._clock.monotonic_s()
        await self._cluster.read_barrier()
        self._confirmed_s = requested_s


def is_plain_object_read(exchange: Exchange, target: RequestTarget) -> bool:
    """Whether a request can only be GetObject or HeadObject. A leading slash may be stripped."""
    has_key = bool(target.key and target.key[0] != "/")
    return has_key and exchange.method in {"GET", "HEAD"} and not exchange.raw_query


def provisional_reads(context: ServiceContext) -> ProvisionalReads | None:
    """Returns None if every read needs a barrier. A forwarded read has no local lookup."""
    if context.cluster is None or context.peer_regions or not context.index.has_current_lookups():
        return None
    return ProvisionalReads(context, context.cluster)
