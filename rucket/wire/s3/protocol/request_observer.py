"""Describes finished requests for the access log, the metrics and the error log."""

from __future__ import annotations

import logging
from typing import TYPE_CHECKING, Protocol

import msgspec

if TYPE_CHECKING:
    from collections.abc import Mapping, Sequence

_logger = logging.getLogger("rucket.wire")

WEBSITE_OPERATION = "Website"
"""The operation name for all website requests. S3 does not define one."""


class DeletedKey(msgspec.Struct, frozen=True):
    """The result for an object in a DeleteObjects request.

    Attributes:
        version_id: empty for the current version.
        status: the status that a single DeleteObject would have returned.
        error_code: the S3 error code, or empty on success.
    """

    key: str
    version_id: str
    status: int = 204
    error_code: str = ""


class RequestReport(msgspec.Struct, frozen=True):
    """A finished request. This class is a `msgspec.Struct` for speed, because every request creates
    an instance.

    Attributes:
        remote: the client's address.
        access_key_id: empty for anonymous requests and invalid signatures.
        operation: the S3 operation name (``PutObject``), or ``Unknown`` if it was never routed.
        target: the raw path and query.
        error_code: the S3 error code, or empty on success. ``ClientDisconnected`` means that the
            client disconnected before the response was complete.
        request_bytes: the size of the request body, including framing.
        response_bytes: the size of the response body.
        turnaround_s: the time until the response started.
        bucket: the requested bucket, whether or not it exists. Empty for other requests.
        requester_id: the requester's canonical ID, or the ARN of an IAM user. Empty whenever
            `access_key_id` is empty.
        headers: the request headers, by lowercase name.
        cipher_suite, tls_version: the connection's TLS parameters. Empty without TLS.
        form_key: the object key of a form upload.
        deleted: the objects of a DeleteObjects request, if the bucket has access logging.
        trace_id: the hexadecimal trace ID. Empty if the request is not traced.
        fallback: the `Fallback` of a GetObject or HeadObject that has left the fast path.
    """

    finished_ms: int
    request_id: str
    remote: str
    access_key_id: str
    operation: str
    method: str
    target: str
    status: int
    error_code: str
    request_bytes: int
    response_bytes: int
    duration_s: float
    turnaround_s: float = 0.0
    bucket: str = ""
    requester_id: str = ""
    headers: Mapping[str, str] = msgspec.field(default_factory=dict)
    response_headers: Sequence[tuple[str, str]] = ()
    cipher_suite: str = ""
    tls_version: str = ""
    deleted: Sequence[DeletedKey] = ()
    form_key: str = ""
    trace_id: str = ""
    fallback: str = ""


class RequestObserver(Protocol):
    """Receives request reports. The methods must not block or raise."""

    def finished(self, report: RequestReport) -> None:
        """Reports a finished request."""
        ...

    def crashed(self, request_id: str, operation: str, error: Exception) -> None:
        """Reports an unexpected exception, for which the client received InternalError."""
        ...


class QuietObserver:
    """An observer that logs only crashes."""

    def finished(self, report: RequestReport) -> None:
        """Does nothing."""

    def crashed(self, request_id: str, operation: str, error: Exception) -> None:
        """Logs the traceback."""
        _logger.error("%s failed, request id %s", operation, request_id, exc_info=error)
