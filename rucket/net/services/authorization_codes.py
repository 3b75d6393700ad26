"""The console's requests to an OpenID Connect issuer.

Source: OpenID Connect Core 1.0, section 3.1.3, and RFC 6749, section 2.3.1.
"""

from __future__ import annotations

import asyncio
from concurrent.futures import ThreadPoolExecutor
from typing import TYPE_CHECKING, Any, Final

from rucket.model.encoding.oauth import client_credentials
from rucket.model.errors import ConfigurationError
from rucket.net.services.issuer_client import json_object
from rucket.ports.issuers import IssuerError

if TYPE_CHECKING:
    from collections.abc import Callable, Mapping

    from rucket.net.services.issuer_client import IssuerClient
    from rucket.ports.clock import Clock


_THREAD_COUNT: Final = 4
_WAITING_MAX: Final = 32
_DISCOVERY_LIFETIME_S: Final = 300.0


class AuthorizationCodeClient:
    """Implements the console's `IdentityProvider` using dedicated threads.

    Args:
        read_secret: returns the client secret, or an empty string for a public client.
        auth_method: the value of `console.oidc.client_auth_method`.
    """

    def __init__(
        self,
        issuer: IssuerClient,
        clock: Clock,
        client_id: str,
        read_secret: Callable[[], str],
        auth_method: str = "auto",
    ) -> None:
        self._auth_method = auth_method
        self._issuer = issuer
        self._clock = clock
        self._client_id = client_id
        self._read_secret = read_secret
        self._threads = ThreadPoolExecutor(_THREAD_COUNT, "issuer")
        self._waiting_count = 0
        self._discovery: tuple[float, dict[str, Any]] | None = None

    async def authorization_endpoint(self) -> str:
        """Returns the URL of the issuer's sign-in page."""
        return self._issuer.endpoint(await self._run(self._discover), "authorization_endpoint")

    async def redeem(self, form: Mapping[str, str]) -> str:
        """Exchanges an authorization code for an ID token."""
        return await self._run(lambda: self._redeem(form))

    async def _run[T](self, work: Callable[[], T]) -> T:
        if self._waiting_count >= _WAITING_MAX:
            raise IssuerError(
                f"too many sign-ins ({_WAITING_MAX}) are already waiting for the identity "
                f"provider at {self._issuer.url}"
            )
        self._waiting_count += 1
        try:
            return await asyncio.wrap_future(self._threads.submit(work))
        finally:
            self._waiting_count -= 1

    def _discover(self) -> dict[str, Any]:
        now_s, cached = self._clock.monotonic_s(), self._discovery
        if cached is None or now_s - cached[0] > _DISCOVERY_LIFETIME_S:
            cached = self._discovery = now_s, self._issuer.discover()
        return cached[1]

    def _redeem(self, parameters: Mapping[str, str]) -> str:
        discovery = self._discover()
        url = self._issuer.endpoint(discovery, "token_endpoint")
        try:
            secret = self._read_secret()
        except ConfigurationError as error:
            raise IssuerError(str(error)) from error
        fields, authorization = client_credentials(
            self._client_id, secret, uses_basic=self._uses_basic(discovery)
        )
        form = {**parameters, **fields}
        response = json_object(self._issuer.post(url, form, authorization)[1], url)
        id_token = response.get("id_token")
        if not isinstance(id_token, str):
            reason = response.get("error_description") or response.get("error")
            raise IssuerError(f"{url} returned no ID token: {reason!r:.300}")
        return id_token

    def _uses_basic(self, discovery: Mapping[str, Any]) -> bool:
        if self._auth_method != "auto":
            return self._auth_method == "client_secret_basic"
        methods = discovery.get("token_endpoint_auth_methods_supported")
        return not isinstance(methods, list) or "client_secret_basic" in methods
