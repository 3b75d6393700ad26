"""Ensures that commands use the master key that the cluster has activated.

A request wraps its data key with the node's first key, possibly long before it commits. During a
rotation, other nodes may not have that key yet. The data key is therefore rewrapped at commit time
if necessary. This covers every writer: uploads, copies, other regions and restores.
"""

from __future__ import annotations

from dataclasses import replace
from typing import TYPE_CHECKING, Final, override

import msgspec

from rucket.model.identifiers.commit_ids import is_unreplicated_id
from rucket.ports.commits import Commits
from rucket.service.commits import new_commit_id
from rucket.state.commands import (
    CompleteMultipartUpload,
    CreateMultipartUpload,
    MergeVersion,
    PutObject,
    RewrapDataKey,
)
from rucket.state.keys.master_key_usage import master_key_of
from rucket.state.keys.master_keys import accepts_key, master_keys
from rucket.state.rules.encryption_rules import INACTIVE_KEY, encryption_record_of

if TYPE_CHECKING:
    from rucket.model.records import Record
    from rucket.ports.index import Snapshot
    from rucket.service.context import ServiceContext
    from rucket.service.encryption.key_ring import KeyRing

_Write = PutObject | CreateMultipartUpload | CompleteMultipartUpload | MergeVersion | RewrapDataKey

_POLL_S: Final = 0.1
_POLLS_MAX: Final = 30
"""A node that has just started needs a moment to declare its keys."""


def with_active_key(context: ServiceContext, initial_key_id: bytes = b"") -> ServiceContext:
    """Returns a context whose commits use the active master key.

    Args:
        initial_key_id: The key to use until the nodes have agreed on a key. The default is the
            node's first key.
    """
    ring = context.encryption.ring
    if ring is None:
        return context
    return replace(context, commits=_ActiveKeyCommits(context, ring, initial_key_id))


class _ActiveKeyCommits(Commits):
    def __init__(self, context: ServiceContext, ring: KeyRing, initial_key_id: bytes) -> None:
        self._context = context
        self._commits = context.commits
        self._ring = ring
        self._key_ids = sorted(ring.key_ids, key=lambda key_id: key_id != initial_key_id)

    @override
    async def commit(self, command: Record) -> Record:
        # The rotation job replaces existing records, and chooses their key itself.
        is_rotation = isinstance(command, RewrapDataKey) and command.expected
        if is_rotation or not isinstance(command, _Write):
            return await self._commits.commit(command)
        outcome = await self._commits.commit(await self._rewrapped(command))
        # A retry needs a new commit ID, but the caller has chosen an upload's ID.
        if outcome != INACTIVE_KEY or isinstance(command, CreateMultipartUpload):
            return outcome
        if self._context.index.read(self._usable_key) is None:
            return outcome
        is_replicated = not is_unreplicated_id(command.commit_id)
        commit_id = new_commit_id(self._context, is_replicated=is_replicated)
        retry = msgspec.structs.replace(command, commit_id=commit_id)
        return await self._commits.commit(await self._rewrapped(retry))

    @override
    async def sync(self) -> None:
        await self._commits.sync()

    @override
    async def ready(self) -> bool:
        return await self._commits.ready()

    async def _rewrapped(self, command: _Write) -> _Write:
        record = encryption_record_of(command)
        key_id = master_key_of(record)
        # A merge that changes only attributes keeps the other region's record, which is not stored.
        if record is None or key_id not in self._key_ids:
            return command
        for _ in range(_POLLS_MAX):
            usable = self._context.index.read(self._usable_key)
            if usable == key_id:
                break
            if usable is not None:
                rewrapped = self._ring.rewrap(record, self._context.random, usable)
                return _with_record(command, rewrapped)
            await self._context.tasks.sleep(_POLL_S)
        return command

    def _usable_key(self, snapshot: Snapshot) -> bytes | None:
        active = master_keys(snapshot).active
        if active in self._key_ids:
            return active
        return next((key_id for key_id in self._key_ids if accepts_key(snapshot, key_id)), None)


def _with_record(command: _Write, record: bytes) -> _Write:
    changed = msgspec.structs.replace
    if isinstance(command, CreateMultipartUpload):
        template = changed(command.upload.template, encryption=record)
        return changed(command, upload=changed(command.upload, template=template))
    if isinstance(command, RewrapDataKey):
        return changed(command, record=record)
    return changed(command, metadata=changed(command.metadata, encryption=record))
