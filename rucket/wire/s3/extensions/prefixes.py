"""GetPrefixUsage and EmptyPrefix, which count or delete the objects under a prefix in steps."""

from __future__ import annotations

from typing import TYPE_CHECKING, Final

import msgspec

from rucket.model.buckets.configurations import LOGGING, OBJECT_LOCK
from rucket.model.errors import InvalidRequest
from rucket.model.identifiers.version_ids import version_id_of
from rucket.model.objects.encryption import SSE_C, decode_encryption_record
from rucket.service.authorization.decision import authorize, decide
from rucket.service.authorization.required_actions import action_of
from rucket.service.geo.requests.placement import home_of
from rucket.service.s3.emptying import empty_step
from rucket.service.s3.ingest import applied_hlc
from rucket.service.s3.prefix_scan import Cursor, Selection
from rucket.service.s3.prefix_usage import count_step
from rucket.state.versions.archives import is_archived
from rucket.wire.s3.extensions.responses import json_response
from rucket.wire.s3.extensions.restore_times import format_restore_time
from rucket.wire.s3.extensions.step_requests import check_parameters, cursor_of, flag_of
from rucket.wire.s3.objects.object_request import bucket_of
from rucket.wire.s3.objects.permissions import may_bypass
from rucket.wire.s3.protocol.error_document import message_of, status_of
from rucket.wire.s3.protocol.request_conditions import access_of
from rucket.wire.s3.protocol.request_observer import DeletedKey

if TYPE_CHECKING:
    from rucket.model.records import BucketInfo, ObjectMetadata
    from rucket.service.context import ServiceContext
    from rucket.service.s3.objects import Deletion
    from rucket.service.s3.version_listing import ListedVersion
    from rucket.wire.s3.protocol.operation import S3Request, S3Response

_FAILURES_SHOWN_MAX: Final = 20
_EXAMPLES_MAX: Final = 20


async def get_prefix_usage(request: S3Request, context: ServiceContext) -> S3Response:
    """Counts the next batch of objects under a prefix."""
    selection, cursor = _selection(request, context), cursor_of(request, context)
    check = None
    if request.query.single("x-rucket-usage") == "unreadable":
        check = _ReadCheck(request, selection.bucket)
    usage, next_cursor = await count_step(
        context, selection, cursor, check.visit if check else None
    )
    return json_response(
        {
            **msgspec.structs.asdict(usage),
            **(check.fields() if check else {}),
            "next_token": next_cursor and next_cursor.token(),
            "empty_token": Cursor(cursor.as_of).token(),
        }
    )


async def empty_prefix(request: S3Request, context: ServiceContext) -> S3Response:
    """Deletes the next batch of objects under a prefix. Each deletion is authorized separately."""
    selection, cursor = _selection(request, context), cursor_of(request, context)
    bucket = selection.bucket
    deletes_versions = selection.all_versions and bool(bucket.versioning)
    if deletes_versions and context.peer_regions and OBJECT_LOCK in bucket.configurations:
        home = home_of(context.settings, bucket)
        if home != context.settings.region:
            raise InvalidRequest(
                "This bucket has Object Lock enabled, so it can be emptied only in its home "
                f"region, {home}. Send the request to that region."
            )

    def version_id(entry: ListedVersion) -> str | None:
        return version_id_of(entry.metadata) if deletes_versions else None

    def authorize_deletion(entry: ListedVersion, deletion: Deletion) -> Deletion:
        action = action_of("DeleteObjects", has_version=deletes_versions)
        access = access_of(request, action, key=entry.key, version_id=version_id(entry))
        authorize(access, bucket)
        return msgspec.structs.replace(
            deletion,
            bypasses_governance=may_bypass(access, bucket, "DeleteObjects", request.headers),
            requester_id=request.requester.canonical_id,
        )

    outcomes, kept_count, next_cursor, marker_hlc = await empty_step(
        context, selection, cursor, authorize_deletion
    )
    deleted = [entry for entry, error in outcomes if error is None]
    failures = [
        {
            "key": entry.key,
            "version_id": version_id(entry),
            "code": error.code,
            "message": message_of(error),
        }
        for entry, error in outcomes
        if error is not None
    ]
    response = json_response(
        {
            "deleted_count": len(deleted),
            "deleted_size_bytes": sum(entry.metadata.size_bytes for entry in deleted),
            "kept_count": kept_count,
            "failed_count": len(failures),
            "failures": failures[:_FAILURES_SHOWN_MAX],
            "undo_time": format_restore_time(cursor.as_of),
            "deleted_until": format_restore_time(max(marker_hlc, applied_hlc(context))),
            "next_token": next_cursor and next_cursor.token(),
        }
    )
    if LOGGING in bucket.configurations or request.trail is not None:
        response.deleted = [
            DeletedKey(entry.key, version_id(entry) or "")
            if error is None
            else DeletedKey(entry.key, version_id(entry) or "", status_of(error), error.code)
            for entry, error in outcomes
        ]
    return response


def _selection(request: S3Request, context: ServiceContext) -> Selection:
    """Authorizes the request as a listing of the prefix."""
    operation = "x-rucket-usage" if request.method == "GET" else "x-rucket-empty"
    check_parameters(request, operation, "all-versions")
    all_versions = flag_of(request, "all-versions")
    bucket = bucket_of(context, request, "ListObjectVersions" if all_versions else "ListObjects")
    return Selection(bucket, request.query.single("prefix") or "", all_versions)


class _ReadCheck:
    """Counts the objects that a plain GetObject would refuse, and names the first few.

    The check reads no object data.
    """

    def __init__(self, request: S3Request, bucket: BucketInfo) -> None:
        self._request = request
        self._bucket = bucket
        self._count = 0
        self._examples: list[dict[str, str]] = []

    def visit(self, key: str, metadata: ObjectMetadata) -> None:
        """Checks one object. Folder markers have no content to read, and are ignored."""
        if (metadata.size_bytes or not key.endswith("/")) and (
            code := self._refusal(key, metadata)
        ):
            self._count += 1
            if len(self._examples) < _EXAMPLES_MAX:
                self._examples.append({"key": key, "code": code})

    def fields(self) -> dict[str, object]:
        """Returns the fields for the response."""
        return {"unreadable_count": self._count, "unreadable": self._examples}

    def _refusal(self, key: str, metadata: ObjectMetadata) -> str:
        access = access_of(self._request, "s3:GetObject", key=key)
        if not decide(access, self._bucket, metadata).is_allowed:
            return "AccessDenied"
        if (
            metadata.encryption is not None
            and decode_encryption_record(metadata.encryption).method == SSE_C
        ):
            return "InvalidRequest"
        return "InvalidObjectState" if is_archived(metadata, self._request.received_ms) else ""
