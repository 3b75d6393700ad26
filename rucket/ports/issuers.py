"""The port for OpenID Connect issuers."""

from __future__ import annotations

from dataclasses import dataclass, field
from typing import Protocol


class IssuerError(Exception):
    """An issuer is unreachable or sent an unusable response. The message is for the operator."""


class KeySource(Protocol):
    """Fetches the public keys of one issuer."""

    async def fetch_key_set(self) -> bytes:
        """Returns the issuer's JSON Web Key Set. The request has a size limit and a timeout.

        Raises:
            IssuerError: The key set cannot be fetched.
        """
        ...


@dataclass(frozen=True, slots=True)
class Issuer:
    """An issuer whose tokens the operator trusts.

    `rucket.config.tables.oidc` documents the attributes that come from the configuration.

    Attributes:
        console_audience: The console's client ID if users sign in through this issuer, or empty.
    """

    url: str
    keys: KeySource
    audiences: tuple[str, ...]
    account: str = "root"
    groups_claim: str = ""
    policies_claim: str = ""
    max_session_s: int = 12 * 3600
    timeout_s: float = 5.0
    refetch_interval_s: float = 10.0
    console_audience: str = ""
    group_map: dict[str, tuple[str, ...]] = field(default_factory=dict, hash=False)
