"""Metrics of a cluster whose metadata is in a database."""

from __future__ import annotations

import math
from typing import TYPE_CHECKING

from rucket.observe.metrics.metric_factory import counter, gauge

if TYPE_CHECKING:
    from collections.abc import Iterable

    from rucket.ports.cluster import DatabaseView


class DatabaseHealthMetrics:
    """The node's view of the database, which the node process updates every second."""

    def __init__(self) -> None:
        self._available = gauge(
            "rucket_database_available",
            "1 if the metadata database completes this node's reads or the cluster's commits, "
            "otherwise 0. The `operation` label is `read` or `commit`.",
            "operation",
        )

    def update(self, view: DatabaseView) -> None:
        """Updates the gauge. Commits count as unknown while the node cannot read."""
        self._available.labels("read").set(not view.read_error)
        self._available.labels("commit").set(math.nan if view.read_error else not view.commit_error)


class ConnectionMetrics:
    """Implements the `PoolObserver` of `rucket.database.postgres.pool`.

    Args:
        causes: all possible causes of errors. Each series starts at zero so that alerts can use it.
    """

    def __init__(self, causes: Iterable[str]) -> None:
        self._open = gauge(
            "rucket_database_connections",
            "Open connections from this node to the metadata database or its pooler.",
            mode="livesum",
        )
        self._limit = gauge(
            "rucket_database_connections_limit",
            "Number of connections that the metadata database allows for all nodes together. The "
            "value is unknown behind a connection pooler.",
        )
        self._errors = counter(
            "rucket_database_errors_total",
            "Failed operations on the metadata database, by cause: `exhausted` (no connection "
            "became free), `unreachable`, `timeout` or `rejected`.",
            "cause",
        )
        for cause in causes:
            self._errors.labels(cause)

    def counted(self, open_count: int) -> None:
        """See `PoolObserver.counted`."""
        self._open.set(open_count)

    def limited(self, allowed: int | None) -> None:
        """See `PoolObserver.limited`."""
        self._limit.set(math.nan if allowed is None else allowed)

    def failed(self, cause: str) -> None:
        """See `PoolObserver.failed`."""
        self._errors.labels(cause).inc()
