"""Decides which versions Object Lock must protect, from the requests that clients have sent.

A lock is binding once it has been acknowledged, unless it has expired, a request that is allowed to
weaken it may have followed it, or all regions that knew about it have lost their disks.
"""

from __future__ import annotations

import math
from collections import defaultdict
from dataclasses import dataclass
from typing import NamedTuple

from tests.simulator.errors import SimulationError

GOVERNANCE, COMPLIANCE, LEGAL_HOLD = "GOVERNANCE", "COMPLIANCE", "legal hold"


class LockedVersionLostError(SimulationError):
    """No region has a version that a lock protects."""


class LockWeakenedError(SimulationError):
    """A region reports a weaker lock than the lock that a client has set."""


@dataclass(frozen=True, slots=True)
class Lock:
    """A retention or a legal hold."""

    mode: str
    until_s: float = math.inf


class Target(NamedTuple):
    """Identifies a version in the way that clients do."""

    path: str
    version_id: str


class LockModel:
    """See the module."""

    def __init__(self, model):
        self._model = model
        self._requests = defaultdict(list)
        self._witnesses = defaultdict(set)

    def sent(self, request):
        """Records a request that sets, releases or bypasses a lock."""
        self._requests[Target(request.path, request.version_id)].append(request)

    def refused(self, request):
        """Records that such a request has certainly had no effect."""
        self._requests[Target(request.path, request.version_id)].remove(request)

    def observe(self, region):
        """Records which locks a region knows about."""
        for version, locks in region.locks.items():
            for lock in locks:
                self._witnesses[version, lock].add(region)

    def was_ever_locked(self, version):
        """Returns whether any region has had a lock on a version."""
        return any(each == version for each, _ in self._witnesses)

    def may_defeat_deletion(self, version):
        """Returns whether a region that deleted a version may have missed a lock on it."""
        witnesses = [regions for (each, _), regions in self._witnesses.items() if each == version]
        deleters = {each for each in self._model.holders[version] if version in each.removed}
        requests = self._requests[Target(version.path, version.version_id)]
        deletions = [each for each in requests if each.deletes]
        is_concurrent = any(
            lock.acknowledged_s > deletion.sent_s - self._model.skew_s
            or lock.region is not deletion.region
            for lock in requests
            if lock.lock
            for deletion in deletions
        )
        return is_concurrent or any(deleters - regions for regions in witnesses)

    def binding_locks(self, version):
        """Returns the locks that must protect a version now."""
        requests = self._requests[Target(version.path, version.version_id)]
        return [
            each.lock
            for each in requests
            if each.lock
            and each.acknowledged_s < math.inf
            and each.lock.until_s > self._model.now_s() + self._model.skew_s
            and not all(region.is_lost for region in self._witnesses.get((version, each.lock), ()))
            and not any(self._may_end(each, other) for other in requests if other is not each)
        ]

    def _may_end(self, request, other):
        lock, since_s = request.lock, request.sent_s - self._model.skew_s
        # If the lock's region is lost, the survivors may know only about an earlier, equal lock.
        may_follow = other.acknowledged_s > since_s or request.region.is_lost
        if lock.mode == LEGAL_HOLD:
            return other.releases_hold and may_follow
        if lock.mode == COMPLIANCE:
            return False
        # A version has only one retention, and a concurrent one in compliance mode takes priority.
        is_outranked = other.lock and other.lock.mode == COMPLIANCE and other.lock.until_s > since_s
        return (other.bypasses and may_follow) or is_outranked

    def check_removal(self, region, version):
        """Raises if a region has removed the last copy of a locked version."""
        holders = self._model.holders[version]
        is_kept = any(version in each.versions for each in holders if not each.is_lost)
        if not is_kept and (locks := self.binding_locks(version)):
            raise LockedVersionLostError(
                f"{region.name} removed the last copy of {version} despite {locks[0]}"
            )
