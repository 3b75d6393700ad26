"""Metrics for the further failures that a cluster survives, reported by its leader."""

from __future__ import annotations

import math
from typing import TYPE_CHECKING, Final, NamedTuple

from rucket.observe.metrics.metric_factory import gauge

if TYPE_CHECKING:
    from collections.abc import Mapping

_KINDS: Final = ("all", "replicated", "erasure_coded")


class ToleranceFigures(NamedTuple):
    """The values of the metrics.

    Attributes:
        margins: The tolerated numbers of nodes and disks for each kind of object.
        is_exhausted: Whether the failed nodes and disks leave no disk to spare.
    """

    margins: Mapping[str, tuple[int, int]]
    is_exhausted: bool


class ToleranceMetrics:
    """The results of `rucket.cluster.tolerance`."""

    def __init__(self) -> None:
        self._nodes = gauge(
            "rucket_cluster_tolerated_node_failures",
            "Lower bound on the number of further nodes that the cluster can lose. The `kind` is "
            "`replicated` or `erasure_coded` for those objects, and `all` for all objects and the "
            "metadata quorum. The value is NaN except on the leader.",
            "kind",
        )
        self._disks = gauge(
            "rucket_cluster_tolerated_disk_failures",
            "Lower bound on the number of further data disks that the cluster can lose, by `kind` "
            "as for nodes. The value is NaN except on the leader.",
            "kind",
        )
        self._exhausted = gauge(
            "rucket_cluster_redundancy_exhausted",
            "1 on the leader if so many nodes or disks are down that the loss of another data disk "
            "can make objects unreadable or break the metadata quorum, otherwise 0.",
        )

    def record(self, figures: ToleranceFigures | None) -> None:
        """Records the figures. None means that this node does not know them."""
        margins = {} if figures is None else figures.margins
        for kind in _KINDS:
            node_count, disk_count = margins.get(kind, (math.nan, math.nan))
            self._nodes.labels(kind).set(node_count)
            self._disks.labels(kind).set(disk_count)
        self._exhausted.set(figures is not None and figures.is_exhausted)
