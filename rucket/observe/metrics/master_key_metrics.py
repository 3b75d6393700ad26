"""Metrics for the usage of master keys."""

from __future__ import annotations

from rucket.observe.metrics.metric_factory import gauge


class MasterKeyMetrics:
    """The usage of master keys, as seen by a node (`rucket.jobs.keys.master_key_watch`)."""

    def __init__(self) -> None:
        self._remaining = gauge(
            "rucket_encryption_rotation_remaining_rows",
            "Index rows that are known to use a master key other than the active key.",
        )
        self._missing = gauge(
            "rucket_encryption_missing_master_keys",
            "Master keys that stored objects need but that this node does not have.",
        )

    def record(self, remaining_row_count: int, missing_key_count: int) -> None:
        """Records the rows that await rotation and the keys that the node lacks."""
        self._remaining.set(remaining_row_count)
        self._missing.set(missing_key_count)
