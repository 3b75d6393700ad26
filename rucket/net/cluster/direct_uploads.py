"""Writes fragments directly to the disks of another node on the same machine.

::

    the writer's thread   queues the chunks, with the flow control of the blob link
    a thread per upload   writes the chunks through the owner's store, or forwards them to the owner
    the peer monitor      enforces the timeouts

No other thread touches the disks, so a hung disk holds only the threads of its own uploads.

An upload keeps its chunks until its first write has completed. Until then, any error or stall
sends the fragment to the owning node instead, which may choose another disk. A later error loses
the fragment, as it does on the owner.

This process and the owner never write fragments of one blob at the same time. A claim on a disk is
local to a process (`rucket.store.blobs.slot_disks`), so they could otherwise choose the same disk.
An early fallback therefore sends all fragments to the owner. Once a fragment has begun to finish,
another fragment is sent only after the direct writes have ended.
"""

from __future__ import annotations

import enum
import logging
import threading
from collections import deque
from contextlib import suppress
from typing import TYPE_CHECKING, Final, NamedTuple, override

from rucket.model.errors import OperatingError
from rucket.model.identifiers.slot_ids import blob_of
from rucket.model.messages.link_messages import WINDOW_BYTES
from rucket.net.cluster.link_client import LAG_S, SPACE_WAIT_S_MAX, SYNC_TIMEOUT_S
from rucket.observe.metrics.device_metrics import DirectWrite
from rucket.ports.replicas import ReplicaUpload

if TYPE_CHECKING:
    from collections.abc import Callable, Sequence

    from rucket.model.names import BlobId
    from rucket.ports.blobs import BlobWriter
    from rucket.ports.clock import Clock
    from rucket.ports.disk import Buffer
    from rucket.ports.sibling_stores import SiblingOwner, SiblingStore
    from rucket.ports.threads import Threads

STALL_S: Final = 2.0
"""While a call to a node's disks has run for this long, new fragments are sent to that node."""

UPLOAD_COUNT_MAX: Final = 32
"""The most direct uploads to one node. Uploads whose threads are stuck count too."""

_THREAD_COUNT_MAX: Final = 4 * UPLOAD_COUNT_MAX
"""The most threads for one node, including those that are stuck since before its restart."""

QUEUED_CHUNKS_MAX: Final = 4

type SendToOwner = Callable[[Callable[[bool], None]], ReplicaUpload]
"""Starts a fragment's ordinary upload, which reports its result to the given callback."""

_logger = logging.getLogger(__name__)


class Fragment(NamedTuple):
    """The arguments of `BlobPeer.send`, and the way to send the fragment to its owner."""

    file_id: BlobId
    size_bytes: int
    on_done: Callable[[bool], None]
    may_skip: Callable[[], bool]
    send_to_owner: SendToOwner


class _Chunk(NamedTuple):
    """A part of a fragment. `data` is None at the end of the fragment."""

    data: Buffer | None
    queued_s: float

    @property
    def size_bytes(self) -> int:
        return 0 if self.data is None else len(self.data)


class _Route(enum.Enum):
    UNDECIDED = enum.auto()
    DIRECT = enum.auto()
    OWNER = enum.auto()


class _Group:
    """The fragments of one blob on the node.

    Attributes:
        store: None if the fragments are sent to the owner.
        fallback: why the fragments are sent to the owner.
    """

    def __init__(self, store: SiblingStore | None, fallback: DirectWrite) -> None:
        self.store = store
        self.fallback = fallback
        self.route = _Route.OWNER if store is None else _Route.UNDECIDED
        self.uploads: list[_Upload] = []
        self.open_count = 0

    def settle(self) -> None:
        """Releases the written chunks once each of the disks has completed a write."""
        if self.route is _Route.UNDECIDED and all(
            each.has_written or each.is_done for each in self.uploads
        ):
            self.route = _Route.DIRECT
            for each in self.uploads:
                each.go_direct(is_alone=len(self.uploads) == 1)

    def begin_finish(self, upload: _Upload) -> None:
        """Lets an upload finish without waiting for the other disks.

        The writer has queued all chunks by now, so the other uploads can keep theirs.
        """
        self.route = _Route.DIRECT
        upload.go_direct(is_alone=len(self.uploads) == 1)

    def wake(self) -> None:
        """Wakes the uploads that wait for the end of the direct writes."""
        for each in self.uploads:
            each.wake()

    def fall_back(self, reason: DirectWrite) -> None:
        """Sends all fragments to the owner. No fragment has been linked yet."""
        self.route, self.store, self.fallback = _Route.OWNER, None, reason
        for each in list(self.uploads):
            each.forward(reason)


class DirectUploads:
    """A process's direct uploads to one node. Thread-safe.

    Args:
        is_fragment: returns whether a file is a fragment, which is stored as a file of its own.
        record: counts the result of each upload.

    Attributes:
        lock: guards this object, its groups and its uploads. It is never held during I/O.
        running: the uploads whose threads may be using a disk.
    """

    def __init__(
        self,
        owner: SiblingOwner,
        is_fragment: Callable[[BlobId], bool],
        clock: Clock,
        threads: Threads,
        record: Callable[[DirectWrite], None],
    ) -> None:
        self.is_fragment = is_fragment
        self.clock = clock
        self.threads = threads
        self.record = record
        self.lock = threading.Lock()
        self.running: set[_Upload] = set()
        self.queued_bytes = 0
        self._owner = owner
        self._open: set[_Upload] = set()
        self._groups: dict[BlobId, _Group] = {}
        self._ended = threading.Condition(self.lock)
        owner.set_writing(is_writing=False)  # The previous process may have crashed.

    @property
    def backlog_s(self) -> float:
        """See `BlobPeer.backlog_s`. The caller may hold the lock."""
        return max((each.backlog_s for each in self._open.copy()), default=0.0)

    @property
    def is_busy(self) -> bool:
        """Whether a thread may be using one of the node's disks."""
        return bool(self.running)

    @property
    def is_stalled(self) -> bool:
        """Whether a thread is stuck on one of the node's disks."""
        with self.lock:
            return any(each.call_s >= STALL_S for each in self.running)

    def send(self, fragment: Fragment, *, is_reachable: bool) -> ReplicaUpload:
        """See `BlobPeer.send`. Start all fragments of a blob before writing to any of them."""
        blob_id = blob_of(fragment.file_id)
        with self.lock:
            # A node that begins to stop either sees this mark, or has already withdrawn its store.
            self._owner.set_writing(is_writing=True)
            group = self._groups.get(blob_id) or self._create_group(is_reachable=is_reachable)
            self._groups[blob_id] = group
            group.open_count += 1
            if group.store is not None:
                upload = _Upload(self, group, group.store, fragment)
                group.uploads.append(upload)
                self._open.add(upload)
                return upload
            self._owner.set_writing(is_writing=bool(self._open))
            self.record(group.fallback)

        def on_done(is_stored: bool) -> None:  # noqa: FBT001 - a port calls it
            with self.lock:
                self._leave_group(fragment.file_id)
            fragment.on_done(is_stored)

        return fragment.send_to_owner(on_done)

    def _create_group(self, *, is_reachable: bool) -> _Group:
        store = self._owner.store() if is_reachable else None
        if store is None:
            return _Group(None, DirectWrite.UNAVAILABLE)
        # A replacement restarts the node, so the previous disk's stuck calls no longer count.
        current = [each for each in self._open | self.running if each.store is store]
        if any(each.call_s >= STALL_S for each in current):
            return _Group(None, DirectWrite.STALLED)
        if len(current) >= UPLOAD_COUNT_MAX or len(self.running) >= _THREAD_COUNT_MAX:
            return _Group(None, DirectWrite.BUSY)
        return _Group(store, DirectWrite.OK)

    def _leave_group(self, file_id: BlobId) -> None:
        group = self._groups[blob_of(file_id)]
        group.open_count -= 1
        if not group.open_count:
            del self._groups[blob_of(file_id)]
            group.uploads = []  # This breaks a reference cycle.

    def remove(self, upload: _Upload) -> None:
        """Forgets an upload that has reported its result. The caller must hold the lock."""
        self._open.remove(upload)
        self._leave_group(upload.file_id)
        self._owner.set_writing(is_writing=bool(self._open))
        self._ended.notify_all()

    def check(self, *, is_reachable: bool) -> None:
        """Enforces the timeouts. Call this about twice per second."""
        with self.lock:
            for upload in list(self._open):
                upload.check(is_reachable=is_reachable)

    def close(self) -> None:
        """Waits for the finished uploads whose disks respond, and fails all other uploads."""
        deadline_s = self.clock.monotonic_s() + SYNC_TIMEOUT_S
        with self.lock:
            while self.clock.monotonic_s() < deadline_s and any(
                each.is_worth_waiting_for for each in self._open
            ):
                self._ended.wait(LAG_S)
            for upload in list(self._open):
                upload.end(is_stored=False)
            self._owner.close()


class _Upload(ReplicaUpload):
    """One fragment. The caller of a method that `ReplicaUpload` lacks must hold the lock."""

    def __init__(
        self, uploads: DirectUploads, group: _Group, store: SiblingStore, fragment: Fragment
    ) -> None:
        self.store = store
        self.file_id = fragment.file_id
        self.is_done = self.has_written = False
        self._uploads = uploads
        self._now_s = uploads.clock.monotonic_s
        self._group = group
        self._fragment = fragment
        self._changed = threading.Condition(uploads.lock)
        self._queue: deque[_Chunk] = deque()  # A chunk stays here until it has been written.
        self._kept: list[_Chunk] | None = []  # The written chunks, while a fallback is possible.
        self._received_bytes = 0
        self._is_started = self._is_finished = self._is_forwarded = False
        self._called_s: float | None = None
        self._oldest_s: float | None = None

    @property
    def is_direct(self) -> bool:
        """Whether this process is still writing the fragment."""
        return not (self.is_done or self._is_forwarded)

    @property
    def call_s(self) -> float:
        """How long the current call to the disk has run."""
        return 0.0 if self._called_s is None else self._now_s() - self._called_s

    @property
    def backlog_s(self) -> float:
        """The age of the chunk that is being written directly. Needs no lock."""
        oldest_s = self._oldest_s
        return self._now_s() - oldest_s if oldest_s is not None and self.is_direct else 0.0

    @property
    def is_worth_waiting_for(self) -> bool:
        """Whether the fragment will probably be stored soon."""
        return self._is_finished and self.call_s < STALL_S

    # --- the writer's thread

    @override
    def write(self, chunk: bytes) -> None:
        self.write_parts((chunk,))

    @override
    def write_parts(self, parts: Sequence[Buffer]) -> None:
        data = parts[0] if len(parts) == 1 else b"".join(parts)
        with self._changed:
            if self._wait_for_space():
                self._received_bytes += len(data)
                self._add(_Chunk(data, self._now_s()))
            else:
                self._fail()

    def _wait_for_space(self) -> bool:
        """An empty queue always has space, so that a slow disk delays no other disk."""
        queue, deadline_s = self._queue, self._now_s() + SPACE_WAIT_S_MAX
        while queue and (
            len(queue) >= QUEUED_CHUNKS_MAX or self._uploads.queued_bytes >= WINDOW_BYTES
        ):
            now_s = self._now_s()
            is_lagging = now_s - queue[0].queued_s >= LAG_S
            if now_s > deadline_s or (is_lagging and self._fragment.may_skip()):
                return False
            self._changed.wait(LAG_S)
        return not self.is_done

    @override
    def finish(self) -> None:
        with self._changed:
            if self._received_bytes != self._fragment.size_bytes:
                self._fail()
            elif not (self.is_done or self._is_finished):
                self._is_finished = True
                self._add(_Chunk(None, self._now_s()))

    @override
    def abort(self) -> None:
        with self._changed:
            if not self._is_finished:
                self.end(is_stored=False)

    def _add(self, chunk: _Chunk) -> None:
        self._queue.append(chunk)
        self._uploads.queued_bytes += chunk.size_bytes
        self._changed.notify_all()
        if self.is_direct and not self._is_started:
            self._is_started = True
            try:
                self._uploads.threads.start(self._write_directly, "direct-write")
            except RuntimeError:  # the system's thread limit was reached
                self._give_up(DirectWrite.BUSY)
            else:
                self._uploads.running.add(self)

    def _remove_chunk(self) -> _Chunk:
        chunk = self._queue.popleft()
        self._uploads.queued_bytes -= chunk.size_bytes
        self._changed.notify_all()
        return chunk

    # --- changes of state

    def go_direct(self, *, is_alone: bool) -> None:
        """Releases the written chunks.

        The owner can repeat a fragment of a single chunk on another disk, so that chunk is kept.
        """
        if not (is_alone and self._kept and self._kept[0].size_bytes == self._fragment.size_bytes):
            self._kept = None

    def wake(self) -> None:
        """Makes the upload's threads check their conditions again."""
        self._changed.notify_all()

    def forward(self, reason: DirectWrite) -> None:
        """Abandons the direct write, and sends the fragment to the owner from its start."""
        if not self.is_direct:
            return
        assert self._kept is not None, "an upload keeps its chunks until its route is decided"
        self._is_forwarded = True
        self._uploads.record(reason)
        self._uploads.queued_bytes += sum(each.size_bytes for each in self._kept)
        self._queue.extendleft(reversed(self._kept))
        self._kept = None
        self._group.wake()
        try:
            self._uploads.threads.start(self._send_to_owner, "forward-write")
        except RuntimeError:  # the system's thread limit was reached
            self.end(is_stored=False)

    def check(self, *, is_reachable: bool) -> None:
        """Gives up a direct write whose node has stopped or whose disk hangs."""
        is_undecided = self._group.route is _Route.UNDECIDED or not self.has_written
        if not (is_reachable and self.store.is_valid):
            self._give_up(DirectWrite.UNAVAILABLE)
        elif is_undecided and self.call_s >= STALL_S:
            self._give_up(DirectWrite.STALLED)
        elif self.is_direct and self.call_s >= SYNC_TIMEOUT_S:
            self._fail()

    def _give_up(self, reason: DirectWrite) -> None:
        if not self.is_direct:
            return
        if self._kept is None:
            self._fail()
        elif self._group.route is _Route.UNDECIDED:
            self._group.fall_back(reason)
        else:
            self.forward(reason)

    def _fail(self) -> None:
        if self.is_direct:
            self._uploads.record(DirectWrite.FAILED)
        self.end(is_stored=False)

    def end(self, *, is_stored: bool) -> None:
        """Reports the result, unless the upload has already ended."""
        if self.is_done:
            return
        self.is_done, self._kept = True, None
        while self._queue:
            self._remove_chunk()
        self._group.wake()
        self._group.settle()
        self._uploads.remove(self)
        self._fragment.on_done(is_stored)

    # --- the upload's thread

    def _write_directly(self) -> None:
        writer: BlobWriter | None = None
        try:
            while (chunk := self._begin_call()) is not None:
                if writer is None:
                    writer = self.store.create_replica(self.file_id, self._fragment.size_bytes)
                if chunk.data is None:
                    writer.finish()
                else:
                    writer.write(chunk.data)
                del chunk  # This frees the memory while the thread waits.
                self._end_call()
        except Exception as error:
            if isinstance(error, (OperatingError, OSError)):
                _logger.debug("failed to write a fragment directly: %s", error)
            else:
                _logger.exception("a direct write of a fragment failed unexpectedly")
            with self._changed:
                self._give_up(DirectWrite.REFUSED)
        finally:
            self._discard(writer)

    def _begin_call(self) -> _Chunk | None:
        """Waits for the next chunk. Returns None if the direct write is over."""
        queue = self._queue
        with self._changed:
            while self.is_direct:
                if queue:
                    if queue[0].data is None:
                        self._group.begin_finish(self)
                    self._called_s, self._oldest_s = self._now_s(), queue[0].queued_s
                    return queue[0]
                self._changed.wait()
        return None

    def _end_call(self) -> None:
        with self._changed:
            self._called_s = self._oldest_s = None
            if not self.is_direct:
                return
            chunk = self._remove_chunk()
            if chunk.data is None:
                self._uploads.record(DirectWrite.OK)
                self.end(is_stored=True)
            elif self._kept is not None:
                self._kept.append(chunk)
                self.has_written = True
                self._group.settle()

    def _discard(self, writer: BlobWriter | None) -> None:
        """Closes an unfinished file, which can hang like any other call."""
        with self._changed:
            self._called_s = self._now_s()
        try:
            if writer is not None:
                with suppress(OperatingError, OSError):
                    writer.abort()  # This does nothing to a finished blob.
        finally:
            with self._changed:
                self._called_s = None
                self._uploads.running.discard(self)

    def _wait_for_direct_writes(self) -> bool:
        """Waits for the blob's other fragments. Returns False if this upload has ended."""
        with self._changed:
            self._changed.wait_for(
                lambda: self.is_done or not any(each.is_direct for each in self._group.uploads)
            )
            return not self.is_done

    def _send_to_owner(self) -> None:
        def on_done(is_stored: bool) -> None:  # noqa: FBT001 - a port calls it
            with self._changed:
                self.end(is_stored=is_stored)

        if not self._wait_for_direct_writes():
            return None
        upload = self._fragment.send_to_owner(on_done)
        while True:
            with self._changed:
                self._changed.wait_for(lambda: self._queue or self.is_done)
                chunk = None if self.is_done else self._remove_chunk()
            if chunk is None:
                return upload.abort()
            if chunk.data is None:
                return upload.finish()
            upload.write_parts((chunk.data,))
