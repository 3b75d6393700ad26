"""Adds timestamps to the changes that a restored region made without them.

Earlier releases recorded no timestamps between a restore and the rejoin. Such a change ties with
the value that it replaced, so the other regions ignore it. Each function moves the local value
one tick ahead. That wins the tie, but still loses to every later change in another region.
"""

from __future__ import annotations

from typing import TYPE_CHECKING

import msgspec

from rucket.ports.index import Table
from rucket.service.commits import new_commit_id
from rucket.state.buckets.last_access_settings import is_carried_over
from rucket.state.changes import find_changed_versions
from rucket.state.commands import MergeAccessKey, MergeBucket, MergeVersion
from rucket.state.inspection.recount import all_rows
from rucket.state.regions.causality import REPLICATED_MUTABLE_ATTRIBUTES, with_change_timestamps
from rucket.state.regions.registers import RegisterKind, find_register, registers_of
from rucket.state.rows import find_access_key
from rucket.state.rules.bucket_merging import bucket_state

if TYPE_CHECKING:
    from rucket.ports.index import Snapshot
    from rucket.service.context import ServiceContext
    from rucket.state.changes import VersionChange


async def record_bucket_settings(context: ServiceContext) -> None:
    """Lets every bucket setting win a tie. Call this only before the region rejoins."""
    names = await context.index.query(
        lambda snapshot: [key.decode() for key, _ in all_rows(snapshot, Table.BUCKETS)]
    )
    for name in names:
        state = await context.index.look_up(bucket_state, name)
        # A bucket without a register has never been merged, so no other region has its settings.
        if state is None or not await context.index.look_up(
            find_register, RegisterKind.BUCKET, name
        ):
            continue
        changed = {
            document: hlc if is_carried_over(state, document) else hlc + 1
            for document, hlc in state.changed.items()
        }
        versioning_hlc = state.versioning_hlc + 1
        state = msgspec.structs.replace(state, changed=changed, versioning_hlc=versioning_hlc)
        await context.commits.commit(MergeBucket(new_commit_id(context), state))


async def record_deleted_keys(context: ServiceContext) -> None:
    """Records the deletion of every access key whose register still describes its creation."""

    def find(snapshot: Snapshot, after: str) -> tuple[str, list[tuple[str, int]]]:
        registers = registers_of(snapshot, RegisterKind.ACCESS_KEY, after)
        deleted = [
            (key_id, register.hlc)
            for key_id, register in registers
            if not register.is_removed and find_access_key(snapshot, key_id) is None
        ]
        return registers[-1][0] if registers else "", deleted

    after = ""
    while True:
        after, deleted = await context.index.query(find, after)
        for key_id, hlc in deleted:
            command = MergeAccessKey(new_commit_id(context), key_id, None, hlc + 1)
            await context.commits.commit(command)
        if not after:
            return


async def record_attributes(context: ServiceContext, change: VersionChange) -> None:
    """Lets the attributes of a version win a tie, except for the absence of a lock."""
    for metadata, content in await context.index.look_up(find_changed_versions, change):
        recorded = {} if metadata.history is None else metadata.history.changed
        names = [
            name
            for name in REPLICATED_MUTABLE_ATTRIBUTES
            if name not in recorded and (name in ("tags", "acl") or getattr(metadata, name))
        ]
        if names:
            location = change.bucket_id, change.bucket_name, change.key
            stamped = with_change_timestamps(metadata, names, metadata.hlc + 1)
            # The upload ID makes `apply` check the blobs, in case the version was just deleted.
            command = MergeVersion(
                new_commit_id(context), *location, stamped, content, upload_id=metadata.version_id
            )
            await context.commits.commit(command)
