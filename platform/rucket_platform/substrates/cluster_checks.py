"""Checks whether a node can be stopped or erased, and whether repair has finished.

Older servers lack `ok-to-stop` and `safe-to-destroy`. If no node supports these checks, stopping a
node requires a majority of ready nodes, and erasing a node requires an empty repair backlog.
"""

from __future__ import annotations

import time
from http import HTTPStatus
from typing import TYPE_CHECKING

from rucket_platform.clients.admin import SafetyCheck
from rucket_platform.errors import AdminApiError, ServerUnreachable
from rucket_platform.substrates.obstacles import Obstacle
from rucket_platform.topology import MEMBER_COUNT_MIN

if TYPE_CHECKING:
    from collections.abc import Sequence

    from rucket_platform.clients.admin import NodeBacklog
    from rucket_platform.substrates.neighbours import Neighbours

_SMALLEST_QUORUM = 2
_STEADY_BACKLOG_S = 30.0


def obstacle_to_stopping(
    name: str, members: Sequence[str], neighbours: Neighbours
) -> Obstacle | None:
    """Check whether the cluster keeps serving without the node."""
    if len(members) < MEMBER_COUNT_MIN:
        return None  # No restart of such a region can keep a quorum.
    cluster = _Cluster(members, neighbours)
    others = [one for one in cluster.ready if one != name]
    reasons = cluster.run_check(SafetyCheck.STOP, name) if others else None
    if reasons:
        return cluster.obstacle(name, " ".join(reasons))
    # A node can vote before it is ready, so the check alone may leave clients without an endpoint.
    needed = len(members) // 2 + 1 if reasons is None else _SMALLEST_QUORUM
    if len(others) >= needed:
        return None
    return cluster.obstacle(
        name,
        f"The cluster needs {needed} other nodes to be ready before this node can stop "
        f"(currently ready: {len(others)}).",
    )


def has_checks(name: str, members: Sequence[str], neighbours: Neighbours) -> bool:
    """Whether a ready node offers `ok-to-stop`."""
    return _Cluster(members, neighbours).run_check(SafetyCheck.STOP, name) is not None


class RedundancyWatch:
    """Checks whether a node can be erased, and whether its backfill is complete.

    While clients are writing, a node's backlog may never appear empty, because each new blob is
    briefly missing. If the backlog stops shrinking, the `safe-to-destroy` check therefore makes the
    decision, because it examines the blobs themselves.
    """

    def __init__(self, name: str, members: Sequence[str], neighbours: Neighbours) -> None:
        self._name, self._members, self._neighbours = name, members, neighbours
        self._others = [one for one in members if one != name]
        self._smallest: int | None = None
        self._shrunk_s = 0.0

    def obstacle_to_erasing(self) -> Obstacle | None:
        """Check that the other nodes are fully repaired and do not need this node's data."""
        return self._find(repaired=self._others, expendable=[self._name])

    def obstacle_to_finishing(self) -> Obstacle | None:
        """Check that this node is backfilled, so that the cluster can lose another node."""
        return self._find(repaired=[self._name], expendable=self._others)

    def _find(self, repaired: Sequence[str], expendable: Sequence[str]) -> Obstacle | None:
        cluster = _Cluster(self._members, self._neighbours)
        backlogs = cluster.backlogs()
        if not backlogs or not backlogs.keys() & set(repaired):
            return cluster.obstacle(
                self._name,
                "The cluster's redundancy is unknown, because no node is ready to report it.",
            )
        relevant = {name: backlogs[name] for name in repaired if name in backlogs}
        if counting := [name for name, backlog in relevant.items() if backlog.is_counting]:
            self._smallest = None
            return Obstacle(f"Missing blobs are still being counted on {', '.join(counting)}.", 0)
        missing = sum(backlog.missing_blobs for backlog in relevant.values())
        repairing = Obstacle(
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
            if reasons is None and not set(self._others) <= set(cluster.ready):
                reasons = (
                    (
                        "The installed release does not support the safety check, so all other "
                        "nodes must be ready."
                    ),
                )
            if reasons:
                return cluster.obstacle(self._name, " ".join(reasons))
        return None

    def _is_shrinking(self, missing: int) -> bool:
        if self._smallest is None or missing < self._smallest:
            self._smallest, self._shrunk_s = missing, time.monotonic()
        return time.monotonic() - self._shrunk_s < _STEADY_BACKLOG_S


class _Cluster:
    """A cluster at the moment of one check."""

    def __init__(self, members: Sequence[str], neighbours: Neighbours) -> None:
        self._members, self._neighbours = members, neighbours
        self.ready = neighbours.ready(members)

    def run_check(self, check: SafetyCheck, name: str) -> tuple[str, ...] | None:
        """Return the reasons why the action is unsafe, or None if no ready node has the check."""
        failure = None
        for queried in sorted(self.ready, key=lambda one: one == name):
            admin = self._neighbours.admin(queried)
            try:
                reasons = None if admin is None else admin.run_check(check, [name])
            except (AdminApiError, ServerUnreachable) as error:
                # A restart must stay possible, because it is how `admin_networks` is corrected.
                is_closed = getattr(error, "status", None) == HTTPStatus.FORBIDDEN
                if not (is_closed and check is SafetyCheck.STOP):
                    failure = (f"`{check}` failed on node {queried}: {error}.",)
                continue
            if reasons is not None:
                return reasons
        return failure

    def backlogs(self) -> dict[str, NodeBacklog]:
        """The backlog of each reachable node. Empty if no ready node responds."""
        for admin in filter(None, map(self._neighbours.admin, self.ready)):
            try:
                return admin.backlogs()
            except (AdminApiError, ServerUnreachable):
                continue
        return {}

    def obstacle(self, name: str, reason: str) -> Obstacle:
        """Build the `Obstacle` that includes the unavailable nodes or the remaining repair work."""
        down = [one for one in self._members if one not in (name, *self.ready)]
        if not down:
            backlogs = self.backlogs().values()
            missing = sum(backlog.missing_blobs for backlog in backlogs)
            is_repairing = missing or any(backlog.is_counting for backlog in backlogs)
            return Obstacle(reason, missing if is_repairing else None)
        problems = list(filter(None, map(self._neighbours.host_problem, down)))
        remedy = " ".join(problems) or "Restore the unavailable nodes first."
        return Obstacle(
            f"Node {', '.join(down)} isn't ready. {reason} {remedy}", is_host_off=bool(problems)
        )
