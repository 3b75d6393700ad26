"""Resolves the version IDs in requests, which may be the IDs of imported versions."""

from __future__ import annotations

from typing import TYPE_CHECKING

from rucket.model.identifiers.version_ids import parse_version_id
from rucket.model.objects.imports import IMPORT
from rucket.state.rows import find_bucket
from rucket.state.versions.version_aliases import resolve_version_id

if TYPE_CHECKING:
    from rucket.model.records import VersionName
    from rucket.service.context import ServiceContext


async def look_up_version(
    context: ServiceContext, bucket_name: str, key: str, text: str | None
) -> VersionName | None:
    """Returns the name for a version ID, or None without an ID. The version need not exist.

    Raises:
        InvalidArgument: The version ID is malformed.
    """
    if text is None:
        return None
    bucket = context.index.read(lambda snapshot: find_bucket(snapshot, bucket_name))
    if bucket is None or IMPORT not in bucket.configurations:
        return parse_version_id(text)
    return await context.index.look_up(resolve_version_id, bucket, key, text)
