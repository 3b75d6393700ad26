"""Performs the actions that a lifecycle pass has found to be due.

An action runs only if nothing holds it (`rucket.jobs.lifecycle.lifecycle_holds`), and only if the
rules and the version are still as the pass saw them (`rucket.state.versions.expirations`). That
check is repeated in the state machine.
"""

from __future__ import annotations

import logging
from typing import TYPE_CHECKING, Final, NamedTuple

from rucket.jobs.lifecycle.lifecycle_holds import BucketHolds, PlannedAction
from rucket.model.buckets.compatibility import compatibility_of
from rucket.model.buckets.notifications import LIFECYCLE_EXPIRATION, EventOrigin
from rucket.model.errors import OperatingError, S3Error, StorageFullError
from rucket.model.hlc import LOGICAL_BITS
from rucket.model.jobs.holds import Hold, HoldReason
from rucket.model.messages.key_messages import OBJECTS_PER_REQUEST_MAX
from rucket.service.commits import committed, new_commit_id
from rucket.service.notifications.origins import caused_by
from rucket.service.s3.buckets import existing_bucket
from rucket.service.s3.content_moving import move_to_class
from rucket.service.s3.kept_keys import keep_distinct
from rucket.state.commands import (
    AbortMultipartUpload,
    DeleteCondition,
    DeleteObject,
    ExaminedRules,
    Expiration,
)
from rucket.state.versions.expirations import (
    earliest_marker_hlc,
    marker_needs_id,
    rules_digest,
    rules_hold,
    version_holds,
)

if TYPE_CHECKING:
    from collections.abc import Callable, Sequence

    from rucket.model.jobs.holds import Holds
    from rucket.model.records import BucketInfo, ObjectMetadata
    from rucket.ports.index import Snapshot
    from rucket.service.context import ServiceContext
    from rucket.service.geo.recovery.catch_up import CatchUp, Confirmation
    from rucket.state.commands import ExaminedVersion

ACTIONS_IN_FLIGHT_MAX: Final = 32
EXPIRATIONS_IN_FLIGHT_MAX: Final = OBJECTS_PER_REQUEST_MAX
"""An expiration copies no data, and must keep up with clients that send many PUTs at once."""

_EXPIRATION: Final = EventOrigin(LIFECYCLE_EXPIRATION, "s3.amazonaws.com")
"""The event origin for lifecycle expirations. It uses the same principal as Amazon S3."""

_logger = logging.getLogger(__name__)


class DueTransition(NamedTuple):
    """A version that is due to move to another storage class."""

    key: str
    examined: ExaminedVersion
    storage_class: str
    size_bytes: int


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
        holds: Receives the actions that are held or have failed.

    Attributes:
        count: The number of actions that have been performed.
    """

    def __init__(
        self,
        context: ServiceContext,
        record_action: Callable[[str], None],
        catch_up: CatchUp,
        bucket: BucketInfo,
        holds: Holds,
    ) -> None:
        self._context = context
        self._record_action = record_action
        self._bucket_holds = BucketHolds(context, catch_up, bucket)
        self._holds = holds
        self._has_failed = False
        # For each full storage class, the smallest version that did not fit and its error.
        self._full_classes: dict[str, tuple[int, OperatingError]] = {}
        self._bucket = bucket
        self._digest = rules_digest(bucket)
        self.count = 0

    async def perform(self, due: Sequence[DueAction]) -> None:
        """Performs actions in concurrent batches, so that they share WAL syncs.

        An action that is held or fails does not affect the other actions.

        Raises:
            IncompleteStateError: This node may lack changes that would cancel any action.
        """
        are_expirations = all(isinstance(each, DueExpiration) for each in due)
        batch_size = EXPIRATIONS_IN_FLIGHT_MAX if are_expirations else ACTIONS_IN_FLIGHT_MAX
        for start in range(0, len(due), batch_size):
            batch = due[start : start + batch_size]
            confirmation, holds = await self._bucket_holds.find(list(map(self._effect, batch)))
            tasks = []
            for each, hold in zip(batch, holds, strict=True):
                if hold is None:
                    work = self._attempt(each, confirmation)
                    tasks.append(self._context.tasks.spawn(work, "lifecycle"))
                else:
                    self._holds.add(hold)
            for task in tasks:
                await task

    def hold(self, reason: HoldReason, detail: str, key: str = "") -> None:
        """Records that a key, or else the whole bucket, is held."""
        self._holds.add(Hold(reason, detail, self._bucket.name, key))

    def record_failure(self, error: OperatingError, key: str = "") -> None:
        """Records a failure. Only the bucket's first failure is logged."""
        name = f"{self._bucket.name}/{key}" if key else f"bucket {self._bucket.name}"
        detail = f"cannot apply a lifecycle rule to {name}: {error}"
        if not self._has_failed:
            self._has_failed = True
            _logger.warning("%s", detail)
        self.hold(HoldReason.FAILING, detail, key)

    def _effect(self, due: DueAction) -> PlannedAction:
        if isinstance(due, DueAbort):
            return PlannedAction(deletes_data=True)
        is_newest = due.examined.newer is None
        noncurrent = None if is_newest else due.examined.name
        if isinstance(due, DueTransition):
            return PlannedAction(due.key, noncurrent=noncurrent)
        is_marker = due.metadata.is_delete_marker
        return PlannedAction(
            due.key,
            deletes_data=True,
            hlc=due.examined.name.hlc,
            adds_marker=is_newest and not is_marker and bool(self._bucket.versioning),
            removes_last_marker=is_newest and is_marker,
            noncurrent=noncurrent,
        )

    async def _attempt(self, due: DueAction, confirmation: Confirmation) -> None:
        if isinstance(due, DueTransition):
            full = self._full_classes.get(due.storage_class)
            if full is not None and due.size_bytes >= full[0]:
                self.record_failure(full[1], due.key)  # Copying the data would be wasted work.
                return
        try:
            action = await self._perform(due, confirmation)
        except S3Error as error:  # The version is locked or has changed.
            _logger.debug("lifecycle: %s", error)
        except OperatingError as error:
            if isinstance(error, StorageFullError) and isinstance(due, DueTransition):
                self._full_classes[due.storage_class] = due.size_bytes, error
            self.record_failure(error, due.key)
        else:
            if action is not None:
                self._record_action(action)
                self.count += 1

    async def _perform(self, due: DueAction, confirmation: Confirmation) -> str | None:
        """Returns the name of the action, or None if the action was not performed."""
        context, bucket = self._context, self._bucket
        rules = ExaminedRules(bucket.name, self._digest, confirmation.deadline_ms)

        def is_still_due(snapshot: Snapshot) -> bool:
            return rules_hold(snapshot, rules, context.clock.wall_ms() << LOGICAL_BITS) and (
                isinstance(due, DueAbort | DueExpiration)  # `apply` checks the version.
                or version_holds(snapshot, bucket.bucket_id, due.key, due.examined)
            )

        if not await context.index.look_up(is_still_due):
            return None
        # The digest of the rules does not cover the expiry of idle uploads.
        if isinstance(due, DueAbort) and compatibility_of(bucket) != context.index.read(
            lambda snapshot: compatibility_of(existing_bucket(snapshot, bucket.name))
        ):
            return None
        if isinstance(due, DueExpiration):
            return await self._expire(due, rules, confirmation)
        if isinstance(due, DueTransition):
            await move_to_class(context, bucket, due.key, due.examined.name, due.storage_class)
            return "transitioned"
        upload = bucket.bucket_id, due.key, due.upload_id
        abort = AbortMultipartUpload(new_commit_id(context), *upload, rules)
        committed(await context.commits.commit(abort))
        return "upload_aborted"

    async def _expire(
        self, due: DueExpiration, rules: ExaminedRules, confirmation: Confirmation
    ) -> str | None:
        context, bucket, metadata = self._context, self._bucket, due.metadata
        effect = self._effect(due)
        adds_marker = effect.adds_marker

        def check(snapshot: Snapshot) -> tuple[bool, int]:
            needs_id = adds_marker and marker_needs_id(
                snapshot, bucket.bucket_id, due.key, bucket.versioning, metadata
            )
            marker_hlc = confirmation.hlc if adds_marker else 0
            if adds_marker and confirmation.away:
                # Every later write that the absent region has not sent must outrank the marker.
                earliest_hlc = earliest_marker_hlc(snapshot, bucket.name, due.key, metadata)
                marker_hlc = min(marker_hlc, earliest_hlc)
            return needs_id, marker_hlc

        needs_id, marker_hlc = await context.index.look_up(check)
        await keep_distinct(context, bucket, [due.key])
        command = DeleteObject(
            new_commit_id(context, is_replicated=not adds_marker),
            bucket.bucket_id,
            due.key,
            DeleteCondition(),
            bucket.name,
            bucket.versioning,
            version=None if adds_marker else due.examined.name,
            requester_id=bucket.owner_id,
            asked_at_ms=0 if adds_marker else context.clock.wall_ms(),
            expiration=Expiration(rules, due.examined, marker_hlc, needs_id),
        )
        await caused_by(_EXPIRATION, self._commit(command))
        return "marker_removed" if effect.removes_last_marker else "expired"

    async def _commit(self, command: DeleteObject) -> None:
        committed(await self._context.commits.commit(command))
