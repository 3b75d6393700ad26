"""The ``[[auth.issuers]]`` tables: the OpenID Connect issuers whose tokens are accepted."""

from __future__ import annotations

import re
from pathlib import Path
from typing import Final, Self

from pydantic import Field, field_validator, model_validator

from rucket.config.tables.endpoints import read_secret_file, read_server_url, read_url, tls_for
from rucket.config.tables.section import Section
from rucket.net.services.issuer_client import HttpKeySource, IssuerClient, is_secure_url
from rucket.ports.issuers import Issuer

_GROUP_NAME: Final = re.compile(r"[\w+=,.@-]{1,128}", re.ASCII)
_URL_ADVICE: Final = (
    "expected a URL such as https://login.example.com, without a user name. Plain HTTP is "
    "allowed only for an issuer on this machine, because anyone on the network could replace "
    "the issuer's keys"
)


class IssuerSettings(Section):
    """``[[auth.issuers]]``. Used by the gateway processes.

    Attributes:
        url: URL of an OpenID Connect issuer, exactly as in the ``iss`` claim of its tokens. It must
            use ``https`` unless the issuer is on this machine.
        audiences: accepted values of the ``aud`` claim, such as the client ID of ``rucket login``.
        groups_claim: token claim that lists IAM groups. A session that does not assume a role gets
            the policies of these groups. Leave empty to ignore groups.
        group_map: IAM groups for values of the groups claim, as in
            ``{"Domain Users" = ["staff"]}``. A value without an entry selects the group of the same
            name.
        policies_claim: token claim that lists managed policies. A session that does not assume a
            role gets these policies. Leave empty to ignore policies.
        account: user whose account contains the groups and policies that are listed in the claims.
        max_session_s: maximum duration of a session that is started with a token from this issuer.
        jwks_url: URL of the issuer's public keys. Default: the URL in its discovery document.
        ca_file: CA certificates (PEM) that verify the issuer, instead of the system's CAs.
        token_file: file with a bearer token for fetching the keys. Kubernetes requires such a
            token. The file is read for every fetch.
        timeout_s: timeout for each request to the issuer. It also limits how long a sign-in waits
            for the issuer.
        refetch_interval_s: minimum time between two fetches of the keys by a gateway process.
    """

    url: str
    audiences: tuple[str, ...]
    groups_claim: str = ""
    group_map: dict[str, tuple[str, ...]] = Field(default_factory=dict)
    policies_claim: str = ""
    account: str = Field(default="root", pattern=r"^[^/]+$")
    max_session_s: int = Field(default=12 * 3600, ge=900, le=7 * 24 * 3600)
    jwks_url: str = ""
    ca_file: Path | None = None
    token_file: Path | None = None
    timeout_s: float = Field(default=5.0, gt=0, le=60)
    refetch_interval_s: float = Field(default=10.0, gt=0, le=300)

    @field_validator("url")
    @classmethod
    def _check_url(cls, url: str) -> str:
        read_server_url(url, _URL_ADVICE)
        if not is_secure_url(url):
            raise ValueError(_URL_ADVICE)
        return url

    @field_validator("jwks_url")
    @classmethod
    def _check_jwks_url(cls, url: str) -> str:
        if url and (read_url(url, _URL_ADVICE).username is not None or not is_secure_url(url)):
            raise ValueError(_URL_ADVICE)
        return url

    @field_validator("audiences")
    @classmethod
    def _check_audiences(cls, audiences: tuple[str, ...]) -> tuple[str, ...]:
        if not audiences or not all(audiences):
            raise ValueError("list at least one audience. An audience must not be an empty string")
        return audiences

    @model_validator(mode="after")
    def _check_group_map(self) -> Self:
        if self.group_map and not self.groups_claim:
            raise ValueError("group_map needs groups_claim")
        for value, names in self.group_map.items():
            if not all(map(_GROUP_NAME.fullmatch, names)):
                raise ValueError(
                    f"group_map maps {value!r} to an invalid IAM group name. Use 1 to 128 letters, "
                    "digits and the symbols _+=,.@-"
                )
        return self

    def to_issuer(self, console_audience: str = "") -> Issuer:
        """Builds the issuer and a client for its public keys, without fetching the keys.

        Raises:
            ConfigurationError: the certificates in `ca_file` cannot be loaded.
        """
        tls = tls_for(self.jwks_url or self.url, self.ca_file, "auth.issuers.ca_file:")
        client = IssuerClient(self.url, tls, self.timeout_s)
        return Issuer(
            url=self.url,
            keys=HttpKeySource(client, self.jwks_url, self._read_token),
            audiences=self.audiences,
            account=self.account,
            groups_claim=self.groups_claim,
            group_map=self.group_map,
            policies_claim=self.policies_claim,
            max_session_s=self.max_session_s,
            timeout_s=self.timeout_s,
            refetch_interval_s=self.refetch_interval_s,
            console_audience=console_audience,
        )

    def _read_token(self) -> str:
        if self.token_file is None:
            return ""
        return read_secret_file(self.token_file, "auth.issuers.token_file", "token")
