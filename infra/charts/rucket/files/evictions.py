"""Decides which pods Kubernetes may evict, by labelling them.

One PodDisruptionBudget counts only the pods that are labelled `in-sync`. Two more budgets forbid
the eviction of pods without a label. A new pod has no label, so it blocks all evictions until the
guard has verified its data, even while the guard is not running.

Source: Rook's managed disruption budgets, which are adjusted according to data health.
"""

from __future__ import annotations

from typing import TYPE_CHECKING, Any

from admin_api import AdminError, is_in_sync
from reporting import log
from workload import STATE_LABEL, ordinal_of

if TYPE_CHECKING:
    from admin_api import AdminApi
    from background_check import BackgroundCheck
    from kubernetes_api import KubernetesApi
    from reporting import Warnings
    from workload import Pod, Workload

IN_SYNC = "in-sync"
DOWN = "down"
"""The label of a pod that is down while all other pods are in sync.

No disruption budget covers such a pod, so a node drain can evict it.
"""
DOWN_S = 60
IDLE_POLL_S = 10
TOLERANCE_S = 15
"""How long a verified pod keeps its label while its node is missing blobs.

This tolerance is needed because a new blob reaches some nodes slightly later than others.
"""


class EvictionController:
    """Keeps the pod labels up to date."""

    def __init__(
        self, api: KubernetesApi, admin: AdminApi, check: BackgroundCheck, warnings: Warnings
    ) -> None:
        self._api, self._admin, self._check, self._warnings = api, admin, check, warnings
        self._nodes: dict[str, dict[str, Any]] = {}
        self._behind_since: dict[str, float] = {}
        self._idle_until = 0.0

    def reconcile(self, workload: Workload, now: float) -> None:
        """Checks the pods once and updates their labels."""
        # A scale-down must block evictions immediately, even if the cluster is slow to respond.
        was_blocked = bool(self._block_for_nodes_without_pods(workload))
        is_idle = all(pod.state == IN_SYNC and pod.is_serving for pod in workload.pods)
        if is_idle and not (was_blocked or self._behind_since) and now < self._idle_until:
            return
        self._idle_until, problem = now + IDLE_POLL_S, ""
        try:
            self._nodes = self._admin.nodes(workload.pods)
        except AdminError as error:
            problem = f"The state of the cluster is unknown. {error}"
        stranded = self._block_for_nodes_without_pods(workload)
        self._warnings.report(workload, "NodesWithoutPods", stranded)
        if was_blocked or stranded:
            return
        self._warn_about_shared_machine(workload)
        synced = [pod for pod in workload.pods if not problem and self._is_in_sync(pod)]
        self._behind_since = {
            pod.uid: self._behind_since.get(pod.uid, now)
            for pod in workload.pods
            if pod not in synced
        }
        verified = [
            pod
            for pod in workload.pods
            if pod.state == IN_SYNC
            and pod.is_serving
            and now - self._behind_since.get(pod.uid, now) < TOLERANCE_S
        ]
        for pod in workload.pods:
            if pod not in verified:
                is_down = not pod.is_serving and now - self._behind_since[pod.uid] >= DOWN_S
                self._label(pod, DOWN if is_down and len(verified) >= workload.replicas - 1 else "")
        behind = [pod.name for pod in workload.pods if pod not in (*verified, *synced)]
        if behind and not problem:
            problem = f"These pods are down or are still being backfilled: {', '.join(behind)}."
        if candidates := [pod for pod in synced if pod not in verified]:
            # The backlog is a node's own report. The check confirms it from the stored blobs.
            peer = (verified or candidates)[0]
            verdict = self._check.poll(workload, peer.name)
            if verdict is None:
                return
            if verdict.is_safe:
                for pod in candidates:
                    self._label(pod, IN_SYNC)
            problem = problem or verdict.reason
        self._warnings.report(workload, "EvictionsBlocked", problem)

    def _is_in_sync(self, pod: Pod) -> bool:
        node = self._nodes.get(pod.name)
        return bool(pod.is_serving and node and node["state"] == "member" and is_in_sync(node))

    def _block_for_nodes_without_pods(self, workload: Workload) -> str:
        """Returns a warning if any cluster node has no pod in the StatefulSet."""
        ordinals = [ordinal_of(workload.name, name) or 0 for name in self._nodes]
        stranded = sorted(ordinal for ordinal in ordinals if ordinal >= workload.replicas)
        message = ""
        if stranded:
            for pod in workload.pods:
                self._label(pod, "")
            names = ", ".join(f"{workload.name}-{ordinal}" for ordinal in stranded)
            message = (
                f"The StatefulSet was scaled down, but {names} did not leave the cluster. All "
                f"evictions are blocked. Run `kubectl -n {self._api.namespace} scale "
                f"statefulset/{workload.name} --replicas={stranded[-1] + 1}`, and then lower "
                "replicaCount with Helm, which drains the nodes first."
            )
        return message

    def _warn_about_shared_machine(self, workload: Workload) -> None:
        voters = [n for n, node in self._nodes.items() if node["role"] in {"leader", "follower"}]
        machines = [pod.machine for pod in workload.pods if pod.name in voters]
        crowded = [each for each in machines if 2 * machines.count(each) > max(len(voters), 3)]
        message = ""
        if crowded:
            message = (
                f"A majority of the Raft voters run on {crowded[0]}, so the cluster would not "
                "survive the loss of that machine. Add machines and move a pod."
            )
        self._warnings.report(workload, "VotersShareMachine", message)

    def _label(self, pod: Pod, state: str) -> None:
        if pod.state != state:
            patch = {"metadata": {"uid": pod.uid, "labels": {STATE_LABEL: state or None}}}
            self._api.request("PATCH", f"pods/{pod.name}", patch)
            log(f"Pod {pod.name} is {state or 'unverified'}.")
