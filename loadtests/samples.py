"""Samples the server's CPU time and metrics during a load test."""

from __future__ import annotations

import threading
import time
from contextlib import suppress
from dataclasses import dataclass, replace
from itertools import pairwise
from typing import TYPE_CHECKING

import httpx
lazy import psutil
lazy from prometheus_client.parser import text_string_to_metric_families

from rucket_platform.clients.ca_certificates import ssl_context_for
from rucket_platform.clients.outbound_proxy import proxy_for

if TYPE_CHECKING:
    from collections.abc import Sequence

_INTERVAL_S = 1.0
_TIMEOUT_S = 2.0
_METRIC_PREFIXES = ("rucket_wal_", "rucket_errors_total")


@dataclass(frozen=True, slots=True)
class Sample:
    """The server's state at a point in time.

    Attributes:
        at_s: Seconds since the start of the run, on the same clock as the user counts.
        cpu_s: The total CPU time of the server's processes, or None if they are unknown.
        metrics: The metric values by name, summed over all labels.
    """

    at_s: float
    cpu_s: float | None
    metrics: dict[str, float]


class Sampler(threading.Thread):
    """A thread that samples the server every second. Unavailable values are omitted."""

    def __init__(self, pids: Sequence[int], metrics_urls: Sequence[str]) -> None:
        super().__init__(name="samples", daemon=True)
        self._pids = pids
        self._urls = metrics_urls
        self._stopping = threading.Event()
        self._samples: list[Sample] = []

    def stop(self) -> None:
        """Stop the thread after the current sample."""
        self._stopping.set()
        self.join(2 * _TIMEOUT_S + _INTERVAL_S)

    def run(self) -> None:
        """Take samples until stopped."""
        while not self._stopping.wait(_INTERVAL_S):
            self._samples.append(Sample(time.monotonic(), self._cpu_s(), self._metrics()))

    def samples(self, start_s: float, duration_s: float) -> tuple[Sample, ...]:
        """Return the samples of a run that started at `start_s` on the monotonic clock."""
        return tuple(
            replace(sample, at_s=sample.at_s - start_s)
            for sample in self._samples
            if 0 <= sample.at_s - start_s <= duration_s
        )

    def _cpu_s(self) -> float | None:
        if not self._pids:
            return None
        total_s = 0.0
        for pid in self._pids:
            with suppress(psutil.NoSuchProcess):
                supervisor = psutil.Process(pid)
                for process in (supervisor, *supervisor.children(recursive=True)):
                    with suppress(psutil.NoSuchProcess):
                        times = process.cpu_times()
                        total_s += times.user + times.system
        return total_s

    def _metrics(self) -> dict[str, float]:
        found: dict[str, float] = {}
        for url in self._urls:
            with suppress(httpx.HTTPError, ValueError):
                text = httpx.get(
                    url,
                    timeout=_TIMEOUT_S,
                    trust_env=False,
                    proxy=proxy_for(url),
                    verify=ssl_context_for(None),
                ).text
                for family in text_string_to_metric_families(text):
                    for sample in family.samples:
                        if sample.name.startswith(_METRIC_PREFIXES) and "le" not in sample.labels:
                            found[sample.name] = found.get(sample.name, 0.0) + sample.value
        return found


def rates(samples: Sequence[Sample], name: str) -> list[tuple[float, float]]:
    """Return a counter's rate between samples, as (seconds into the run, rate per second)."""
    found = []
    for before, after in pairwise(samples):
        if name in before.metrics and name in after.metrics and after.at_s > before.at_s:
            growth = after.metrics[name] - before.metrics[name]
            found.append((after.at_s, max(0.0, growth) / (after.at_s - before.at_s)))
    return found


def gauge_values(samples: Sequence[Sample], name: str) -> list[tuple[float, float]]:
    """Return a gauge's value in each sample, as (seconds into the run, value)."""
    return [(sample.at_s, sample.metrics[name]) for sample in samples if name in sample.metrics]


def cpu_cores(samples: Sequence[Sample]) -> list[tuple[float, float]]:
    """Return the number of cores that the server used between samples."""
    return [
        (after.at_s, max(0.0, after.cpu_s - before.cpu_s) / (after.at_s - before.at_s))
        for before, after in pairwise(samples)
        if before.cpu_s is not None and after.cpu_s is not None and after.at_s > before.at_s
    ]
