"""Checks whether a node can be stopped or erased, and whether repair has finished."""

from __future__ import annotations

import time
from http import HTTPStatus
from typing import TYPE_CHECKING

from rucket_platform.clients.admin import SafetyCheck
from rucket_platform.errors import AdminApiError, ServerUnreachable
from rucket_platform.substrates.blockers import Blocker
from rucket_platform.topology import MEMBER_COUNT_MIN

if TYPE_CHECKING:
    from collections.abc import Sequence

    from rucket_platform.clients.admin import NodeBacklog
    from rucket_platform.substrates.peers import Peers

_SMALLEST_QUORUM = 2
_STEADY_BACKLOG_S = 30.0


def stop_blocker(name: str, members: Sequence[str], peers: Peers) -> Blocker | None:
    """Check whether the cluster would keep serving requests if the node were stopped."""
    if len(members) < MEMBER_COUNT_MIN:
        return None  # No restart of such a region can keep a quorum.
    cluster = _Cluster(members, peers)
    ready_peers = [node for node in cluster.ready if node != name]
    reasons = cluster.run_check(SafetyCheck.STOP, name) if ready_peers else None
    if reasons:
        return cluster.blocker(name, " ".join(reasons))
    # A node can vote before it is ready, so the check alone may leave clients without an endpoint.
    needed = len(members) // 2 + 1 if reasons is None else _SMALLEST_QUORUM
    if len(ready_peers) >= needed:
        return None
    return cluster.blocker(
        name,
        f"The cluster needs {needed} other nodes to be ready before this node can stop "
        f"(currently ready: {len(ready_peers)}).",
    )


class RedundancyCheck:
    """Checks whether a node can be erased, and whether its backfill is complete.

    While clients are writing, a node's backlog may never appear empty, because each new blob is
    briefly missing. Once the backlog stops shrinking, this class falls back on the
    `safe-to-destroy` check, which examines the blobs themselves.
    """

    def __init__(self, name: str, members: Sequence[str], peers: Peers) -> None:
        self._name, self._members, self._peers = name, members, peers
        self._other_nodes = [node for node in members if node != name]
        self._smallest_backlog: int | None = None
        self._shrunk_s = 0.0

    def erase_blocker(self) -> Blocker | None:
        """Check that the other nodes are fully repaired and do not need this node's data."""
        return self._find(repaired=self._other_nodes, expendable=[self._name])

    def backfill_blocker(self) -> Blocker | None:
        """Check that this node is backfilled, so that losing another node would not lose data."""
        return self._find(repaired=[self._name], expendable=self._other_nodes)

    def _find(self, repaired: Sequence[str], expendable: Sequence[str]) -> Blocker | None:
        cluster = _Cluster(self._members, self._peers)
        backlogs = cluster.backlogs()
        if not backlogs or not backlogs.keys() & set(repaired):
            return cluster.blocker(
                self._name,
                "The cluster's redundancy is unknown, because no node is ready to report it.",
            )
        relevant = {name: backlogs[name] for name in repaired if name in backlogs}
        if counting := [name for name, backlog in relevant.items() if backlog.is_counting]:
            self._smallest_backlog = None
            return Blocker(
                f"These nodes are still counting their missing blobs: {', '.join(counting)}.", 0
            )
        missing = sum(backlog.missing_blobs for backlog in relevant.values())
        repairing = Blocker(
            f"{missing} blobs are still missing on {', '.join(relevant)}. "
            "`rucket cluster rebalance` shows the progress.",
            missing,
        )
        if missing and self._is_shrinking(missing):
            return repairing
        for name in expendable if missing else expendable[:1]:
            reasons = cluster.run_check(SafetyCheck.DESTROY, name)
            if reasons is None and missing:
                return repairing
            if reasons is None and not set(self._other_nodes) <= set(cluster.ready):
                reasons = (("No node can run the safety check, so all other nodes must be ready."),)
            if reasons:
                return cluster.blocker(self._name, " ".join(reasons))
        return None

    def _is_shrinking(self, missing: int) -> bool:
        if self._smallest_backlog is None or missing < self._smallest_backlog:
            self._smallest_backlog, self._shrunk_s = missing, time.monotonic()
        return time.monotonic() - self._shrunk_s < _STEADY_BACKLOG_S


def _is_refused_by_settings(error: Exception) -> bool:
    """Whether a node refused a request because of `admin_networks` or an outdated root key."""
    status = getattr(error, "status", None)
    has_outdated_key = status == HTTPStatus.SERVICE_UNAVAILABLE and "auth.secret_key" in str(error)
    return status == HTTPStatus.FORBIDDEN or has_outdated_key


class _Cluster:
    """A view of the cluster for the duration of a single check."""

    def __init__(self, members: Sequence[str], peers: Peers) -> None:
        self._members, self._peers = members, peers
        self.ready = peers.ready(members)

    def run_check(self, check: SafetyCheck, name: str) -> tuple[str, ...] | None:
        """Return why the action is unsafe, or None if no ready node can be asked."""
        failure = None
        for queried in sorted(self.ready, key=lambda node: node == name):
            admin = self._peers.admin(queried)
            try:
                reasons = None if admin is None else admin.run_check(check, [name])
            except (AdminApiError, ServerUnreachable) as error:
                # A restart must stay possible, because it is how these settings are corrected.
                if not (_is_refused_by_settings(error) and check is SafetyCheck.STOP):
                    failure = (f"`{check}` failed on node {queried}: {error}.",)
                continue
            if reasons is not None:
                return reasons
        return failure

    def backlogs(self) -> dict[str, NodeBacklog]:
        """The backlog of each reachable node. Empty if no ready node responds."""
        for admin in filter(None, map(self._peers.admin, self.ready)):
            try:
                return admin.backlogs()
            except AdminApiError, ServerUnreachable:
                continue
        return {}

    def blocker(self, name: str, reason: str) -> Blocker:
        """Build a `Blocker` that describes the unavailable nodes or the remaining repair work."""
        down = [node for node in self._members if node not in (name, *self.ready)]
        if not down:
            backlogs = self.backlogs().values()
            missing = sum(backlog.missing_blobs for backlog in backlogs)
            is_repairing = missing or any(backlog.is_counting for backlog in backlogs)
            return Blocker(reason, missing if is_repairing else None)
        problems = list(filter(None, map(self._peers.host_problem, down)))
        remedy = " ".join(problems) or "Restore the unavailable nodes first."
        return Blocker(
            f"Node {', '.join(down)} isn't ready. {reason} {remedy}", is_host_off=bool(problems)
        )
