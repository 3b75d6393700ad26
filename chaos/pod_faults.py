"""What can be done to the pods of a deployed stack, and undone."""

from __future__ import annotations

from dataclasses import dataclass
from typing import TYPE_CHECKING

from chaos.host_faults import leader_of

if TYPE_CHECKING:
    from chaos.stage import Stage
    from rucket_platform.faults.pods import PodFault


@dataclass(frozen=True, slots=True)
class BreakPod:
    """The pod of the node that leads when the fault begins."""

    fault: PodFault

    @property
    def name(self) -> str:
        """In a few words."""
        return f"leader's pod: {self.fault}"

    def begin(self, stage: Stage) -> None:
        """Break it."""
        leader = leader_of(stage)
        pod = next(pod for pod in stage.pods if pod.name == leader)
        stage.broken_pod.enter_context(pod.broken(self.fault))

    def end(self, stage: Stage) -> None:
        """Mend it, and wait until it is ready."""
        stage.broken_pod.close()
