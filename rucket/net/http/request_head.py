"""Parses and validates the request line and headers.

Parsing uses llhttp (through httptools) in strict mode, so that Rucket and an intermediary cannot
interpret a request differently. Source: RFC 9112 §2 to §7.
"""

from __future__ import annotations

from contextlib import suppress
from http import HTTPStatus
from typing import Final

import httptools
import msgspec

from rucket.net.http.proxy_header import looks_like_proxy_header

_HTTP_1_0 = "1.0"
_VERSIONS = frozenset({_HTTP_1_0, "1.1"})
_CONTINUE = b"100-continue"
_INTERPRETED = frozenset({b"host", b"content-length", b"transfer-encoding", b"expect"})


class MalformedRequestError(Exception):
    """Raised to reject a request before it reaches the application."""

    def __init__(self, status: HTTPStatus, reason: str) -> None:
        super().__init__(reason)
        self.status: Final = status
        self.reason: Final = reason


class RequestHead(msgspec.Struct, frozen=True):
    """The parsed request line and headers.

    This class is a `msgspec.Struct` for speed, because every request creates an instance.

    Attributes:
        target: the raw path and query.
        headers: the headers in order, with lowercase names.
        content_length: the body length, or 0 if the body is absent or chunked.
        keeps_alive: whether the client wants to reuse the connection.
        awaits_continue: whether the client waits for ``100 Continue`` before sending the body.
    """

    method: str
    target: bytes
    http_version: str
    headers: list[tuple[bytes, bytes]]
    content_length: int
    is_chunked: bool
    has_body: bool
    keeps_alive: bool
    awaits_continue: bool

    @property
    def is_http_1_0(self) -> bool:
        """Whether the client uses HTTP/1.0, which needs an explicit keep-alive header."""
        return self.http_version == _HTTP_1_0


class RequestHeadParser:
    """Parses the request line and headers of each request on a connection.

    Creating an llhttp parser is expensive, so the parser is reused as long as requests have no
    body. After a request with a body, a new parser is created, because the old parser would expect
    to receive that body next.
    """

    __slots__ = ("_headers", "_http_version", "_keeps_alive", "_parser", "_reusable", "_target")

    def __init__(self) -> None:
        self._parser: httptools.HttpRequestParser
        self._reusable = False
        self._target = b""
        self._headers: list[tuple[bytes, bytes]] = []
        self._http_version = ""
        self._keeps_alive = False

    def parse(self, data: bytes) -> RequestHead:
        """Parses a request line and headers.

        Args:
            data: the bytes from the request line up to and including the empty line.

        Raises:
            MalformedRequestError: the request is malformed or uses an unsupported feature.
        """
        if not self._reusable:
            self._parser = httptools.HttpRequestParser(self)
        self._reusable = self._keeps_alive = is_upgrade = False
        self._target, self._headers, self._http_version = b"", [], ""
        try:
            self._parser.feed_data(data)
        except httptools.HttpParserUpgrade:
            is_upgrade = True  # servers may ignore an upgrade, so handle the request normally
        except httptools.HttpParserInvalidMethodError as error:
            raise _unknown_method(data) from error
        except httptools.HttpParserError as error:
            raise MalformedRequestError(HTTPStatus.BAD_REQUEST, f"{error}.") from error
        head = self._head()
        self._headers = []  # an idle connection must not retain them
        self._reusable = head.keeps_alive and not (head.has_body or is_upgrade)
        return head

    def close(self) -> None:
        """Drops the llhttp parser, whose callbacks refer back to this object."""
        self._reusable = False
        with suppress(AttributeError):  # Nothing has been parsed.
            del self._parser

    def on_url(self, target: bytes) -> None:
        """Parser callback that collects the request target."""
        self._target += target

    def on_header(self, name: bytes, value: bytes) -> None:
        """Parser callback that collects a header."""
        self._headers.append((name.lower(), value.rstrip(b" \t")))

    def on_headers_complete(self) -> None:
        """Saves the HTTP version and keep-alive flag before llhttp can reset them."""
        self._http_version = self._parser.get_http_version()
        self._keeps_alive = self._parser.should_keep_alive()

    def _head(self) -> RequestHead:
        """Validates the collected fields and returns the parsed request."""
        version = self._http_version
        if version not in _VERSIONS:
            raise MalformedRequestError(
                HTTPStatus.HTTP_VERSION_NOT_SUPPORTED,
                "This server supports only HTTP/1.1 and HTTP/1.0.",
            )
        content_length, is_chunked, awaits_continue, host_count = 0, False, False, 0
        for name, value in self._headers:
            if name not in _INTERPRETED:
                continue
            if name == b"host":
                host_count += 1
            elif name == b"content-length":
                content_length = int(value)
            elif name == b"transfer-encoding":
                is_chunked = _is_chunked(value)
            elif name == b"expect":
                awaits_continue = value.lower() == _CONTINUE and version != _HTTP_1_0
        if host_count > 1 or (host_count == 0 and version != _HTTP_1_0):
            raise MalformedRequestError(
                HTTPStatus.BAD_REQUEST, "A request must have exactly one Host header."
            )
        return RequestHead(
            method=self._parser.get_method().decode("ascii"),
            target=_origin_form(self._target),
            http_version=version,
            headers=self._headers,
            content_length=content_length,
            is_chunked=is_chunked,
            has_body=is_chunked or content_length > 0,
            keeps_alive=self._keeps_alive,
            awaits_continue=awaits_continue,
        )


def _unknown_method(data: bytes) -> MalformedRequestError:
    if looks_like_proxy_header(data):
        return MalformedRequestError(
            HTTPStatus.BAD_REQUEST,
            "Unexpected PROXY header. Omit the header, or add the proxy's address to "
            "server.proxy_networks. The proxy must send the header only once per connection.",
        )
    return MalformedRequestError(
        HTTPStatus.NOT_IMPLEMENTED, "The request method is not recognized."
    )


def _is_chunked(coding: bytes) -> bool:
    if coding.lower() != b"chunked":
        raise MalformedRequestError(
            HTTPStatus.NOT_IMPLEMENTED, "Only the chunked transfer coding is supported."
        )
    return True


def _origin_form(target: bytes) -> bytes:
    """Returns the path and query of a target, which may be an absolute URL as sent to proxies."""
    if target.startswith(b"/") or target == b"*":
        return target
    try:
        url = httptools.parse_url(target)
    except httptools.HttpParserInvalidURLError as error:
        raise MalformedRequestError(
            HTTPStatus.BAD_REQUEST, "The request target is not a valid URL."
        ) from error
    if not url.schema or not url.host:
        raise MalformedRequestError(
            HTTPStatus.BAD_REQUEST, "The request target is not a valid path."
        )
    path: bytes = url.path or b"/"
    return path + b"?" + url.query if url.query else path
