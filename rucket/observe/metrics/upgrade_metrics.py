"""Reports whether the upgrade to this release is finalized. Runs in the node process."""

from __future__ import annotations

from rucket.observe.metrics.metric_factory import gauge


class UpgradeMetrics:
    """Reports whether an upgrade is awaiting finalization, on a standalone server or a cluster."""

    def __init__(self) -> None:
        self._is_unfinished = gauge(
            "rucket_upgrade_unfinished",
            "1 if the upgrade has not been finalized, otherwise 0. The data formats of the new "
            "release are used only after finalization.",
        )

    def update(self, *, is_finished: bool) -> None:
        """Records whether the upgrade is finalized."""
        self._is_unfinished.set(not is_finished)
