"""Pauses rolling updates of the StatefulSet until the next pod passes `ok-to-stop`.

Kubernetes restarts the next pod as soon as the previous pod is ready. The guard therefore keeps the
readiness gate of the previous pod closed until the next pod can stop. Unlike a partitioned update
or the OnDelete strategy, this keeps `helm --wait` and `kubectl rollout status` working.

Source: Strimzi's roller, which checks the availability of Kafka partitions before each restart.
"""

from __future__ import annotations

from typing import TYPE_CHECKING

from reporting import log
from workload import delete_pod, open_gate

if TYPE_CHECKING:
    from background_check import BackgroundCheck
    from kubernetes_api import KubernetesApi
    from reporting import Warnings
    from workload import Pod, Workload

STUCK_S = 30


class RolloutController:
    """Lets a rolling update continue when that is safe.

    Args:
        check: runs `ok-to-stop`. None lets every restart proceed.
    """

    def __init__(
        self, api: KubernetesApi, check: BackgroundCheck | None, warnings: Warnings
    ) -> None:
        self._api, self._check, self._warnings = api, check, warnings
        self._stuck_since: dict[str, float] = {}
        self._down_since: dict[str, float] = {}

    def reconcile(self, workload: Workload, now: float) -> None:
        """Takes the next step of a rolling update, if there is one."""
        if not workload.update_revision:
            return
        waiting = []
        for pod in [pod for pod in workload.pods if pod.is_held and not pod.is_terminating]:
            next_pod = workload.restarts_after(pod)
            if next_pod is None or pod.revision != workload.update_revision:
                open_gate(self._api, pod)
            else:
                waiting.append((pod, next_pod))
        incomplete = [pod for pod in workload.pods if workload.claim_sizes.keys() - pod.volumes]
        if incomplete:
            self._add_volumes(workload, incomplete[0], now)
        elif waiting:
            pod, next_pod = waiting[-1]
            if pod.is_serving and self._may_stop(workload, next_pod, now):
                open_gate(self._api, pod)
        else:
            self._down_since = {}
            self._warnings.report(workload, "RolloutWaiting", "")
        self._replace_stuck_pod(workload, now)

    def _may_stop(self, workload: Workload, pod: Pod, now: float) -> bool:
        """Returns whether the pod may be restarted now.

        A pod that has been down for a long time may always be restarted, because the update may
        repair it.
        """
        self._down_since = {} if pod.is_serving else {pod.uid: self._down_since.get(pod.uid, now)}
        if self._check is None or now - self._down_since.get(pod.uid, now) >= STUCK_S:
            return True
        verdict = self._check.poll(workload, pod.name)
        if verdict is None:
            return False
        if verdict.is_safe:
            log(f"It is OK to stop {pod.name}.")
        message = "" if verdict.is_safe else f"It is not OK to stop {pod.name}. {verdict.reason}"
        self._warnings.report(workload, "RolloutWaiting", message)
        return verdict.is_safe

    def _add_volumes(self, workload: Workload, pod: Pod, now: float) -> None:
        """Replaces the lowest-numbered pod that is missing a volume.

        Kubernetes cannot add a volume to an existing pod. When the StatefulSet controller tries and
        fails, it skips all pods with higher ordinals. The pods must therefore be replaced in
        ascending order.
        """
        serving = [each for each in workload.pods if each.ordinal < pod.ordinal and each.is_serving]
        is_next = len(serving) == pod.ordinal and not pod.is_terminating
        if is_next and self._may_stop(workload, pod, now):
            log(f"Deleting pod {pod.name}, so that it starts with its new volumes.")
            delete_pod(self._api, pod)

    def _replace_stuck_pod(self, workload: Workload, now: float) -> None:
        """Deletes the next pod to be updated if it is broken and Kubernetes does not replace it.

        This works around a bug in Kubernetes 1.35.0 to 1.35.3: kubernetes/kubernetes#137409.
        """
        pods = [pod for pod in workload.pods if pod.ordinal < workload.replicas]
        while pods and pods[-1].is_ready and pods[-1].revision == workload.update_revision:
            pods.pop()
        stuck = [
            pod
            for pod in pods[-1:]
            if pod.revision != workload.update_revision
            and not (pod.is_serving or pod.is_terminating)
            and workload.claim_sizes.keys() <= pod.volumes
        ]
        self._stuck_since = {pod.uid: self._stuck_since.get(pod.uid, now) for pod in stuck}
        for pod in stuck:
            if now - self._stuck_since[pod.uid] >= STUCK_S:
                log(f"Deleting pod {pod.name}, which is broken and runs an outdated revision.")
                delete_pod(self._api, pod)
