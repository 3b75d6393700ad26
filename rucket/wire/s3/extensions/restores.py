"""PreviewPrefixRestore and RestorePrefix, which return a prefix to an earlier time in steps."""

from __future__ import annotations

from collections import Counter
from functools import partial
from typing import TYPE_CHECKING, Final

from rucket.model.errors import InvalidArgument
from rucket.model.hlc import physical_ms_of
from rucket.model.identifiers.version_ids import version_id_of
from rucket.service.authorization.decision import ChangedKey, authorize
from rucket.service.s3.buckets import existing_bucket
from rucket.service.s3.key_history import ExpiredHistory
from rucket.service.s3.prefix_restore import KeyAction, PrefixRestore
from rucket.service.s3.prefix_scan import Cursor, Selection
from rucket.state.versions.archives import is_archived
from rucket.wire.http.timestamps import format_iso8601
from rucket.wire.s3.extensions.responses import json_response
from rucket.wire.s3.extensions.restore_times import format_restore_time, parse_restore_time
from rucket.wire.s3.extensions.rewrite_access import authorize_write, implied_request
from rucket.wire.s3.extensions.step_requests import check_parameters, cursor_of, flag_of
from rucket.wire.s3.objects.object_request import bucket_in, bucket_of, existing_object_access
from rucket.wire.s3.protocol.error_document import message_of
from rucket.wire.s3.protocol.request_observer import DeletedKey

if TYPE_CHECKING:
    from collections.abc import Iterator

    from rucket.model.records import ObjectMetadata
    from rucket.ports.index import Snapshot
    from rucket.service.context import ServiceContext
    from rucket.service.s3.prefix_restore import KeyResult
    from rucket.wire.s3.protocol.operation import S3Request, S3Response

_REASONS: Final = {
    KeyAction.UNCERTAIN: (
        "UncertainHistory",
        "A lifecycle rule may have removed the version that was current at that time.",
    ),
    KeyAction.CONFLICT: (
        "ConcurrentChange",
        "The object was written or deleted after the count began.",
    ),
}


async def restore_prefix(request: S3Request, context: ServiceContext) -> S3Response:
    """Restores the next batch of keys. A GET request only reports what would happen."""
    check_parameters(
        request, "x-rucket-restore", "time", "keep-new", "include-uncertain", "deleted-until"
    )
    bucket, is_preview = bucket_of(context, request, "ListObjectVersions"), request.method == "GET"
    if not is_preview and "token" not in request.query:
        raise InvalidArgument(
            "Count the changes with a GET request first, and pass its restore_token as the token.",
            ArgumentName="token",
        )
    hlc, cursor = (
        parse_restore_time(request.query.single("time") or ""),
        cursor_of(request, context),
    )
    if physical_ms_of(hlc) > max(request.received_ms, physical_ms_of(cursor.as_of)):
        raise InvalidArgument(
            f"The time is in the future. It is now {format_iso8601(request.received_ms)}.",
            ArgumentName="time",
        )
    selection = Selection(bucket, request.query.single("prefix") or "", all_versions=True)
    expired = ExpiredHistory(context, selection, hlc)
    until = request.query.single("deleted-until")
    restore = PrefixRestore(
        context,
        request.requester,
        selection,
        hlc,
        partial(_authorize, request),
        is_preview=is_preview,
        keeps_new=flag_of(request, "keep-new"),
        expired=None if flag_of(request, "include-uncertain") else expired,
        deleted_until_hlc=None if until is None else parse_restore_time(until),
    )
    results, next_cursor = await restore.step(cursor)
    counts = Counter(result.effect for result in results)
    warnings = list(_warnings(restore, expired, results))
    if not results and not cursor.key and next_cursor is None:
        warnings.append("No versions were found. Check the spelling of the bucket and the prefix.")
    response = json_response(
        {
            **{f"{effect}_count": counts[effect] for effect in KeyAction},
            "failures": list(_failures(results)),
            "warnings": warnings,
            "next_token": next_cursor and next_cursor.token(),
            "restore_token": Cursor(cursor.as_of).token(),
            "undo_time": format_restore_time(cursor.as_of),
        }
    )
    if not is_preview:
        response.deleted = [
            DeletedKey(history.key, "")
            for history, effect, _ in results
            if effect is KeyAction.DELETED
        ]
        if request.trail is not None:
            request.trail.changed += _changes(results)
    return response


def _changes(results: list[KeyResult]) -> Iterator[ChangedKey]:
    for history, effect, error in results:
        if error is not None or effect in {
            KeyAction.REVERTED,
            KeyAction.UNDELETED,
            KeyAction.DELETED,
        }:
            restored = "" if history.wanted is None else version_id_of(history.wanted)
            yield ChangedKey(
                str(effect), history.key, restored, "" if error is None else error.code
            )


def _authorize(
    request: S3Request, snapshot: Snapshot, key: str, source: ObjectMetadata | None
) -> None:
    bucket = existing_bucket(snapshot, request.bucket or "")
    if source is None:
        bucket_in(snapshot, implied_request(request, "DELETE", bucket.name, key), "DeleteObject")
        return
    read = implied_request(request, "GET", bucket.name, key, version_id_of(source))
    authorize(existing_object_access(read, "GetObject"), bucket, source)
    authorize_write(snapshot, implied_request(request, "PUT", bucket.name, key), bucket, source)


def _failures(results: list[KeyResult]) -> Iterator[dict[str, str]]:
    for history, effect, error in results:
        reason = _REASONS.get(effect) if error is None else (error.code, message_of(error))
        if reason is not None:
            yield {"key": history.key, "code": reason[0], "message": reason[1]}


def _warnings(
    restore: PrefixRestore, expired: ExpiredHistory, results: list[KeyResult]
) -> Iterator[str]:
    if expired.rules:
        yield (
            "The bucket's lifecycle rules may have removed versions from that time. Objects that "
            "have no versions left cannot be restored, and are not counted."
        )
    if restore.hlc < restore.selection.bucket.created_hlc:
        yield "The bucket was created after that time. Only imported versions can be older."
    if restore.context.peer_regions:
        yield "Writes from other regions are considered only once they have reached this region."
    now_ms = restore.context.clock.wall_ms()
    if any(
        history.wanted is not None and is_archived(history.wanted, now_ms)
        for history, effect, _ in results
        if effect in {KeyAction.REVERTED, KeyAction.UNDELETED}
    ):
        yield "Some earlier versions are archived. You need RestoreObject to read them afterwards."
