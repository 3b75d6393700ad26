"""Forwards requests to the store without changing anything that a signature covers."""

from __future__ import annotations

import asyncio
from dataclasses import dataclass, field
from typing import TYPE_CHECKING

import aiohttp
from multidict import CIMultiDict
from yarl import URL

from rucket_platform.clients.outbound_proxy import proxy_for
from rucket_platform.errors import ServerUnreachable, TargetError
from rucket_platform.proxy.bodies import Disconnect
from rucket_platform.proxy.operations import bucket_in_host
from rucket_platform.proxy.signatures import SigningKeys, access_key_of, with_host

if TYPE_CHECKING:
    from collections.abc import Mapping
    from ssl import SSLContext

    from rucket_platform.proxy.credentials import RefreshingCredentials
    from rucket_platform.proxy.signatures import OutgoingRequest

HEADER_BYTES_MAX = 32 * 1024
HEADER_COUNT_MAX = 1024
_CONNECT_TIMEOUT_S = 10.0
_CONTINUE_TIMEOUT_S = 1.0
# Requests are never retried, so an idle connection must be closed before the store closes it.
_IDLE_TIMEOUT_S = 2.0
_LOCAL_DOMAINS = ("localhost", "s3.localhost")


@dataclass(frozen=True, slots=True)
class UpstreamSettings:
    """Describes the store behind the proxy.

    Attributes:
        authority: The store's CA certificate in PEM format, or None for the public CAs.
        domains: Further domains whose subdomains are bucket names.
        secret_key: If set, requests get the store's host name and are re-signed with this key.
        credentials: Like `secret_key`, for credentials that change.
    """

    endpoint: str
    authority: str | None = None
    domains: tuple[str, ...] = ()
    secret_key: str | None = field(default=None, repr=False)
    credentials: RefreshingCredentials | None = None


class Upstream:
    """A pool of connections to the store. The proxy forwards requests to no other server."""

    def __init__(self, settings: UpstreamSettings) -> None:
        if not hasattr(aiohttp.ClientRequest, "_continue"):
            raise TargetError(
                f"the fault proxy does not work with aiohttp {aiohttp.__version__}. Upgrade "
                "Rucket, or install 'aiohttp>=3.14,<3.15'"
            )
        self._url = _parse_endpoint(settings.endpoint)
        self._secret_key = settings.secret_key
        self._credentials = settings.credentials
        self._rewrites_host = settings.secret_key is not None or settings.credentials is not None
        self._outbound_proxy = proxy_for(settings.endpoint)
        self._domains = [*_LOCAL_DOMAINS, *map(str.lower, settings.domains)]
        if not bucket_in_host(str(self._url.raw_host), self._domains):
            self._domains.append(str(self._url.raw_host))
        self._session = aiohttp.ClientSession(
            connector=aiohttp.TCPConnector(
                limit=0,
                keepalive_timeout=_IDLE_TIMEOUT_S,
                ssl=_tls_context(settings.authority) if self._url.scheme == "https" else True,
            ),
            # The client's own timeout ends a slow request, as it would without the proxy.
            timeout=aiohttp.ClientTimeout(total=None, connect=_CONNECT_TIMEOUT_S),
            cookie_jar=aiohttp.DummyCookieJar(),
            skip_auto_headers=("Content-Type",),
            auto_decompress=False,
            max_field_size=HEADER_BYTES_MAX,
            max_headers=HEADER_COUNT_MAX,
        )

    async def close(self) -> None:
        """Close all connections."""
        await self._session.close()

    def host_bucket(self, client_host: str) -> str:
        """Return the bucket that the store will find in the Host header, or an empty string."""
        return bucket_in_host(self._forwarded_host(client_host), self._domains)

    async def send(self, request: OutgoingRequest) -> aiohttp.ClientResponse:
        """Send a request exactly once, and return when the response headers have arrived.

        Raises:
            ServerUnreachable: No connection could be established.
            Disconnect: The connection failed, so the outcome of the request is unknown.
        """
        if self._rewrites_host:
            host = self._forwarded_host(request.headers.get("Host", ""))
            request = with_host(request, host, await self._signing_keys(request))

        async def send_verbatim(
            prepared: aiohttp.ClientRequest, send: aiohttp.ClientHandlerType
        ) -> aiohttp.ClientResponse:
            # aiohttp adds default headers, and drops repeated headers whose names differ in case.
            request.headers.setdefault("Host", prepared.headers["Host"])
            prepared.headers = request.headers
            prepared.chunked = "Transfer-Encoding" in request.headers or None
            timer = asyncio.get_running_loop().call_later(
                _CONTINUE_TIMEOUT_S, _stop_waiting_for_continue, prepared
            )
            try:
                return await send(prepared)
            except (aiohttp.ClientConnectorError, aiohttp.ConnectionTimeoutError) as error:
                # The message of a timeout contains the URL, which may be presigned.
                reason = "timed out" if isinstance(error, TimeoutError) else error
                raise ServerUnreachable(f"The proxy cannot reach {self._url}: {reason}") from None
            except aiohttp.ClientHttpProxyError as error:
                raise ServerUnreachable(
                    f"The proxy cannot reach {self._url}: HTTPS_PROXY refused the connection with "
                    f"status {error.status}"
                ) from None
            except aiohttp.ClientError:
                raise Disconnect from None  # aiohttp would retry after its own exception.
            finally:
                timer.cancel()

        return await self._session.request(
            request.method,
            # With the query inside the path, the target is sent byte for byte.
            self._url.with_path(request.target, encoded=True),
            data=request.body,
            expect100=request.body is not None and expects_continue(request.headers),
            allow_redirects=False,
            proxy=self._outbound_proxy,
            middlewares=(send_verbatim,),
        )

    async def _signing_keys(self, request: OutgoingRequest) -> SigningKeys | None:
        if self._credentials is not None and (access_key_id := access_key_of(request)):
            return await self._credentials.find(access_key_id)
        return None if self._secret_key is None else SigningKeys(self._secret_key)

    def _forwarded_host(self, client_host: str) -> str:
        if not self._rewrites_host:
            return client_host
        bucket = bucket_in_host(client_host, self._domains)
        return ".".join(filter(None, (bucket, self._url.host_port_subcomponent)))


def expects_continue(headers: Mapping[str, str]) -> bool:
    """Return whether the client waits for 100 Continue before it sends the body."""
    return headers.get("Expect", "").lower() == "100-continue"


def without_headers(headers: Mapping[str, str], *names: str) -> CIMultiDict[str]:
    """Copy the headers, including repeated headers, except for the given names."""
    copy = CIMultiDict(headers)
    for name in names:
        copy.popall(name, None)
    return copy


def _tls_context(authority: str | None) -> SSLContext:
    # This module imports httpx, which would slow down the start of the pytest fixtures.
    from rucket_platform.clients.ca_certificates import ssl_context_for  # noqa: PLC0415

    return ssl_context_for(authority)


def _stop_waiting_for_continue(request: aiohttp.ClientRequest) -> None:
    """Send the body to a store that ignores Expect. aiohttp would wait forever."""
    waiter = request._continue  # noqa: SLF001 -- aiohttp has no public timeout for this wait
    if waiter is not None and not waiter.done():
        waiter.set_result(True)


def _parse_endpoint(endpoint: str) -> URL:
    try:
        url = URL(endpoint)
    except ValueError:
        url = URL()
    if url.scheme not in {"http", "https"} or not url.host or url.user or url.path_qs != "/":
        raise TargetError(
            "the endpoint must be a URL without a path or credentials, such as "
            "http://127.0.0.1:9000"
        )
    return url.origin()
