"""Drains nodes before a change removes their pods.

A pod cannot drain its own node at shutdown, because it cannot tell a restart from a permanent
removal. The hook therefore removes the node from the cluster beforehand.

Source: the CockroachDB operator, which decommissions one node at a time before it scales down.
"""

from __future__ import annotations

from typing import TYPE_CHECKING, Any

from admin_api import SAFE_TO_DESTROY, AdminError, is_in_sync
from change import RefusedError
from reporting import log
from workload import ordinal_of

if TYPE_CHECKING:
    from change import Change
    from workload import Pod

DROP_AFTER_S = 20
"""How long a node may be unreachable before it is removed without being drained."""
WAIT_S_MAX = 60
"""How long the hook waits if the cluster or a departing node is unreachable."""


def remove_nodes(change: Change) -> None:
    """Removes nodes from the cluster if the change would delete their pods.

    Raises:
        RefusedError: the nodes cannot leave safely.
    """
    workload = change.current()
    if workload.is_cluster != (change.replicas > 1):
        raise RefusedError(
            f"StatefulSet {change.name} cannot switch between a single server and a cluster. "
            "Install a separate Helm release, and copy the objects with an S3 client."
        )
    if workload.replicas > change.replicas and workload.is_cluster:
        change.wait(_Drain(change).step)
        log("No nodes are waiting to be removed from the cluster.")


class _Drain:
    """Removes one node at a time, beginning with the highest ordinal."""

    def __init__(self, change: Change) -> None:
        self._change = change
        self._seen: set[str] = set()
        self._responded_at = self._reachable_at = change.clock()

    def step(self) -> str:
        """Returns what the drain is waiting for, or an empty string once it is complete."""
        change = self._change
        pods = [pod for pod in change.current().pods if pod.ordinal < change.replicas]
        try:
            blocker = self._advance(pods, change.admin.nodes(pods))
        except AdminError as error:
            if change.clock() - self._responded_at > WAIT_S_MAX:
                raise RefusedError(f"The nodes cannot be drained. {error}") from error
            return str(error)
        self._responded_at = change.clock()
        return blocker

    def _advance(self, pods: list[Pod], nodes: dict[str, dict[str, Any]]) -> str:
        change = self._change
        ordinals = {name: ordinal_of(change.name, name) or 0 for name in nodes}
        leaving = sorted(
            (n for n in nodes if ordinals[n] >= change.replicas), key=ordinals.__getitem__
        )
        self._seen.update(leaving)
        if not leaving:
            if not self._seen:
                return ""
            verdict = change.admin.check(pods, SAFE_TO_DESTROY, sorted(self._seen))
            return "" if verdict.is_safe else f"The pods are not safe to destroy. {verdict.reason}"
        if down := [name for name in leaving if nodes[name]["role"] == "unreachable"]:
            if (down_s := change.clock() - self._reachable_at) > DROP_AFTER_S:
                self._drop(pods, down, is_last_try=down_s > WAIT_S_MAX)
            return (
                f"Waiting for {', '.join(down)} to start, because a node must be running to be "
                "drained."
            )
        self._reachable_at = change.clock()
        last = leaving[-1]
        if nodes[last]["state"] == "member":
            behind = [name for name in nodes if name not in leaving and not is_in_sync(nodes[name])]
            if behind and len(leaving) < len(self._seen):
                return f"Waiting for the repair of {', '.join(behind)} before {last} leaves."
            change.admin.request_any(pods, "DELETE", f"/_cluster/nodes/{last}")
        return f"waiting until {last} has left the cluster. Remaining: {', '.join(leaving)}"

    def _drop(self, pods: list[Pod], names: list[str], *, is_last_try: bool) -> None:
        """Forcibly removes unreachable nodes if the cluster does not need their data.

        A failed scale-up, for example, can leave such nodes behind.
        """
        verdict = self._change.admin.check(pods, SAFE_TO_DESTROY, names, may_estimate=False)
        if not verdict.is_safe:
            if not is_last_try:
                return
            raise RefusedError(
                "Cannot safely remove these nodes, because they are unreachable: "
                f"{', '.join(names)}. {verdict.reason} Start the pods of the unreachable nodes. "
                "If their data is lost, run `rucket cluster remove-node NODE --force` for each "
                "node."
            )
        for name in names:
            self._change.admin.request_any(pods, "DELETE", f"/_cluster/nodes/{name}?force=true")
            log(f"Removed unreachable node {name}, because the other nodes have all of its data.")
