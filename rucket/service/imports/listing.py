"""Lists a bucket's versions with all attributes that an import compares."""

from __future__ import annotations

import base64
import re
from typing import TYPE_CHECKING, Final

import msgspec

from rucket.model.encoding.base64url import from_base64url
from rucket.model.encoding.decoders import msgpack_decoder
from rucket.model.errors import InvalidArgument
from rucket.model.identifiers.imported_ids import is_imported_from, modified_ms
from rucket.model.identifiers.version_ids import version_id_of
from rucket.model.objects.encryption import hides_content
from rucket.model.objects.imports import StoredVersion, StoredVersions, import_of
from rucket.model.records import UNDECODABLE, VersionName
from rucket.service.s3.version_listing import ListedVersion, VersionQuery, list_versions
from rucket.state.versions.object_versions import name_of

if TYPE_CHECKING:
    from rucket.model.records import BucketInfo
    from rucket.service.context import ServiceContext

VERSIONS_PER_PAGE: Final = 1000
_PLAIN_MD5: Final = re.compile("[0-9a-f]{32}")


async def stored_versions(
    context: ServiceContext, bucket: BucketInfo, after: str
) -> StoredVersions:
    """Returns the page that follows a token, or the first page if the token is empty.

    Raises:
        InvalidArgument: The token is malformed.
    """
    key, name = _parse_token(after) if after else ("", None)
    query = VersionQuery(
        bucket.bucket_id, key_marker=key, version_marker=name, limit=VERSIONS_PER_PAGE
    )
    page, source = await list_versions(context, query), import_of(bucket).source
    entries = [each for each in page.entries if isinstance(each, ListedVersion)]
    token = b""
    if page.is_truncated:
        token = msgspec.msgpack.encode((entries[-1].key, name_of(entries[-1].metadata)))
    versions = [_describe(each, source) for each in entries]
    return StoredVersions(versions, base64.urlsafe_b64encode(token).decode())


def _parse_token(text: str) -> tuple[str, VersionName]:
    try:
        return msgpack_decoder(tuple[str, VersionName]).decode(from_base64url(text))
    except (*UNDECODABLE, ValueError) as error:
        message = "The token is invalid. Use the value of `next` from the previous page."
        raise InvalidArgument(message, ArgumentName="after") from error


def _describe(entry: ListedVersion, source: str) -> StoredVersion:
    metadata = entry.metadata
    return StoredVersion(
        entry.key,
        version_id_of(metadata),
        modified_ms(metadata),
        metadata.hlc,
        is_imported_from(metadata.version_id, source, entry.key),
        metadata.is_delete_marker,
        metadata.size_bytes,
        metadata.etag,
        metadata.tags,
        metadata.retention,
        metadata.legal_hold if metadata.had_legal_hold else None,
        # An import stores streams for every ETag that it has not computed from the data.
        bool(metadata.streams and _PLAIN_MD5.fullmatch(metadata.etag))
        and not hides_content(metadata.encryption),
    )
