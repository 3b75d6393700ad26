"""The admin API client, which sends signed JSON requests over HTTP."""

from __future__ import annotations

import hashlib
import html
import ipaddress
import json
import re
import ssl
from http import HTTPStatus
from http.client import HTTPConnection, HTTPException, HTTPSConnection
from typing import TYPE_CHECKING, Any, Final, override
from urllib.error import HTTPError, URLError
from urllib.parse import SplitResult, quote, urlencode
from urllib.request import (
    HTTPHandler,
    HTTPRedirectHandler,
    HTTPSHandler,
    ProxyHandler,
    Request,
    build_opener,
    getproxies,
)

from rucket.model.errors import ConfigurationError, OperatingError
from rucket.net.clients.client_tls import create_client_context
from rucket.net.clients.outbound_proxy import USER_AGENT, parse_proxy_variables, select_proxy
from rucket.wire.sigv4.canonical_request import SignedRequest
from rucket.wire.sigv4.signer import SigningCredentials, sign_headers

if TYPE_CHECKING:
    from http.client import HTTPResponse

    from rucket.ports.clock import Clock

FULL_SCAN_TIMEOUT_S: Final = 6 * 60 * 60.0
"""The timeout for requests that examine every blob of a cluster."""

TIMEOUT_S: Final = 60.0
"""The default response timeout. It is longer than the server's timeouts for its peers, so that the
server can report the actual error.
"""

CONNECT_TIMEOUT_S: Final = 10.0
"""The connect timeout per address, which is needed because a host that is down sends no reply."""

CLUSTER_PREFIX: Final = "/_cluster"
_PREFIX: Final = "/_admin/v1"
_S3_ERROR: Final = re.compile(r"<Error><Code>(\w+)</Code><Message>([^<]*)</Message>")


class AdminClient:
    """A client for the admin API of a single server.

    Args:
        clock: provides the timestamp for request signatures.
        tls_context: the TLS context that verifies the server. If None, the certificate must be
            signed by a CA in SSL_CERT_FILE or SSL_CERT_DIR, or by a public CA if neither variable
            is set.
        target_hint: a hint to append to an error if the cause may be a wrong endpoint or key.
    """

    def __init__(
        self,
        endpoint: SplitResult,
        credentials: SigningCredentials,
        clock: Clock,
        tls_context: ssl.SSLContext | None,
        target_hint: str = "",
    ) -> None:
        self._endpoint = endpoint
        self._credentials = credentials
        self._clock = clock
        self._tls_context = tls_context
        self._target_hint = target_hint

    def request(
        self,
        method: str,
        *path: str,
        body: dict[str, Any] | None = None,
        prefix: str = _PREFIX,
        query: dict[str, str] | None = None,
        timeout_s: float | None = None,
    ) -> Any:
        """Sends a request.

        Args:
            path: the unencoded path segments after the prefix.
            body: the request body, which is sent as JSON.
            prefix: the common path prefix of this part of the API.
            timeout_s: how long to wait for the response. The default is `TIMEOUT_S`.

        Returns:
            The decoded JSON response, or None if the response is not JSON.

        Raises:
            ConfigurationError: a path segment or query value is not valid UTF-8.
            OperatingError: the server did not respond or rejected the request.
        """
        try:
            raw_path = "/".join((prefix, *(quote(segment, safe="") for segment in path))).encode()
            raw_query = urlencode(query or {}).encode()
        except UnicodeEncodeError as error:  # undecodable bytes on the command line
            raise ConfigurationError(f"{error.object!r} is not valid UTF-8") from error
        content = b"" if body is None else json.dumps(body).encode()
        headers = {"content-type": "application/json"} if content else {}
        request = SignedRequest(method, raw_path, raw_query, headers)
        try:
            return _json(self._open(request, content, self._credentials, timeout_s)[1])
        except HTTPError as http_error:
            raise _to_operating_error(http_error, self._target_hint) from None

    @property
    def credentials(self) -> SigningCredentials:
        """The access key that `request` uses for signing."""
        return self._credentials

    @property
    def url(self) -> str:
        """The server's URL."""
        return self._endpoint.geturl()

    @property
    def tls_context(self) -> ssl.SSLContext | None:
        """The TLS context that verifies the server, or None for the default CAs."""
        return self._tls_context

    def send(
        self, request: SignedRequest, content: bytes, credentials: SigningCredentials
    ) -> tuple[int, bytes]:
        """Signs and sends a request to any API.

        Returns the status and the body, even for an error response.

        Raises:
            OperatingError: the server did not respond.
        """
        try:
            return self._open(request, content, credentials, None)
        except HTTPError as http_error:
            with http_error:
                return http_error.code, http_error.read()

    def _open(
        self,
        unsigned: SignedRequest,
        content: bytes,
        credentials: SigningCredentials,
        timeout_s: float | None,
    ) -> tuple[int, bytes]:
        """Sends a request. Raises HTTPError for an error response."""
        method, raw_path, raw_query = unsigned.method, unsigned.raw_path, unsigned.raw_query
        host = self._endpoint.netloc.rpartition("@")[2]
        headers = {"host": host, **unsigned.headers}
        headers |= sign_headers(
            SignedRequest(method, raw_path, raw_query, headers),
            credentials,
            self._clock.wall_ms(),
            hashlib.sha256(content).hexdigest(),
        )
        url = f"{self._endpoint.scheme}://{host}/"
        target = (raw_path + b"?" + raw_query if raw_query else raw_path).decode()
        request = Request(  # noqa: S310 -- the endpoint is an HTTP or HTTPS URL
            url + target.removeprefix("/"), content or None, headers, method=method
        )
        proxies = ProxyHandler(None if _uses_proxy(self._endpoint) else {})
        opener = build_opener(proxies, _HttpHandler, _HttpsHandler(self._tls_context), _NoRedirects)
        opener.addheaders = [("User-Agent", USER_AGENT)]
        timeout_s = timeout_s or TIMEOUT_S
        try:
            with opener.open(request, timeout=timeout_s) as response:
                return response.status, response.read()
        except HTTPError:
            raise
        except TimeoutError as error:
            raise OperatingError(
                f"{url} accepted the request but did not respond within {timeout_s:g} s. The "
                "request may have been executed: check the server's log"
            ) from error
        except (OSError, HTTPException) as error:
            reason = error.reason if isinstance(error, URLError) else error
            if isinstance(reason, ssl.SSLCertVerificationError):
                raise OperatingError(
                    f"the certificate at {url} isn't trusted: {reason}. Check that the "
                    "certificate covers the host name, and set SSL_CERT_FILE to your CA "
                    "certificate. On the server's machine, you can use --config without "
                    "--endpoint instead"
                ) from error
            raise OperatingError(
                f"no response from {url}: {reason}. Check that a server is running there "
                "(`rucket serve`), or choose another server with -e"
                + (f". {self._target_hint}" if self._target_hint else "")
            ) from error


class _Connection(HTTPConnection):
    """An HTTP connection with a shorter timeout for connecting than for the response."""

    @override
    def connect(self) -> None:
        response_timeout_s, self.timeout = self.timeout, CONNECT_TIMEOUT_S
        super().connect()
        self.sock.settimeout(response_timeout_s)


class _TlsConnection(_Connection, HTTPSConnection):
    pass


class _HttpHandler(HTTPHandler):
    @override
    def http_open(self, req: Request) -> HTTPResponse:
        return self.do_open(_Connection, req)


class _HttpsHandler(HTTPSHandler):
    def __init__(self, tls_context: ssl.SSLContext | None) -> None:
        super().__init__()
        self._tls_context = tls_context

    @override
    def https_open(self, req: Request) -> HTTPResponse:
        return self.do_open(
            _TlsConnection, req, context=self._tls_context or create_client_context()
        )


class _NoRedirects(HTTPRedirectHandler):
    """Rejects redirects, so that a signed request is never sent to a different server."""

    @override
    def redirect_request(self, *_: object) -> None:
        return None


def _json(data: bytes) -> Any:
    """Decodes a JSON response. Returns None if the response is not JSON."""
    try:
        return json.loads(data)
    except ValueError:
        return None


def _to_operating_error(http_error: HTTPError, target_hint: str) -> OperatingError:
    with http_error:
        body = http_error.read()
    if (s3_error := _S3_ERROR.search(body.decode(errors="replace"))) is not None:
        return OperatingError(f"refused: {html.unescape(s3_error[2])} ({s3_error[1]})")
    content = _json(body)
    match content:
        case {"error": {"code": str(code), "message": str(message)}}:
            pass
        case _:
            code, message = f"HTTP {http_error.code}", http_error.reason
    hint = ""
    if http_error.code == HTTPStatus.FORBIDDEN:
        hint = (
            ". This command requires the root user's key, or a key whose policy allows this "
            "admin action: set RUCKET_ACCESS_KEY and RUCKET_SECRET_KEY"
        )
    # Plain HTTP sent to a TLS port is answered with 400.
    if target_hint and http_error.code in {HTTPStatus.BAD_REQUEST, HTTPStatus.FORBIDDEN}:
        hint += f". {target_hint}"
    return OperatingError(f"refused: {message} ({code}){hint}")


def _uses_proxy(endpoint: SplitResult) -> bool:
    proxies, host = parse_proxy_variables(getproxies()), endpoint.hostname or ""
    return select_proxy(proxies, endpoint.scheme, host, endpoint.port or 0) is not None


def is_loopback(endpoint: SplitResult) -> bool:
    """Whether `endpoint` is a loopback address of this machine."""
    host = endpoint.hostname or ""
    try:
        return host == "localhost" or ipaddress.ip_address(host).is_loopback
    except ValueError:
        return False
