"""Restores the objects under a prefix to an earlier time, one bounded step at a time.

As with emptying, the server stores nothing about the job. A preview makes the same decisions as a
restore, but commits nothing. A restore only adds versions and delete markers, so restoring to the
time of its preview undoes it.
"""

from __future__ import annotations

import enum
from dataclasses import dataclass
from functools import partial
from typing import TYPE_CHECKING, Final, NamedTuple

from rucket.model.errors import (
    CorruptionError,
    InternalError,
    InvalidBucketState,
    NoSuchVersion,
    PreconditionFailed,
    S3Error,
)
from rucket.ports.tasks import for_each_concurrently
from rucket.service.index_prefetch import look_up_rows
from rucket.service.s3.buckets import existing_bucket
from rucket.service.s3.guarded_deletion import delete_unchanged
from rucket.service.s3.key_history import read_histories, written_hlc
from rucket.service.s3.rewriting import Rewrite, concurrent_change_error, rewrite
from rucket.state.versions.object_versions import (
    VERSIONING_ENABLED,
    arrival_hlc,
    find_version,
    name_of,
)

if TYPE_CHECKING:
    from collections.abc import Callable

    from rucket.model.records import BucketInfo, ObjectMetadata
    from rucket.policy.requester import Requester
    from rucket.ports.index import Snapshot
    from rucket.service.context import ServiceContext
    from rucket.service.s3.key_history import ExpiredHistory, KeyHistory
    from rucket.service.s3.prefix_scan import Cursor, Selection

_KEYS_IN_FLIGHT_MAX: Final = 20


class KeyAction(enum.StrEnum):
    """What a restore does with a key."""

    REVERTED = enum.auto()
    UNDELETED = enum.auto()
    DELETED = enum.auto()
    UNCHANGED = enum.auto()
    KEPT = enum.auto()
    UNCERTAIN = enum.auto()
    CONFLICT = enum.auto()
    FAILED = enum.auto()


class KeyResult(NamedTuple):
    """The result for a key. `error` is set if the effect is `FAILED`."""

    history: KeyHistory
    effect: KeyAction
    error: S3Error | None = None


@dataclass(frozen=True)
class PrefixRestore:
    """A restore to the timestamp `hlc`.

    Attributes:
        authorize: Raises S3Error unless the requester may make the given version of a key current.
            A version of None stands for a deletion.
        keeps_new: Whether to keep the objects that did not exist at that time.
        expired: Identifies the keys to skip. None uses whatever history remains.
        deleted_until_hlc: If set, the restore only undoes the deletions up to this timestamp.
    """

    context: ServiceContext
    requester: Requester
    selection: Selection
    hlc: int
    authorize: Callable[[Snapshot, str, ObjectMetadata | None], None]
    is_preview: bool
    keeps_new: bool
    expired: ExpiredHistory | None
    deleted_until_hlc: int | None = None

    async def step(self, cursor: Cursor) -> tuple[list[KeyResult], Cursor | None]:
        """Restores the next keys, unless they changed after `cursor.as_of`.

        A step can safely be repeated.
        """
        context = self.context
        _require_versioning(self.selection.bucket)
        histories, next_cursor = await read_histories(context, self.selection, cursor, self.hlc)
        results = {it.key: KeyResult(it, self._effect(it, cursor.as_of)) for it in histories}

        async def change(history: KeyHistory) -> None:
            await context.tasks.sleep(0)  # Evaluating a policy for each key can be slow.
            try:
                await self._change(history)
            except PreconditionFailed:
                results[history.key] = KeyResult(history, KeyAction.CONFLICT)
            except S3Error as error:
                results[history.key] = KeyResult(history, KeyAction.FAILED, error)
            except CorruptionError:
                damage = InternalError("The earlier version is damaged. Restore another version.")
                results[history.key] = KeyResult(history, KeyAction.FAILED, damage)

        changes = KeyAction.REVERTED, KeyAction.UNDELETED, KeyAction.DELETED
        due = [result.history for result in results.values() if result.effect in changes]
        await for_each_concurrently(context.tasks, due, change, _KEYS_IN_FLIGHT_MAX)
        return list(results.values()), next_cursor

    def _effect(self, history: KeyHistory, as_of: int) -> KeyAction:
        if self.deleted_until_hlc is not None and not _was_deleted(history, self.deleted_until_hlc):
            return KeyAction.UNCHANGED if history.is_unchanged else KeyAction.KEPT
        if self.expired is not None and self.expired.affects(history):
            return KeyAction.UNCERTAIN
        if history.is_unchanged:
            return KeyAction.UNCHANGED
        if history.wanted is None and self.keeps_new:
            return KeyAction.KEPT
        if max(written_hlc(history.newest), arrival_hlc(history.newest)) > as_of:
            return KeyAction.CONFLICT
        if history.wanted is None:
            return KeyAction.DELETED
        return KeyAction.UNDELETED if history.newest.is_delete_marker else KeyAction.REVERTED

    async def _change(self, history: KeyHistory) -> None:
        context, key = self.context, history.key
        if history.wanted is None:
            await look_up_rows(context, lambda snapshot: self.authorize(snapshot, key, None))
            if not self.is_preview:
                bucket, owner_id = self.selection.bucket, self.requester.canonical_id
                await delete_unchanged(context, bucket, key, history.newest, owner_id)
            return
        plan = partial(self._plan, history, history.wanted)
        if self.is_preview:
            await look_up_rows(context, plan)
        else:
            await rewrite(context, self.requester, key, plan)

    def _plan(self, history: KeyHistory, wanted: ObjectMetadata, snapshot: Snapshot) -> Rewrite:
        bucket = existing_bucket(snapshot, self.selection.bucket.name)
        _require_versioning(bucket)
        newest = find_version(snapshot, bucket.bucket_id, history.key, None)
        if newest is None or name_of(newest[0]) != name_of(history.newest):
            raise concurrent_change_error()
        source = find_version(snapshot, bucket.bucket_id, history.key, name_of(wanted))
        if source is None:
            raise NoSuchVersion("The earlier version was permanently deleted during the restore.")
        self.authorize(snapshot, history.key, source[0])
        return Rewrite(bucket, *source)


def _was_deleted(history: KeyHistory, until_hlc: int) -> bool:
    """Returns whether an object's only change since the earlier time is a deletion in time."""
    newest = history.newest
    return (
        history.wanted is not None
        and newest.is_delete_marker
        and not history.later_count
        and written_hlc(newest) <= until_hlc
    )


def _require_versioning(bucket: BucketInfo) -> None:
    if not bucket.versioning:
        raise InvalidBucketState(
            f"The bucket {bucket.name} has never had versioning, so it has no earlier versions. "
            "Restore its objects from a backup."
        )
    if bucket.versioning != VERSIONING_ENABLED:
        raise InvalidBucketState(
            f"Versioning is suspended for the bucket {bucket.name}, so a restore would permanently "
            "replace versions. Enable versioning first."
        )
