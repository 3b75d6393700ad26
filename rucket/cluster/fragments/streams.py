"""Streams erasure-coded blobs on a gateway's event loop.

A stream keeps a window of requests in flight, which continues across the parts of an object. It
requests more data only as its client consumes data, so a slow client occupies neither a thread nor
any memory on other nodes.

The window shrinks if the client is slow or memory is scarce. A stream never waits for memory. At
worst, it reads one small slice at a time.
"""

from __future__ import annotations

from collections import deque
from contextlib import suppress
from functools import partial
from typing import TYPE_CHECKING, Final, override

from rucket.cluster.erasure import Profile, coder_for
from rucket.cluster.fragments.fetches import Fetch, Run, Slice, StreamedBlob
from rucket.cluster.fragments.gathering import FragmentNodes
from rucket.cluster.fragments.hedge_delay import HedgeDelay
from rucket.cluster.slots import StreamedSlot, file_in, name_slots, slot_name, slots_on
from rucket.model.identifiers.slot_ids import slot_count_of, slot_ids
from rucket.ports.blob_streams import BlobStream, BlobStreams
from rucket.store.blobs.blob_ids import coding_of

if TYPE_CHECKING:
    from collections.abc import Iterator, Sequence

    from rucket.cluster.fragments.sibling_disks import SiblingDisks
    from rucket.cluster.members import Members
    from rucket.model.names import BlobId
    from rucket.ports.blob_streams import BlobRange, FragmentSource, TransferBudget
    from rucket.ports.clock import Clock
    from rucket.ports.disk import Buffer
    from rucket.ports.tasks import Tasks

RUN_STRIPES_MAX: Final = 4
WINDOW_BYTES_MAX: Final = 8 * 1024 * 1024
WINDOW_FETCHES_MAX: Final = 16
WINDOW_S: Final = 0.5
"""A stream buffers no more data than its client consumes in this time."""

UNCOUNTED_BYTES_MAX: Final = 128 * 1024
"""The size of the slice that a stream may read without reserving memory."""

READ_AHEAD_SHARE: Final = 1 / 4
"""Streams buffer more than one stripe only while at most this share of the budget is in use."""

STRIPE_SHARE: Final = 3 / 4
"""Streams leave the rest of the budget to uploads."""

AVOID_S: Final = 5.0
"""How long a stream avoids the nodes that were slow or have failed."""

_MOVED_BLOBS_MAX: Final = 4096


class FragmentStreams(BlobStreams):
    """The state that all streams of a gateway share."""

    def __init__(
        self,
        local: FragmentSource,
        members: Members,
        tasks: Tasks,
        clock: Clock,
        budget: TransferBudget,
        siblings: SiblingDisks | None = None,
    ) -> None:
        self._siblings = siblings
        self.tasks = tasks
        self.clock = clock
        self.budget = budget
        self.hedging = HedgeDelay(clock)
        self._local = local
        self._members = members
        self._moved: dict[BlobId, dict[str, int]] = {}

    @override
    def supports(self, blob_id: BlobId) -> bool:
        return coding_of(blob_id) is not None

    @override
    def open(self, ranges: Sequence[BlobRange]) -> BlobStream:
        return _Stream(self, ranges)

    def locate(self, index: int, wanted: BlobRange) -> StreamedBlob:
        """Looks up the nodes from which a range can be read."""
        members, blob_id = self._members, wanted.blob_id
        coding = coding_of(blob_id)
        assert coding is not None, "only erasure-coded blobs are streamed"
        profile = Profile(*coding)
        check = partial(members.require_all_tried, members.peers)
        sources = {members.local_name: self._local} | {peer.name: peer for peer in members.peers}
        direct = {} if self._siblings is None else self._siblings.sources(members.peers)
        sources.update(direct)
        holders = members.map.fragment_holders(blob_id, profile.fragment_count)
        slow = {peer.name for peer in members.peers_named(holders) if peer.is_unhealthy}
        if slot_count_of(blob_id) > 1:
            sources = {
                slot_name(node, file_id): StreamedSlot(file_id, source)
                for node, source in sources.items()
                for file_id in slot_ids(blob_id)
            }
            slow = {slot for node in slow for slot in slots_on(node, blob_id)}
        slots = name_slots(holders, blob_id)
        for node, slot in zip(holders, slots, strict=True):
            if node in direct and direct[node].is_stalled(file_in(slot, blob_id)):
                slow.add(slot)
        nodes = FragmentNodes(blob_id, profile.data_count, list(sources), slots)
        nodes.numbers.update(self._moved.get(blob_id, ()))
        nodes.slow.update(slow)
        end = wanted.offset + wanted.size_bytes
        size_bytes_min = max(end, wanted.blob_size_bytes_min)
        return StreamedBlob(
            index, end, size_bytes_min, coder_for(profile), nodes, sources, self.hedging, check
        )

    def record_locations(self, nodes: FragmentNodes) -> None:
        """Caches where a blob's fragments were found, if that differs from the placement."""
        self._moved.pop(nodes.blob_id, None)
        if not nodes.numbers.items() <= nodes.positions.items():
            if len(self._moved) >= _MOVED_BLOBS_MAX:
                del self._moved[next(iter(self._moved))]
            self._moved[nodes.blob_id] = nodes.numbers


class _Stream(BlobStream):
    def __init__(self, shared: FragmentStreams, ranges: Sequence[BlobRange]) -> None:
        self._shared = shared
        self._clock = shared.clock
        self._ranges = ranges
        # The next fetch starts at this position.
        self._blob = shared.locate(0, ranges[0])
        self._offset = ranges[0].offset
        self._fetches: deque[Fetch] = deque()
        self._parts: Iterator[Buffer] | None = None  # The unread bytes of the first fetch.
        self._run_stripes = RUN_STRIPES_MAX
        self._slow: set[str] = set()
        self._located_s = self._returned_s = self._clock.monotonic_s()
        # The client has recently needed this much time to consume this many bytes.
        self._consumed_s = self._consumed_bytes = 0.0

    @override
    async def read(self) -> Buffer:
        self._consumed_s += self._clock.monotonic_s() - self._returned_s
        while self._parts is None or (part := next(self._parts, None)) is None:
            await self._advance()
        self._consumed_bytes += len(part)
        self._returned_s = self._clock.monotonic_s()
        return part

    @override
    def close(self) -> None:
        self._parts = None
        while self._fetches:
            self._drop_first()

    def _drop_first(self) -> None:
        fetch = self._fetches.popleft()
        fetch.gathering.take()
        if fetch.reserved_bytes:
            self._shared.budget.release(fetch.reserved_bytes)

    async def _advance(self) -> None:
        """Refills the window, and waits for its first fetch."""
        if self._parts is not None:
            self._parts = None
            self._drop_first()
        is_read_ahead = bool(self._fetches)
        self._fill_window()
        fetch = self._fetches[0]
        if await self._complete(fetch):
            self._shared.record_locations(fetch.blob.nodes)
            self._parts = fetch.take()
        elif is_read_ahead:
            pass  # The nodes may have recovered since the requests failed, so try again.
        elif fetch.buffer_bytes > fetch.blob.coder.stripe_size_bytes:
            # Fragments that are damaged in different stripes can still provide each stripe.
            self._run_stripes = 1
        else:
            error = fetch.gathering.error()
            fetch.blob.check(error)
            raise error
        if self._parts is None:
            self.close()
            self._blob, self._offset = fetch.blob, fetch.start

    async def _complete(self, fetch: Fetch) -> bool:
        """Waits for a fetch, and returns whether enough fragments have arrived."""
        tasks, gathering = self._shared.tasks, fetch.gathering
        while True:
            for each in self._fetches:
                each.send()
            if gathering.is_complete or not gathering.pending:
                return gathering.is_complete
            changed = tasks.promise()
            fetch.on_change = partial(changed.set_result, None)
            with suppress(TimeoutError):
                await tasks.within(self._shared.hedging.delay_s, changed)
                continue
            self._slow.update(gathering.pending)
            for each in self._fetches:
                each.gathering.hedge(gathering.pending)

    # --- planning

    def _window_bytes(self) -> float:
        if self._consumed_bytes > 2 * WINDOW_BYTES_MAX:
            self._consumed_bytes /= 2
            self._consumed_s /= 2
        if self._consumed_s < WINDOW_S:
            return WINDOW_BYTES_MAX
        return min(WINDOW_BYTES_MAX, self._consumed_bytes / self._consumed_s * WINDOW_S)

    def _fill_window(self) -> None:
        now_s = self._clock.monotonic_s()
        if now_s - self._located_s > AVOID_S:  # Nodes may have recovered, joined or left.
            self._located_s, blob = now_s, self._blob
            self._slow.clear()
            self._blob = self._shared.locate(blob.index, self._ranges[blob.index])
            self._blob.size_bytes_min = blob.size_bytes_min
        free_bytes = self._window_bytes() - sum(each.buffer_bytes for each in self._fetches)
        while len(self._fetches) < WINDOW_FETCHES_MAX:
            if self._offset == self._blob.end:
                index = self._blob.index + 1
                if index == len(self._ranges):
                    return
                self._blob = self._shared.locate(index, self._ranges[index])
                self._offset = self._ranges[index].offset
            self._blob.nodes.slow |= self._slow
            fetch = self._next_fetch(free_bytes)
            if fetch is None:
                return
            self._fetches.append(fetch)
            self._offset = fetch.end
            free_bytes -= fetch.buffer_bytes

    def _next_fetch(self, free_bytes: float) -> Fetch | None:
        """Returns the largest fetch that fits. An empty window always gets a fetch."""
        blob, start = self._blob, self._offset
        fetch = plan_fetch(blob, start, self._run_stripes)
        if self._reserve(fetch, free_bytes, READ_AHEAD_SHARE):
            return fetch
        if self._fetches:
            return None
        fetch = plan_fetch(blob, start, 1)
        if self._reserve(fetch, free_bytes, STRIPE_SHARE):
            return fetch
        return Slice(blob, start, min(blob.end, start + UNCOUNTED_BYTES_MAX))

    def _reserve(self, fetch: Fetch, free_bytes: float, share: float) -> bool:
        size_bytes = fetch.buffer_bytes
        if size_bytes > free_bytes or not self._shared.budget.reserve(size_bytes, share):
            return False
        fetch.reserved_bytes = size_bytes
        return True


def plan_fetch(blob: StreamedBlob, start: int, stripe_count_max: int) -> Fetch:
    """Returns the fetch that begins at `start`. A stripe is read whole if most of it is needed."""
    coder, end = blob.coder, start
    first = start // coder.stripe_size_bytes
    for stripe in range(first, first + stripe_count_max):
        stripe_end = min(blob.end, (stripe + 1) * coder.stripe_size_bytes)
        if 2 * (stripe_end - end) <= coder.size_of_stripe(stripe, blob.size_bytes_min):
            break
        end = stripe_end
    return Run(blob, start, end) if end > start else Slice(blob, start, blob.end)
