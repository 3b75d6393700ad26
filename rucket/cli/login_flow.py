"""Gets an ID token from an issuer, and exchanges it for temporary credentials.

Source: RFC 8628 (device authorization grant), RFC 6749, section 6 (refresh) and RFC 7009
(revocation).
"""

from __future__ import annotations

import base64
import json
import re
from datetime import datetime
from functools import cached_property
from html import unescape
from http import HTTPStatus
from pathlib import Path
from typing import TYPE_CHECKING, Any, Final, NamedTuple
from urllib.request import getproxies

from rucket.cli.login_cache import TemporaryCredentials
from rucket.config.endpoints import read_secret_file
from rucket.model.errors import ConfigurationError, OperatingError
from rucket.net.client_tls import create_client_context
from rucket.net.issuer_client import IssuerClient, json_object
from rucket.net.outbound_proxy import parse_proxy_variables
from rucket.ports.issuers import IssuerError

if TYPE_CHECKING:
    from collections.abc import Callable

    from rucket.cli.login_cache import LoginOptions
    from rucket.ports.clock import Clock

_TIMEOUT_S: Final = 30.0
_DEVICE_GRANT: Final = "urn:ietf:params:oauth:grant-type:device_code"
_OPTIONAL_SCOPES: Final = ("profile", "groups", "offline_access")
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
        device = self._post("device_authorization_endpoint", scope=scope)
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
                "token_endpoint", grant_type=_DEVICE_GRANT, device_code=device_code
            )
            if response.get("error") == "slow_down":
                interval_s += _POLL_INTERVAL_S
            elif response.get("error") != "authorization_pending":
                return _tokens(response, "")
        raise IssuerError(
            "the sign-in code expired before it was confirmed. Run `rucket login` again"
        )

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
            status, _ = self._client.post(url, {**self._client_fields(), "token": refresh_token})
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
        _, body = self._client.post(url, {**self._client_fields(), **form})
        return json_object(body, url)

    def _client_fields(self) -> dict[str, str]:
        fields = {"client_id": self._options.client_id}
        if file := self._options.client_secret_file:
            fields["client_secret"] = read_secret_file(Path(file), "--client-secret-file", "secret")
        return fields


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
    """Returns the user's name, which is used as the session name in logs.

    An empty result lets the server choose a name.
    """
    try:
        claims = json.loads(base64.urlsafe_b64decode(id_token.split(".")[1] + "=="))
        name = str(claims.get("preferred_username") or claims.get("email") or "")
    except (IndexError, ValueError, AttributeError):
        return ""
    return name if re.fullmatch(r"[\w+=,.@-]{2,64}", name, re.ASCII) else ""
