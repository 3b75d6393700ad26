"""Waits until the first pod of a rolling update passes the `ok-to-stop` check.

The guard controller checks the remaining pods.
"""

from __future__ import annotations

from typing import TYPE_CHECKING

from admin_api import OK_TO_STOP

if TYPE_CHECKING:
    from change import Change


def check_restart(change: Change, *, always_restarts: bool = False) -> None:
    """Waits until it is safe to stop the pod that Kubernetes will restart first.

    Args:
        always_restarts: whether the pods restart even if the chart renders the same pod template.
    """
    if not change.allows_unready_pods:
        change.wait(lambda: _restart_blocker(change, always_restarts=always_restarts))


def _restart_blocker(change: Change, *, always_restarts: bool) -> str:
    workload = change.current()
    if not workload.is_cluster or (
        workload.pod_checksum == change.pod_checksum and not always_restarts
    ):
        return ""
    pods = [pod for pod in workload.pods if pod.ordinal < change.replicas]
    first = workload.pod(f"{change.name}-{min(workload.replicas, change.replicas) - 1}")
    if first is None or not first.is_serving:
        return ""  # The change may be what repairs this pod.
    verdict = change.admin.check(pods, OK_TO_STOP, [first.name])
    return "" if verdict.is_safe else f"It is not OK to stop {first.name}. {verdict.reason}"
