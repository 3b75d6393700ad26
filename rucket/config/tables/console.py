"""The ``[console]`` table: the web console and its single sign-on."""

from __future__ import annotations

import re
from pathlib import Path
from typing import Final, Literal, Self
from urllib.parse import urlsplit

from pydantic import Field, field_validator, model_validator

from rucket.config.tables.endpoints import read_server_url
from rucket.config.tables.section import Section
from rucket.model.encoding.bind_address import PORT_MAX, BindAddress, parse_bind_address

PORT_OFFSET: Final = 80
"""The offset added to the S3 port to get the console's default port."""

_PATH: Final = re.compile(r"(/[A-Za-z0-9_~-][A-Za-z0-9._~-]*)*")
_URL_ADVICE: Final = (
    "expected a URL such as https://console.example.com or https://example.com/console"
)


class ConsoleOidcSettings(Section):
    """``[console.oidc]``. Used by the console process.

    Attributes:
        issuer: URL of the issuer in `auth.issuers` through which users sign in. Leave empty to
            allow only access keys.
        client_id: the console's client ID at the issuer. It must be one of the issuer's
            `audiences`.
        client_secret_file: file with the client secret. Leave unset for a public client.
        client_auth_method: how the client secret is sent. ``auto`` uses Basic authentication if
            the issuer supports it, and otherwise the request body.
        scopes: scopes to request. Add the scope that your issuer requires for the groups claim.
        role_arn: role that every user assumes. Leave empty to give users the groups and policies
            listed in their token's claims.
        label: name of the issuer on the sign-in button.
    """

    issuer: str = ""
    client_id: str = ""
    client_secret_file: Path | None = None
    client_auth_method: Literal["auto", "client_secret_basic", "client_secret_post"] = "auto"
    scopes: tuple[str, ...] = ("openid", "profile", "email")
    role_arn: str = Field(default="", pattern=r"^(arn:aws:iam::[0-9]+:role/[!-~]+)?$")
    label: str = Field(default="single sign-on", min_length=1, max_length=64)

    @model_validator(mode="after")
    def _check_client(self) -> Self:
        is_used = self.issuer or self.client_id or self.client_secret_file or self.role_arn
        if is_used and not (self.issuer and self.client_id):
            raise ValueError("single sign-on needs both issuer and client_id")
        if self.client_auth_method != "auto" and self.client_secret_file is None:
            raise ValueError("client_auth_method needs client_secret_file")
        if "openid" not in self.scopes:
            raise ValueError("scopes must include openid")
        return self

    def audience_for(self, issuer_url: str) -> str:
        """Returns the console's client ID for an issuer, or an empty string if there is none."""
        return self.client_id if issuer_url == self.issuer else ""


class ConsoleSettings(Section):
    """``[console]``. Used by the console process. The supervisor checks that the port is free.

    Attributes:
        enabled: serve the web console.
        bind: host and port for the console. It uses the TLS certificate and the trusted proxies of
            ``[server]``. Default: the host of `server.bind`, and the S3 port plus 80.
        public_url: URL at which browsers reach the console behind a proxy, such as
            ``https://example.com/console``. Required if the proxy serves the console under a path.
        oidc: single sign-on through OpenID Connect.
    """

    enabled: bool = False
    bind: str = ""
    public_url: str = ""
    oidc: ConsoleOidcSettings = Field(default_factory=ConsoleOidcSettings)

    @field_validator("bind")
    @classmethod
    def _check_bind(cls, text: str) -> str:
        return text and str(parse_bind_address(text))

    @field_validator("public_url")
    @classmethod
    def _check_public_url(cls, text: str) -> str:
        if not text:
            return text
        parts = read_server_url(text.rstrip("/"), _URL_ADVICE)
        if _PATH.fullmatch(parts.path) is None:
            raise ValueError(_URL_ADVICE)
        return parts.geturl()

    def shares_origin_with(self, s3_url: str) -> bool:
        """Returns whether `public_url` has the same scheme, host and port as the S3 API's URL."""
        return bool(self.public_url and s3_url) and _origin(self.public_url) == _origin(s3_url)

    def address(self, s3_address: BindAddress) -> BindAddress:
        """Returns the address that the console listens on."""
        if self.bind:
            return parse_bind_address(self.bind)
        offset_port = s3_address.port + PORT_OFFSET
        port = offset_port if offset_port <= PORT_MAX else s3_address.port - PORT_OFFSET
        return BindAddress(s3_address.host, port)


def _origin(url: str) -> tuple[str, str | None, int]:
    parts = urlsplit(url)
    return parts.scheme, parts.hostname, parts.port or (443 if parts.scheme == "https" else 80)
