"""Caches the public keys of an OpenID Connect issuer, and refreshes them when they are rotated.

Anyone can send a token, so a token must not be able to cause unlimited requests to the issuer.
Fetches never overlap, and happen at most once per `Issuer.refetch_interval_s`.
"""

from __future__ import annotations

import logging
import math
from typing import TYPE_CHECKING, Final

from rucket.model.errors import IDPCommunicationError, InvalidIdentityToken
from rucket.ports.issuers import IssuerError
from rucket.service.sessions.web_tokens import parse_key_set
from rucket.service.shared_work import SharedWork

if TYPE_CHECKING:
    from rucket.ports.clock import Clock
    from rucket.ports.issuers import Issuer
    from rucket.ports.tasks import Tasks
    from rucket.service.sessions.web_tokens import PublicKey, UnverifiedToken

FRESH_S: Final = 300.0
"""The age after which cached keys are fetched again, so that withdrawn keys stop working."""

USABLE_S: Final = 3600.0
"""How long keys stay in use while the issuer is unavailable."""

_logger = logging.getLogger(__name__)


class IssuerKeys:
    """Caches one issuer's public keys within a gateway process."""

    def __init__(self, issuer: Issuer, tasks: Tasks, clock: Clock) -> None:
        self._issuer = issuer
        self._clock = clock
        self._fetching = SharedWork(tasks, "issuer keys", self._fetch)
        self._keys: list[PublicKey] = []
        self._fetched_s = -math.inf
        self._attempted_s = -math.inf
        self._is_failing = False

    async def verify(self, token: UnverifiedToken) -> None:
        """Checks that one of the issuer's keys signed the token.

        Raises:
            InvalidIdentityToken: The signature does not match any of the issuer's keys.
            IDPCommunicationError: The issuer's current keys are unavailable.
        """
        is_verified = self._verifies(token)
        now_s = self._clock.monotonic_s()
        if is_verified and now_s - self._fetched_s < FRESH_S:
            return
        if now_s - self._attempted_s >= self._issuer.refetch_interval_s:
            self._fetching.start()
        if self._fetching.is_running and not (is_verified and self._is_failing):
            if not await self._fetching.wait(self._issuer.timeout_s):
                self._is_failing = True
            is_verified = self._verifies(token)
        if is_verified:
            return
        if self._is_failing:
            raise IDPCommunicationError(
                f"Cannot fetch the signing keys from the issuer {self._issuer.url}. Try again, or "
                "see the server log for details."
            )
        raise InvalidIdentityToken(
            "The token's signature cannot be verified with any of the issuer's keys."
        )

    def _verifies(self, token: UnverifiedToken) -> bool:
        is_usable = self._clock.monotonic_s() - self._fetched_s < USABLE_S
        return is_usable and any(map(token.is_signed_by, self._keys))

    async def _fetch(self) -> None:
        try:
            self._keys = parse_key_set(await self._issuer.keys.fetch_key_set())
        except IssuerError as error:
            self._is_failing = True
            _logger.warning(
                "Cannot fetch the signing keys from the OpenID Connect issuer %s: %s",
                self._issuer.url,
                error,
            )
        else:
            self._is_failing = False
            self._fetched_s = self._clock.monotonic_s()
        finally:
            self._attempted_s = self._clock.monotonic_s()
