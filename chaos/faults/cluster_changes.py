"""Planned operations that make a cluster move data.

They are scheduled like faults, but are never reverted.
"""

from __future__ import annotations

from dataclasses import dataclass
from typing import TYPE_CHECKING

if TYPE_CHECKING:
    from chaos.system.stage import Stage


@dataclass(frozen=True, slots=True)
class SwitchPlacement:
    """A rolling restart that changes `cluster.placement`."""

    placement: str

    @property
    def name(self) -> str:
        """The label for this change on the report's timeline."""
        return f"rolling restart to {self.placement} placement"

    def begin(self, stage: Stage) -> None:
        """Restart all nodes, and wait until the new placement is in effect."""
        stage.cluster.switch_placement(self.placement)

    def end(self, stage: Stage) -> None:
        """Do nothing, because the placement change is permanent."""


@dataclass(frozen=True, slots=True)
class Grow:
    """Adds several nodes to the cluster at once."""

    name: str = "nodes join"

    def begin(self, stage: Stage) -> None:
        """Add and start the nodes, and wait until they are ready."""
        stage.cluster.grow()

    def end(self, stage: Stage) -> None:
        """Do nothing, because the new nodes stay in the cluster."""
