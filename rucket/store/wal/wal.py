"""The write-ahead log (WAL) of a node, which implements the `Log` port on top of the `Disk` port.

::

    submit ──> pending ──> batch by batch: timestamp, encode, write, sync ──> apply

The next batch accumulates while the current batch is synced. The batch size therefore adapts to the
load, and a lone writer waits only for its own sync. As long as syncs are fast, they run on the
event loop, and new commands wait in the socket buffers meanwhile. A failed write or sync stops the
WAL permanently, because the state of the device is unknown until recovery has read it.

With a strategy other than `always` (`rucket.store.sync_strategy`), a batch is applied as soon as it
is written, and is synced later in the background. A frame's watermark is still the last record that
was durable when the frame was written. A segment is always synced in full before the next segment
starts.

Opening the WAL recovers the newest segment (`rucket.store.wal.recovery`) and continues in that
segment. If a crash has left a torn tail, the WAL starts a new segment instead. The new header
records where the previous segment ends, so the torn bytes are never read again.
"""

from __future__ import annotations

import logging
import math
from bisect import bisect_right
from functools import partial
from operator import attrgetter
from typing import TYPE_CHECKING, NamedTuple, override

from rucket.model.errors import (
    CorruptionError,
    DeviceError,
    LogFailedError,
    OperatingError,
    OverloadedError,
    StorageFullError,
)
from rucket.model.hlc import HlcClock, HlcTimestamp
from rucket.ports.log import Log, LogEntry
from rucket.store.sync_strategy import ALWAYS, SyncMode, SyncSchedule, SyncStrategy
from rucket.store.wal.frame import (
    BLOCK_SIZE_BYTES,
    WAL_FORMAT_VERSION,
    SegmentHeader,
    encode_frame,
    frame_size_bytes,
)
from rucket.store.wal.recovery import SegmentEnd, check_frames, check_segment_sequence, read_frames
from rucket.store.wal.segment_files import SegmentFiles, SpareSegment, segment_name
from rucket.store.wal.serial_executor import SerialExecutor

if TYPE_CHECKING:
    from collections.abc import Awaitable, Callable, Iterator, Sequence

    from rucket.observe.metrics.server_metrics import WalMetrics
    from rucket.ports.clock import Clock
    from rucket.ports.disk import Disk, File
    from rucket.ports.log import ApplyEntries, RefusePayloads
    from rucket.ports.random import Random
    from rucket.ports.tasks import Promise, Task, Tasks

SEGMENT_SIZE_BYTES = 32 * 1024 * 1024
PENDING_ENTRY_COUNT_MAX = 16_384
PENDING_SIZE_BYTES_MAX = 64 * 1024 * 1024
_BATCH_SIZE_BYTES_MAX = 4 * 1024 * 1024
_BATCH_ENTRY_COUNT_MAX = 4096
_QUICK_SYNC_S_MAX = 0.002
"""If syncs take longer than this, they run in a thread to keep the event loop responsive."""
_SPARE_RETRY_S = 10.0

_logger = logging.getLogger(__name__)


class _Segment(NamedTuple):
    header: SegmentHeader
    size_bytes: int


class Wal(Log):
    """The WAL in `directory`. Call `open` first, from a thread that may block.

    Args:
        segment_size_bytes: Size of new segments. A segment is enlarged if a batch does not fit.
        segment_age_s: A segment of this age is rolled over at the next write.
        free_space: Called if a new segment does not fit. Returns whether it has freed any space.
        report_shortage: Called in any thread after a rollover that failed for lack of space, or
            that had to use a reduced segment.

    Attributes:
        synced_sequence_number: The newest entry that is known to be durable.
    """

    def __init__(
        self,
        disk: Disk,
        directory: str,
        tasks: Tasks,
        clock: Clock,
        random: Random,
        segment_size_bytes: int = SEGMENT_SIZE_BYTES,
        *,
        segment_age_s: float = math.inf,
        sync: SyncStrategy = ALWAYS,
        observer: WalMetrics | None = None,
        free_space: Callable[[], bool] = lambda: False,
        report_shortage: Callable[[], None] = lambda: None,
    ) -> None:
        self._free_space = free_space
        self._report_shortage = report_shortage
        self._directory = directory
        self._tasks = tasks
        self._clock = clock
        self._random = random
        self._hlc = HlcClock(clock.wall_ms)
        self._files = SegmentFiles(disk, directory, segment_size_bytes)
        self._segment_age_s = segment_age_s
        self._segments: list[_Segment] = []
        self._frame_ends: dict[int, list[SegmentEnd]] = {}
        self._file: File | None = None
        self._segment_started_s = 0.0
        self._end = SegmentEnd(0, 0, 0)
        self.synced_sequence_number = 0
        self._last_sync_s = 0.0
        self._pending: list[bytes] = []
        self._pending_size_bytes = 0
        self._wakeup: Promise[None] | None = None
        self._observer = observer
        self._spare: SpareSegment | None = None
        self._spare_task: Task[None] | None = None
        self._no_spare_until_s = -math.inf
        self._strategy = sync
        self._schedule = SyncSchedule(sync)
        self._executor = SerialExecutor(tasks)
        self._timer_wakeup: Promise[None] | None = None
        self._failure: LogFailedError | None = None

    def open(self) -> None:
        """Recovers the newest segment, makes its records durable, and prepares for writing.

        Raises:
            CorruptionError: Acknowledged records have been lost.
            UnknownFormatError: The WAL was written by a newer version of Rucket.
            StorageFullError, DeviceError: A disk operation failed.
        """
        names = self._files.prepare()
        self._segments = [
            _Segment(self._files.read_header(name), self._files.size_bytes(name)) for name in names
        ]
        check_segment_sequence(names, [segment.header for segment in self._segments])
        if not names or not self._resume_segment(names[-1]):
            self._start_segment(0)
        self._report_segments()

    def _resume_segment(self, name: str) -> bool:
        """Recovers the newest segment, and resumes writing to it if possible.

        Returns False if the segment has a torn tail or an older format. A new segment is then
        needed, and its header records where this segment ends.
        """
        header, _ = self._segments[-1]
        data, newest = self._files.read(name), None
        ends = self._frame_ends[header.segment_number] = []
        for checked, end in check_frames(self._files.path(name), data, None):
            self._end = end
            if checked is not None:
                newest = checked
                ends.append(end)
        if newest is not None:
            self._hlc.observe(HlcTimestamp(newest.decode().entries[-1].hlc))
        self._files.make_durable(name, self._end)
        self.synced_sequence_number = self._end.last_sequence_number
        is_current = header.format_version == WAL_FORMAT_VERSION
        if not is_current or not data.endswith(bytes(len(data) - self._end.offset)):
            return False
        self._file = self._files.resume(name)
        self._segment_started_s = self._clock.monotonic_s()
        return True

    def _start_segment(self, needed_bytes: int) -> None:
        """Switches to a new segment that can hold a frame of the given size.

        The previous segment is synced first, because recovery treats a torn frame in an older
        segment as corruption.
        """
        if self.synced_sequence_number < self._end.last_sequence_number:
            self._sync_newest()
        header = SegmentHeader(
            segment_number=self._segments[-1].header.segment_number + 1 if self._segments else 1,
            first_sequence_number=self._end.last_sequence_number + 1,
            salt=int.from_bytes(self._random.token_bytes(8), "little"),
            previous_end=self._end.offset,
            previous_chain=self._end.chain,
        )
        spare, self._spare = self._spare, None
        if spare is not None and spare.size_bytes < BLOCK_SIZE_BYTES + needed_bytes:
            self._files.discard_spare(spare)
            spare = None
        try:
            spare = spare or self._create_spare(needed_bytes)
        except StorageFullError:
            try:
                is_trimmed = len(self._segments) <= 1
                spare = self._files.create_reduced_spare(needed_bytes, is_trimmed=is_trimmed)
                if spare is None:
                    raise
                self._switch_to(spare, header)
            finally:
                self._report_shortage()  # A flush can now remove the previous segment.
        else:
            self._switch_to(spare, header)

    def _create_spare(self, needed_bytes: int) -> SpareSegment:
        try:
            return self._files.create_spare_on_demand(needed_bytes)
        except StorageFullError:
            if not self._free_space():
                raise
            return self._files.create_spare_on_demand(needed_bytes)

    def _switch_to(self, spare: SpareSegment, header: SegmentHeader) -> None:
        try:
            self._files.activate_spare(spare, header)
        except StorageFullError as error:
            try:
                self._files.discard_spare(spare)
            except FileNotFoundError:
                # The spare has become a segment, whose header ends the current segment. Recovery
                # would ignore any further frame in the current segment.
                raise DeviceError(str(error)) from error
            raise
        if self._file is not None:
            self._file.close()
        self._file = spare.file
        self._segments.append(_Segment(header, spare.size_bytes))
        self._end = SegmentEnd(BLOCK_SIZE_BYTES, header.chain, self._end.last_sequence_number)

    async def _prepare_spare(self) -> None:
        try:
            self._spare = await self._tasks.run_blocking(self._files.preallocate_spare)
        except OperatingError as error:
            # No writer is waiting yet. The writer that needs the segment will hit the error again.
            self._no_spare_until_s = self._clock.monotonic_s() + _SPARE_RETRY_S
            _logger.warning("cannot create a spare log segment: %s", error)

    def _prepare_spare_if_due(self) -> None:
        """Starts creating the next segment in the background, so that writers need not wait.

        This happens when the current segment reaches half of its size or age limit.
        """
        if (
            self._spare is None
            and (self._spare_task is None or self._spare_task.done())
            and self._clock.monotonic_s() >= self._no_spare_until_s
            and (
                self._end.offset > self._segments[-1].size_bytes // 2
                or self._clock.monotonic_s() - self._segment_started_s > self._segment_age_s / 2
            )
        ):
            self._spare_task = self._tasks.spawn(self._prepare_spare(), "wal-spare-segment")

    @override
    def submit(self, payload: bytes) -> None:
        size_bytes = self._pending_size_bytes + len(payload)
        if self._pending and (
            len(self._pending) >= PENDING_ENTRY_COUNT_MAX or size_bytes > PENDING_SIZE_BYTES_MAX
        ):
            raise OverloadedError(
                f"the write queue is full: {len(self._pending)} commands "
                f"({self._pending_size_bytes} bytes) are waiting to be written to the log"
            )
        self._pending.append(payload)
        self._pending_size_bytes = size_bytes
        self._wake()

    def _wake(self) -> None:
        wakeup, self._wakeup = self._wakeup, None
        if wakeup is not None:
            wakeup.set_result(None)

    @override
    async def run(self, apply: ApplyEntries, refuse: RefusePayloads) -> None:
        self._frame_ends.clear()
        has_timer = self._strategy.mode in {SyncMode.PERIODIC, SyncMode.THRESHOLD}
        spawn = self._tasks.spawn_essential
        timer = spawn(self._run_sync_timer(), "wal-sync-timer") if has_timer else None
        try:
            while True:
                await self._wait_for_work()
                payloads = self._take_batch()
                try:
                    entries = await self._append(payloads)
                except StorageFullError as error:
                    refuse(payloads, error)
                except DeviceError as error:
                    raise _log_failure(error) from error
                else:
                    pause = apply(entries)
                    self._prepare_spare_if_due()
                    if pause is not None:
                        await pause
        finally:
            if timer is not None:
                timer.cancel()

    async def _wait_for_work(self) -> None:
        """Waits until there are commands to write. If a sync is due by then, starts that sync."""
        while True:
            if self._failure is not None:
                raise self._failure
            if not self._pending:
                self._wakeup = self._tasks.promise()
                await self._wakeup
            elif not self._is_sync_due():
                return
            elif self._executor.is_busy:
                await self._executor.wait_idle()
            else:
                self._begin_sync()

    def _take_batch(self) -> list[bytes]:
        entry_count_max = min(_BATCH_ENTRY_COUNT_MAX, self._schedule.operations_left())
        size_bytes_max = min(_BATCH_SIZE_BYTES_MAX, self._schedule.bytes_left())
        size_bytes = 0
        count = 0
        for count, payload in enumerate(self._pending):
            size_bytes += len(payload)
            if count and (size_bytes > size_bytes_max or count >= entry_count_max):
                size_bytes -= len(payload)
                break
        else:
            count += 1
        batch, self._pending = self._pending[:count], self._pending[count:]
        self._pending_size_bytes -= size_bytes
        return batch

    async def append(self, payloads: Sequence[bytes]) -> list[LogEntry]:
        """Appends a batch of records directly.

        This method is for callers that schedule their own writes instead of calling `run`.

        Calls must not overlap.

        Raises:
            StorageFullError: The disk is full. Nothing was written.
            LogFailedError: A write or a sync failed.
        """
        return await self._write_directly(self._append(payloads))

    async def append_entries(self, entries: list[LogEntry]) -> None:
        """Like `append`, for entries that already have sequence numbers and timestamps."""
        needed_bytes = frame_size_bytes([entry.payload for entry in entries])
        await self._write_directly(
            self._write_frame(partial(self._write_entries, entries, needed_bytes), needed_bytes)
        )

    def append_entries_blocking(self, entries: list[LogEntry]) -> None:
        """A blocking variant of `append_entries` for use during startup."""
        needed_bytes = frame_size_bytes([entry.payload for entry in entries])
        if self._end.offset + needed_bytes > self._segments[-1].size_bytes:
            self._start_segment(needed_bytes)
        self._write_entries(entries, needed_bytes)

    async def _write_directly(self, writing: Awaitable[list[LogEntry]]) -> list[LogEntry]:
        self._frame_ends.clear()
        try:
            entries = await writing
        except DeviceError as error:
            raise _log_failure(error) from error
        if self._failure is not None:
            raise self._failure
        self._prepare_spare_if_due()
        return entries

    async def _append(self, payloads: Sequence[bytes]) -> list[LogEntry]:
        """Writes a frame, and syncs it if the strategy requires that.

        Raises:
            StorageFullError: There is no space for a new segment. Nothing was written.
            DeviceError: A write or a sync failed.
        """
        needed_bytes = frame_size_bytes(payloads)
        return await self._write_frame(partial(self._write, payloads, needed_bytes), needed_bytes)

    async def _write_frame(
        self, write: Callable[[], list[LogEntry]], needed_bytes: int
    ) -> list[LogEntry]:
        if self._needs_segment(needed_bytes):
            await self._executor.wait_idle()
            work = partial(self._start_segment, needed_bytes)
            failure = await self._executor.submit(work, self._on_segment_started)
            if failure is not None:
                raise failure
        is_quick = self._last_sync_s <= _QUICK_SYNC_S_MAX
        run = self._tasks.run_briefly if is_quick else self._tasks.run_blocking
        entries = await run(write)
        if not self._strategy.is_always:
            self._schedule.record_write(len(entries), needed_bytes, self._clock.monotonic_s())
            self._report_unsynced()
            if self._timer_wakeup is not None:
                self._timer_wakeup.set_result(None)
            if self._is_sync_due() and not self._executor.is_busy:
                self._begin_sync()
        if self._observer is not None:
            self._observer.batch_written(len(entries), needed_bytes, len(self._pending))
        return entries

    def _needs_segment(self, needed_bytes: int) -> bool:
        if self._end.offset + needed_bytes > self._segments[-1].size_bytes:
            return True
        has_frames = self._end.unsynced_offset is not None
        is_old = self._clock.monotonic_s() - self._segment_started_s >= self._segment_age_s
        return has_frames and is_old and self._spare is not None

    def _on_segment_started(self, failure: OperatingError | None) -> None:
        if failure is None:
            self._mark_all_synced()
            self._report_segments()
        elif not isinstance(failure, StorageFullError):
            self._failure = _log_failure(failure)

    def _write(self, payloads: Sequence[bytes], needed_bytes: int) -> list[LogEntry]:
        first = self._end.last_sequence_number + 1
        entries = [
            LogEntry(first + position, self._hlc.now().value, payload)
            for position, payload in enumerate(payloads)
        ]
        return self._write_entries(entries, needed_bytes)

    def _write_entries(self, entries: list[LogEntry], needed_bytes: int) -> list[LogEntry]:
        frame, crc = encode_frame(
            entries, self._end.chain, self.synced_sequence_number, self._segments[-1].header.salt
        )
        assert self._file is not None
        assert len(frame) == needed_bytes
        if self._end.unsynced_offset is None:
            self._segment_started_s = self._clock.monotonic_s()
        try:
            self._file.write_at(self._end.offset, [frame])
        except StorageFullError as error:
            # The space was already allocated and written, so this is a file system fault.
            raise DeviceError(str(error)) from error
        if self._strategy.is_always:
            self._sync_newest()
            self.synced_sequence_number = entries[-1].sequence_number
        self._end = SegmentEnd(
            self._end.offset + len(frame), crc, entries[-1].sequence_number, self._end.offset
        )
        return entries

    def _sync_newest(self) -> None:
        """Syncs the newest segment.

        Raises:
            DeviceError: The sync failed, and the state of the device is unknown.
        """
        if self._file is None:
            return
        started_s = self._clock.monotonic_s()
        try:
            self._file.sync_data()
        except StorageFullError as error:
            raise DeviceError(str(error)) from error
        self._last_sync_s = self._clock.monotonic_s() - started_s
        if self._observer is not None:
            self._observer.synced(self._last_sync_s)

    @override
    async def sync(self) -> None:
        target = self._end.last_sequence_number
        while self.synced_sequence_number < target:
            if self._failure is not None:
                raise self._failure
            if self._executor.is_busy:
                await self._executor.wait_idle()
            else:
                await self._begin_sync()

    def _begin_sync(self) -> Promise[OperatingError | None]:
        """Starts a background sync of all writes so far."""
        self._schedule.record_sync_start()
        last = self._end.last_sequence_number

        def on_done(failure: OperatingError | None) -> None:
            if failure is None:
                self.synced_sequence_number = max(self.synced_sequence_number, last)
                self._schedule.record_sync_end()
                self._report_unsynced()
            else:
                self._failure = _log_failure(failure)
                self._wake()

        return self._executor.submit(self._sync_newest, on_done)

    def _is_sync_due(self) -> bool:
        return self._schedule.due_in_s(self._clock.monotonic_s()) <= 0

    async def _run_sync_timer(self) -> None:
        """Starts each sync when it is due, even if no new writes arrive."""
        while self._failure is None:
            delay_s = self._schedule.due_in_s(self._clock.monotonic_s())
            if delay_s == math.inf:
                self._timer_wakeup = self._tasks.promise()
                await self._timer_wakeup
            elif delay_s > 0:
                await self._tasks.sleep(delay_s)
            elif self._executor.is_busy:
                await self._executor.wait_idle()
            else:
                self._begin_sync()

    def _mark_all_synced(self) -> None:
        self.synced_sequence_number = self._end.last_sequence_number
        self._schedule.record_sync_start()
        self._schedule.record_sync_end()
        self._report_unsynced()

    def _report_unsynced(self) -> None:
        if self._observer is not None:
            schedule = self._schedule
            self._observer.unsynced(schedule.unsynced_operation_count, schedule.unsynced_size_bytes)

    def _report_segments(self) -> None:
        if self._observer is not None:
            self._observer.segments(len(self._segments), self.size_bytes())

    @override
    async def read_barrier(self) -> None:
        """Returns immediately, because the index already contains every acknowledged write.

        A single node always applies entries before acknowledging them.
        """

    @override
    def replay(self, after: int) -> Iterator[Sequence[LogEntry]]:
        """Yields the entries after sequence number `after`. Must be called before `run`."""
        if after >= self._end.last_sequence_number:
            return
        segment_starts = [segment.header.first_sequence_number for segment in self._segments]
        if segment_starts[0] > after + 1:
            raise CorruptionError(
                self._directory,
                f"the log starts at record {segment_starts[0]}, but the index needs the records "
                f"from {after + 1} onward. Restore the data directory from a backup",
            )
        for position in range(bisect_right(segment_starts, after + 1) - 1, len(segment_starts)):
            header, _ = self._segments[position]
            successor = resume_at = None
            if position + 1 < len(segment_starts):
                successor = self._segments[position + 1].header
            # Skip the frames before `after` that `open` has already verified.
            ends = self._frame_ends.get(header.segment_number, [])
            if known := bisect_right(ends, after, key=attrgetter("last_sequence_number")):
                resume_at = ends[known - 1]
            name = segment_name(header.segment_number)
            path, data = self._files.path(name), self._files.read(name)
            for frame, _ in read_frames(path, data, successor, resume_at):
                entries = frame.entries if frame is not None else ()
                if entries and entries[0].sequence_number <= after:
                    entries = tuple(entry for entry in entries if entry.sequence_number > after)
                if entries:
                    yield entries

    @override
    def first_sequence_number(self) -> int:
        return self._segments[0].header.first_sequence_number

    @override
    def last_sequence_number(self) -> int:
        return self._end.last_sequence_number

    @override
    def observe(self, hlc: int) -> None:
        self._hlc.observe(HlcTimestamp(hlc))

    def discardable(self, sequence_number: int) -> range:
        """Returns the sequence numbers of the records that `discard_before` would remove."""
        starts = [segment.header.first_sequence_number for segment in self._segments]
        return range(starts[0], max((it for it in starts if it <= sequence_number), default=0))

    def size_bytes(self) -> int:
        """Returns the disk space that the segments occupy."""
        return sum(segment.size_bytes for segment in self._segments)

    def oldest_record_within(self, size_bytes: int) -> int:
        """Returns the oldest record that would remain if the WAL were trimmed to the given size.

        Only whole segments are counted. The newest segment is always included.
        """
        segments = reversed(self._segments)
        header, needed_bytes = next(segments)
        for earlier in segments:
            needed_bytes += earlier.size_bytes
            if needed_bytes > size_bytes:
                break
            header = earlier.header
        return header.first_sequence_number

    @override
    def discard_before(self, sequence_number: int) -> None:
        """Removes the segments before `sequence_number`, but never the newest segment.

        This call blocks.
        """
        while len(self._segments) > 1 and (
            self._segments[1].header.first_sequence_number <= sequence_number
        ):
            self._files.remove(self._segments[0].header)
            del self._segments[0]
            self._report_segments()

    def close(self) -> None:
        """Closes the current segment file."""
        if self._file is not None:
            self._file.close()


def _log_failure(error: OperatingError) -> LogFailedError:
    failure = LogFailedError(
        f"cannot write the log ({error}). The node will recover from the data on disk"
    )
    failure.__cause__ = error
    return failure
