"""Sends requests to an OpenID Connect issuer through `HttpClient`.

Source: OpenID Connect Discovery 1.0, section 4.
"""

from __future__ import annotations

import asyncio
import ipaddress
import json
import time
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing
from http import HTTPStatus
from typing import TYPE_CHECKING, Any, Final
from urllib.parse import urlencode, urlsplit

from rucket.model.errors import ConfigurationError
from rucket.net.clients.http_client import REQUEST_ERRORS, HttpClient
from rucket.net.clients.socket_deadline import shutdown_at_deadline
from rucket.ports.issuers import IssuerError

if TYPE_CHECKING:
    import ssl
    from collections.abc import Callable, Mapping

    from rucket.net.clients.outbound_proxy import Proxies

RESPONSE_SIZE_BYTES_MAX: Final = 256 * 1024

_ACCEPT: Final = "application/json, application/jwk-set+json"
"""The Accept header. Kubernetes rejects requests for its key set if the client accepts only
``application/json``.
"""


def is_secure_url(url: str) -> bool:
    """Returns whether a URL uses HTTPS, or uses plain HTTP with a loopback address."""
    try:
        parts = urlsplit(url)
        host = parts.hostname or ""
        if not host or parts.port == 0 or not url.isascii():
            return False
        if parts.scheme == "http":
            return host == "localhost" or ipaddress.ip_address(host).is_loopback
    except ValueError:
        return False
    return parts.scheme == "https"


class IssuerClient:
    """A blocking client for the endpoints of one issuer.

    Args:
        tls: The TLS context that verifies the issuer. If None, the system's CAs are used.
        timeout_s: The limit for a whole request, however slowly the response arrives.
        proxies: See `HttpClient`.
    """

    def __init__(
        self, url: str, tls: ssl.SSLContext | None, timeout_s: float, proxies: Proxies | None = None
    ) -> None:
        self._proxies = proxies
        self.url = url
        self._tls = tls
        self._timeout_s = timeout_s

    def discover(self, bearer: str = "") -> dict[str, Any]:
        """Returns the issuer's discovery document.

        Raises:
            IssuerError: The document is unavailable or describes another issuer.
        """
        url = f"{self.url.rstrip('/')}/.well-known/openid-configuration"
        document = json_object(self.get(url, bearer), url)
        if document.get("issuer") != self.url:
            raise IssuerError(
                f"{url} reports the issuer {document.get('issuer')!r:.200}, but the expected "
                f"issuer is {self.url!r}. The two must match exactly"
            )
        return document

    def endpoint(self, discovery: Mapping[str, Any], name: str) -> str:
        """Returns a URL from the discovery document.

        Raises:
            IssuerError: The URL is missing or is less secure than the issuer's own URL.
        """
        url = discovery.get(name)
        if not isinstance(url, str):
            raise IssuerError(f"the discovery document of {self.url} is missing the field {name}")
        if not is_secure_url(url) or not url.startswith(("https:", self.url[:5])):
            raise IssuerError(
                f"the field {name} in the discovery document of {self.url} is not an https URL"
            )
        return url

    def get(self, url: str, bearer: str = "") -> bytes:
        """Fetches a URL and returns the response body.

        Raises:
            IssuerError: The request failed, or the status is not 200.
        """
        headers = {"authorization": f"Bearer {bearer}"} if bearer else {}
        status, body = self._request("GET", url, headers, b"")
        if status != HTTPStatus.OK:
            raise IssuerError(f"{url} responded with status {status}")
        return body

    def post(self, url: str, form: Mapping[str, str], authorization: str = "") -> tuple[int, bytes]:
        """Posts a form, and returns the status and the body of the response.

        Raises:
            IssuerError: No complete response was received.
        """
        headers = {"content-type": "application/x-www-form-urlencoded"}
        if authorization:
            headers["authorization"] = authorization
        return self._request("POST", url, headers, urlencode(form).encode())

    def _request(
        self, method: str, url: str, headers: Mapping[str, str], body: bytes
    ) -> tuple[int, bytes]:
        deadline_s = time.perf_counter() + self._timeout_s
        client = HttpClient(url, self._timeout_s, self._tls, proxies=self._proxies)
        all_headers = {"host": client.host_header, "accept": _ACCEPT, **headers}
        try:
            with (
                closing(client.connect()) as connection,
                shutdown_at_deadline(deadline_s, connection.sock),
            ):
                response = connection.send_request(
                    method, client.path, all_headers, body, RESPONSE_SIZE_BYTES_MAX
                )
        except (*REQUEST_ERRORS, ValueError) as error:
            if time.perf_counter() < deadline_s:
                raise IssuerError(f"the request to {url} failed: {error}") from error
            response = None
        if response is None or time.perf_counter() >= deadline_s:
            raise IssuerError(f"{url} did not respond within {self._timeout_s:g} s")
        if not response.is_complete:
            raise IssuerError(f"the response from {url} exceeds {RESPONSE_SIZE_BYTES_MAX} bytes")
        return response.status, response.body


def json_object(body: bytes, url: str) -> dict[str, Any]:
    """Decodes a response that must be a JSON object.

    Raises:
        IssuerError: The response is not a JSON object.
    """
    try:
        document = json.loads(body)
    except ValueError, RecursionError:
        document = None
    if not isinstance(document, dict):
        raise IssuerError(f"the response from {url} is not a JSON object")
    return document


class HttpKeySource:
    """A `KeySource` with its own thread, so that an unresponsive issuer cannot delay other work.

    Args:
        jwks_url: The URL of the key set. If empty, the discovery document provides it.
        read_bearer: Returns the token that authenticates requests, or an empty string. The token is
            sent only to servers that are named in the configuration.
    """

    def __init__(self, client: IssuerClient, jwks_url: str, read_bearer: Callable[[], str]) -> None:
        self._client = client
        self._jwks_url = jwks_url
        self._read_bearer = read_bearer
        self._thread = ThreadPoolExecutor(1, "issuer")

    async def fetch_key_set(self) -> bytes:
        """See `KeySource.fetch_key_set`."""
        return await asyncio.wrap_future(self._thread.submit(self._fetch))

    def _fetch(self) -> bytes:
        client = self._client
        try:
            bearer = self._read_bearer()
        except ConfigurationError as error:
            raise IssuerError(str(error)) from error
        if self._jwks_url:
            return client.get(self._jwks_url, bearer)
        url = client.endpoint(client.discover(bearer), "jwks_uri")
        is_same_server = urlsplit(url)[:2] == urlsplit(client.url)[:2]
        return client.get(url, bearer if is_same_server else "")
