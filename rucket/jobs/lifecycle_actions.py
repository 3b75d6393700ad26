"""Performs the actions that a lifecycle pass has found to be due.

An action runs only after this node has caught up (`rucket.service.geo.catch_up`), and only if the
rules and the version are still as the pass saw them (`rucket.state.expirations`). That check is
repeated in the state machine, unless the cluster version is too old for it.
"""

from __future__ import annotations

import logging
from typing import TYPE_CHECKING, Final, NamedTuple

from rucket.model.compatibility import compatibility_of
from rucket.model.errors import CorruptionError, OperatingError, S3Error
from rucket.model.feature_versions import EXPIRATIONS_VERSION, REVISIONS_VERSION
from rucket.model.hlc import LOGICAL_BITS
from rucket.model.imported_ids import modified_ms
from rucket.model.notifications import LIFECYCLE_EXPIRATION, EventOrigin
from rucket.ports.index import Table
from rucket.service.commits import committed, new_commit_id
from rucket.service.geo.comparison.notes import may_lack_version
from rucket.service.geo.restoring import may_rejoin
from rucket.service.notifications.origins import caused_by
from rucket.service.s3.buckets import existing_bucket
from rucket.service.s3.content_moving import move_to_class
from rucket.state.causality import deletion_hlc
from rucket.state.cluster_version import cluster_version
from rucket.state.commands import (
    AbortMultipartUpload,
    DeleteCondition,
    DeleteObject,
    ExaminedRules,
    Expiration,
)
from rucket.state.expirations import marker_needs_id, rules_digest, rules_hold, version_holds
from rucket.state.inspection.recount import all_rows
from rucket.state.revisions import revision_condition
from rucket.state.rows import TOMBSTONE
from rucket.state.tombstones import history_key

if TYPE_CHECKING:
    from collections.abc import Callable, Sequence

    from rucket.model.records import BucketInfo, ObjectMetadata
    from rucket.ports.index import Snapshot
    from rucket.service.context import ServiceContext
    from rucket.service.geo.catch_up import CatchUp, Confirmation
    from rucket.state.commands import ExaminedVersion

ACTIONS_IN_FLIGHT_MAX: Final = 32

_EXPIRATION: Final = EventOrigin(LIFECYCLE_EXPIRATION, "s3.amazonaws.com")
"""The event origin for lifecycle expirations. It uses the same principal as Amazon S3."""

_logger = logging.getLogger(__name__)


class DueTransition(NamedTuple):
    """A version that is due to move to another storage class."""

    key: str
    examined: ExaminedVersion
    storage_class: str


class DueExpiration(NamedTuple):
    """A version that is due to be deleted, or to get a delete marker if it is current."""

    key: str
    examined: ExaminedVersion
    metadata: ObjectMetadata


class DueAbort(NamedTuple):
    """An incomplete upload that is due to be aborted."""

    key: str
    upload_id: bytes


DueAction = DueTransition | DueExpiration | DueAbort


class BucketActions:
    """Performs lifecycle actions in one bucket.

    Args:
        record_action: Called with the name of each action that has been performed.
        bucket: The bucket as the pass examined it.

    Attributes:
        count: The number of actions that have been performed.
    """

    def __init__(
        self,
        context: ServiceContext,
        record_action: Callable[[str], None],
        catch_up: CatchUp,
        bucket: BucketInfo,
    ) -> None:
        self._context = context
        self._record_action = record_action
        self._catch_up = catch_up
        self._bucket = bucket
        self._digest = rules_digest(bucket)
        self.count = 0

    async def perform(self, due: Sequence[DueAction]) -> None:
        """Performs actions in concurrent batches, so that they share WAL syncs.

        Raises:
            IncompleteStateError: This node may lack changes that would cancel an action.
            OperatingError: An action could not be committed.
        """
        for start in range(0, len(due), ACTIONS_IN_FLIGHT_MAX):
            batch = due[start : start + ACTIONS_IN_FLIGHT_MAX]
            # A delete marker can overtake an older version, which must arrive first.
            hlcs = (each.examined.name.hlc for each in batch if isinstance(each, DueExpiration))
            confirmation = await self._catch_up.confirm(max(hlcs, default=0))
            tasks = [
                self._context.tasks.spawn(self._perform(each, confirmation), "lifecycle")
                for each in batch
            ]
            failure: OperatingError | None = None
            for task in tasks:
                try:
                    if (action := await task) is not None:
                        self._record_action(action)
                        self.count += 1
                except S3Error as error:  # The version is locked or has changed.
                    _logger.debug("lifecycle: %s", error)
                except CorruptionError as error:  # Damage must not block other objects.
                    _logger.warning("cannot apply a lifecycle rule: %s", error)
                except OperatingError as error:
                    failure = error
            if failure is not None:
                raise failure

    async def _perform(self, due: DueAction, confirmation: Confirmation) -> str | None:
        """Returns the name of the action, or None if the action was not performed."""
        context, bucket = self._context, self._bucket
        rules = ExaminedRules(bucket.name, self._digest, confirmation.deadline_ms)

        def is_still_due(snapshot: Snapshot) -> bool:
            return rules_hold(snapshot, rules, context.clock.wall_ms() << LOGICAL_BITS) and (
                isinstance(due, DueAbort)
                or version_holds(snapshot, bucket.bucket_id, due.key, due.examined)
            )

        if not await context.index.look_up(is_still_due):
            return None
        # The digest of the rules does not cover the expiry of idle uploads.
        if isinstance(due, DueAbort) and compatibility_of(bucket) != context.index.read(
            lambda snapshot: compatibility_of(existing_bucket(snapshot, bucket.name))
        ):
            return None
        is_guarded = context.index.read(cluster_version) >= EXPIRATIONS_VERSION
        if isinstance(due, DueExpiration):
            return await self._expire(due, rules, confirmation)
        if isinstance(due, DueTransition):
            await move_to_class(context, bucket, due.key, due.examined.name, due.storage_class)
            return "transitioned"
        upload = bucket.bucket_id, due.key, due.upload_id
        abort = AbortMultipartUpload(new_commit_id(context), *upload, rules if is_guarded else None)
        committed(await context.commits.commit(abort))
        return "upload_aborted"

    async def _expire(
        self, due: DueExpiration, rules: ExaminedRules, confirmation: Confirmation
    ) -> str | None:
        context, bucket, metadata = self._context, self._bucket, due.metadata
        is_newest = due.examined.newer is None
        is_lone_marker = is_newest and metadata.is_delete_marker
        adds_marker = is_newest and bool(bucket.versioning) and not is_lone_marker

        def check(snapshot: Snapshot) -> tuple[int, bool] | None:
            if is_lone_marker and self._may_hide_version(snapshot, due.key, confirmation):
                return None
            # A new marker would hide a missing version, and a marker's removal would expose it.
            if (is_lone_marker or adds_marker) and may_lack_version(
                snapshot, context.settings.other_regions, bucket.name, due.key
            ):
                return None
            # Rejoining undoes the deletions of a restored region, but it replicates new markers.
            if adds_marker and may_rejoin(snapshot, context.clock.wall_ms()):
                return None
            version = cluster_version(snapshot)
            needs_id = adds_marker and marker_needs_id(
                snapshot, bucket.bucket_id, due.key, bucket.versioning, metadata
            )
            return version, needs_id

        if (checked := await context.index.look_up(check)) is None:
            return None
        version, needs_id = checked
        expiration, condition = None, DeleteCondition()
        if version >= EXPIRATIONS_VERSION:
            marker_hlc = confirmation.hlc if adds_marker else 0
            expiration = Expiration(rules, due.examined, marker_hlc, needs_id)
        elif needs_id:
            return None
        elif version >= REVISIONS_VERSION:
            condition = DeleteCondition(revision_condition(metadata))
        elif adds_marker:
            modified_s = modified_ms(metadata) // 1000
            condition = DeleteCondition(metadata.etag, if_match_last_modified_s=modified_s)
        command = DeleteObject(
            new_commit_id(context, is_replicated=not adds_marker),
            bucket.bucket_id,
            due.key,
            condition,
            bucket.name,
            bucket.versioning,
            version=None if adds_marker else due.examined.name,
            requester_id=bucket.owner_id,
            asked_at_ms=0 if adds_marker else context.clock.wall_ms(),
            expiration=expiration,
        )
        await caused_by(_EXPIRATION, self._commit(command))
        return "marker_removed" if is_lone_marker else "expired"

    async def _commit(self, command: DeleteObject) -> None:
        committed(await self._context.commits.commit(command))

    def _may_hide_version(self, snapshot: Snapshot, key: str, confirmation: Confirmation) -> bool:
        """Returns whether another region may still have a version that has been deleted here.

        Without the key's delete marker, that version would become current there.
        """
        delivered = confirmation.delivered
        rows = all_rows(snapshot, Table.TOMBSTONES, history_key(self._bucket.name, key))
        return any(
            tombstone.region in delivered and deletion_hlc(tombstone) > delivered[tombstone.region]
            for tombstone in (TOMBSTONE.decode(value) for _, value in rows)
        )
