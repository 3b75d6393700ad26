"""Compresses the messages to another region, but only while that makes the transfer faster.

Compression pays if the link needs longer for the saved bytes than the CPU needs to save them. A
sender that is busy compressing would underestimate the link, so compression may use only a share of
one core. The remaining messages are sent as they are, and reveal the link's real rate.
"""

from __future__ import annotations

import math
import threading
import time
from typing import TYPE_CHECKING, Final

from rucket.model.algorithms.rate_meter import RateMeter
from rucket.model.messages.region_messages import COMPRESSION_RATIO_MAX, SAMPLE_SIZE_BYTES, compress

if TYPE_CHECKING:
    from collections.abc import Callable

    from rucket.ports.disk import Buffer

_CPU_SHARE_MAX: Final = 0.5
_CPU_BURST_S: Final = 0.25
_COST_FACTOR: Final = 2.0
"""The receiver decompresses, and both regions have other uses for their CPU time."""

_RATE_LIFETIME_S: Final = 30.0
_CPU_S_MIN: Final = 1e-6


class LinkCompression:
    """Decides for all messages of one client. It is thread-safe.

    Args:
        now_s: returns the monotonic time.
        cpu_s: returns the CPU time of the calling thread.
    """

    def __init__(
        self,
        now_s: Callable[[], float] = time.perf_counter,
        cpu_s: Callable[[], float] = time.thread_time,
    ) -> None:
        self.now_s = now_s
        self._cpu_s = cpu_s
        self._lock = threading.Lock()
        self._meter = RateMeter()
        self._link_bytes_per_s, self._measured_at_s = 0.0, -math.inf
        self._spent_until_s = -math.inf

    def record_request(self, begun_s: float, size_bytes: int) -> None:
        """Records a request that has just been answered, with the size of its encoded body."""
        with self._lock:
            now_s = self.now_s()
            bytes_per_s = self._meter.record(begun_s, now_s, size_bytes)
            is_outdated = now_s - self._measured_at_s > _RATE_LIFETIME_S
            if is_outdated or bytes_per_s >= self._link_bytes_per_s:
                self._link_bytes_per_s, self._measured_at_s = bytes_per_s, now_s

    def compress(self, data: Buffer) -> bytes | None:
        """Returns the compressed data, or None if the data should be sent as it is."""
        sample, started_s = memoryview(data)[:SAMPLE_SIZE_BYTES], self._cpu_s()
        packed = compress(sample)
        if len(packed) >= COMPRESSION_RATIO_MAX * len(sample):
            return None
        if len(sample) == len(data):
            return packed
        sample_s = max(self._cpu_s() - started_s, _CPU_S_MIN)
        with self._lock:
            if self._link_bytes_per_s * sample_s * _COST_FACTOR > len(sample) - len(packed):
                return None
            now_s = self.now_s()
            if self._spent_until_s - now_s > _CPU_BURST_S / _CPU_SHARE_MAX:
                return None
            cost_s = sample_s * len(data) / len(sample)
            self._spent_until_s = max(self._spent_until_s, now_s) + cost_s / _CPU_SHARE_MAX
        return compress(data)
