"""Shorthand constructors for Prometheus metrics.

The metrics are not added to a registry. Each server process writes its values to files, which
`metrics_server` reads.
"""

from __future__ import annotations

from typing import TYPE_CHECKING, Literal

from prometheus_client import Counter, Gauge, Histogram

if TYPE_CHECKING:
    from collections.abc import Sequence

type Mode = Literal["max", "mostrecent", "livemostrecent", "livesum", "sum"]
"""Determines how a gauge's values from several processes are combined."""


def counter(name: str, text: str, *labels: str) -> Counter:
    """Creates a counter with the help string `text`."""
    return Counter(name, text, labels, registry=None)


def gauge(name: str, text: str, *labels: str, mode: Mode = "mostrecent") -> Gauge:
    """Creates a gauge with the help string `text`."""
    return Gauge(name, text, labels, registry=None, multiprocess_mode=mode)


def histogram(name: str, text: str, *labels: str, buckets: Sequence[float]) -> Histogram:
    """Creates a histogram with the help string `text`."""
    return Histogram(name, text, labels, registry=None, buckets=buckets)
