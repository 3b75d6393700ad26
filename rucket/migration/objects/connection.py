"""Signs the import's requests to either store, classifies their errors, and retries them."""

from __future__ import annotations

import hashlib
import html
import re
from contextlib import closing
from dataclasses import dataclass, field, replace
from http import HTTPStatus
from typing import TYPE_CHECKING, Final, NamedTuple, TypeVar

from rucket.model.errors import OperatingError, S3Error
from rucket.ports.http_peer import PeerLostError, PeerRequest, PeerResponse
from rucket.ports.http_streams import UntrustedPeerError
from rucket.wire.http.percent_encoding import uri_encode
from rucket.wire.sigv4.canonical_request import SignedRequest
from rucket.wire.sigv4.payload_hash import PayloadKind
from rucket.wire.sigv4.signer import sign_headers
from rucket.wire.xml.reader import parse_document

if TYPE_CHECKING:
    from collections.abc import AsyncIterator, Awaitable, Callable, Mapping

    from rucket.ports.clock import Clock
    from rucket.ports.http_streams import HttpStreams, StreamedResponse
    from rucket.ports.tasks import Tasks
    from rucket.wire.sigv4.signer import SigningCredentials
    from rucket.wire.xml.reader import Element

T = TypeVar("T")

OUTAGE_S_MAX: Final = 60
ATTEMPTS_MAX: Final = 8
_FIRST_PAUSE_S: Final = 0.05
_PAUSE_S_MAX: Final = 3.0
_DOCUMENT_BYTES_MAX: Final = 32 * 1024 * 1024
_EMPTY_SHA256: Final = hashlib.sha256().hexdigest()
_ERROR_FIELD: Final = re.compile(r"<(Code|Message|Region)>([^<]{0,1000})</")
_ROOT: Final = re.compile(rb"<(?:\w+:)?([A-Za-z]\w*)")
_REGION: Final = re.compile(r"[\w.-]{1,64}", re.ASCII)
_OUTAGE_STATUSES: Final = frozenset({429, 502, 503, 504})
_TRANSIENT_CODES: Final = frozenset({"IncompleteBody", "OperationAborted", "RequestTimeout"})
_REGION_CODES: Final = frozenset({"AuthorizationHeaderMalformed", "InvalidRegion"})
_CREDENTIAL_CODES: Final = frozenset(
    {"ExpiredToken", "InvalidAccessKeyId", "InvalidToken", "RequestTimeTooSkewed"}
)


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
    """A request failed, but may succeed when it is repeated."""


class OutageError(TransientError):
    """A server is unreachable or overloaded."""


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

    async def retry(self, attempt: Callable[[], Awaitable[T]]) -> T:
        """Repeats `attempt` after transient errors, and finally raises the last error."""
        pause_s, failure_count, deadline_s = _FIRST_PAUSE_S, 0, None
        while True:
            try:
                return await attempt()
            except TransientError as error:
                if isinstance(error, OutageError) and self.product is not None:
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
        """Sends a request once, and returns a successful response. `path` is not yet encoded."""
        target = "/" + uri_encode(path.encode(), keep_slash=True)
        parameters = "&".join(
            f"{name}={uri_encode(value.encode())}" for name, value in query.items()
        )
        sent = {"host": self.streams.host, "user-agent": "rucket", **(headers or {})}
        encoding = sent.pop("accept-encoding", "identity")  # Proxies change it, so it is unsigned.
        credentials = self.credentials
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
            )
        except PeerLostError as error:
            raise OutageError(
                f"no response from {self.url}: {error}. Check the address and the server"
            ) from error
        except UntrustedPeerError as error:
            raise OperatingError(
                f"the TLS handshake with {self.url} failed: {error}. {self.tls_hint}"
            ) from error
        self.product = response.headers.get("server", "")
        if response.status < HTTPStatus.MULTIPLE_CHOICES:
            return response
        raise self._error(await self.collect(response), path, credentials.region)

    async def read(self, response: StreamedResponse) -> bytes:
        """Returns the next chunk of a response, or empty bytes at the end."""
        try:
            return await response.read()
        except PeerLostError as error:
            raise TransientError(f"the response from {self.url} is incomplete: {error}") from error

    async def collect(self, response: StreamedResponse) -> PeerResponse:
        """Reads and closes a response that contains a document."""
        body = bytearray()
        with closing(response):
            while chunk := await self.read(response):
                body += chunk
                if len(body) > _DOCUMENT_BYTES_MAX:
                    raise TransientError(f"{self.url} sent a document of more than 32 MiB")
        return PeerResponse(response.status, response.headers, bytes(body))

    async def call(
        self,
        method: str,
        path: str,
        query: Mapping[str, str],
        headers: Mapping[str, str] | None = None,
        body: bytes = b"",
    ) -> PeerResponse:
        """Sends a request with retries, and returns the whole response."""

        async def attempt() -> PeerResponse:
            return await self.collect(await self.open(method, path, query, headers, body))

        return await self.retry(attempt)

    async def document(
        self, path: str, query: Mapping[str, str], headers: Mapping[str, str] | None = None
    ) -> Element:
        """Gets an XML document with retries. The caller must check the name of its root."""

        async def attempt() -> Element:
            response = await self.open("GET", path, query, headers)
            if "etag" in response.headers and "accept-ranges" in response.headers and "/" in path:
                response.close()
                message = f"{self.url} ignored the query and returned the object"
                raise RejectedError(message, HTTPStatus.NOT_IMPLEMENTED, "", {})
            body = (await self.collect(response)).body
            root = _ROOT.search(body)
            problem = f"{self.url} sent no valid S3 document for /{path}: {body[:200]!r}"
            if root is None or root[1] == b"Error":
                raise TransientError(problem)
            if root[1].lower() == b"html":
                raise OperatingError(
                    f"{self.url} returned a web page. Use the address of the S3 API, and not the "
                    "address of a console"
                )
            try:
                return parse_document(body, root[1].decode(), _DOCUMENT_BYTES_MAX)
            except S3Error as error:
                raise TransientError(problem) from error

        return await self.retry(attempt)

    def _error(self, response: PeerResponse, path: str, signed_region: str) -> OperatingError:
        fields = dict(_ERROR_FIELD.findall(response.body.decode(errors="replace")))
        status, code = response.status, fields.get("Code", "")
        text = f"{self.url} responded with {code or f'status {status}'}"
        if message := html.unescape(fields.get("Message", "")).rstrip("."):
            text += f": {message}"
        region = response.headers.get("x-amz-bucket-region") or fields.get("Region", "")
        if region != signed_region and _REGION.fullmatch(region):
            if code in _REGION_CODES:
                self.credentials = replace(self.credentials, region=region)
                return TransientError(text)
            if status < HTTPStatus.BAD_REQUEST:
                text += f". Use the endpoint of the region {region}"
        # A proxy that rewrites unusual keys breaks only the signatures for those keys.
        if code in _CREDENTIAL_CODES or (code == "SignatureDoesNotMatch" and "/" not in path):
            return OperatingError(f"{text}. {self.credentials_hint}")
        if status in _OUTAGE_STATUSES:
            return OutageError(text)
        if status in {408, 500} or code in _TRANSIENT_CODES:
            return TransientError(text)
        return RejectedError(text, status, code, response.headers)


def fields_of(element: Element) -> dict[str, str]:
    """Returns the text of an element's children by name."""
    return {child.name: child.text for child in element.children}


def nested_fields(element: Element, parent: str, name: str) -> list[dict[str, str]]:
    """Returns the fields of each element at the path `parent`/`name`."""
    parents = (each for each in element.children if each.name == parent)
    return [fields_of(child) for each in parents for child in each.children if child.name == name]
