"""Slows down failed sign-ins.

An attempt is counted before it is checked and is refunded if it succeeds, so parallel attempts
cannot exceed a limit. Each console process has its own counters.
"""

from __future__ import annotations

import hashlib
import ipaddress
import math
from typing import TYPE_CHECKING, Final

if TYPE_CHECKING:
    from rucket.ports.clock import Clock

COUNTERS_MAX: Final = 10_000
"""The maximum number of counters of each kind. The least recently used one is evicted first."""

_IPV6_SUBSCRIBER_BITS: Final = 64


class _Limit:
    """Allows a burst of failures per client or access key, and then one failure per interval."""

    def __init__(self, burst: int, interval_s: float) -> None:
        self._interval_s = interval_s
        self._tolerance_s = (burst - 1) * interval_s
        self.clear_at_s: dict[bytes, float] = {}

    def wait_s(self, name: bytes, now_s: float) -> float:
        return max(0.0, self.clear_at_s.get(name, now_s) - now_s - self._tolerance_s)

    def count(self, name: bytes, now_s: float, attempts: int) -> None:
        clear_at_s = max(self.clear_at_s.pop(name, now_s), now_s) + attempts * self._interval_s
        if clear_at_s > now_s:
            self.clear_at_s[name] = clear_at_s
        if len(self.clear_at_s) > COUNTERS_MAX:
            del self.clear_at_s[next(iter(self.clear_at_s))]


class SignInThrottle:
    """Limits failed sign-ins for each client, each access key, and each combination of the two.

    The limit per key is the loosest, because strangers could otherwise lock a user out.
    """

    def __init__(self, clock: Clock) -> None:
        self._clock = clock
        self._limits = (_Limit(5, 30.0), _Limit(30, 2.0), _Limit(100, 1.0))

    @property
    def counter_count(self) -> int:
        """The number of counters in memory."""
        return sum(len(limit.clear_at_s) for limit in self._limits)

    def admit(self, host: str, access_key_id: str) -> int:
        """Returns the seconds to wait before an attempt is allowed.

        If no wait is needed, counts the attempt and returns 0.
        """
        now_s, counters = self._clock.monotonic_s(), self._counters(host, access_key_id)
        wait_s = max(limit.wait_s(name, now_s) for limit, name in counters)
        if not wait_s:
            for limit, name in counters:
                limit.count(name, now_s, 1)
        return math.ceil(wait_s)

    def refund(self, host: str, access_key_id: str) -> None:
        """Removes an attempt from the failure counts, because its credentials were not rejected."""
        for limit, name in self._counters(host, access_key_id):
            limit.count(name, self._clock.monotonic_s(), -1)

    def _counters(self, host: str, access_key_id: str) -> list[tuple[_Limit, bytes]]:
        if ":" in host:  # One subscriber usually has a whole IPv6 network.
            host = str(ipaddress.ip_network((host, _IPV6_SUBSCRIBER_BITS), strict=False))
        key = hashlib.sha256(access_key_id.encode(errors="replace")).digest()
        names = (key + host.encode(), host.encode(), key)
        return list(zip(self._limits, names, strict=True))
