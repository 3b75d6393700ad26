"""Metrics for the ``[declare]`` settings."""

from __future__ import annotations

import math
from typing import TYPE_CHECKING

from rucket.observe.metrics.metric_factory import gauge

if TYPE_CHECKING:
    from collections.abc import Mapping


class DeclarationMetrics:
    """The declared access that is not fully in force."""

    def __init__(self) -> None:
        self._seen: set[tuple[str, str]] = set()
        self._unmet = gauge(
            "rucket_declaration_not_in_force",
            "1 for each declared policy, ACL, access key or list of attachments that is not fully "
            "in force, because the stored value differs or the settings file is superseded.",
            "item",
            "cause",
        )

    def report(self, causes: Mapping[str, str]) -> None:
        """Records the cause for each item. The series of all other items become NaN."""
        self._seen |= set(causes.items())
        for item, cause in self._seen:
            self._unmet.labels(item, cause).set(1 if causes.get(item) == cause else math.nan)
