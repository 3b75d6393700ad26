"""Delivers the replacement of a moved or renamed object before the deletion of its source.

::

    the peer has the source? ── yes ──> offer the replacement ── WANTED ──> transfer its data

The peer usually takes the data from the source (`rucket.service.geo.receiving.renames`), so the
wait is two round trips. The data is transferred only if the move encrypted it again, or if the peer
runs an earlier release. The peer enforces this order (`rucket.service.geo.receiving.move_guard`).
Delivering the replacement first avoids a refusal, and also protects a peer that cannot enforce the
order.
"""

from __future__ import annotations

from collections import defaultdict
from functools import partial
from typing import TYPE_CHECKING, Final, Protocol

from rucket.model.errors import (
    CorruptionError,
    DeviceError,
    EncryptionKeyError,
    RegionRejectedError,
)
from rucket.model.messages.key_messages import OBJECTS_PER_REQUEST_MAX, KeyRequest, ObjectRef
from rucket.model.messages.region_messages import Batch, Result, SentVersion
from rucket.model.records import NULL_VERSION
from rucket.service.geo.moves.move_links import (
    Place,
    find_dependent_deletions,
    may_complete_move,
    split_ready,
)
from rucket.service.geo.progress.pending import PendingVersion
from rucket.service.geo.sending.delivery import MERGED
from rucket.service.geo.sending.piece_sending import send_in_pieces
from rucket.state.changes import RemovalChange, VersionChange
from rucket.state.versions.object_versions import name_of

if TYPE_CHECKING:
    from collections.abc import Awaitable, Callable, Iterable, Sequence

    from rucket.ports.index import IndexReader, Snapshot
    from rucket.ports.regions import PeerRegion
    from rucket.ports.tasks import Tasks
    from rucket.service.geo.moves.move_links import DependentDeletion
    from rucket.service.geo.sending.outgoing import OutgoingBatch, OutgoingChanges
    from rucket.service.geo.sending.peers import Peer
    from rucket.state.changes import Change


_ATTEMPTS_MAX: Final = 4
_ROUNDS_WITH_DATA: Final = False, False, True
"""The first offer may only create the peer's bucket, so the second offer has no data either."""


class _Read(Protocol):
    def __call__[T](self, find: Callable[[Snapshot], T], /) -> Awaitable[T]: ...


def links_of(changes: Iterable[Change]) -> list[Change]:
    """Returns the stored deletions that may link the keys of some changes to replacements."""
    objects = [each for each in changes if isinstance(each, VersionChange | RemovalChange)]
    tombstones = (RemovalChange(0, each.bucket_name, each.key) for each in objects)
    named = (each for each in objects if each.version != NULL_VERSION)
    return list(dict.fromkeys([*tombstones, *named]))


def _as_pending(deletion: DependentDeletion) -> PendingVersion:
    change, is_marker = deletion.change, isinstance(deletion.change, VersionChange)
    version = change.version if is_marker else deletion.replacement.version
    assert version is not None, "a move names its versions"
    destination = "/".join(deletion.destination)
    reason = f"the object was moved or copied to {destination}, which must arrive first"
    location = change.bucket_id, change.bucket_name, change.key
    removed = change.version if isinstance(change, RemovalChange) else NULL_VERSION
    return PendingVersion(*location, version, 0, reason, not is_marker, removed)


class MoveOrder:
    """Keeps the deletions that complete moves from overtaking their replacements.

    Args:
        region: The name of the local region.
        read: Runs a function on a snapshot of the index.
        skip: Takes over a deletion that `prepare` omits, and retries it later.
        is_decider: Whether the peer commits the deletions itself. It then fetches the sources
            that it lacks, and must be able to pass the replacements on to other regions.
    """

    def __init__(
        self,
        region: str,
        tasks: Tasks,
        read: _Read,
        outgoing: OutgoingChanges,
        peer: PeerRegion,
        skip: Callable[[PendingVersion], None] = lambda _: None,
        *,
        is_decider: bool = False,
    ) -> None:
        self._region = region
        self._tasks = tasks
        self._read = read
        self._outgoing = outgoing
        self._peer = peer
        self._skip = skip
        self._is_decider = is_decider

    async def prepare(
        self, changes: Sequence[Change], *, is_scan: bool = False
    ) -> Sequence[Change]:
        """Delivers the replacements that `changes` depend on, and returns the changes to send.

        A deletion is omitted if its replacement cannot be delivered, because the peer may then have
        the only readable copy.

        Args:
            is_scan: Whether the changes come from stored rows instead of the log.

        Raises:
            OperatingError: The peer is unreachable, or cannot store a replacement at the moment.
        """
        if not is_scan and not any(map(may_complete_move, changes)):
            return changes
        for _ in range(_ATTEMPTS_MAX):
            try:
                withheld = await self._deliver_replacements(changes, is_scan=is_scan)
            except FileNotFoundError:
                continue  # A replacement was moved or deleted in the meantime.
            return [change for change in changes if change not in withheld]
        raise self._not_ready("the object keeps moving")

    async def _deliver_replacements(
        self, changes: Sequence[Change], *, is_scan: bool
    ) -> set[Change]:
        """Returns the deletions whose replacements cannot be delivered."""
        withheld: set[Change] = set()
        protected: set[tuple[str, str]] = set()
        waiting = await self._read(
            lambda snapshot: find_dependent_deletions(snapshot, changes, is_scan=is_scan)
        )
        while waiting:
            ready, waiting = split_ready(waiting)
            held = await self._held_sources(ready)
            urgent = [each for each in ready if each.source in held]
            sources = protected | {each.source[:2] for each in urgent}
            # The peer would record a conflict if it still had the earlier object at a destination.
            cleared = [e.cleared for e in urgent if e.cleared and e.destination not in sources]
            failed = await self._deliver([*cleared, *(each.replacement for each in urgent)])
            for each in urgent:
                if each.replacement in failed:
                    withheld.add(each.change)
                    self._skip(_as_pending(each))
                    protected.add(each.source[:2])
        return withheld

    async def _held_sources(self, deletions: Sequence[DependentDeletion]) -> set[Place]:
        """Returns the sources that the peer has, or may have."""
        if self._is_decider:
            return {each.source for each in deletions}
        by_bucket: dict[str, list[Place]] = defaultdict(list)
        for each in deletions:
            by_bucket[each.source.bucket_name].append(each.source)
        held: set[Place] = set()
        for name, places in by_bucket.items():
            for start in range(0, len(places), OBJECTS_PER_REQUEST_MAX):
                page = places[start : start + OBJECTS_PER_REQUEST_MAX]
                refs = tuple(ObjectRef(each.key, each.version) for each in page)
                request = KeyRequest(Batch(self._region, (), ()), name, refs)
                reply = await self._tasks.run_blocking(self._peer.read_keys, request)
                held.update(page[reply.object_count :])
                held.update(
                    Place(name, each.key, name_of(each.metadata))
                    for each in reply.batch.changes
                    if isinstance(each, SentVersion)
                )
        return held

    async def _deliver(self, changes: Sequence[Change]) -> set[Change]:
        """Returns once the peer has confirmed the changes, except for those in the result."""
        failed: set[Change] = set()
        for with_data in _ROUNDS_WITH_DATA:
            unconfirmed: list[Change] = []
            while changes:
                build = partial(self._outgoing.build_batch, changes, with_data=with_data)
                sent = await self._tasks.run_blocking(build)
                page, changes = changes[: sent.change_count], changes[sent.change_count :]
                for change, result in await self._send(page, sent, with_data=with_data):
                    if result is Result.WANTED:
                        unconfirmed.append(change)
                    elif result not in MERGED:
                        failed.add(change)
            changes = unconfirmed
        return failed

    async def _send(
        self, changes: Sequence[Change], sent: OutgoingBatch, *, with_data: bool
    ) -> list[tuple[Change, Result | None]]:
        """Returns the result of each change, which is None for an unreadable version.

        Raises:
            FileNotFoundError: A version no longer exists.
        """
        unreadable = {(each.version.key, each.version.version) for each in sent.unreadable}
        results: dict[int, Result | None] = {}
        if sent.batch.changes:
            response = await self._tasks.run_blocking(self._peer.send_changes, sent.batch)
            if Result.AHEAD in response.results:
                raise self._not_ready("that region's clock is behind")
            if Result.NOT_NOW in response.results:
                raise self._not_ready("its bucket is not ready")
            for index, result in enumerate(response.results):
                is_due = with_data and result is Result.WANTED
                results[sent.sources[index]] = (
                    await self._transfer(sent, index) if is_due else result
                )
        for source, change in enumerate(changes):
            if source not in results and isinstance(change, VersionChange):
                if (change.key, change.version) not in unreadable:
                    raise FileNotFoundError(change.key)
                results[source] = None
        return [(changes[source], result) for source, result in results.items()]

    async def _transfer(self, sent: OutgoingBatch, index: int) -> Result | None:
        version = sent.extract_version(index)
        try:
            await send_in_pieces(self._tasks, self._outgoing, self._peer, version)
        except CorruptionError, DeviceError, EncryptionKeyError:
            return None
        except RegionRejectedError:
            # The stream shares the transfer, and may have finished it first.
            response = await self._tasks.run_blocking(self._peer.send_changes, version.batch)
            if not MERGED.issuperset(response.results):
                raise
        return Result.TAKEN

    def _not_ready(self, reason: str) -> RegionRejectedError:
        return RegionRejectedError(
            f"cannot store a moved object in region {self._peer.name} yet, because {reason}. That "
            "region keeps the object under its former name in the meantime"
        )


async def require_replacements(
    region: str,
    index: IndexReader,
    outgoing: OutgoingChanges,
    peer: Peer,
    changes: Sequence[Change],
    *,
    is_decider: bool = False,
    is_scan: bool = False,
) -> None:
    """Like `MoveOrder.prepare`, for changes that a gateway must send in full.

    Raises:
        OperatingError: The peer has the source of a move, and has not stored the replacement.
    """
    order = MoveOrder(
        region, peer.messages, index.query, outgoing, peer.region, is_decider=is_decider
    )
    if len(await order.prepare(changes, is_scan=is_scan)) < len(changes):
        raise RegionRejectedError(f"a moved object cannot be delivered to region {peer.name}")
