"""RenameObject: an object gets another key, and not a byte of it moves.

Permissions and conditions are judged by a snapshot; the command names the objects that were seen
there, and `apply` has the gateway look again where they aren't there any more. A request that comes
again with the same token is the same command, which happens once.
"""

from __future__ import annotations

import hashlib
from collections.abc import Callable
from functools import partial
from typing import TYPE_CHECKING, NamedTuple

from rucket.model.errors import ConditionalRequestConflict, InvalidBucketState
from rucket.model.names import ID_SIZE_BYTES
from rucket.service.commits import committed_or_conflicted, new_commit_id
from rucket.state.commands import RenameObject
from rucket.state.object_versions import name_of
from rucket.state.outcomes import Committed
from rucket.state.placement import placement_group

if TYPE_CHECKING:
    from rucket.model.records import BucketInfo, ObjectMetadata
    from rucket.ports.index import Snapshot
    from rucket.service.gateway import Gateway

ATTEMPTS_MAX = 5


class Renaming(NamedTuple):
    """The objects of an allowed renaming, as a snapshot shows them.

    Attributes:
        source: None if it may have been renamed already.
    """

    bucket: BucketInfo
    source: ObjectMetadata | None
    replaced: ObjectMetadata | None


Look = Callable[["Snapshot", bool], Renaming]
"""Finds both objects, and raises S3Error if this may not happen. The flag says that the source may
be missing, where the same request may have been carried out before.
"""


async def rename_object(
    gateway: Gateway, look: Look, source_key: str, key: str, token: str
) -> None:
    """Renames an object. Durable when this returns.

    Args:
        key: the one to be.
        token: of the request, the same when it is sent again; empty for none.

    Raises:
        S3Error: by `look`.
        InvalidBucketState: the bucket has versions, or had some.
        ConditionalRequestConflict: the objects keep changing.
    """
    for attempt in range(ATTEMPTS_MAX):
        is_repeatable = bool(token) and attempt == 0
        bucket, source, replaced = gateway.index.read(partial(_look, look, is_repeatable))
        if bucket.versioning:
            raise InvalidBucketState(
                "Objects can be renamed only in buckets that never had versioning. Copy the object "
                "and delete the old one.",
                BucketName=bucket.name,
            )
        # Where the same request has been carried out, the object has the new key already.
        renamed = source or replaced
        assert renamed is not None, "what isn't there was refused"
        name = name_of(renamed)
        commit_id = new_commit_id(gateway)
        if is_repeatable:
            parts = (token, str(bucket.bucket_id), source_key, key, str(name.hlc))
            digest = hashlib.blake2b(name.version_id, digest_size=ID_SIZE_BYTES)
            digest.update("\0".join(parts).encode())
            commit_id = digest.digest()
        command = RenameObject(
            commit_id=commit_id,
            bucket_id=bucket.bucket_id,
            source_key=source_key,
            source=name,
            key=key,
            replaced=None if replaced is None else name_of(replaced),
            placement_group=placement_group(bucket.bucket_id, key),
            bucket_name=bucket.name,
            size_bytes=renamed.size_bytes,
            etag=renamed.etag,
            owner_id=renamed.owner_id,
        )
        outcome = committed_or_conflicted(await gateway.commits.commit(command))
        if isinstance(outcome, Committed):
            return
    raise ConditionalRequestConflict


def _look(look: Look, is_repeatable: bool, snapshot: Snapshot) -> Renaming:  # noqa: FBT001
    return look(snapshot, is_repeatable)
