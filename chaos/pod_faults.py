"""Reversible faults for the pods of a deployed stack."""

from __future__ import annotations

from dataclasses import dataclass
from typing import TYPE_CHECKING

from chaos.host_faults import leader_of

if TYPE_CHECKING:
    from chaos.stage import Stage
    from rucket_platform.faults.pods import PodFault


@dataclass(frozen=True, slots=True)
class BreakPod:
    """Injects a fault into the leader's pod. The leader is determined when the fault starts."""

    fault: PodFault

    @property
    def name(self) -> str:
        """The label for this fault on the report's timeline."""
        return f"leader's pod: {self.fault}"

    def begin(self, stage: Stage) -> None:
        """Inject the fault into the leader's pod."""
        leader = leader_of(stage)
        pod = next(pod for pod in stage.pods if pod.name == leader)
        stage.broken_pod.enter_context(pod.inject_fault(self.fault))

    def end(self, stage: Stage) -> None:
        """Clear the fault and wait until the pod is ready."""
        stage.broken_pod.close()
