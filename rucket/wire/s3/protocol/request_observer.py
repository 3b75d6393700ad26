"""The reports of requests, for the access log, metrics and the error log."""

from __future__ import annotations

import logging
from typing import TYPE_CHECKING, Protocol

import msgspec

if TYPE_CHECKING:
    from collections.abc import Mapping, Sequence

_logger = logging.getLogger("rucket.wire")

WEBSITE_OPERATION = "Website"
"""The operation of all answers of a website; S3 has no name for it."""


class DeletedKey(msgspec.Struct, frozen=True):
    """One of the objects that a request to delete many was about.

    Attributes:
        version_id: empty for the current version.
        status: the one that deleting it alone would have had.
        error_code: S3's, empty if it is gone.
    """

    key: str
    version_id: str
    status: int = 204
    error_code: str = ""


class RequestReport(msgspec.Struct, frozen=True):
    """A request that is over. A Struct, because one is made for every request.

    Attributes:
        remote: the client's address.
        access_key_id: empty for anonymous requests, and where the signature was wrong.
        operation: S3's name of it (``PutObject``); ``Unknown`` where it didn't come to that.
        target: path and query as they came.
        error_code: S3's, empty if all went well; ``ClientDisconnected`` where the client left
            before it had the whole answer.
        request_bytes: of the body, framing included.
        response_bytes: of the body.
        turnaround_s: until the answer began.
        bucket: that it is about, whether or not there is one; empty for none.
        requester_id: canonical id of the sender, or ARN of one below an account; empty where
            `access_key_id` is.
        headers: of the request, by lower-case name.
        cipher_suite, tls_version: of the connection; empty without TLS.
        form_key: of the object that was uploaded by a form.
        deleted: the objects of a request to delete many, where the bucket's access is logged.
        trace_id: of the trace that it belongs to, in hexadecimal; empty where it isn't traced.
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
    answer_headers: Sequence[tuple[str, str]] = ()
    cipher_suite: str = ""
    tls_version: str = ""
    deleted: Sequence[DeletedKey] = ()
    form_key: str = ""
    trace_id: str = ""


class RequestObserver(Protocol):
    """Hears of requests. Its calls must neither block nor raise."""

    def finished(self, report: RequestReport) -> None:
        """A request is over."""
        ...

    def crashed(self, request_id: str, operation: str, error: Exception) -> None:
        """An operation raised an unexpected exception; the client was told InternalError."""
        ...


class QuietObserver:
    """Keeps no record, but lets no crash go unlogged."""

    def finished(self, report: RequestReport) -> None:
        """Does nothing."""

    def crashed(self, request_id: str, operation: str, error: Exception) -> None:
        """Logs the traceback."""
        _logger.error("%s failed, request id %s", operation, request_id, exc_info=error)
