"""Logs the cluster connections that this node refuses, and counts them by reason."""

from __future__ import annotations

import asyncio
import enum
import logging
from typing import TYPE_CHECKING, Final, Protocol

from rucket.net.cluster.member_identity import CLOCK_SKEW_DAYS_MAX

if TYPE_CHECKING:
    import ssl

LOG_INTERVAL_S: Final = 10.0
"""The minimum interval between log lines for the same refusal reason."""

_NOT_YET_VALID, _EXPIRED, _HOSTNAME_MISMATCH = 9, 10, 62  # X509_V_ERR_…

_logger = logging.getLogger(__name__)


@enum.unique
class Refusal(enum.StrEnum):
    """The reason for refusing a connection. The values are metric labels.

    A peer that rejects this node's certificate does not send the reason. `WRONG_SECRET` therefore
    also covers a peer that expected a different node or has a wrong clock.
    """

    NO_TLS = "no_tls"
    WRONG_SECRET = "wrong_secret"  # noqa: S105 - no secret
    UNKNOWN_MEMBER = "unknown_member"
    UNKNOWN_VERSION = "unknown_version"
    SILENT = "silent"
    TOO_MANY = "too_many"
    OVERSIZE_MESSAGE = "oversize_message"
    TRUNCATED_MESSAGE = "truncated_message"


class RefusalObserver(Protocol):
    """Receives refusal events. `rucket.observe.metrics.cluster_metrics` implements it."""

    def refused(self, reason: str) -> None:
        """Records a refused connection. `reason` is a `Refusal` value."""
        ...


class RefusedConnections:
    """Counts refused connections and logs them with rate limiting."""

    def __init__(self, observer: RefusalObserver) -> None:
        self._observer = observer
        self._suppressed_until_s: dict[Refusal, float] = {}

    def report(self, refusal: Refusal, host: str, reason: str) -> None:
        """Reports that a connection from `host` was refused."""
        self._observer.refused(refusal.value)
        now_s = asyncio.get_running_loop().time()
        if now_s >= self._suppressed_until_s.get(refusal, now_s):
            self._suppressed_until_s[refusal] = now_s + LOG_INTERVAL_S
            _logger.warning("refused a cluster connection from %s: %s", host, reason)


def explain_certificate_error(error: ssl.SSLCertVerificationError) -> str:
    """Explains why the peer's certificate was rejected."""
    if error.verify_code == _HOSTNAME_MISMATCH:
        return "another node has this address: correct cluster.peers"
    if error.verify_code in {_NOT_YET_VALID, _EXPIRED}:
        return (
            f"the clocks of the peer and this node are more than {CLOCK_SKEW_DAYS_MAX} days apart"
        )
    return (
        "the peer has a different cluster.secret, or its first peer key is not in this node's "
        "cluster.peer_keys"
    )
