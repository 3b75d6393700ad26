"""Synchronizes individual keys with another region while a client request waits.

::

    push   this region's state of the keys ──> merged by the other region
    pull   the other region's state of the keys ──> merged by this region

Both directions use the normal replication messages and merge rules. They apply the same changes as
the replication stream, but sooner. A pull includes small bodies and waits for the stream to deliver
large bodies.

A stream carries only its own region's writes, and that region may be down. If a large version was
written in a third region, a pull therefore asks the peer to relay it. The same request brings the
new name of a moved object, without which this region refuses to delete the old name.
"""

from __future__ import annotations

import math
from contextlib import suppress
from functools import partial
from typing import TYPE_CHECKING, Final, NamedTuple

import msgspec

from rucket.model.errors import OperatingError, RegionRejectedError, RegionUnreachableError
from rucket.model.messages.key_messages import (
    OBJECTS_PER_REQUEST_MAX,
    KeyReply,
    KeyRequest,
    ObjectRef,
)
from rucket.model.messages.region_messages import Result, SentBucket, SentRemoval, SentVersion
from rucket.ports.index import read_ahead
from rucket.service.geo.key_state import newest_versions, removals_of, state_of
from rucket.service.geo.moves.move_order import links_of, require_replacements
from rucket.service.geo.receiving.incoming import IncomingChanges
from rucket.service.geo.recovery.key_histories import read_histories
from rucket.service.geo.requests.bucket_deletion import BucketDeleter
from rucket.service.geo.requests.placement import home_of, placement_of
from rucket.service.geo.sending.delivery import MERGED, RETRY_PAUSE_S, TIMEOUT_S, deliver
from rucket.service.geo.sending.outgoing import SMALL_SIZE_BYTES_MAX, OutgoingBatch
from rucket.service.geo.sending.peers import RESPONSE_TIMEOUT_S, reach_quorum
from rucket.state.changes import BucketChange, VersionChange
from rucket.state.regions.causality import is_newer
from rucket.state.rows import find_bucket
from rucket.state.rules.bucket_merging import joined_region_name
from rucket.state.rules.version_merging import MergeNeed, merge_need_of
from rucket.state.versions.lock_history import has_locks
from rucket.state.versions.object_versions import find_version, name_of
from rucket.state.versions.tombstones import find_tombstone, is_known

if TYPE_CHECKING:
    from collections.abc import Awaitable, Callable, Sequence

    from rucket.model.messages.region_messages import Batch, SentChange
    from rucket.model.records import BucketInfo
    from rucket.ports.index import Snapshot
    from rucket.service.context import ServiceContext
    from rucket.service.geo.sending.outgoing import OutgoingChanges
    from rucket.service.geo.sending.peers import Peer
    from rucket.state.changes import Change

    Select = Callable[[Snapshot, BucketInfo, ObjectRef], list[Change]]

PULL_TIMEOUT_S: Final = 10.0

_SLOW_LINK_BYTES_PER_S: Final = 1024 * 1024
_POLL_PAUSE_S_MAX: Final = 1.0
_RELAY_AFTER_S: Final = 1.0
"""The delay before a peer is asked to relay a version.

The stream from a healthy region usually delivers the version sooner, which saves a transfer.
"""

_RELAYS_MAX: Final = 8
_CHANGES_PER_MESSAGE: Final = 500
_KEYS_PER_ROUND: Final = OBJECTS_PER_REQUEST_MAX // 2
"""The maximum number of keys to pull at a time.

This is half the per-request limit, because a pull may add a second object reference for each key.
"""


class StillReplicatingError(RegionUnreachableError):
    """Another region has a change that did not arrive in this region in time."""


class _PullTerms(NamedTuple):
    """How a pull calls its peer, and what it waits for."""

    read: Callable[[KeyRequest], Awaitable[KeyReply]]
    timeout_s: float
    waits_for_large: bool = False
    skips_superseded: bool = False
    needs_settings: bool = True


class KeySync:
    """Pushes and pulls keys, and handles pulls from other regions.

    Attributes:
        peers: the other regions, by name.
    """

    def __init__(
        self, context: ServiceContext, outgoing: OutgoingChanges, peers: Sequence[Peer]
    ) -> None:
        self._context = context
        self._outgoing = outgoing
        self._incoming = IncomingChanges(context)
        self._relays: set[tuple[str, Change]] = set()
        self.bucket_deleter = BucketDeleter(context, outgoing)
        self.peers = {peer.name: peer for peer in peers}

    async def push(
        self, peer: Peer, bucket_name: str, refs: Sequence[ObjectRef]
    ) -> list[ObjectRef]:
        """Send the local state of a bucket and some of its objects to a peer, and wait for the
        merge.

        Returns:
            The versions that the peer has deleted or replaced, or does not admit.

        Raises:
            OperatingError: the region is unreachable, or did not merge everything in time.
        """
        self._check_joined()
        changes = await self._context.index.resolve(self._changes, bucket_name, refs, state_of)
        gone: list[ObjectRef] = []

        async def send(peer: Peer) -> bool:
            # The peer usually has most versions, so the first pass carries no data.
            wanted: list[Change] = []
            for start in range(0, len(changes), _CHANGES_PER_MESSAGE):
                subset = changes[start : start + _CHANGES_PER_MESSAGE]
                encoded = await self._encode(subset)
                encoded.check_complete()
                response = await peer.call(
                    peer.messages, TIMEOUT_S, peer.region.send_changes, encoded.batch
                )
                results = zip(encoded.sources, response.results, strict=True)
                await self._send_replacements(peer, subset, response.results)
                wanted += [subset[source] for source, result in results if result not in MERGED]
                gone.extend(
                    ObjectRef(sent.key, name_of(sent.metadata))
                    for sent, result in zip(encoded.batch.changes, response.results, strict=True)
                    if isinstance(sent, SentVersion) and result is Result.GONE
                )
            while wanted:
                encoded = await self._encode(wanted, with_data=True)
                if not await deliver(peer, self._outgoing, encoded) <= MERGED:
                    return False
                wanted = wanted[encoded.change_count :]
            return True

        if not await reach_quorum(self._context.tasks, [peer], 1, send, TIMEOUT_S):
            raise RegionUnreachableError(f"region {peer.name} did not confirm the changes")
        return gone

    async def pull(
        self,
        peer: Peer,
        bucket_name: str,
        refs: Sequence[ObjectRef],
        *,
        timeout_s: float = PULL_TIMEOUT_S,
        waits_for_large: bool = False,
    ) -> KeyReply:
        """Fetch the state of a bucket and some of its objects from a peer, and merge it locally.

        The peer merges this region's bucket configuration before it reads the objects.

        Args:
            waits_for_large: whether the timeout grows with the size of the missing versions.

        Returns:
            The last reply.

        Raises:
            StillReplicatingError: the peer responded, but its changes did not arrive in time.
            OperatingError: the peer is unreachable, or this region cannot store the changes.
        """
        self._check_joined()
        read = partial(peer.call, peer.messages, timeout_s, peer.region.read_keys)
        terms = _PullTerms(read, timeout_s, waits_for_large=waits_for_large)
        reply = await self._pull(peer, bucket_name, refs[:_KEYS_PER_ROUND], terms)
        for start in range(_KEYS_PER_ROUND, len(refs), _KEYS_PER_ROUND):
            reply = await self._pull(
                peer, bucket_name, refs[start : start + _KEYS_PER_ROUND], terms
            )
        return reply

    async def pull_if_responsive(
        self,
        peer: Peer,
        bucket_name: str,
        refs: Sequence[ObjectRef],
        *,
        timeout_s: float = RESPONSE_TIMEOUT_S,
        needs_settings: bool = True,
    ) -> KeyReply:
        """Like `pull`, for a few objects and a request that can do without an unresponsive peer.

        The pull does not wait for the data of a version if a newer version is already here.

        Args:
            timeout_s: How long to wait for changes that are in transit.
            needs_settings: Whether both regions must merge the bucket's settings. A region with a
                slow clock postpones them, which should not hold up a request for an object.

        Raises:
            StillReplicatingError: the peer responds, but its changes could not be merged in time.
            OperatingError: the peer did not respond.
        """
        self._check_joined()
        if peer.is_busy:
            raise StillReplicatingError(f"too many requests are waiting for region {peer.name}")
        has_responded = False

        async def read(request: KeyRequest) -> KeyReply:
            nonlocal has_responded
            if request.with_data and not peer.may_ask_for_data:
                # The stream or a later round delivers the data.
                request = msgspec.structs.replace(request, with_data=False)
            ask = peer.ask_for_data if request.with_data else peer.ask
            reply = await ask(peer.region.read_keys, request)
            has_responded = True
            return reply

        try:
            terms = _PullTerms(
                read, timeout_s, skips_superseded=True, needs_settings=needs_settings
            )
            return await self._pull(peer, bucket_name, refs, terms)
        except OperatingError as error:
            if has_responded:
                raise StillReplicatingError(str(error)) from error
            raise

    async def _pull(
        self, peer: Peer, bucket_name: str, refs: Sequence[ObjectRef], terms: _PullTerms
    ) -> KeyReply:
        clock = self._context.clock
        started_s, pause_s, with_data = clock.monotonic_s(), 0.0, False
        settled: set[ObjectRef] = set()
        missing = await self._context.index.resolve(self._unsettled, bucket_name, refs, settled)
        wanted: tuple[ObjectRef, ...] = ()
        while True:
            removals = await self._context.index.resolve(
                self._changes, bucket_name, refs, removals_of
            )
            encoded = await self._encode(removals)
            request = KeyRequest(encoded.batch, bucket_name, tuple(missing), with_data, wanted)
            reply = await terms.read(request)
            await self._send_replacements(peer, removals, reply.results)
            merged = await self._merge(reply.batch)
            unmerged = [change for change, result in merged if result is not Result.TAKEN]
            if unmerged and terms.skips_superseded:
                unmerged = await self._context.index.look_up(
                    _without_superseded, bucket_name, refs, unmerged
                )
            versions = [each for each in unmerged if isinstance(each, SentVersion)]
            sizes = [version.metadata.size_bytes for version in versions]
            is_merged = not unmerged and MERGED.issuperset(reply.results)
            if not (is_merged or terms.needs_settings):
                is_merged = await self._context.index.look_up(
                    _has_objects, bucket_name, refs, reply.batch, unmerged
                )
            if is_merged:
                settled.update(missing[: reply.object_count], _versions_in(reply.batch))
                # A tombstone can uncover an older version, which the peer may have deleted too.
                missing = await self._context.index.resolve(
                    self._unsettled, bucket_name, refs, settled
                )
                if not missing:
                    return reply
            extra_s = sum(sizes) / _SLOW_LINK_BYTES_PER_S if terms.waits_for_large else 0.0
            if clock.monotonic_s() - started_s > terms.timeout_s + extra_s:
                raise StillReplicatingError(
                    f"changes to bucket {bucket_name} have not arrived from region {peer.name}"
                )
            wanted = _moved(merged)
            if clock.monotonic_s() - started_s >= _RELAY_AFTER_S:
                wanted += _written_elsewhere(merged, peer.name)
            wanted = wanted[:_RELAYS_MAX]
            with_data = min(sizes, default=math.inf) <= SMALL_SIZE_BYTES_MAX
            if not (is_merged and reply.object_count):
                await self._context.tasks.sleep(pause_s)
                pause_s = min(pause_s + RETRY_PAUSE_S / 2, _POLL_PAUSE_S_MAX)

    async def _send_replacements(
        self, peer: Peer, changes: Sequence[Change], results: Sequence[Result]
    ) -> None:
        """Delivers the moved objects without which a peer has refused some of the changes."""
        if Result.NEEDS_REPLACEMENT in results:
            with suppress(TimeoutError):  # The caller then reports the changes as missing.
                await peer.messages.within(TIMEOUT_S, self._require_replacements(peer, changes))

    async def _require_replacements(self, peer: Peer, changes: Sequence[Change]) -> None:
        region, index = self._context.settings.region, self._context.index
        links = links_of(changes)
        await require_replacements(region, index, self._outgoing, peer, links, is_scan=True)

    async def offer(
        self, peer: Peer, bucket_name: str, changes: Sequence[Change]
    ) -> tuple[KeyReply, bool]:
        """Sends changes with their small bodies, and asks which region is the bucket's home.

        Returns the reply, and whether the request carried all changes.
        """
        region, index = self._context.settings.region, self._context.index
        await require_replacements(region, index, self._outgoing, peer, changes)
        encoded = await self._encode(changes, with_data=True)
        encoded.check_complete()
        request = KeyRequest(encoded.batch, bucket_name, ())
        reply = await peer.call(peer.messages, TIMEOUT_S, peer.region.read_keys, request)
        return reply, len(set(encoded.sources)) == len(changes)

    async def respond(self, request: KeyRequest) -> KeyReply:
        """Respond to a pull or a confirmation request from another region."""
        context = self._context
        if context.cluster is not None:
            await context.cluster.read_barrier()
        if request.history_from is not None:
            return await context.index.query(read_histories, context.settings.region, request)
        results = tuple(result for _, result in await self._merge(request.batch))
        if request.deletion is not None:
            return await self.bucket_deleter.respond(request, results)
        changes: list[Change] = []
        ends = []

        def find(snapshot: Snapshot) -> BucketInfo | None:
            bucket = find_bucket(snapshot, request.bucket_name)
            if bucket is not None:
                changes.append(BucketChange(bucket.name))
            for ref in request.objects:
                changes.extend([] if bucket is None else state_of(snapshot, bucket, ref))
                ends.append(len(changes))
            return bucket

        bucket = await context.index.query(find)
        await self._start_relays(request)
        encoded = await self._encode(changes, with_data=request.with_data)
        # A version without a message was replaced or is unreadable, so its key must be read again.
        sent = set(encoded.sources)
        unsent = (
            index
            for index, change in enumerate(changes)
            if isinstance(change, VersionChange) and index not in sent
        )
        covered = min(next(unsent, len(changes)), encoded.change_count)
        home = "" if bucket is None else home_of(context.settings, bucket)
        return KeyReply(results, encoded.batch, sum(end <= covered for end in ends), home)

    async def _start_relays(self, request: KeyRequest) -> None:
        """Start relaying the requested versions. The peer repeats its request until they arrive."""
        peer = self.peers.get(request.batch.region)
        if peer is None or not request.wanted:
            return
        for change in await self._context.index.resolve(
            self._changes, request.bucket_name, request.wanted, state_of
        ):
            is_new = (
                not isinstance(change, BucketChange) and (peer.name, change) not in self._relays
            )
            if is_new and len(self._relays) < _RELAYS_MAX:
                self._relays.add((peer.name, change))
                self._context.tasks.spawn(self._relay(peer, change), "relay version")

    async def _relay(self, peer: Peer, change: Change) -> None:
        try:
            with suppress(OperatingError):
                await self._require_replacements(peer, [change])
                await deliver(peer, self._outgoing, await self._encode([change], with_data=True))
        finally:
            self._relays.discard((peer.name, change))

    def _check_joined(self) -> None:
        if not self._context.index.read(joined_region_name):
            raise RegionRejectedError(
                "this region has not joined the other regions. Run `rucket geo join`"
            )

    def _changes(self, bucket_name: str, refs: Sequence[ObjectRef], select: Select) -> list[Change]:
        """Return a change for the bucket, followed by the changes that `select` finds for `refs`.

        The list is empty if the bucket has been deleted. That deletion is left to the replication
        stream, which first sends the deletions of the bucket's objects.
        """
        with self._context.index.snapshot() as snapshot:
            bucket = find_bucket(snapshot, bucket_name)
            if bucket is None:
                return []
            rows = (change for ref in refs for change in select(snapshot, bucket, ref))
            return [BucketChange(bucket_name), *dict.fromkeys(rows)]

    def _unsettled(
        self, bucket_name: str, refs: Sequence[ObjectRef], settled: set[ObjectRef]
    ) -> list[ObjectRef]:
        with self._context.index.snapshot() as snapshot:
            bucket = find_bucket(snapshot, bucket_name)
            newest = [] if bucket is None else newest_versions(snapshot, bucket, refs)
        return [ref for ref in dict.fromkeys([*refs, *newest]) if ref not in settled]

    async def _encode(self, changes: Sequence[Change], *, with_data: bool = False) -> OutgoingBatch:
        """Encode the changes to one bucket.

        If object data is included, the batch may fill up before all changes have been encoded.
        """
        return await self._context.tasks.run_blocking(self._encode_now, changes, with_data)

    def _encode_now(self, changes: Sequence[Change], with_data: bool) -> OutgoingBatch:  # noqa: FBT001
        encoded = self._outgoing.build_batch(changes, with_data=with_data)
        # `report` limits a batch by the size of its bodies, even when it leaves the bodies out.
        while not with_data and (count := encoded.change_count) < len(changes):
            more = self._outgoing.build_batch(changes[count:], with_data=False)
            batch = msgspec.structs.replace(
                encoded.batch,
                buckets=more.batch.buckets or encoded.batch.buckets,
                changes=encoded.batch.changes + more.batch.changes,
            )
            sources = encoded.sources + [count + source for source in more.sources]
            encoded = OutgoingBatch(
                batch,
                encoded.contents + more.contents,
                sources,
                count + more.change_count,
                encoded.unreadable + more.unreadable,
            )
        return encoded.as_unordered()

    async def _merge(self, batch: Batch) -> list[tuple[SentChange, Result]]:
        """Merge a batch. Changes that need no retry are reported as TAKEN."""
        new = await self._context.index.look_up(
            lambda snapshot: [
                index
                for index, each in enumerate(read_ahead(snapshot, batch.changes, _is_known))
                if not _is_known(snapshot, each)
            ]
        )
        changes = tuple(batch.changes[index] for index in new)
        response = await self._incoming.apply(msgspec.structs.replace(batch, changes=changes))
        results = [Result.TAKEN] * len(batch.changes)
        for index, result in zip(new, response.results, strict=True):
            if result not in MERGED:
                results[index] = result
        return list(zip(batch.changes, results, strict=True))


def _is_known(snapshot: Snapshot, change: SentChange) -> bool:
    """Return whether a change is a tombstone that is already stored here, and so needs no
    commit.
    """
    if not isinstance(change, SentRemoval):
        return False
    known = find_tombstone(snapshot, change.bucket_name, change.key, change.version)
    return is_known(snapshot, known, change.tombstone)


def _without_superseded(
    snapshot: Snapshot, bucket_name: str, refs: Sequence[ObjectRef], changes: Sequence[SentChange]
) -> list[SentChange]:
    """Drops the versions that were not requested by ID and are older than the local object."""
    bucket = find_bucket(snapshot, bucket_name)
    named = {ref.key for ref in refs if ref.version is not None}

    def is_superseded(change: SentChange) -> bool:
        if bucket is None or not isinstance(change, SentVersion) or change.key in named:
            return False
        newest = find_version(snapshot, bucket.bucket_id, change.key, None)
        if newest is None or has_locks(change.metadata):  # A lock can defeat a newer version.
            return False
        return is_newer(newest[0], change.metadata)

    return [change for change in changes if not is_superseded(change)]


def _has_objects(
    snapshot: Snapshot,
    bucket_name: str,
    refs: Sequence[ObjectRef],
    reply: Batch,
    unmerged: Sequence[SentChange],
) -> bool:
    """Returns whether a reply's objects are here, although a region has postponed some changes."""
    bucket = find_bucket(snapshot, bucket_name)
    if bucket is None or placement_of(bucket).consistency == "Global":
        return False  # A majority must store whatever a request in a Global bucket relies on.

    def is_missing(change: SentChange) -> bool:
        if not isinstance(change, SentVersion):
            return not isinstance(change, SentBucket)
        location = bucket.bucket_id, bucket_name, change.key
        return merge_need_of(snapshot, location, change.metadata) is not MergeNeed.NOTHING

    # A version that is deleted only here hides the peer's next version.
    hides_another = bool(bucket.versioning) and any(
        isinstance(change, SentVersion)
        and not find_version(snapshot, bucket.bucket_id, change.key, name_of(change.metadata))
        for change in _without_superseded(snapshot, bucket_name, refs, reply.changes)
    )
    return not (hides_another or any(map(is_missing, unmerged)))


def _moved(merged: Sequence[tuple[SentChange, Result]]) -> tuple[ObjectRef, ...]:
    """Returns the keys whose changes wait for the replacement of a moved object."""
    return tuple(
        ObjectRef(change.key)
        for change, result in merged
        if result is Result.NEEDS_REPLACEMENT and isinstance(change, SentVersion | SentRemoval)
    )


def _written_elsewhere(
    merged: Sequence[tuple[SentChange, Result]], region: str
) -> tuple[ObjectRef, ...]:
    """Return the versions whose data is missing and will not arrive in the stream from `region`."""
    return tuple(
        ObjectRef(change.key, name_of(change.metadata))
        for change, result in merged
        if result is Result.WANTED
        and isinstance(change, SentVersion)
        and change.metadata.home_region != region
    )


def _versions_in(batch: Batch) -> list[ObjectRef]:
    versions = (change for change in batch.changes if isinstance(change, SentVersion))
    return [ObjectRef(version.key, name_of(version.metadata)) for version in versions]
