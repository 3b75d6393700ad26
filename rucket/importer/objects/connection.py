"""Signs the import's requests to either store, classifies their errors, and retries them."""

from __future__ import annotations

import hashlib
import re
from contextlib import closing
from dataclasses import dataclass, field, replace
from functools import partial
from http import HTTPStatus
from typing import TYPE_CHECKING, Final, NamedTuple

from rucket.model.errors import OperatingError, S3Error
from rucket.ports.http_peer import PeerLostError, PeerRequest, PeerResponse
from rucket.ports.http_streams import SilentPeerError, UntrustedPeerError
from rucket.wire.http.percent_encoding import uri_encode
from rucket.wire.s3_client.failures import FailureKind, classify
from rucket.wire.sigv4.canonical_request import SignedRequest
from rucket.wire.sigv4.payload_hash import PayloadKind
from rucket.wire.sigv4.signer import sign_headers
from rucket.wire.xml.reader import parse_document

if TYPE_CHECKING:
    from collections.abc import AsyncIterator, Awaitable, Callable, Mapping

    from rucket.importer.objects.renewal import Renewal
    from rucket.ports.clock import Clock
    from rucket.ports.http_streams import HttpStreams, StreamedResponse
    from rucket.ports.tasks import Tasks
    from rucket.wire.sigv4.signer import SigningCredentials
    from rucket.wire.xml.reader import Element


OUTAGE_S_MAX: Final = 60
LISTING_TIMEOUT_S: Final = 1800
ATTEMPTS_MAX: Final = 8
_BRIEF_ATTEMPTS_MAX: Final = 4
_FIRST_PAUSE_S: Final = 0.05
_PAUSE_S_MAX: Final = 3.0
_DOCUMENT_BYTES_MAX: Final = 32 * 1024 * 1024
_EMPTY_SHA256: Final = hashlib.sha256().hexdigest()
_ROOT: Final = re.compile(rb"<(?:\w+:)?([A-Za-z]\w*)")
_SLOW_LISTING_ADVICE: Final = "If the source lists this bucket slowly, raise --listing-timeout"
_LISTING_PARAMETERS: Final = frozenset({"versions", "list-type", "max-keys"})


class RejectedError(OperatingError):
    """A server rejected a request, and would reject it again."""

    def __init__(self, message: str, status: int, code: str, headers: Mapping[str, str]) -> None:
        super().__init__(message)
        self.status = status
        self.code = code
        self.headers = headers

    @property
    def is_unsupported(self) -> bool:
        """Whether the server lacks the operation."""
        return self.status == HTTPStatus.NOT_IMPLEMENTED or self.code == "NotImplemented"


class TransientError(OperatingError):
    """A request failed, but may succeed when it is repeated.

    Attributes:
        url: The server that failed, or an empty string if it is unknown.
        status: The status of the error response, or 0 if there was no such response.
    """

    def __init__(self, message: str, url: str = "", status: int = 0, code: str = "") -> None:
        super().__init__(message)
        self.url = url
        self.status = status
        self.code = code


class OutageError(TransientError):
    """A server is unreachable or overloaded."""


class CredentialsError(OperatingError):
    """A server rejects the credentials for all requests."""


class Stream(NamedTuple):
    """A request body that can be sent only once."""

    size_bytes: int
    chunks: AsyncIterator[bytes]


@dataclass
class S3Connection:
    """A client for one S3 server, which adopts the region that the server expects.

    Attributes:
        url: Identifies the server in messages and in the import's state.
        outage_s_max: How long to wait for a server that has responded before.
        credentials_hint, tls_hint: The advice for rejected credentials and for a TLS error.
        product: The most recent ``Server`` header, or None before the first response.
        listing_timeout_s: How long a listing may send nothing, or None for the usual timeout.
        pays_requests: Whether the requester accepts the charges of Requester Pays buckets.
        renewal: Supplies the credentials if they can expire.
    """

    streams: HttpStreams
    credentials: SigningCredentials = field(repr=False)
    tasks: Tasks
    clock: Clock
    url: str
    outage_s_max: float = OUTAGE_S_MAX
    credentials_hint: str = ""
    tls_hint: str = ""
    product: str | None = None
    listing_timeout_s: float | None = None
    pays_requests: bool = False
    renewal: Renewal | None = None

    async def retry[T](self, attempt: Callable[[], Awaitable[T]], *, is_brief: bool = False) -> T:
        """Repeats `attempt` after transient errors, and finally raises the last error.

        Args:
            is_brief: Whether to give up soon if this server fails, because the caller will find
                out whether only one object is affected.
        """
        pause_s, failure_count, deadline_s = _FIRST_PAUSE_S, 0, None
        while True:
            try:
                return await attempt()
            except TransientError as error:
                if is_brief and error.url == self.url:
                    if (failure_count := failure_count + 1) >= _BRIEF_ATTEMPTS_MAX:
                        raise
                elif isinstance(error, OutageError) and self.product is not None:
                    now_s = self.clock.monotonic_s()
                    deadline_s = now_s + self.outage_s_max if deadline_s is None else deadline_s
                    if now_s > deadline_s:
                        raise
                elif (failure_count := failure_count + 1) == ATTEMPTS_MAX:
                    raise
            await self.tasks.sleep(pause_s)
            pause_s = min(2 * pause_s, _PAUSE_S_MAX)

    async def open(
        self,
        method: str,
        path: str,
        query: Mapping[str, str],
        headers: Mapping[str, str] | None = None,
        body: bytes | Stream = b"",
    ) -> StreamedResponse:
        """Sends a request, and returns a successful response. `path` is not yet encoded.

        The request is repeated only with new credentials, after the old credentials have expired.
        """
        if self.renewal is None:
            return await self._send(method, path, query, headers, body, self.credentials)
        key = await self.renewal.current()
        try:
            return await self._send(method, path, query, headers, body, key)
        except (CredentialsError, RejectedError) as error:
            # A response to HEAD has no error code.
            is_certain = isinstance(error, CredentialsError)
            is_possible = is_certain or (
                isinstance(error, RejectedError)
                and (method, error.status) == ("HEAD", HTTPStatus.BAD_REQUEST)
            )
            can_repeat = is_possible and isinstance(body, bytes)
            if not (can_repeat and await self.renewal.replace(key, is_certain=is_certain)):
                raise
        return await self._send(method, path, query, headers, body, await self.renewal.current())

    async def _send(
        self,
        method: str,
        path: str,
        query: Mapping[str, str],
        headers: Mapping[str, str] | None,
        body: bytes | Stream,
        credentials: SigningCredentials,
    ) -> StreamedResponse:
        target = "/" + uri_encode(path.encode(), keep_slash=True)
        parameters = "&".join(
            f"{name}={uri_encode(value.encode())}" for name, value in query.items()
        )
        sent = {"host": self.streams.host, "user-agent": "rucket", **(headers or {})}
        encoding = sent.pop("accept-encoding", "identity")  # Proxies change it, so it is unsigned.
        if self.pays_requests:
            sent["x-amz-request-payer"] = "requester"
        if credentials.region != self.credentials.region:
            credentials = replace(credentials, region=self.credentials.region)
        is_listing = "/" not in path and not _LISTING_PARAMETERS.isdisjoint(query)
        timeout_s = self.listing_timeout_s if is_listing else None
        sent |= sign_headers(
            SignedRequest(method, target.encode(), parameters.encode(), sent),
            credentials,
            self.clock.wall_ms(),
            PayloadKind.UNSIGNED.value if body else _EMPTY_SHA256,
        )
        sent["accept-encoding"] = encoding
        size_bytes = len(body) if isinstance(body, bytes) else body.size_bytes
        try:
            response = await self.streams.send(
                PeerRequest(
                    method, f"{target}?{parameters}" if query else target, sent, size_bytes
                ),
                body if isinstance(body, bytes) else body.chunks,
                timeout_s,
            )
        except PeerLostError as error:
            advice = "Check the address and the server"
            if timeout_s and isinstance(error, SilentPeerError):
                advice = _SLOW_LISTING_ADVICE
            raise OutageError(
                f"no response from {self.url}: {error}. {advice}", self.url
            ) from error
        except UntrustedPeerError as error:
            raise OperatingError(
                f"the TLS handshake with {self.url} failed: {error}. {self.tls_hint}"
            ) from error
        self.product = response.headers.get("server", "")
        if response.status < HTTPStatus.MULTIPLE_CHOICES:
            return response
        collected = await self.collect(response)
        raise self._error(collected, path, credentials.region, is_listing=bool(timeout_s))

    async def read(self, response: StreamedResponse) -> bytes:
        """Returns the next chunk of a response, or empty bytes at the end."""
        try:
            return await response.read()
        except PeerLostError as error:
            text = f"the response from {self.url} is incomplete: {error}"
            raise TransientError(text, self.url) from error

    async def collect(self, response: StreamedResponse) -> PeerResponse:
        """Reads and closes a response that contains a document."""
        body = bytearray()
        with closing(response):
            while chunk := await self.read(response):
                body += chunk
                if len(body) > _DOCUMENT_BYTES_MAX:
                    text = f"{self.url} sent a document of more than 32 MiB"
                    raise TransientError(text, self.url)
        return PeerResponse(response.status, response.headers, bytes(body))

    async def call(
        self,
        method: str,
        path: str,
        query: Mapping[str, str],
        headers: Mapping[str, str] | None = None,
        body: bytes = b"",
        *,
        is_brief: bool = False,
    ) -> PeerResponse:
        """Sends a request with retries, and returns the whole response."""

        async def attempt() -> PeerResponse:
            return await self.collect(await self.open(method, path, query, headers, body))

        return await self.retry(attempt, is_brief=is_brief)

    async def document(
        self,
        path: str,
        query: Mapping[str, str],
        headers: Mapping[str, str] | None = None,
        *,
        is_brief: bool = False,
    ) -> Element:
        """Gets an XML document with retries. The caller must check the name of its root."""
        parse = partial(parse_document, size_bytes_max=_DOCUMENT_BYTES_MAX)
        return await self.parsed(path, query, headers, parse, is_brief=is_brief)

    async def parsed[T](
        self,
        path: str,
        query: Mapping[str, str],
        headers: Mapping[str, str] | None,
        parse: Callable[[bytes, str], T],
        *,
        is_brief: bool = False,
    ) -> T:
        """Like `document`. `parse` receives the body and its root's name, and may raise S3Error."""

        async def attempt() -> T:
            response = await self.open("GET", path, query, headers)
            if "etag" in response.headers and "accept-ranges" in response.headers and "/" in path:
                response.close()
                message = f"{self.url} ignored the query and returned the object"
                raise RejectedError(message, HTTPStatus.NOT_IMPLEMENTED, "", {})
            body = (await self.collect(response)).body
            root = _ROOT.search(body)
            problem = f"{self.url} sent no valid S3 document for /{path}: {body[:200]!r}"
            if root is None or root[1] == b"Error":
                raise TransientError(problem, self.url)
            if root[1].lower() == b"html":
                raise OperatingError(
                    f"{self.url} returned a web page. Use the address of the S3 API, and not the "
                    "address of a console"
                )
            try:
                return parse(body, root[1].decode())
            except S3Error as error:
                raise TransientError(problem, self.url) from error

        return await self.retry(attempt, is_brief=is_brief)

    def _error(
        self, response: PeerResponse, path: str, signed_region: str, *, is_listing: bool
    ) -> OperatingError:
        status, (kind, code, message, region) = response.status, classify(response)
        text = f"{self.url} responded with {code or f'status {status}'}"
        if message:
            text += f": {message.rstrip('.')}"
        if region not in {"", signed_region}:
            if status < HTTPStatus.BAD_REQUEST or code == "IllegalLocationConstraintException":
                text += f". Use the endpoint of the region {region}"
            elif kind is FailureKind.REGION:
                self.credentials = replace(self.credentials, region=region)
                return TransientError(text, self.url, status, code)
        # A proxy that rewrites unusual keys breaks only the signatures for those keys.
        if kind is FailureKind.CREDENTIALS or (kind is FailureKind.SIGNATURE and "/" not in path):
            return CredentialsError(f"{text}. {self.credentials_hint}")
        if is_listing and status == HTTPStatus.GATEWAY_TIMEOUT:
            text += (
                ". A proxy may have ended a slow listing. Raise the proxy's read timeout to "
                "--listing-timeout, or connect to the source directly"
            )
        if is_listing and code == "AccessDenied" and not self.pays_requests:
            text += " (a Requester Pays bucket needs --requester-pays)"
        if kind is FailureKind.OUTAGE:
            return OutageError(text, self.url, status, code)
        if kind is FailureKind.TRANSIENT:
            return TransientError(text, self.url, status, code)
        return RejectedError(text, status, code, response.headers)


def fields_of(element: Element) -> dict[str, str]:
    """Returns the text of an element's children by name."""
    return {child.name: child.text for child in element.children}


def nested_fields(element: Element, parent: str, name: str) -> list[dict[str, str]]:
    """Returns the fields of each element at the path `parent`/`name`."""
    parents = (each for each in element.children if each.name == parent)
    return [fields_of(child) for each in parents for child in each.children if child.name == name]
