"""Acknowledges writes to ``Global`` buckets only after a majority of the regions has them.

Regions that are declared away do not count. The home region delivers conditional writes itself
(`rucket.service.geo.requests.winner_delivery`).

Object Lock changes from bucket replication likewise wait for the bucket's home region, which is the
only region that permanently deletes versions. Clients' lock changes are forwarded there instead.

This module sends the changes in the same message format as the replication streams. The streams
send the changes again later, which is harmless.
"""

from __future__ import annotations

from functools import partial
from typing import TYPE_CHECKING, Final, NamedTuple

import msgspec

from rucket.model.errors import CommitUnknownError
from rucket.model.messages.key_messages import ObjectRef
from rucket.model.messages.region_messages import Result
from rucket.service.geo.key_state import state_of
from rucket.service.geo.moves.move_order import links_of, require_replacements
from rucket.service.geo.permissions.grant_order import order_of_global_write
from rucket.service.geo.requests.placement import home_of, placement_of
from rucket.service.geo.requests.required_regions import ask_required
from rucket.service.geo.sending.confirmation import required_peers
from rucket.service.geo.sending.delivery import MERGED, deliver
from rucket.service.geo.sending.peers import Peer, majority_of, reach_quorum
from rucket.state.changes import VersionChange, changes_of
from rucket.state.commands import ChangeObject, MergeVersion, PutBucketConfiguration
from rucket.state.rows import find_bucket

if TYPE_CHECKING:
    from collections.abc import Sequence

    from rucket.model.records import BucketInfo, Record
    from rucket.service.context import ServiceContext
    from rucket.service.geo.sending.outgoing import OutgoingBatch, OutgoingChanges
    from rucket.state.changes import Change

WAIT_S_MAX: Final = 20.0
_ROUNDS_MAX: Final = 8
_ACCEPTED_BY_HOME: Final = frozenset({Result.TAKEN})


class _Write(NamedTuple):
    """The changes of a command, and the first batch of their messages."""

    bucket: BucketInfo
    changes: Sequence[Change]
    batch: OutgoingBatch


class GlobalWrites:
    """Synchronously sends this process's writes to other regions.

    Args:
        context: Its `commits` port is not used.
        outgoing: Reads the changes. Called in worker threads.
    """

    def __init__(
        self, context: ServiceContext, outgoing: OutgoingChanges, peers: Sequence[Peer]
    ) -> None:
        self._context = context
        self._index, self._tasks, self._settings = context.index, context.tasks, context.settings
        self._outgoing = outgoing
        self._peers = peers

    async def replicate(self, command: Record, hlc: int) -> None:
        """Waits until enough regions have received a command's changes.

        Raises:
            CommitUnknownError: The wait timed out. The write is committed locally and will be
                replicated later.
        """
        name = getattr(command, "bucket_name", "")
        if not name or (isinstance(command, MergeVersion) and command.imported is None):
            return
        bucket = self._index.read(lambda snapshot: find_bucket(snapshot, name))
        if bucket is None or getattr(command, "home_lease", None) is not None:
            return
        home_region = home_of(self._settings, bucket)
        is_global = placement_of(bucket).consistency == "Global"
        homes = [other for other in self._peers if other.name == home_region]
        is_for_home = bool(homes) and _changes_object_lock(command)
        changes = changes_of(command, hlc) if is_global or is_for_home else ()
        if not changes:
            return
        encoded = await self._encode(changes)
        if isinstance(command, PutBucketConfiguration) and len(self._peers) == 1:
            encoded = self._with_order(encoded, hlc)
        write = _Write(bucket, changes, encoded)
        if is_for_home and not await self._deliver_to_quorum(homes, 1, write, _ACCEPTED_BY_HOME):
            raise CommitUnknownError(
                f"the home region {home_region} has not confirmed this Object Lock change"
            )
        peers = required_peers(self._context, self._peers)
        majority = majority_of(peers)
        if is_global and not await self._deliver_to_quorum(peers, majority, write, MERGED):
            raise CommitUnknownError("too few regions are reachable to form a majority")

    async def deliver(self, peer: Peer, bucket: BucketInfo, changes: Sequence[Change]) -> bool:
        """Returns whether one region has stored changes, however long their transfer takes."""
        write = _Write(bucket, changes, await self._encode(changes))
        return await self._deliver(write, MERGED, peer)

    def _with_order(self, encoded: OutgoingBatch, hlc: int) -> OutgoingBatch:
        if not encoded.batch.buckets:
            return encoded
        with self._index.snapshot() as snapshot:
            order = order_of_global_write(
                snapshot, self._peers[0].name, encoded.batch.buckets[0], hlc
            )
        return encoded._replace(batch=msgspec.structs.replace(encoded.batch, order=order))

    async def _deliver_to_quorum(
        self, peers: Sequence[Peer], needed: int, write: _Write, results: frozenset[Result]
    ) -> bool:
        """Returns whether enough regions confirmed the changes in time, despite a restart."""
        is_over = False

        async def attempt(peer: Peer) -> bool:
            if is_over:  # Otherwise, each write would keep calling a region that it does not need.
                raise CommitUnknownError(f"the stream will send this write to region {peer.name}")
            return await self._deliver(write, results, peer)

        send = partial(ask_required, self._context, work=attempt)
        try:
            return await reach_quorum(self._tasks, peers, needed, send, WAIT_S_MAX)
        finally:
            is_over = True

    async def _encode(self, changes: Sequence[Change]) -> OutgoingBatch:
        build = partial(self._outgoing.build_batch, changes)
        batch = await self._tasks.run_blocking(partial(build, with_data=True))
        if batch.unreadable:  # A region that has the data can still confirm a new tag or lock.
            batch = await self._tasks.run_blocking(partial(build, with_data=False))
        return batch.as_unordered()

    async def _deliver(self, write: _Write, accepted: frozenset[Result], peer: Peer) -> bool:
        """Returns whether a region confirmed a write.

        If a version was replaced or deleted before it was sent, the region must confirm that later
        change instead. The later change may not have been acknowledged, so it could still be lost.
        """
        bucket, changes, batch = write
        await require_replacements(
            self._settings.region, self._index, self._outgoing, peer, changes
        )
        for _ in range(_ROUNDS_MAX):
            results = await deliver(peer, self._outgoing, batch)
            if Result.NEEDS_REPLACEMENT in results:
                sender = self._settings.region, self._index, self._outgoing
                await require_replacements(*sender, peer, links_of(changes), is_scan=True)
            elif Result.WANTED not in results:  # Otherwise, a version vanished during its transfer.
                if not results <= accepted:
                    return False
                changes = await self._index.resolve(self._remaining, bucket, changes, batch)
                if not changes:
                    return True
            batch = await self._encode(changes)
        return False

    def _remaining(
        self, bucket: BucketInfo, changes: Sequence[Change], batch: OutgoingBatch
    ) -> list[Change]:
        """Returns the changes that did not fit in a batch, or that superseded its versions."""
        remaining = list(changes[batch.change_count :])
        for source, change in enumerate(changes[: batch.change_count]):
            if isinstance(change, VersionChange) and source not in batch.sources:
                with self._index.snapshot() as snapshot:
                    for version in (change.version, None):
                        remaining += state_of(snapshot, bucket, ObjectRef(change.key, version))
        return list(dict.fromkeys(remaining))


def _changes_object_lock(command: Record) -> bool:
    """Returns whether a command changes the lock of a version that other regions may already
    have.
    """
    if not isinstance(command, ChangeObject):
        return False
    return command.changes.retention is not None or command.changes.legal_hold is not None
