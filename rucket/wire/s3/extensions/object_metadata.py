"""GetObjectMetadata, PutObjectMetadata and RevertObject.

PutObjectMetadata and RevertObject preserve every object attribute that the request does not change
(`rucket.service.s3.rewriting`). They need the same permissions as a CopyObject request that sets
those attributes explicitly.
"""

from __future__ import annotations

import re
from typing import TYPE_CHECKING, Final

import msgspec

from rucket.model.encoding.decoders import json_decoder
from rucket.model.encoding.header_values import is_header_value
from rucket.model.errors import InvalidArgument, MetadataTooLarge
from rucket.model.identifiers.version_ids import version_id_of
from rucket.model.records import UNDECODABLE
from rucket.service.s3.rewriting import Rewrite, concurrent_change_error, rewrite
from rucket.state.versions.object_versions import find_version
from rucket.state.versions.revisions import revision_of
from rucket.wire.http.headers import collect_content_headers
from rucket.wire.s3.extensions.responses import json_response
from rucket.wire.s3.extensions.rewrite_access import authorize_write, readable_source
from rucket.wire.s3.objects.object_request import (
    OBJECT_DOCUMENT_SIZE_BYTES_MAX,
    accessible_version,
    key_of,
)
from rucket.wire.s3.protocol.body import read_small_body
from rucket.wire.s3.protocol.server_side_encryption import (
    check_customer_key,
)
from rucket.wire.s3.protocol.user_metadata import SIZE_BYTES_MAX

if TYPE_CHECKING:
    from rucket.ports.index import Snapshot
    from rucket.service.context import ServiceContext
    from rucket.wire.s3.protocol.operation import S3Request, S3Response

_METADATA_NAME: Final = re.compile(r"[a-z0-9!#$%&'*+.^_`|~-]+")
_HEADERS_SIZE_BYTES_MAX: Final = 8 * 1024


class EditableMetadata(msgspec.Struct, forbid_unknown_fields=True):
    """The document that GetObjectMetadata returns and PutObjectMetadata accepts."""

    revision: str
    content_headers: dict[str, str]
    user_metadata: dict[str, str]


async def get_metadata(request: S3Request, context: ServiceContext) -> S3Response:
    """Returns the editable metadata of a version."""
    metadata, _ = await context.index.resolve(accessible_version, request, context, "HeadObject")
    check_customer_key(request, context.settings, metadata.encryption)
    headers = {name: _text_of(value) for name, value in metadata.content_headers.items()}
    return json_response(EditableMetadata(revision_of(metadata), headers, metadata.user_metadata))


async def put_metadata(request: S3Request, context: ServiceContext) -> S3Response:
    """Replaces the metadata of the current version.

    The request fails if the object has changed since the client read its metadata.
    """
    if "versionId" in request.query:
        raise InvalidArgument("Only the current version can be edited.", ArgumentName="versionId")
    await context.index.resolve(accessible_version, request, context, "HeadObject")
    body = await read_small_body(request.body, OBJECT_DOCUMENT_SIZE_BYTES_MAX)
    try:
        requested = json_decoder(EditableMetadata).decode(body)
    except UNDECODABLE as error:
        raise InvalidArgument(f"The request body is invalid: {error}") from error
    headers, user_metadata = _content_headers(requested), _user_metadata(requested)

    def plan(snapshot: Snapshot) -> Rewrite:
        bucket, source, content, *_ = readable_source(snapshot, request)
        changed = msgspec.structs.replace(
            source, content_headers=headers, user_metadata=user_metadata
        )
        authorize_write(snapshot, request, bucket, changed)
        check_customer_key(request, context.settings, source.encryption)
        if revision_of(source) != requested.revision:
            raise concurrent_change_error()
        return Rewrite(bucket, changed, content)

    version_id = await rewrite(context, request.requester, key_of(request), plan)
    return json_response({"version_id": version_id})


async def revert_object(request: S3Request, context: ServiceContext) -> S3Response:
    """Copies an earlier version, so that the copy becomes the current version."""
    if "versionId" not in request.query:
        raise InvalidArgument("Specify the version to restore.", ArgumentName="versionId")
    expected, key = request.query.single("if-latest"), key_of(request)

    def plan(snapshot: Snapshot) -> Rewrite:
        planned = readable_source(snapshot, request)
        authorize_write(snapshot, request, planned.bucket, planned.metadata)
        newest = find_version(snapshot, planned.bucket.bucket_id, key, None)
        if expected is not None and (newest is None or version_id_of(newest[0]) != expected):
            raise concurrent_change_error()
        return planned

    return json_response({"version_id": await rewrite(context, request.requester, key, plan)})


def _text_of(stored: str) -> str:
    """Decodes a content header, which is stored as the latin-1 form of its bytes."""
    try:
        return stored.encode("latin-1").decode()
    except UnicodeError:
        return stored


def _content_headers(requested: EditableMetadata) -> dict[str, str]:
    submitted = {
        name.lower(): value.strip().encode().decode("latin-1")
        for name, value in requested.content_headers.items()
        if value.strip()
    }
    accepted = collect_content_headers(submitted)
    for name, value in submitted.items():
        if name not in accepted or not is_header_value(value):
            raise InvalidArgument(
                f"The header {name} cannot be stored with an object. Either the header is not "
                "supported, or its value contains a control character.",
                ArgumentName=name,
            )
    if sum(map(len, accepted.values())) > _HEADERS_SIZE_BYTES_MAX:
        raise InvalidArgument(
            f"The object's HTTP headers exceed the size limit of {_HEADERS_SIZE_BYTES_MAX} bytes."
        )
    return accepted


def _user_metadata(requested: EditableMetadata) -> dict[str, str]:
    metadata = {name.lower(): value for name, value in requested.user_metadata.items()}
    if len(metadata) < len(requested.user_metadata):
        raise InvalidArgument("Two metadata names differ only in case. Remove one of them.")
    for name in metadata:
        if _METADATA_NAME.fullmatch(name) is None:
            raise InvalidArgument(
                f'The metadata name "{name}" is invalid. Use ASCII letters, digits and hyphens.'
            )
    size_bytes = sum(len(name) + len(value.encode()) for name, value in metadata.items())
    if size_bytes > SIZE_BYTES_MAX:
        raise MetadataTooLarge(Size=str(size_bytes), MaxSizeAllowed=str(SIZE_BYTES_MAX))
    return metadata
