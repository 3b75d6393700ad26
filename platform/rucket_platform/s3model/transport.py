"""Sends signed requests over persistent HTTP connections.

The connection pools of botocore and urllib3 need more CPU time than the whole model. This module
keeps only the parser that they use, so it accepts the same responses as boto3.
"""

from __future__ import annotations

import select
import socket
import threading
from http import HTTPStatus
from http.client import HTTPConnection, HTTPException, IncompleteRead
from typing import TYPE_CHECKING, Any, NamedTuple
from urllib.parse import urlsplit

from rucket_platform.clients.ca_certificates import ssl_context_for
from rucket_platform.clients.outbound_proxy import connect_through, proxy_headers

if TYPE_CHECKING:
    from rucket_platform.clients.connection import Connection


class NoResponse(Exception):
    """No complete response arrived. The message is "timeout", or it names another cause."""


class Reply(NamedTuple):
    """A response. The names of its headers are lowercase."""

    status: int
    headers: dict[str, str]
    body: bytes


class Transport:
    """The connections to one endpoint. Threads may share it, and each request is sent once.

    Args:
        timeout_s: The longest time that connecting, sending or a pause of the response may take.
    """

    def __init__(self, connection: Connection, timeout_s: float) -> None:
        self._connection = connection
        self._timeout_s = timeout_s
        self._url = urlsplit(connection.endpoint)
        self._has_tls = self._url.scheme == "https"
        self._origin = f"{self._url.scheme}://{self._url.netloc}"
        self._is_forwarded = connection.proxy is not None and not self._has_tls
        self._headers = {"user-agent": "rucket-verify"}
        if connection.proxy and self._is_forwarded:
            self._headers |= proxy_headers(connection.proxy)
        self._idle: list[HTTPConnection] = []
        self._is_closed = False
        self._lock = threading.Lock()

    def close(self) -> None:
        """Close the idle connections now, and the others when their requests end."""
        with self._lock:
            idle, self._idle, self._is_closed = self._idle, [], True
        for link in idle:
            link.close()

    def send(self, request: Any) -> Reply:
        """Send a request that has a `method`, a `url`, lowercase `headers` and a `body`.

        Raises:
            NoResponse: The connection has failed, or the response is incomplete.
        """
        try:
            link = self._reuse() or self._connect()
        except OSError as error:
            raise NoResponse(f"cannot connect to {self._origin}: {error}") from error
        is_reusable = False
        try:
            reply = self._exchange(link, request)
            # MinIO closes the connection without notice after it has refused an upload.
            is_refused = request.body is not None and reply.status >= HTTPStatus.MULTIPLE_CHOICES
            is_reusable = link.sock is not None and not is_refused
        except TimeoutError as error:
            raise NoResponse("timeout") from error
        except IncompleteRead as error:
            raise NoResponse(f"the body ended after {len(error.partial)} bytes") from error
        except ValueError as error:
            # Its message may quote a header with a session token.
            raise NoResponse("the request could not be sent completely") from error
        except (OSError, HTTPException) as error:
            raise NoResponse(f"the connection failed: {error}") from error
        finally:
            with self._lock:
                if is_reusable and not self._is_closed:
                    self._idle.append(link)
                else:
                    link.close()
        return reply

    def _reuse(self) -> HTTPConnection | None:
        while True:
            with self._lock:
                if not self._idle:
                    return None
                link = self._idle.pop()
            poll = select.poll()
            poll.register(link.sock, select.POLLIN)
            if not poll.poll(0):
                return link
            link.close()  # The server has closed the connection, or has sent surplus bytes.

    def _connect(self) -> HTTPConnection:
        host, port = self._url.hostname or "", self._url.port or (443 if self._has_tls else 80)
        if proxy := self._connection.proxy:
            opened = connect_through(proxy, self._origin, self._timeout_s)
        else:
            opened = socket.create_connection((host, port), self._timeout_s)
        try:
            opened.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
            if self._has_tls:
                context = ssl_context_for(self._connection.authority)
                opened = context.wrap_socket(opened, server_hostname=host)
        except OSError:
            opened.close()
            raise
        link = HTTPConnection(host, port)
        link.sock = opened
        return link

    def _exchange(self, link: HTTPConnection, request: Any) -> Reply:
        path = request.url.partition("://")[2].partition("/")[2]
        target = f"{self._origin if self._is_forwarded else ''}/{path}"
        headers = {"host": self._url.netloc, **self._headers, **request.headers}
        is_sent = True
        try:
            link.request(request.method, target, request.body, headers)
        except TimeoutError:
            raise
        except OSError:
            is_sent = False  # The server may have sent an error before it closed the connection.
        with link.getresponse() as response:
            body = response.read()
        if not is_sent:
            link.close()
        found: dict[str, str] = {}
        for name, value in response.getheaders():
            key = name.lower()
            found[key] = f"{found[key]}, {value}" if key in found else value
        return Reply(response.status, found, body)
