"""Deletes the objects under a prefix, one bounded step at a time.

The server stores nothing about the job. Each step is a separate request, so it runs with the
requester's current permissions, and the job stops when the client stops.

A versioned bucket takes two passes. The first pass deletes noncurrent versions, and the second
deletes the newest version of each key. A job that stops midway therefore never makes old data
current. For the same reason, a delete marker is kept if it hides a version that was not deleted.
"""

from __future__ import annotations

from typing import TYPE_CHECKING, Final, NamedTuple

import msgspec

from rucket.model.errors import InvalidBucketState, NoSuchKey, PreconditionFailed, S3Error
from rucket.model.identifiers.version_ids import parse_version_id
from rucket.model.records import NULL_VERSION
from rucket.service.index_prefetch import for_each_lookup
from rucket.service.s3.objects import DeletedObject, Deletion, delete_objects
from rucket.service.s3.prefix_scan import Cursor, read_entries
from rucket.state.commands import DeleteCondition
from rucket.state.versions.object_versions import (
    VERSIONING_SUSPENDED,
    arrival_hlc,
    has_other_null_version,
    name_of,
)
from rucket.state.versions.revisions import revision_condition

if TYPE_CHECKING:
    from collections.abc import Callable

    from rucket.service.context import ServiceContext
    from rucket.service.s3.prefix_scan import Selection
    from rucket.service.s3.version_listing import ListedVersion

ENTRIES_PER_STEP: Final = 500
_ENTRIES_PER_SLICE: Final = 20


class EmptyingStep(NamedTuple):
    """The result of one step.

    Attributes:
        outcomes: Pairs of an entry and the error that prevented its deletion. The error is None if
            the entry was deleted.
        kept_count: The number of entries that were kept, either because they arrived after the job
            began or because they are delete markers that still hide a version.
        next_cursor: The position of the next step, or None at the end.
        marker_hlc: The timestamp of the newest delete marker that the step has added, or 0.
    """

    outcomes: list[tuple[ListedVersion, S3Error | None]]
    kept_count: int
    next_cursor: Cursor | None
    marker_hlc: int = 0


async def empty_step(
    context: ServiceContext,
    selection: Selection,
    cursor: Cursor,
    authorize: Callable[[ListedVersion, Deletion], Deletion],
) -> EmptyingStep:
    """Deletes the next entries that existed at `cursor.as_of`. A step can safely be repeated.

    Args:
        authorize: Raises S3Error if the requester may not delete an entry. Otherwise it returns
            the given `Deletion` with the fields that depend on the requester filled in.
    """
    entries, kept_count, next_cursor = await _next_entries(context, selection, cursor)
    old = [entry for entry in entries if arrival_hlc(entry.metadata) <= cursor.as_of]
    kept_count += len(entries) - len(old)
    checked: dict[int, Deletion | S3Error] = {}

    async def check(number: int) -> None:
        entry = old[number]
        try:
            checked[number] = authorize(entry, _deletion_of(selection, entry))
            await context.index.resolve(_check_keeps_older_versions, context, selection, entry)
        except S3Error as error:
            checked[number] = error
        if (number + 1) % _ENTRIES_PER_SLICE == 0:
            await context.tasks.sleep(0)  # Evaluating a policy for each key can be slow.

    await for_each_lookup(context, range(len(old)), check)
    ordered = [(entry, checked[number]) for number, entry in enumerate(old)]
    outcomes: list[tuple[ListedVersion, S3Error | None]] = [
        (entry, each) for entry, each in ordered if isinstance(each, S3Error)
    ]
    allowed = [(entry, each) for entry, each in ordered if isinstance(each, Deletion)]
    results = await delete_objects(context, selection.bucket, [each for _, each in allowed])
    for (entry, _), result in zip(allowed, results, strict=True):
        if isinstance(result, PreconditionFailed):
            kept_count += 1
        elif not isinstance(result, NoSuchKey):  # Another client has already deleted the entry.
            outcomes.append((entry, result if isinstance(result, S3Error) else None))
    markers = (
        parse_version_id(each.version_id).hlc
        for each in results
        if isinstance(each, DeletedObject) and each.is_delete_marker and each.version_id
    )
    return EmptyingStep(outcomes, kept_count, next_cursor, max(markers, default=0))


async def _next_entries(
    context: ServiceContext, selection: Selection, cursor: Cursor
) -> tuple[list[ListedVersion], int, Cursor | None]:
    """Returns the entries to delete, the number of delete markers kept, and the next cursor."""
    entries, has_more = await read_entries(context, selection, cursor, ENTRIES_PER_STEP + 1)
    if selection.all_versions and selection.bucket.versioning and not cursor.is_last_pass:
        next_cursor = (
            cursor.after(entries[-1]) if has_more else Cursor(cursor.as_of, is_last_pass=True)
        )
        return [entry for entry in entries if not entry.is_latest], 0, next_cursor
    # The extra entry shows whether the last delete marker of this step hides a version.
    step_entries = entries[:-1] if has_more else entries
    keys_with_history = {entry.key for entry in entries if not entry.is_latest}
    newest = [entry for entry in step_entries if entry.is_latest]
    deletable = [
        entry
        for entry in newest
        if not (entry.metadata.is_delete_marker and entry.key in keys_with_history)
    ]
    position = Cursor(cursor.as_of, step_entries[-1].key, is_last_pass=True) if has_more else None
    return deletable, len(newest) - len(deletable), position


def _check_keeps_older_versions(
    context: ServiceContext, selection: Selection, entry: ListedVersion
) -> None:
    """Refuses to add a delete marker that would replace a noncurrent version.

    That version was not counted among the entries to delete.
    """
    bucket = selection.bucket
    if selection.all_versions or bucket.versioning != VERSIONING_SUSPENDED:
        return
    with context.index.snapshot() as snapshot:
        if has_other_null_version(snapshot, bucket.bucket_id, entry.key, entry.metadata):
            raise InvalidBucketState(
                "Deleting this object would permanently delete its older 'null' version, because "
                "versioning is suspended. To keep that version, enable versioning. If you do not "
                "need any versions, choose to delete all versions."
            )


def _deletion_of(selection: Selection, entry: ListedVersion) -> Deletion:
    """Builds a deletion that fails if the entry has been replaced since it was listed."""
    deletion = Deletion(entry.key, DeleteCondition(if_match=revision_condition(entry.metadata)))
    if not (selection.all_versions and selection.bucket.versioning):
        return deletion
    version = NULL_VERSION if entry.metadata.is_null_version else name_of(entry.metadata)
    return msgspec.structs.replace(deletion, version=version)
