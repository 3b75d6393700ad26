"""Serves a request that may change buckets or identities, for every API."""

from __future__ import annotations

from http import HTTPStatus
from typing import TYPE_CHECKING

from rucket.model.errors import S3Error
from rucket.service.geo.requests.coordination import coordinator_of
from rucket.wire.s3.protocol.error_document import status_of

if TYPE_CHECKING:
    from collections.abc import Awaitable, Callable

    from rucket.model.messages.confirmation_messages import DeletionRequest
    from rucket.service.context import ServiceContext
    from rucket.wire.s3.protocol.operation import S3Response


async def serve_change(
    context: ServiceContext,
    run: Callable[[], Awaitable[S3Response]],
    deletion: tuple[DeletionRequest, S3Response] | None = None,
) -> S3Response:
    """Runs an authenticated request, and responds when the other regions have confirmed it.

    Args:
        deletion: Describes a request that deletes something, and its response for a success. The
            retry of an unconfirmed deletion gets that response or 503, instead of 404.
    """
    if (coordinator := coordinator_of(context)) is None:
        return await run()
    async with coordinator.settings.one_change(deletion and deletion[0]) as request:
        try:
            response = await run()
        except S3Error as error:
            is_missing = status_of(error) == HTTPStatus.NOT_FOUND
            if deletion is not None and is_missing and await request.finish(is_missing=True):
                return deletion[1]
            raise
        is_missing = response.status == HTTPStatus.NOT_FOUND
        if deletion is not None and is_missing and await request.finish(is_missing=True):
            return deletion[1]
        return response
