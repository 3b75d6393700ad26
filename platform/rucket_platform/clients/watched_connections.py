"""Sends the requests of a boto3 client, and repeats a request that a healthy store may have lost.

A server may close an idle connection while a request is on its way (RFC 9112 §9.5). botocore does
not reveal whether a failed request has reused a connection. This module therefore keeps its own
pool, in which each of botocore's HTTP sessions stands for one connection.
"""

from __future__ import annotations

import os
import socket
import threading
import time
from http import HTTPStatus
from typing import TYPE_CHECKING, Any

from botocore.exceptions import ConnectionError as ConnectError
from botocore.exceptions import ConnectTimeoutError, HTTPClientError, ReadTimeoutError
from botocore.httpsession import URLLib3Session

from rucket_platform.clients.ca_certificates import ca_file_for
from rucket_platform.clients.retries import IDLE_S_MAX, mark_uncertain

if TYPE_CHECKING:
    from rucket_platform.clients.connection import Connection
    from rucket_platform.clients.retries import Retries
    from rucket_platform.clients.watchdog import Watchdog

_TIMEOUT_S = 30
_ATTEMPTS_MAX = 10
_PAUSE_S = 0.1


class _Attempt(threading.local):
    """The last attempt of a thread. botocore calls all hooks of a request in the same thread."""

    is_repeatable = False
    follows_loss = False


class WatchedConnections:
    """The connections of one client. A request that is lost on a new connection fails."""

    def __init__(self, connection: Connection, retries: Retries, watchdog: Watchdog) -> None:
        self._connection = connection
        self._retries = retries
        self._watchdog = watchdog
        self._attempt = _Attempt()
        self._lock = threading.Lock()
        self._idle: list[tuple[URLLib3Session, float]] = []

    def attach(self, client: Any) -> None:
        """Send all requests of a client that has no retries of its own."""
        client.meta.events.register_last("before-send.s3", self._send)
        client.meta.events.register_first("needs-retry.s3", self._after_attempt)

    def close(self) -> None:
        """Close the idle connections."""
        with self._lock:
            idle, self._idle = self._idle, []
        for session, _ in idle:
            session.close()

    def _send(self, request: Any, **_: object) -> Any:
        attempt, watchdog = self._attempt, self._watchdog
        started_s, response_count = time.monotonic(), watchdog.response_count
        session, idle_s = (None if attempt.follows_loss else self._reuse()) or (self._open(), None)
        try:
            with watchdog.request(self._connection.endpoint):
                response = session.send(request)
        except (ConnectError, HTTPClientError) as error:
            session.close()
            is_timeout = isinstance(error, ConnectTimeoutError | ReadTimeoutError)
            if watchdog.longest_pause_s(started_s):
                attempt.is_repeatable = True
            elif is_timeout:  # One late response of a store that serves other requests is slow.
                is_serving = watchdog.response_count > response_count
                attempt.is_repeatable = is_serving and not attempt.follows_loss
                if attempt.is_repeatable:
                    self._retries.add_loss(is_timeout=True)
            elif idle_s is not None:
                attempt.is_repeatable = True
                self._retries.add_loss(idle_s=idle_s)
            raise
        # MinIO closes the connection without notice after it has refused an upload.
        if request.body is not None and response.status_code >= HTTPStatus.MULTIPLE_CHOICES:
            session.close()
        else:
            with self._lock:
                self._idle.append((session, time.monotonic()))
        return response

    def _after_attempt(
        self, attempts: int, request_dict: dict[str, Any], **_: object
    ) -> float | None:
        attempt = self._attempt
        attempt.follows_loss = attempt.is_repeatable and attempts < _ATTEMPTS_MAX
        attempt.is_repeatable = False
        if not attempt.follows_loss:
            return None
        mark_uncertain(request_dict)
        return _PAUSE_S

    def _reuse(self) -> tuple[URLLib3Session, float] | None:
        """Return the most recently used session, and how long it has been idle."""
        with self._lock:
            while self._idle:
                session, used_s = self._idle.pop()
                if (idle_s := time.monotonic() - used_s) < IDLE_S_MAX:
                    return session, idle_s
                session.close()
        return None

    def _open(self) -> URLLib3Session:
        ca_file = ca_file_for(self._connection.authority)
        ca_file = ca_file or os.environ.get("AWS_CA_BUNDLE") or os.environ.get("REQUESTS_CA_BUNDLE")
        options: dict[str, Any] = {
            "verify": ca_file or True,
            "proxies": self._connection.proxies,
            "timeout": _TIMEOUT_S,
            "socket_options": [(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)],
        }
        return URLLib3Session(**options)
