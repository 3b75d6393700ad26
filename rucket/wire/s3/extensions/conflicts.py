"""GetConflict, which downloads a version that lost a conflict between regions."""

from __future__ import annotations

from typing import TYPE_CHECKING

from rucket.model.errors import NoSuchVersion
from rucket.service.authorization.admin_actions import authorize_admin_action
from rucket.service.authorization.decision import authorize
from rucket.service.data.reading import ContentStream
from rucket.service.geo.conflicts import find_losing_version, parse_conflict_id
from rucket.service.s3.objects import open_object
from rucket.wire.s3.objects.object_reading import select_object
from rucket.wire.s3.objects.object_request import key_of
from rucket.wire.s3.protocol.request_conditions import access_of
from rucket.wire.s3.protocol.server_side_encryption import encryption_of_read

if TYPE_CHECKING:
    from rucket.model.records import Content, ObjectMetadata
    from rucket.ports.index import Snapshot
    from rucket.service.context import ServiceContext
    from rucket.wire.s3.protocol.operation import S3Request, S3Response


async def get_conflict(request: S3Request, context: ServiceContext) -> S3Response:
    """Sends the version like GetObject.

    An admin action reveals no content, so the requester must also be allowed to read the key and
    its versions.
    """
    bucket_name, key = request.bucket or "", key_of(request)
    authorize_admin_action(context.settings, access_of(request, "admin:ListConflicts"), bucket_name)
    name = parse_conflict_id(request.query.single("x-rucket-conflict") or "")
    selection = select_object(request, context, "GetObject")

    def find(snapshot: Snapshot) -> tuple[ObjectMetadata, Content]:
        bucket, _, (metadata, content) = find_losing_version(snapshot, bucket_name, key, name)
        for action in ("s3:GetObject", "s3:GetObjectVersion"):
            authorize(access_of(request, action, key=key), bucket, metadata)
        if metadata.is_delete_marker:
            raise NoSuchVersion(Key=key)
        return metadata, content

    opened = await open_object(context, find, selection, encryption_of_read(request, context))
    response = selection.respond(opened.metadata, opened.span, None)
    if isinstance(opened.body, ContentStream):
        assert opened.span is not None, "an empty object is not streamed"
        response.headers.append(("content-length", str(opened.span.size_bytes)))
    response.body = opened.body
    return response
