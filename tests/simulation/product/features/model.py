"""A model of what clients requested and were told, which judges every change in every region.

1. A version appears only if a client wrote it, or if a lifecycle rule added it as a delete marker.
2. A version disappears only through a client's request or a rule that applied to it.
3. A deleted version or bucket never returns to a region that had applied the deletion, unless the
   operator decides to keep it or a lock defeats the deletion. Rejoining also undoes what the rules
   of a restored backup have removed, because those rules may be outdated.
4. A move removes an object from a region only if that region has the object under its new name.
5. The last copy of a locked version is never removed (`lock_model`).

The model shares no logic with Rucket's merge rules or lifecycle rules.
"""

from __future__ import annotations

import math
from collections import defaultdict
from dataclasses import dataclass, replace
from itertools import pairwise
from typing import TYPE_CHECKING

from tests.simulation.product.features.lock_model import Lock, LockModel
from tests.simulation.product.features.plan import REPLICA, Feature
from tests.simulator.errors import SimulationError

if TYPE_CHECKING:
    from tests.simulation.product.features.contents import Contents

DAY_S = 1.0
SKEW_S = 0.45
"""The largest difference between healthy clocks. Events that are closer together are concurrent."""


class VersionLostError(SimulationError):
    """A version was removed or expired, although no request and no rule asked for that."""


class ResurrectionError(SimulationError):
    """A deleted object is back."""


class BucketRevivedError(SimulationError):
    """A deleted bucket is back, although no client has written to it since."""


class MovedObjectMissingError(SimulationError):
    """A region has a moved object under neither of its names."""


class WrongResponseError(SimulationError):
    """A response contradicts what happened."""


@dataclass(frozen=True, slots=True)
class Rules:
    """The lifecycle configuration of a bucket. Zero days disable an action."""

    expiration_days: int = 0
    noncurrent_days: int = 0
    transition_days: int = 0
    removes_markers: bool = False


@dataclass(slots=True, eq=False)
class Request:
    """A request that changes a key, or the rules of a bucket.

    Attributes:
        write_id: set if the request writes data.
        source: set if the request renames or moves the object at this path.
        version_id: set if the request deletes this version or changes its locks.
        deletes: False if the request only changes locks.
        bypasses: whether the request may override a retention in governance mode.
        acknowledged_s: infinite while the outcome is unknown.
    """

    region: Contents
    path: str
    write_id: str = ""
    source: str = ""
    version_id: str = ""
    rules: Rules | None = None
    lock: Lock | None = None
    deletes: bool = True
    releases_hold: bool = False
    bypasses: bool = False
    sent_s: float = 0.0
    acknowledged_s: float = math.inf

    @property
    def paths(self):
        """The paths whose versions or rules the request may change."""
        return [each for each in (self.path, self.source) if each and self.deletes]

    @property
    def is_move(self):
        """Whether the request moves an object to another bucket."""
        return bool(self.source) and self.source.split("/")[1] != self.path.split("/")[1]


class Model:
    """See the module.

    Attributes:
        origins: the region in which each version first appeared.
        holders: the regions that have ever held each version.
        deleted: the region in which each version was first deleted or hidden, for a valid reason.
        skew_s: the largest difference that two clocks have had.
    """

    def __init__(self, now_s, activity, log):
        self.origins, self.deleted = {}, {}
        self.now_s = now_s
        self.skew_s = SKEW_S
        self.locks = LockModel(self)
        self._kept_buckets, self._discarded = set(), set()
        self._activity = activity
        self._log = log
        self._requests = defaultdict(list)
        self._versions = defaultdict(list)
        self.holders = defaultdict(list)
        self._expiration_markers = set()

    def fork(self, versions, region):
        """Returns a model for a restored backup, in which no later change of the rules applies."""
        fork = Model(self.now_s, self._activity, self._log)
        fork.skew_s = self.skew_s
        for path, requests in self._requests.items():
            fork._requests[path] = [
                replace(each, acknowledged_s=math.inf) for each in requests if each.rules
            ]
        fork.deleted = {it: region for it in self.deleted if it not in versions}
        for version in sorted(versions):
            fork.origins[version] = region
            fork._versions[version.path].append(version)
            fork.holders[version].append(region)
        return fork

    # --- what clients were told

    def sent(self, request):
        """Records a request, which may take effect from now on."""
        request.sent_s = self.now_s()
        if request.rules:
            self._log(f"{request.path} gets {request.rules}")
        for path in request.paths:
            self._requests[path].append(request)
        if request.version_id:
            self.locks.sent(request)

    def refused(self, request):
        """Records that a request has certainly had no effect."""
        for path in request.paths:
            self._requests[path].remove(request)
        if request.version_id:
            self.locks.refused(request)
        if request.write_id and self.written_by(request):
            raise WrongResponseError(f"{self.written_by(request)} was refused, but it exists")

    def acknowledged(self, request):
        """Records a successful response, and checks that the region has applied the request."""
        request.acknowledged_s = self.now_s()
        for version in self._versions[request.path]:
            is_named = request.deletes and version.version_id == request.version_id
            # A null version may have been written again since the deletion.
            is_final = is_named and not (version.is_null or self.may_return(version))
            if is_final and version in request.region.versions:
                raise WrongResponseError(f"{version} was deleted, but it still exists")
        # A version is never observed if the same batch of commands has already replaced it.
        if request.write_id and not (
            self.written_by(request)
            or self._is_overwritten(request.path, request.write_id, request.sent_s)
        ):
            raise VersionLostError(f"{request.write_id} was acknowledged, but never stored")

    def written_by(self, request):
        """Returns the versions that hold the data of a write."""
        return [it for it in self._versions[request.path] if it.write_id == request.write_id]

    def buckets_with_rules(self):
        """Returns the buckets whose lifecycle rules clients have changed."""
        return {it.path[1:] for requests in self._requests.values() for it in requests if it.rules}

    def decided(self, bucket, gaps, keeps):
        """Records the operator's decision about the undecided versions of a bucket."""
        self._log(f"the operator {'keeps' if keeps else 'deletes'} {gaps}")
        if keeps:
            self._kept_buckets.add(bucket)
        else:
            self._discarded |= {(f"/{bucket}/{gap['key']}", gap["version_id"]) for gap in gaps}

    def may_return(self, version):
        """Returns whether the operator or a lock may undo the deletion of a version."""
        is_old = any(version in each.inherited for each in self.holders[version])
        is_kept = is_old and version.bucket in self._kept_buckets
        return is_kept or self.locks.may_defeat_deletion(version)

    # --- what happens in the regions

    def changed(self, region, added, removed):
        """Judges the effect of a commit."""
        if added or removed:
            self._log(f"{region.name} adds {added} and removes {removed}")
        if region.has_transitioned:
            self._activity.note(Feature.TRANSITION)
        self.locks.observe(region)
        for version in added:
            if version in region.expired_alone:
                region.expired_alone.remove(version)
            elif version in region.removed and not self.may_return(version):
                raise ResurrectionError(f"{version} has returned to {region.name}")
            self.holders[version].append(region)
            if version not in self.origins:
                self._add(region, version)
        for version in removed:
            self.locks.check_removal(region, version)
            self._check_move(region, version)
            if region.awaits_rejoin and not self._is_requested_in(region, version):
                region.expired_alone.add(version)
        for version in (*removed, *sorted(region.hidden)):
            if version not in self.deleted:
                self._check_removal(region, version)
                self.deleted[version] = region
        for path in sorted({version.path for version in added}):
            self._check_expiration_markers(region, path)
        for bucket in sorted(region.buckets):
            if bucket in region.removed_buckets - self._kept_buckets:
                raise BucketRevivedError(f"bucket {bucket} has returned to {region.name}")

    def _add(self, region, version):
        self.origins[version] = region
        self._versions[version.path].append(version)
        if version.bucket == REPLICA:
            self._activity.note(Feature.BUCKET_REPLICATION)
            return
        requests = [
            each
            for each in self._requests[version.path]
            if each.acknowledged_s == math.inf and not each.version_id
        ]
        if any(each.write_id == version.write_id or each.source for each in requests):
            return
        if version.write_id:
            raise ResurrectionError(f"{version} appeared in {region.name} without a request")
        self._expiration_markers.add(version)
        self._activity.note(Feature.EXPIRATION)

    def _check_expiration_markers(self, region, path):
        versions = sorted(each for each in self._versions[path] if each in region.versions)
        for version, newer in pairwise(versions):
            is_expired = version.write_id and newer in self._expiration_markers
            if is_expired and not self._is_due(version, "expiration_days", version.created_s):
                raise VersionLostError(f"{version} expired in {region.name}, but was not due")

    def _check_move(self, region, version):
        requests = self._requests[version.path]
        moves = [each for each in requests if each.is_move and each.source == version.path]
        copies = [
            copy
            for move in moves
            for copy in self._versions[move.path]
            if copy.write_id == version.write_id
        ]
        if not copies or any(it in region.added or it in self.deleted for it in copies):
            return
        others = [each for each in requests if each not in moves]
        if not (
            self._is_deleted_by_id(version)
            or self._is_overwritten(version.path, version.write_id, version.created_s, others)
            or self._is_due(version, "expiration_days", version.created_s)
        ):
            raise MovedObjectMissingError(f"{region.name} removed {version}, but lacks {copies[0]}")

    def _is_requested_in(self, region, version):
        """Whether a client of this region may have removed a version."""
        return any(
            each.version_id == version.version_id or (version.is_null and not each.version_id)
            for each in self._requests[version.path]
            if each.region is region
        )

    def is_deleted_later_in(self, region, version):
        """Whether a client of this region has deleted the version's ID since its creation."""
        return any(
            each.version_id == version.version_id
            and each.acknowledged_s > version.created_s - self.skew_s
            for each in self._requests[version.path]
            if each.region is region
        )

    def _is_deleted_by_id(self, version):
        requests = self._requests[version.path]
        is_discarded = (version.path, version.version_id) in self._discarded
        return is_discarded or any(each.version_id == version.version_id for each in requests)

    def _check_removal(self, region, version):
        if self._is_deleted_by_id(version):
            return
        if version.is_null and self._is_overwritten(
            version.path, version.write_id, version.created_s
        ):
            return
        if not self._is_removable_by_rule(region, version):
            raise VersionLostError(
                f"{version} disappeared from {region.name} without a request or a rule"
            )
        self._activity.note(Feature.EXPIRATION)

    def _is_overwritten(self, path, write_id, created_s, requests=None):
        """Whether another request may have replaced a null version."""
        return any(
            each.acknowledged_s > created_s - self.skew_s
            for each in (self._requests[path] if requests is None else requests)
            if not each.version_id and not (write_id and each.write_id == write_id)
        )

    def _is_removable_by_rule(self, region, version):
        versions = self._versions[version.path]
        successors = [it for it in versions if it > version and not self._is_undone(region, it)]
        replaced_s = min((it.created_s for it in successors), default=math.inf)
        if self._is_due(version, "noncurrent_days", replaced_s):
            return True
        is_expired = self._is_due(version, "expiration_days", version.created_s)
        if version.is_null and is_expired and (version.write_id or replaced_s < math.inf):
            return True
        if version.write_id or not (
            is_expired
            or any(
                rules.removes_markers and version.created_s - self.skew_s <= until_s
                for rules, until_s in self._rules_of(version.bucket)
            )
        ):
            return False
        for older in versions:
            survives = not all(each.is_lost for each in self.holders[older])
            if older < version and older.write_id and survives and older not in self.deleted:
                raise ResurrectionError(
                    f"a rule removed {version} in {region.name}, which brings back {older}"
                )
        return True

    def _is_undone(self, region, version):
        """Whether only the old state of a region has a version, which a peer had deleted."""
        return not self.may_return(version) and any(
            version in deletions and version in region.inherited and not peer.is_lost
            for peer, deletions in region.missed_deletions.items()
        )

    def _is_due(self, version, action, since_s):
        """Whether the action became due for a version before its rule was replaced."""
        return any(
            since_s + days * DAY_S - self.skew_s <= until_s
            for rules, until_s in self._rules_of(version.bucket)
            if (days := getattr(rules, action))
        )

    def _rules_of(self, bucket):
        """Yields each configuration that the bucket has had, and the time until which it held."""
        requests = self._requests[f"/{bucket}"]
        for request in requests:
            ends_s = (
                later.acknowledged_s
                for later in requests
                if later.sent_s > request.acknowledged_s + self.skew_s and not later.region.is_lost
            )
            yield request.rules, min((self.now_s(), *ends_s))
