"""MinIO's ``metadata=true`` parameter, which adds each object's metadata and tags to a listing.

Permission to list does not include this information, so every object is authorized separately.
"""

from __future__ import annotations

import re
from functools import partial
from typing import TYPE_CHECKING, Final
from urllib.parse import quote, urlencode

from rucket.model.identifiers.version_ids import version_id_of
from rucket.ports.index import Table, preload
from rucket.service.authorization.decision import decide
from rucket.service.authorization.required_actions import action_of
from rucket.service.index_prefetch import read_index
from rucket.state.regions.causality import known_tags
from rucket.state.rows import find_object, object_row_key
from rucket.wire.s3.protocol.request_conditions import access_of
from rucket.wire.s3.protocol.user_metadata import PREFIX
from rucket.wire.xml.escaping import escape, escape_lossy

if TYPE_CHECKING:
    from collections.abc import Sequence

    from rucket.model.records import BucketInfo, ObjectMetadata
    from rucket.ports.index import Snapshot
    from rucket.service.context import ServiceContext
    from rucket.service.s3.version_listing import ListedVersion
    from rucket.wire.s3.protocol.operation import S3Request

_KEYS_PER_SLICE: Final = 25
_REMOTE_KEYS_PER_READ: Final = 500
_XML_NAME: Final = re.compile(r"[A-Za-z][A-Za-z0-9._-]*")


def wants_metadata(request: S3Request) -> bool:
    """Returns whether a listing request uses the extension."""
    return request.query.single("metadata") == "true"


async def object_elements(
    request: S3Request, context: ServiceContext, bucket: BucketInfo, keys: Sequence[str]
) -> dict[str, str]:
    """Renders the additional elements of current objects, by key.

    As with a HEAD request after the listing, an object may have been replaced in the meantime.
    """

    def find(batch: Sequence[str], snapshot: Snapshot) -> dict[str, ObjectMetadata | None]:
        preload(snapshot, [Table.OBJECTS], (object_row_key(bucket.bucket_id, it) for it in batch))
        return {key: find_object(snapshot, bucket.bucket_id, key) for key in batch}

    elements = {}
    count = _REMOTE_KEYS_PER_READ if context.index.is_remote() else _KEYS_PER_SLICE
    for start in range(0, len(keys), count):
        found = await read_index(context, partial(find, keys[start : start + count]))
        for number, (key, metadata) in enumerate(found.items(), 1):
            if metadata is not None:
                elements[key] = _render(request, bucket, key, metadata, None)
            if number % _KEYS_PER_SLICE == 0:
                await context.tasks.sleep(0)
    return elements


async def version_elements(
    request: S3Request,
    context: ServiceContext,
    bucket: BucketInfo,
    versions: Sequence[ListedVersion],
) -> list[str]:
    """Renders the additional elements of each version, in order."""
    elements = []
    for each in versions:
        version_id = version_id_of(each.metadata)
        elements.append(_render(request, bucket, each.key, each.metadata, version_id))
        if len(elements) % _KEYS_PER_SLICE == 0:
            await context.tasks.sleep(0)
    return elements


def _render(
    request: S3Request,
    bucket: BucketInfo,
    key: str,
    metadata: ObjectMetadata,
    version_id: str | None,
) -> str:
    def allows(operation: str) -> bool:
        action = action_of(operation, has_version=version_id is not None)
        access = access_of(request, action, key=key).with_values({"s3:VersionId": version_id})
        return decide(access, bucket, metadata).is_allowed

    text = ""
    if allows("GetObject"):
        text += f"<UserMetadata>{_fields(metadata)}</UserMetadata>"
    if known_tags(metadata) and allows("GetObjectTagging"):
        text += f"<UserTags>{escape(urlencode(metadata.tags, quote_via=quote))}</UserTags>"
    return text


def _fields(metadata: ObjectMetadata) -> str:
    """Renders the fields with MinIO's capitalization, on which applications depend."""
    fields = {
        name: value.encode("latin-1", "replace").decode(errors="replace")
        for name, value in metadata.content_headers.items()
    }
    for name, value in metadata.user_metadata.items():
        fields["-".join(map(str.capitalize, f"{PREFIX}{name}".split("-")))] = value
    return "".join(
        f"<{name}>{escape_lossy(value)}</{name}>"
        for name, value in fields.items()
        if _XML_NAME.fullmatch(name)
    )
