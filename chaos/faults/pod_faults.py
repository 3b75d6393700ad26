"""Reversible faults for the pods of a deployed stack."""

from __future__ import annotations

from dataclasses import dataclass
from typing import TYPE_CHECKING

from chaos.faults.host_faults import resolve_node
from chaos.system.group import NodeRole

if TYPE_CHECKING:
    from chaos.system.stage import Stage
    from rucket_platform.faults.pods import PodFault


@dataclass(frozen=True, slots=True)
class BreakPod:
    """Injects a fault into a pod, which is selected by name or role."""

    fault: PodFault
    node: str = NodeRole.LEADER

    @property
    def name(self) -> str:
        """The label for this fault on the report's timeline."""
        return f"{self.node}'s pod: {self.fault}"

    def begin(self, stage: Stage) -> None:
        """Inject the fault."""
        name = resolve_node(stage, self.node, [pod.name for pod in stage.pods])
        pod = next(pod for pod in stage.pods if pod.name == name)
        stage.broken_pod.enter_context(pod.inject_fault(self.fault))

    def end(self, stage: Stage) -> None:
        """Clear the fault and wait until the pod is ready."""
        stage.broken_pod.close()
