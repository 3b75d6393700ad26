"""Converts an exception to an error response in the format of the request's API."""

from __future__ import annotations

import base64
from typing import TYPE_CHECKING
from urllib.parse import unquote

from rucket.model.errors import (
    InternalError,
    InvalidAccessKeyId,
    InvalidToken,
    MethodNotAllowed,
    OperatingError,
    S3Error,
    StorageFullError,
)
from rucket.model.handled_errors import release_frames
from rucket.service.geo.serving.gate import gate_of
from rucket.service.settings_checks.settings_guard import guard_of
from rucket.wire.admin import api as admin
from rucket.wire.iam import api as iam
from rucket.wire.minio import api as minio
from rucket.wire.minio import errors as minio_errors
from rucket.wire.s3 import s3_control
from rucket.wire.s3.extensions.ended_links import ended_link_page, is_link_in_browser
from rucket.wire.s3.operational_errors import transient_error_response
from rucket.wire.s3.protocol.error_document import marker_headers, render, status_of
from rucket.wire.s3.protocol.operation import S3Response
from rucket.wire.s3.website.error_pages import error_page

if TYPE_CHECKING:
    from collections.abc import Awaitable

    from rucket.service.context import GatewayContext
    from rucket.wire.s3.exchange import Exchange
    from rucket.wire.s3.protocol.request_observer import (
        RequestObserver,
    )

ADMIN_OPERATION = "Admin"
_RETRY_AFTER_S = "1"
_RETRY_AFTER_STATUS = 503


class ErrorResponses:
    """The error handling of one gateway.

    Attributes:
        host_id: identifies this node in responses.
    """

    def __init__(self, context: GatewayContext, observer: RequestObserver) -> None:
        self._context = context
        self._observer = observer
        self._gate = gate_of(context)
        self.host_id = base64.b64encode(context.settings.node_id.encode()).decode()

    async def response_for(self, exchange: Exchange, work: Awaitable[S3Response]) -> S3Response:
        """Awaits `work` and converts any exception to an error response."""
        try:
            return await work
        except Exception as error:  # noqa: BLE001 - top-level handler, which must send a response
            response = self._error_response(exchange, self.client_error(exchange, error))
            release_frames(error)
            return response

    def client_error(self, exchange: Exchange, error: Exception) -> S3Error:
        """Returns the error that the client receives, and reports an unexpected error."""
        if isinstance(error, InvalidAccessKeyId | InvalidToken):
            # A region that is catching up may not have received the credentials yet.
            return self._gate.refusal() or guard_of(self._context).unknown_key_refusal() or error
        if isinstance(error, S3Error):
            return error
        transient_error = (
            transient_error_response(error) if isinstance(error, OperatingError) else None
        )
        if transient_error is None:
            self._observer.crashed(exchange.request_id, exchange.operation, error)
        if isinstance(error, StorageFullError) and self._context.cluster is not None:
            exchange.closes_connection = True  # so that a retry can reach another node
        return transient_error or InternalError()

    def _error_response(self, exchange: Exchange, error: S3Error) -> S3Response:
        exchange.error_code = error.code
        if isinstance(error, MethodNotAllowed):
            error.details.setdefault("Method", exchange.method)
        if exchange.operation in iam.OPERATIONS:
            return iam.error_response(error, exchange.request_id, exchange.operation)
        if exchange.operation == ADMIN_OPERATION:
            return admin.error_response(error)
        if exchange.operation == minio.OPERATION:
            return minio_errors.error_response(error, exchange.request_id)
        if exchange.is_for_control:
            return s3_control.error_response(error, exchange.request_id)
        status = status_of(error)
        retry = [("retry-after", _RETRY_AFTER_S)] if status == _RETRY_AFTER_STATUS else []
        if exchange.is_for_website:
            page = error_page(error, exchange.request_id, self.host_id)
            page.headers += retry
            return page
        if is_link_in_browser(exchange.method, exchange.raw_query, exchange.headers):
            page = ended_link_page(error, exchange.request_id)
            page.headers += retry
            return page
        headers = [("content-type", "application/xml"), *marker_headers(error), *retry]
        if exchange.method == "HEAD":
            return S3Response(status=status, headers=headers)
        resource = unquote(exchange.raw_path.decode("latin-1"), errors="replace")
        document = render(error, resource, exchange.request_id, self.host_id)
        return S3Response(status=status, headers=headers, body=document)
