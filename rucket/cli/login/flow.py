"""Gets an ID token from an issuer, and exchanges it for temporary credentials.

Source: RFC 8628 (device authorization grant), RFC 6749, section 6 (refresh) and RFC 7009
(revocation).
"""

from __future__ import annotations

import json
import re
import secrets
from datetime import datetime
from functools import cached_property
from html import unescape
from http import HTTPStatus
from pathlib import Path
from typing import TYPE_CHECKING, Any, Final, NamedTuple
from urllib.request import getproxies

from rucket.cli.login.cache import TemporaryCredentials
from rucket.config.tables.endpoints import read_secret_file
from rucket.model.encoding.base64url import from_base64url
from rucket.model.encoding.oauth import challenge_parameters, client_credentials
from rucket.model.errors import ConfigurationError, OperatingError
from rucket.model.identifiers.session_names import session_name_of
from rucket.net.clients.client_tls import create_client_context
from rucket.net.clients.outbound_proxy import parse_proxy_variables
from rucket.net.services.issuer_client import IssuerClient, json_object
from rucket.ports.issuers import IssuerError

if TYPE_CHECKING:
    from collections.abc import Callable

    from rucket.cli.login.cache import LoginOptions
    from rucket.ports.clock import Clock

_TIMEOUT_S: Final = 30.0
_DEVICE_GRANT: Final = "urn:ietf:params:oauth:grant-type:device_code"
_OPTIONAL_SCOPES: Final = ("profile", "email", "groups", "offline_access")
_POLL_INTERVAL_S: Final = 5
_DEVICE_WAIT_S_MAX: Final = 1800
_RENEW_BEFORE_MS: Final = 20 * 60 * 1000
"""Credentials are renewed this long before they expire.

The margin exceeds 15 minutes, because that is how early the AWS SDKs ask for new credentials.
"""


class IssuerTokens(NamedTuple):
    """The tokens issued at sign-in. The refresh token is empty if the issuer provides none."""

    id_token: str
    refresh_token: str


class LoginFlow:
    """The HTTP client for ``rucket login``. Methods raise `IssuerError` if a request fails."""

    def __init__(self, options: LoginOptions, clock: Clock, sleep: Callable[[float], None]) -> None:
        self._options = options
        self._clock = clock
        self._sleep = sleep
        self._uses_basic = False
        tls = create_client_context()
        if options.ca_file:
            try:
                tls.load_verify_locations(options.ca_file)
            except OSError as error:
                raise ConfigurationError(f"--ca-file {options.ca_file}: {error}") from error
        proxies = parse_proxy_variables(getproxies())
        self._client = IssuerClient(options.issuer, tls, _TIMEOUT_S, proxies)

    @cached_property
    def _discovery(self) -> dict[str, Any]:
        return self._client.discover()

    def sign_in(self, show_code: Callable[[str, str], None]) -> IssuerTokens:
        """Shows a URL and a code, and waits until the user has confirmed the code in a browser."""
        supported = self._discovery.get("scopes_supported")
        offered = [each for each in _OPTIONAL_SCOPES if each in _as_list(supported)]
        scope = self._options.scope or " ".join(["openid", *offered])
        device, proof = self._authorize_device(scope)
        device_code = _field(device, "device_code")
        url = device.get("verification_uri_complete") or device.get("verification_url")
        show_code(
            _printable(url or _field(device, "verification_uri")), _field(device, "user_code")
        )
        interval_s = _seconds(device.get("interval"), _POLL_INTERVAL_S)
        deadline_s = self._clock.monotonic_s() + _seconds(device.get("expires_in"), 600)
        while self._clock.monotonic_s() < deadline_s:
            self._sleep(interval_s)
            response = self._post(
                "token_endpoint", grant_type=_DEVICE_GRANT, device_code=device_code, **proof
            )
            if response.get("error") == "slow_down":
                interval_s += _POLL_INTERVAL_S
            elif proof and _refuses(response, "code_verifier"):
                proof = {}
            elif response.get("error") != "authorization_pending":
                return _tokens(response, "")
        raise IssuerError(
            "the sign-in code expired before it was confirmed. Run `rucket login` again"
        )

    def _authorize_device(self, scope: str) -> tuple[dict[str, Any], dict[str, str]]:
        """Returns the issuer's response, and the PKCE parameters for the token request.

        Keycloak can require PKCE here, but RFC 8628 does not define it. An issuer may advertise
        PKCE only for other flows, so a parameter that the issuer refuses is not sent again.
        """
        endpoint = "device_authorization_endpoint"
        if "S256" in _as_list(self._discovery.get("code_challenge_methods_supported")):
            verifier = secrets.token_urlsafe(32)
            device = self._post(endpoint, scope=scope, **challenge_parameters(verifier))
            if not _refuses(device, "code_challenge"):
                return device, {"code_verifier": verifier}
        return self._post(endpoint, scope=scope), {}

    def refresh(self, refresh_token: str) -> IssuerTokens:
        """Gets a new ID token without user interaction."""
        response = self._post(
            "token_endpoint", grant_type="refresh_token", refresh_token=refresh_token
        )
        return _tokens(response, refresh_token)

    def revoke(self, refresh_token: str) -> None:
        """Invalidates a refresh token, if the issuer supports that."""
        if "revocation_endpoint" in self._discovery:
            url = self._client.endpoint(self._discovery, "revocation_endpoint")
            status, _ = self._post_as_client(url, {"token": refresh_token})
            if status != HTTPStatus.OK:
                raise IssuerError(f"{url} responded with status {status}")

    def exchange(self, id_token: str) -> TemporaryCredentials:
        """Calls AssumeRoleWithWebIdentity.

        Raises:
            OperatingError: The server refused the token.
        """
        options = self._options
        form = {
            "Action": "AssumeRoleWithWebIdentity",
            "Version": "2011-06-15",
            "WebIdentityToken": id_token,
            "RoleSessionName": _session_name(id_token),
            "RoleArn": options.role_arn,
            "DurationSeconds": str(options.duration_s or ""),
        }
        parameters = {name: value for name, value in form.items() if value}
        status, body = self._client.post(options.endpoint, parameters)
        elements = re.findall(r"<(\w+)>([^<]*)</", body.decode(errors="replace"))
        found = {name: unescape(text) for name, text in elements}
        if "Code" in found:
            reason = _printable(f"{found['Code']}: {found.get('Message', '')}")
            raise OperatingError(f"{options.endpoint} refused the sign-in: {reason}")
        try:
            expires_ms = int(datetime.fromisoformat(found["Expiration"]).timestamp() * 1000)
            margin_ms = min(_RENEW_BEFORE_MS, (expires_ms - self._clock.wall_ms()) // 2)
            return TemporaryCredentials(
                found["AccessKeyId"],
                found["SecretAccessKey"],
                found["SessionToken"],
                _printable(found["Arn"]),
                expires_ms,
                expires_ms - max(0, margin_ms),
            )
        except (KeyError, ValueError) as error:
            raise OperatingError(
                f"{options.endpoint} responded with status {status} and returned no credentials. "
                "Check that --endpoint is Rucket's S3 endpoint"
            ) from error

    def _post(self, endpoint: str, **form: str) -> dict[str, Any]:
        url = self._client.endpoint(self._discovery, endpoint)
        _, body = self._post_as_client(url, form)
        return json_object(body, url)

    def _post_as_client(self, url: str, form: dict[str, str]) -> tuple[int, bytes]:
        """Sends the client secret in the body, as Dex requires, and falls back to a header."""
        file = self._options.client_secret_file
        secret = file and read_secret_file(Path(file), "--client-secret-file", "secret")
        fields, authorization = client_credentials(
            self._options.client_id, secret, uses_basic=self._uses_basic
        )
        status, body = self._client.post(url, fields | form, authorization)
        if secret and not self._uses_basic and b'"invalid_client"' in body:
            self._uses_basic = True
            return self._post_as_client(url, form)
        return status, body


def _refuses(response: dict[str, Any], parameter: str) -> bool:
    return parameter in str(response.get("error_description"))


def _tokens(response: dict[str, Any], refresh_token: str) -> IssuerTokens:
    id_token = _field(response, "id_token")
    return IssuerTokens(id_token, str(response.get("refresh_token") or refresh_token))


def _field(response: dict[str, Any], name: str) -> str:
    if "error" in response:
        reason = f"{response['error']} ({response.get('error_description', 'no description')})"
        raise IssuerError(f"the issuer refused the request: {_printable(reason)}")
    value = response.get(name)
    if not isinstance(value, str) or not value or not value.isprintable():
        raise IssuerError(f"the issuer's response is missing the field {name}")
    return value


def _as_list(value: object) -> list[object]:
    return value if isinstance(value, list) else []


def _seconds(value: object, default: int) -> float:
    if isinstance(value, int | float) and value > 0:
        return min(value, _DEVICE_WAIT_S_MAX)
    return default


def _printable(value: object) -> str:
    """Sanitizes text from a server, so that no control characters reach the terminal."""
    return "".join(filter(str.isprintable, str(value)))[:1000]


def _session_name(id_token: str) -> str:
    try:
        claims = json.loads(from_base64url(id_token.split(".")[1]))
    except IndexError, ValueError:
        claims = None  # The server explains what is wrong with the token.
    return session_name_of(claims if isinstance(claims, dict) else {})
