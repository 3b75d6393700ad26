"""Keeps ``/a`` distinct from ``a`` when it is removed (`rucket.state.buckets.kept_keys`)."""

from __future__ import annotations

from typing import TYPE_CHECKING

from rucket.model.buckets.compatibility import compatibility_of, strip_slashes
from rucket.service.commits import committed, new_commit_id
from rucket.service.index_prefetch import for_each_lookup
from rucket.state.buckets.kept_keys import is_kept, keep
from rucket.state.commands import PutEntities
from rucket.state.versions.object_versions import find_version

if TYPE_CHECKING:
    from collections.abc import Iterable

    from rucket.model.records import BucketInfo
    from rucket.ports.index import Snapshot
    from rucket.service.context import ServiceContext


async def keep_distinct(context: ServiceContext, bucket: BucketInfo, keys: Iterable[str]) -> None:
    """Before stored keys are removed, records those whose stripped form is another object.

    The removal may still fail. That is harmless, because the keys are already distinct.
    """
    with_slash = [key for key in keys if key.startswith("/") and strip_slashes(key)]
    if not with_slash or not compatibility_of(bucket).strip_leading_slashes:
        return
    endangered: set[str] = set()

    def is_endangered(snapshot: Snapshot, key: str) -> bool:
        other = find_version(snapshot, bucket.bucket_id, strip_slashes(key), None)
        return other is not None and not is_kept(snapshot, bucket, key)

    async def check(key: str) -> None:
        if await context.index.look_up(is_endangered, key):
            endangered.add(key)

    await for_each_lookup(context, with_slash, check)
    if endangered:
        writes = tuple(keep(bucket, key) for key in sorted(endangered))
        committed(await context.commits.commit(PutEntities(new_commit_id(context), writes)))
