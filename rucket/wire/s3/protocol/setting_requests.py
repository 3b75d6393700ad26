"""Serves a request that may change buckets or identities, for every API."""

from __future__ import annotations

from http import HTTPStatus
from typing import TYPE_CHECKING

from rucket.model.errors import S3Error
from rucket.service.geo.requests.coordination import coordinator_of
from rucket.wire.s3.protocol.error_document import status_of

if TYPE_CHECKING:
    from collections.abc import Awaitable, Callable

    from rucket.model.messages.confirmation_messages import NamedRequest
    from rucket.service.context import ServiceContext
    from rucket.wire.s3.protocol.operation import S3Response


async def serve_change(
    context: ServiceContext,
    run: Callable[[], Awaitable[S3Response]],
    named: NamedRequest | None,
    deleted: S3Response | None = None,
) -> S3Response:
    """Runs an authenticated request, and responds when the other regions have confirmed it.

    While the deletion of an item is unconfirmed, a change to that item gets 503 instead of 404.

    Args:
        named: What the request names, unless it only reads.
        deleted: For a deletion, the response to a retry that no longer finds the item.
    """
    coordinator = coordinator_of(context)
    if coordinator is None or not coordinator.settings.has_joined_peers():
        return await run()
    async with coordinator.settings.one_change(named, is_deletion=deleted is not None) as request:

        async def is_retry(status: int) -> bool:
            is_missing = named is not None and status == HTTPStatus.NOT_FOUND
            return is_missing and await request.finish(is_missing=True)

        try:
            response = await run()
        except S3Error as error:
            if await is_retry(status_of(error)) and deleted is not None:
                return deleted
            raise
        return deleted if await is_retry(response.status) and deleted is not None else response
