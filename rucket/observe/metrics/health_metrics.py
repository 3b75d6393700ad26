"""Metrics for slow disks, slow nodes and expiring certificates."""

from __future__ import annotations

import math
from typing import TYPE_CHECKING, Final

from rucket.observe.metrics.metric_factory import gauge

if TYPE_CHECKING:
    from collections.abc import Mapping

SLOW_DISK_S: Final = 0.2
CERTIFICATE_WARNING_S: Final = 14 * 24 * 60 * 60


class CertificateMetrics:
    """The expiry times of the certificates."""

    def __init__(self) -> None:
        self._expiry = gauge(
            "rucket_certificate_expiry_timestamp_seconds",
            "Unix time at which the first certificate in a file expires. The setting `internal` "
            "stands for the certificate that a node generates at startup.",
            "setting",
            "path",
        )

    def expires(self, setting: str, path: str, expiry_s: float) -> None:
        """Records when a certificate expires."""
        self._expiry.labels(setting, path).set(expiry_s)


class SpeedMetrics:
    """The results of the disk probes and the heartbeats."""

    def __init__(self) -> None:
        self._seen: set[str] = set()
        self._sync = gauge(
            "rucket_storage_sync_probe_seconds",
            "Time to write and sync a small file in the data directory or on a device. The value "
            "is the fastest of the last three probes.",
            "path",
        )
        self._started = gauge(
            "rucket_storage_sync_probe_start_timestamp_seconds",
            "Unix time at which the unfinished probe of a disk started, or 0 between the probes.",
            "path",
        )
        self._slow = gauge(
            "rucket_cluster_node_slow",
            "1 if the node named in the `node` label takes more than half a second to respond to "
            "most heartbeats, otherwise 0.",
            "node",
        )

    def probing(self, path: str, now_ms: int) -> None:
        """Records the start of a probe, so that a probe which never ends is noticed."""
        self._started.labels(path).set(now_ms / 1000)

    def probed(self, path: str, sync_s: float) -> None:
        """Records the sync time of a disk."""
        self._sync.labels(path).set(sync_s)
        self._started.labels(path).set(0)

    def compared(self, is_slow: Mapping[str, bool]) -> None:
        """Records which nodes are slow. The series of a removed node becomes NaN."""
        self._seen |= is_slow.keys()
        for name in self._seen:
            self._slow.labels(name).set(is_slow.get(name, math.nan))
