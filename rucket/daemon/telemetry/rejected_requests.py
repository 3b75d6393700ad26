"""Logs why requests failed authentication, such as a wrong secret, an unknown key or clock skew.

Clients usually show only an error code, so the operator needs the log to explain a rejection.
Rejections with the same key, address and reason are logged once per interval, with a count of the
suppressed requests.
"""

from __future__ import annotations

import logging
import re
from typing import TYPE_CHECKING, Final, NamedTuple
from urllib.parse import unquote

if TYPE_CHECKING:
    from rucket.wire.s3.protocol.request_observer import RequestReport

LOG_INTERVAL_S: Final = 60.0
TRACKED_CLIENTS_MAX: Final = 1000
"""The maximum number of (access key, address, reason) combinations to track at once."""

LINES_MAX: Final = 100
"""The maximum number of lines per `LOG_INTERVAL_S`.

Without this limit, a client that tries many different keys could flood the log.
"""

_REASONS: Final = {
    "SignatureDoesNotMatch": "the client's secret key is wrong, or a proxy modified the request",
    "InvalidAccessKeyId": "no user has this access key",
    "RequestTimeTooSkewed": "the clocks of client and server are more than 15 minutes apart",
    "ExpiredToken": "the session has expired",
    "InvalidToken": "the session token is not valid",
}
_CREDENTIAL: Final = re.compile(r"Credential=([^/,\s]+)|^AWS ([^:\s]+):")
_CREDENTIAL_IN_URL: Final = re.compile(r"[?&](?:X-Amz-Credential|AWSAccessKeyId)=([^&/%]+)")
_KEY_LENGTH_MAX: Final = 128
_GENERATED_KEY: Final = re.compile(r"(?:AKIA|ASIA|RKIA)[A-Z0-9]{16}")
_UNKNOWN_KEY_SHOWN_LENGTH: Final = 4

_logger = logging.getLogger(__name__)


class _RejectedClient(NamedTuple):
    error_code: str
    access_key_id: str
    remote: str


class AuthFailureLog:
    """A rate-limited log of authentication failures."""

    def __init__(self) -> None:
        self._logged: dict[_RejectedClient, tuple[float, int]] = {}  # last log time, requests since
        self._window_start_s, self._line_count = 0.0, 0

    def record(self, report: RequestReport) -> None:
        """Logs a finished request if it failed authentication."""
        if report.error_code not in _REASONS:
            return
        now_s = report.finished_ms / 1000
        client = _RejectedClient(report.error_code, presented_key(report), report.remote)
        reported_s, count = self._logged.get(client, (-LOG_INTERVAL_S, 0))
        if abs(now_s - reported_s) < LOG_INTERVAL_S:
            self._logged[client] = reported_s, count + 1
            return
        if len(self._logged) >= TRACKED_CLIENTS_MAX:
            self._logged.clear()
        self._logged[client] = now_s, 0
        if abs(now_s - self._window_start_s) >= LOG_INTERVAL_S:
            self._window_start_s, self._line_count = now_s, 0
        self._line_count += 1
        if self._line_count == LINES_MAX:
            _logger.warning(
                "at least %d requests were refused within a minute. Further refusals will not "
                "be logged for the rest of that minute",
                LINES_MAX,
            )
        if self._line_count >= LINES_MAX:
            return
        _logger.warning(
            "%s request with access key %s from %s was refused with error %s: %s%s (request id %s)",
            report.operation,
            _loggable_key(client),
            report.remote,
            report.error_code,
            _REASONS[report.error_code],
            f"; {count} similar messages were suppressed" if count else "",
            report.request_id,
        )


def _loggable_key(client: _RejectedClient) -> str:
    """Truncates an unknown access key for the log. The value may be a secret key if the client has
    swapped its access key and its secret key.
    """
    key = client.access_key_id
    if key and client.error_code == "InvalidAccessKeyId" and not _GENERATED_KEY.fullmatch(key):
        return f"{key[:_UNKNOWN_KEY_SHOWN_LENGTH]}..."
    return key or "(none)"


def presented_key(report: RequestReport) -> str:
    """Returns a request's access key without verifying that the key belongs to the sender."""
    found = _CREDENTIAL.search(report.headers.get("authorization", ""))
    key = (found[1] or found[2]) if found else report.access_key_id
    if not key and (url_match := _CREDENTIAL_IN_URL.search(report.target)):
        key = unquote(url_match[1])
    return (key if key.isprintable() else ascii(key)[1:-1])[:_KEY_LENGTH_MAX]
