"""Reads the objects or versions under a prefix in bounded steps that a client can resume."""

from __future__ import annotations

import base64
from typing import TYPE_CHECKING, NamedTuple

import msgspec

from rucket.model.encoding.base64url import from_base64url
from rucket.model.encoding.decoders import msgpack_decoder
from rucket.model.errors import InvalidArgument
from rucket.model.records import UNDECODABLE, Hlc, Record, VersionName
from rucket.ports.index import Table
from rucket.service.index_prefetch import read_index
from rucket.service.s3.version_listing import ListedVersion, VersionQuery, list_versions
from rucket.state.rows import OBJECT, bucket_prefix, prefix_end
from rucket.state.versions.object_versions import name_of

if TYPE_CHECKING:
    from rucket.model.records import BucketInfo
    from rucket.service.context import ServiceContext


class Selection(NamedTuple):
    """The objects under a prefix.

    Attributes:
        all_versions: Whether noncurrent versions and delete markers are included.
    """

    bucket: BucketInfo
    prefix: str
    all_versions: bool


class Cursor(Record, frozen=True):
    """The position of a scan. It grants no permissions, so it is not signed.

    Attributes:
        as_of: The HLC timestamp of the last change before the scan began.
        key, version: The last entry that was read. Without a version, the whole key is skipped.
        is_last_pass: When a prefix is being emptied, whether all noncurrent versions have been
            processed.
    """

    as_of: Hlc
    key: str = ""
    version: VersionName | None = None
    is_last_pass: bool = False

    def after(self, entry: ListedVersion) -> Cursor:
        """Returns the position after a version."""
        return msgspec.structs.replace(self, key=entry.key, version=name_of(entry.metadata))

    def token(self) -> str:
        """Encodes the position as a token that the client can use to resume the scan."""
        return base64.urlsafe_b64encode(msgspec.msgpack.encode(self)).decode().rstrip("=")


def parse_cursor(token: str) -> Cursor:
    """Decodes the result of `Cursor.token`.

    Raises:
        InvalidArgument: The token is malformed.
    """
    try:
        return msgpack_decoder(Cursor).decode(from_base64url(token))
    except (ValueError, *UNDECODABLE) as error:
        raise InvalidArgument(
            "The token is invalid. Use the token from the previous response, or start again.",
            ArgumentName="token",
        ) from error


async def read_entries(
    context: ServiceContext, selection: Selection, cursor: Cursor, limit: int
) -> tuple[list[ListedVersion], bool]:
    """Returns the next entries, and whether more entries follow."""
    bucket_id = selection.bucket.bucket_id
    if selection.all_versions:
        query = VersionQuery(bucket_id, selection.prefix, "", cursor.key, cursor.version, limit)
        page = await list_versions(context, query)
        return [each for each in page.entries if isinstance(each, ListedVersion)], page.is_truncated
    bucket = bucket_prefix(bucket_id)
    first = bucket + selection.prefix.encode()
    start = max(first, bucket + cursor.key.encode() + b"\0") if cursor.key else first
    rows = await read_index(
        context, lambda snapshot: snapshot.scan(Table.OBJECTS, start, prefix_end(first), limit + 1)
    )
    entries = [
        ListedVersion(row_key[len(bucket) :].decode(), OBJECT.decode(value), is_latest=True)
        for row_key, value in rows[:limit]
    ]
    return entries, len(rows) > limit
