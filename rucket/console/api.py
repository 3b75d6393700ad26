"""The console's client for the S3, IAM, STS and admin APIs.

Each call is a signed request that passes through authentication, authorization and the audit log.
The call inherits the client address, scheme and TLS parameters of the browser's request.
"""

from __future__ import annotations

import asyncio
import base64
import hashlib
from collections.abc import Mapping
from contextlib import suppress
from dataclasses import dataclass, replace
from functools import cached_property
from http import HTTPStatus
from typing import TYPE_CHECKING, Any, Final
from urllib.parse import quote, unquote, urlencode
from xml.etree import ElementTree as ET

import msgspec

from rucket.console.in_process import Stream
from rucket.model.encoding.client_address import has_proxy_header
from rucket.ports.asgi import CIPHER_SUITE, IS_RATE_LIMITED, TLS_VERSION
from rucket.wire.sigv4.canonical_request import SignedRequest
from rucket.wire.sigv4.payload_hash import PayloadKind
from rucket.wire.sigv4.signer import sign_headers

if TYPE_CHECKING:
    from collections.abc import AsyncIterable, Awaitable, Iterator

    from rucket.console.options import ConsoleOptions
    from rucket.ports.asgi import Scope
    from rucket.wire.sigv4.signer import SigningCredentials


_VERSIONS: Final = {"iam": "2010-05-08", "sts": "2011-06-15"}
_SESSION_ENDED: Final = frozenset({"ExpiredToken", "InvalidToken", "InvalidClientTokenId"})
_RATE_LIMIT_DELAYS_S: Final = (0.1, 0.2, 0.4, 0.8, 1.0, 1.0, 1.0, 1.0)
"""The waits before a call that a rate limit has refused is repeated.

One page or ZIP download makes many calls, and a browser cannot repeat a single one of them.
"""

_HOST: Final = "127.0.0.1"
"""The default Host header.

It is an IP address, so it is never mistaken for the host name of a bucket or a website.
"""


class ApiError(Exception):
    """An error response from an API.

    Attributes:
        explanation: names the policy that denied the request, or is empty.
        details: all fields of the error document.
    """

    def __init__(
        self,
        status: int,
        code: str,
        message: str,
        explanation: str = "",
        request_id: str = "",
        details: Mapping[str, str] | None = None,
    ) -> None:
        super().__init__(f"{code}: {message}")
        self.status = status
        self.code = code
        self.message = message
        self.explanation = explanation
        self.request_id = request_id
        self.details = details or {}

    @property
    def is_session_ended(self) -> bool:
        """Whether the user must sign in again."""
        return self.code in _SESSION_ENDED


@dataclass(frozen=True)
class ApiResponse:
    """A complete response."""

    status: int
    headers: dict[str, str]
    body: bytes

    @cached_property
    def xml(self) -> ET.Element:
        """The body as an XML element without namespaces."""
        return parse_xml(self.body)

    @cached_property
    def json(self) -> Any:
        """The decoded JSON body, or None if the body is empty."""
        return msgspec.json.decode(self.body) if self.body else None


def parse_xml(document: bytes | str) -> ET.Element:
    """Parses a document that has no DOCTYPE declaration, and removes the namespaces."""
    root = ET.fromstring(document.lstrip())  # noqa: S314 - there are no entities to expand
    for element in root.iter():
        element.tag = element.tag.rpartition("}")[2]
    return root


async def optional[T](call: Awaitable[T], *codes: str) -> T | None:
    """Awaits an API call, and returns None if it fails with one of the error codes."""
    try:
        return await call
    except ApiError as error:
        if error.code in codes:
            return None
        raise


class Api:
    """Makes API calls on behalf of one browser request. Each call may raise `ApiError`.

    Args:
        scope: the browser's request.
        credentials: None for anonymous requests.
    """

    def __init__(
        self, options: ConsoleOptions, scope: Scope, credentials: SigningCredentials | None
    ) -> None:
        self._options = options
        self._scope = scope
        self._credentials = credentials
        self._streams: set[Stream] = set()
        self._is_closed = False

    async def s3(
        self,
        method: str,
        bucket: str = "",
        key: str = "",
        *,
        query: Mapping[str, object] | None = None,
        headers: Mapping[str, str] | None = None,
        body: bytes = b"",
    ) -> ApiResponse:
        """Sends an S3 request and reads the whole response."""
        if body:
            digest = hashlib.md5(body, usedforsecurity=False).digest()
            headers = {"content-md5": base64.b64encode(digest).decode(), **(headers or {})}
        stream = await self.open(method, bucket, key, query=query, headers=headers, body=body)
        response = await _read(stream)
        # A slow copy or completion reports its failure after it has sent the status 200.
        if method in {"POST", "PUT"} and b"<Error" in response.body and response.xml.tag == "Error":
            raise _parse_error(replace(response, status=HTTPStatus.INTERNAL_SERVER_ERROR))
        return response

    async def open(
        self,
        method: str,
        bucket: str = "",
        key: str = "",
        *,
        query: Mapping[str, object] | None = None,
        headers: Mapping[str, str] | None = None,
        body: bytes | AsyncIterable[bytes] = b"",
        length: int = 0,
    ) -> Stream:
        """Sends an S3 request and returns as soon as the response headers have arrived.

        Args:
            length: the size of `body`, if the body is an iterator.
        """
        if bucket.startswith("_") or "/" in bucket or (key and not bucket):
            # Such a name would address the admin API or another bucket.
            raise ApiError(
                HTTPStatus.BAD_REQUEST, "InvalidBucketName", "The bucket name is not valid."
            )
        path = f"/{bucket}/{key}" if key else f"/{bucket}"
        return await self._send("s3", method, path, query, headers, body, length)

    async def iam(self, action: str, **parameters: object) -> ET.Element:
        """Sends an IAM request and returns its result element."""
        return await self._call("iam", action, parameters)

    async def sts(self, action: str, **parameters: object) -> ET.Element:
        """Sends an STS request and returns its result element."""
        return await self._call("sts", action, parameters)

    async def admin(
        self,
        method: str,
        path: str,
        *,
        query: Mapping[str, object] | None = None,
        json: object = None,
    ) -> Any:
        """Sends an admin request and returns the decoded response. Pass `path` unencoded."""
        body = b"" if json is None else msgspec.json.encode(json)
        headers = {"content-type": "application/json"} if body else {}
        return (await _read(await self._send("s3", method, path, query, headers, body))).json

    async def close(self) -> None:
        """Ends the calls that are still in progress."""
        self._is_closed = True
        for stream in list(self._streams):
            await stream.close()

    async def _call(
        self, service: str, action: str, parameters: Mapping[str, object]
    ) -> ET.Element:
        form = [
            ("Version", _VERSIONS[service]),
            *_flatten_parameters("", parameters),
        ]
        headers = {"content-type": "application/x-www-form-urlencoded"}
        body = urlencode(form, quote_via=quote, errors="replace").encode()
        # The server decides from the query, before it reads the body, whether it needs a quorum.
        query = {"Action": action}
        response = await _read(await self._send(service, "POST", "/", query, headers, body))
        return response.xml[0]

    async def _send(
        self,
        service: str,
        method: str,
        path: str,
        query: Mapping[str, object] | None,
        headers: Mapping[str, str] | None,
        body: bytes | AsyncIterable[bytes],
        length: int = 0,
    ) -> Stream:
        raw_path = quote(path, errors="replace").encode()
        pairs = list(_flatten_parameters("", query or {}))
        raw_query = urlencode(pairs, quote_via=quote, errors="replace").encode()
        request_headers = {"host": _HOST, "x-rucket-explain": "true"}
        request_headers |= {
            name.lower(): _header_value(name, text) for name, text in (headers or {}).items()
        }
        if isinstance(body, bytes):
            length, payload_hash = len(body), hashlib.sha256(body).hexdigest()
        else:
            payload_hash = PayloadKind.UNSIGNED.value
        if length or method in {"POST", "PUT"}:
            request_headers["content-length"] = str(length)
        if self._credentials is not None:
            request_headers |= sign_headers(
                SignedRequest(method, raw_path, raw_query, request_headers),
                replace(self._credentials, service=service),
                self._options.clock.wall_ms(),
                payload_hash,
            )
        browser = self._scope
        encoded = [
            (name.encode(), text.encode("latin-1")) for name, text in request_headers.items()
        ]
        if has_proxy_header(name.decode("latin-1") for name, _ in browser["headers"]):
            encoded.append((b"via", b"1.1 proxy"))  # A weak key must not work through a proxy.
        scope: Scope = {
            "type": "http",
            "asgi": browser["asgi"],
            "http_version": "1.1",
            "method": method,
            "path": unquote(raw_path),
            "raw_path": raw_path,
            "root_path": "",
            "query_string": raw_query,
            "headers": encoded + [pair for pair in browser["headers"] if pair[0] == b"user-agent"],
            "scheme": browser["scheme"],
            "client": browser.get("client"),
            TLS_VERSION: browser.get(TLS_VERSION, ""),
            CIPHER_SUITE: browser.get(CIPHER_SUITE, ""),
        }
        return await self._start(scope, body)

    async def _start(self, scope: Scope, body: bytes | AsyncIterable[bytes]) -> Stream:
        # A streamed body cannot be sent again. The browser repeats such an upload.
        delays_s = iter(_RATE_LIMIT_DELAYS_S if isinstance(body, bytes) else ())
        while True:
            attempt = dict(scope)
            stream = Stream(self._options.api, attempt, body)
            self._track(stream)
            await stream.wait_for_headers()
            if stream.status < HTTPStatus.BAD_REQUEST:
                return stream
            error = _parse_error(await _read(stream))
            if IS_RATE_LIMITED not in attempt or (delay_s := next(delays_s, None)) is None:
                raise error
            await asyncio.sleep(delay_s)
            if self._is_closed:  # Nothing would close another stream.
                raise error

    def _track(self, stream: Stream) -> None:
        self._streams.add(stream)
        stream.task.add_done_callback(lambda _: self._streams.discard(stream))


async def _read(stream: Stream) -> ApiResponse:
    return ApiResponse(stream.status, stream.headers, await stream.read())


def _header_value(name: str, text: str) -> str:
    """Returns the value as the HTTP server would pass it on: UTF-8 bytes, decoded as latin-1.

    The server's parser never sees these requests, so this function repeats the parser's check for
    control characters.
    """
    is_token = name.isascii() and name.isprintable() and set(name).isdisjoint(' "(),/:;<=>?@[\\]{}')
    if not name or not is_token or any(each < " " or each == "\x7f" for each in text.expandtabs()):
        raise ApiError(
            HTTPStatus.BAD_REQUEST,
            "InvalidArgument",
            f"The header {name!r} contains a character that HTTP does not allow.",
        )
    return text.strip(" \t").encode(errors="replace").decode("latin-1")


def _flatten_parameters(name: str, value: object) -> Iterator[tuple[str, str]]:
    """Encodes a value as AWS query protocol parameters. Yields nothing if the value is None."""
    if isinstance(value, Mapping):
        for key, item in value.items():
            yield from _flatten_parameters(f"{name}.{key}" if name else key, item)
    elif isinstance(value, list | tuple):
        for number, item in enumerate(value, 1):
            yield from _flatten_parameters(f"{name}.member.{number}", item)
    elif value is not None:
        yield name, str(value).lower() if isinstance(value, bool) else str(value)


def _parse_error(response: ApiResponse) -> ApiError:
    status = HTTPStatus(response.status)
    code, message = status.phrase.replace(" ", ""), f"{status.phrase}."
    details: dict[str, str] = {}
    with suppress(ET.ParseError, msgspec.DecodeError, KeyError):
        if response.body.startswith(b"{"):
            details = {name.title(): str(text) for name, text in response.json["error"].items()}
        else:
            details = {each.tag: each.text for each in response.xml.iter() if each.text}
    denial = response.headers.get("x-rucket-denial")
    return ApiError(
        response.status,
        details.get("Code", code),
        details.get("Message", message),
        msgspec.json.decode(denial)["message"] if denial else "",
        response.headers.get("x-amz-request-id", ""),
        details,
    )
