"""Classifies the errors of a store, and retries those that a healthy store may return.

Cloudflare R2 responds with 429 to concurrent writes of one key, Amazon S3 responds with 503 while
it scales a prefix, and Backblaze documents occasional 500 responses. This module never retries a
lost connection, because that could hide a fault. See `watched_connections` for the exceptions.
"""

from __future__ import annotations

import random
import threading
from collections import Counter
from enum import Enum, auto
from http import HTTPStatus
from typing import TYPE_CHECKING, Any

from rucket_platform.errors import PlatformError

if TYPE_CHECKING:
    from botocore.exceptions import ClientError

IDLE_S_MAX = 4.0
"""An idle connection is replaced before the usual keep-alive timeouts can race with a request."""

_KEEP_ALIVE_S_MIN = 1.0
_THROTTLING_CODES = frozenset(
    {
        "SlowDown",
        "SlowDownRead",
        "SlowDownWrite",
        "TooManyRequests",
        "Throttling",
        "ThrottlingException",
        "RequestLimitExceeded",
        "RequestTimeout",
    }
)
_UNSUPPORTED_CODES = frozenset(
    {"NotImplemented", "XNotImplemented", "NotSupported", "UnsupportedOperation", "501"}
)
_DENIAL_CODES = frozenset({"AccessDenied", "403", "ExpiredToken", "TooManyBuckets"})
_CONFLICTS = (HTTPStatus.NOT_FOUND, HTTPStatus.CONFLICT, HTTPStatus.PRECONDITION_FAILED)
_FIRST_PAUSE_S, _PAUSE_S_MAX = 0.2, 4.0
_UNCERTAIN = "rucket_may_have_applied"


class Cause(Enum):
    """Why a store returned an error.

    Attributes:
        THROTTLED: The store is busy. This says nothing about its correctness.
        SERVER_ERROR: Any other 5xx response. It is a fault only if it persists.
        DENIED: The key lacks a permission or has exhausted a quota.
        REFUSED: The store objects to the request itself, which may be the correct response.
    """

    THROTTLED = auto()
    SERVER_ERROR = auto()
    NOT_SUPPORTED = auto()
    DENIED = auto()
    REFUSED = auto()


_ATTEMPTS_MAX = {Cause.THROTTLED: 10, Cause.SERVER_ERROR: 5}


class UncertainOutcome(PlatformError):
    """A repeated write was refused, and its own earlier attempt may be the reason."""


def is_not_supported(code: str, status: int = 0) -> bool:
    """Return whether an S3 error states that the server lacks the requested feature."""
    return code in _UNSUPPORTED_CODES or status == HTTPStatus.NOT_IMPLEMENTED


def classify(status: int, code: str) -> Cause:
    """Return the cause of an error response. The response to a HEAD request has only a status."""
    if is_not_supported(code, status) or status == HTTPStatus.METHOD_NOT_ALLOWED:
        return Cause.NOT_SUPPORTED
    busy = (HTTPStatus.TOO_MANY_REQUESTS, HTTPStatus.SERVICE_UNAVAILABLE)
    if status in busy or code in _THROTTLING_CODES:
        return Cause.THROTTLED
    if status >= HTTPStatus.INTERNAL_SERVER_ERROR:
        return Cause.SERVER_ERROR
    return Cause.DENIED if code in _DENIAL_CODES else Cause.REFUSED


def is_rate_limit(status: int, code: str) -> bool:
    """Return whether a store asks for fewer requests. Any other 503 may also be an outage."""
    return status == HTTPStatus.TOO_MANY_REQUESTS or code in _THROTTLING_CODES - {"RequestTimeout"}


def status_of(error: ClientError) -> int:
    """Return the HTTP status of an S3 error, or 0 if it is unknown."""
    return int(error.response.get("ResponseMetadata", {}).get("HTTPStatusCode", 0))


def cause_of(error: ClientError) -> Cause:
    """Classify an error that boto3 has raised."""
    return classify(status_of(error), error.response.get("Error", {}).get("Code") or "")


def may_have_applied(status: int, code: str) -> bool:
    """Return whether a request may have taken effect although it received this error."""
    return status >= HTTPStatus.INTERNAL_SERVER_ERROR and code not in _THROTTLING_CODES


class Retries:
    """Decides when to repeat a request, and counts the repetitions. Threads may share it.

    Args:
        stopping: Ends all retries when it is set.
    """

    def __init__(self, stopping: threading.Event | None = None) -> None:
        self._stopping = stopping or threading.Event()
        self._lock = threading.Lock()
        self._counts = Counter[str]()

    @property
    def counts(self) -> Counter[str]:
        """The number of repeated requests, by error code."""
        with self._lock:
            return self._counts.copy()

    def add(self, code: str, count: int = 1) -> None:
        """Count repeated requests."""
        with self._lock:
            self._counts[code] += count

    def add_loss(self, *, idle_s: float = 0, is_timeout: bool = False) -> None:
        """Count a request without a response, unless the server has closed an idle connection.

        Args:
            idle_s: How long the request's connection had been idle.
        """
        if is_timeout or idle_s < _KEEP_ALIVE_S_MIN:
            self.add("Timeout" if is_timeout else "LostResponse")

    def pause_s(self, attempt: int, status: int, code: str, retry_after: str = "") -> float | None:
        """Return the pause before the next attempt, or None if the response is final.

        Args:
            attempt: The number of the attempt that has received the response, from 1.
            retry_after: The response's Retry-After header.
        """
        if self._stopping.is_set() or attempt >= _ATTEMPTS_MAX.get(classify(status, code), 0):
            return None
        self.add(code or str(status))
        requested_s = float(retry_after) if retry_after.isdecimal() else 0.0
        backoff_s = _FIRST_PAUSE_S * 2.0 ** (attempt - 1)
        # The random share separates the writers of a race, which were all throttled together.
        spread_s = random.uniform(0.5, 1) * min(backoff_s, _PAUSE_S_MAX)
        return min(requested_s, _PAUSE_S_MAX) + spread_s

    def attach(self, client: Any) -> None:
        """Apply these retries to a boto3 client that has no retries of its own."""
        client.meta.events.register_first("needs-retry.s3", self._after_attempt)
        client.meta.events.register("after-call.s3", _check_certainty)

    def _after_attempt(
        self, response: Any, attempts: int, request_dict: dict[str, Any], **_: object
    ) -> float | None:
        if response is None:
            return None
        status, code = response[0].status_code, response[1].get("Error", {}).get("Code") or ""
        pause_s = self.pause_s(attempts, status, code, response[0].headers.get("Retry-After", ""))
        if pause_s is not None and may_have_applied(status, code):
            mark_uncertain(request_dict)
        return pause_s


def mark_uncertain(request_dict: dict[str, Any]) -> None:
    """Note that an attempt of a boto3 request may have taken effect, before it is repeated."""
    request_dict["context"][_UNCERTAIN] = request_dict["method"] not in {"GET", "HEAD"}


def _check_certainty(http_response: Any, model: Any, context: dict[str, Any], **_: object) -> None:
    status = http_response.status_code
    # The error code of a bucket request shows what an earlier attempt has done.
    if context.get(_UNCERTAIN) and status in _CONFLICTS and not model.name.endswith("Bucket"):
        raise UncertainOutcome(
            f"{model.name} got a server error or no response, and its retry returned {status}. "
            "The first attempt may have taken effect. Run the command again."
        )
