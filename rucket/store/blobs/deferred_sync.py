"""Deferred syncing of blobs, which acknowledges writes before they are durable.

The `storage.sync.data` setting enables this mode. A writer hands over its finished blob and returns
immediately. A sync then happens in one of three ways:

- A background thread syncs when the size or count threshold is reached.
- The writer itself waits and syncs if the threshold is reached again during that sync.
- `run_sync_timer` syncs when the time limit expires.

A file stays open until it is synced, because a reopened file might not report writeback errors. A
segment also stays locked, so that it is not compacted in the meantime.

A failed sync is never retried, because the kernel marks the unwritten pages as clean. The device
then accepts no more blobs, and checksums detect any data lost in a power failure. If a process
is killed, the kernel eventually writes back its unsynced files.
"""

from __future__ import annotations

import logging
import math
from dataclasses import dataclass, field
from typing import TYPE_CHECKING, Final, Protocol

from rucket.model.errors import DeviceError, OperatingError
from rucket.store.sync_strategy import SyncMode, SyncSchedule

if TYPE_CHECKING:
    from collections.abc import Callable

    from rucket.observe.metrics.device_metrics import DeviceUnsyncedMetrics
    from rucket.ports.clock import Clock
    from rucket.ports.disk import Disk, File
    from rucket.ports.tasks import Tasks
    from rucket.ports.threads import Threads
    from rucket.store.sync_strategy import SyncStrategy

OPEN_MAX: Final = 256
"""Maximum number of unsynced files and segments that stay open, under any sync strategy."""

_logger = logging.getLogger(__name__)


class UnsyncedReservation(Protocol):
    """A reserved range in a packed segment that has been written but not yet synced."""

    @property
    def segment_id(self) -> bytes:
        """The ID of the segment that contains the reservation."""
        ...

    def sync(self) -> None:
        """Makes all previous writes to the segment durable."""
        ...

    def release(self) -> None:
        """Releases the reservation."""
        ...


@dataclass(slots=True)
class _Batch:
    """The files and segments that the next sync covers.

    Attributes:
        files: Each file, with the directory that it is linked into.
        reservations: A single reservation per modified segment, because a segment is synced as a
            whole.
    """

    files: list[tuple[File, str]] = field(default_factory=list)
    reservations: dict[bytes, UnsyncedReservation] = field(default_factory=dict)

    @property
    def open_count(self) -> int:
        return len(self.files) + len(self.reservations)

    def sync(self, disk: Disk) -> None:
        for file, _ in self.files:
            file.sync_data()
        for directory in dict.fromkeys(directory for _, directory in self.files):
            disk.sync_directory(directory)
        for reservation in self.reservations.values():
            reservation.sync()

    def close(self) -> None:
        for file, _ in self.files:
            file.close()
        for reservation in self.reservations.values():
            reservation.release()


class DeferredSync:
    """Tracks a process's unsynced blobs on a device. Methods are blocking unless noted otherwise.

    Args:
        strategy: Any sync strategy except `always`.
        on_failure: Called when a sync fails. May be called on any thread.
    """

    def __init__(
        self,
        disk: Disk,
        strategy: SyncStrategy,
        clock: Clock,
        threads: Threads,
        on_failure: Callable[[OperatingError], None],
        observer: DeviceUnsyncedMetrics | None = None,
    ) -> None:
        self.strategy = strategy
        self._disk = disk
        self._clock = clock
        self._threads = threads
        self._on_failure = on_failure
        self._observer = observer
        self._lock = threads.lock()
        self._sync_lock = threads.lock()
        self._schedule = SyncSchedule(strategy)
        self._batch = _Batch()
        self._has_sync_thread = False
        self._failure: OperatingError | None = None

    @property
    def unsynced_blob_count(self) -> int:
        """The number of blobs that could be lost if the power failed now. Does not block."""
        return self._schedule.unsynced_operation_count

    def add_file(self, file: File, directory: str, size_bytes: int) -> None:
        """Takes ownership of a file that has been written and linked into `directory`.

        Raises:
            DeviceError: An earlier sync has failed. The caller must still close the file.
        """
        with self._lock:
            self._raise_if_failed()
            self._batch.files.append((file, directory))
            is_due, starts_thread = self._record_write(size_bytes)
        self._sync_if_due(is_due=is_due, starts_thread=starts_thread)

    def add_reservation(
        self, reservation: UnsyncedReservation, size_bytes: int, blob_count: int = 1
    ) -> None:
        """Takes ownership of a reservation whose data has been written, and releases it later.

        Raises:
            DeviceError: An earlier sync has failed. The caller must still release the reservation.
        """
        with self._lock:
            self._raise_if_failed()
            is_first = (
                self._batch.reservations.setdefault(reservation.segment_id, reservation)
                is reservation
            )
            is_due, starts_thread = self._record_write(size_bytes, blob_count)
        if not is_first:
            reservation.release()
        self._sync_if_due(is_due=is_due, starts_thread=starts_thread)

    def _raise_if_failed(self) -> None:
        if self._failure is not None:
            cause = self._failure.__cause__ or self._failure
            raise DeviceError(f"syncing blobs to disk failed: {self._failure}") from cause

    def _record_write(self, size_bytes: int, blob_count: int = 1) -> tuple[bool, bool]:
        """Records a write. Returns whether a sync is due, and whether to start a sync thread."""
        now_s = self._clock.monotonic_s()
        self._schedule.record_write(blob_count, size_bytes, now_s)
        self._update_metrics()
        is_due = self._schedule.due_in_s(now_s) <= 0 or self._batch.open_count >= OPEN_MAX
        starts_thread = is_due and not self._has_sync_thread
        if starts_thread:
            self._has_sync_thread = True
        return is_due, starts_thread

    def _update_metrics(self) -> None:
        if self._observer is not None:
            schedule = self._schedule
            self._observer.unsynced(schedule.unsynced_operation_count, schedule.unsynced_size_bytes)

    def _sync_if_due(self, *, is_due: bool, starts_thread: bool) -> None:
        if starts_thread:
            self._threads.start(self._sync_in_background, "late-sync")
        elif is_due:
            self.sync()

    def _sync_in_background(self) -> None:
        try:
            self.sync()
        except OperatingError as error:
            _logger.debug("%s", error)  # The `on_failure` callback has reported the error.
        finally:
            with self._lock:
                self._has_sync_thread = False

    def sync(self) -> None:
        """Syncs all blobs that were handed over before this call.

        Raises:
            DeviceError: The sync failed, so the blobs may not be durable.
        """
        with self._sync_lock:
            with self._lock:
                batch, self._batch = self._batch, _Batch()
                self._schedule.record_sync_start()
            try:
                self._raise_if_failed()
                batch.sync(self._disk)
            except OperatingError as error:
                if self._failure is None:
                    self._fail(error)
                self._raise_if_failed()
            else:
                with self._lock:
                    self._schedule.record_sync_end()
                    self._update_metrics()
            finally:
                batch.close()

    def reset(self) -> None:
        """Gives up the unsynced blobs of a lost disk, and accepts blobs again after a failure."""
        with self._lock:
            batch, self._batch, self._failure = self._batch, _Batch(), None
        batch.close()

    def _fail(self, error: OperatingError) -> None:
        with self._lock:
            self._failure = error
        _logger.error(
            "a sync failed, so a power loss may damage %d acknowledged blobs: %s",
            self.unsynced_blob_count,
            error,
        )
        self._on_failure(error)

    def due_in_s(self) -> float:
        """Returns the time until the next sync is due. Does not block.

        The result is infinite if no time limit applies or a sync has failed.
        """
        if self._failure is not None:
            return math.inf
        return self._schedule.due_in_s(self._clock.monotonic_s())


async def run_sync_timer(tasks: Tasks, device: int, deferred_sync: DeferredSync) -> None:
    """Runs forever, syncing a device's blobs when they are due even if no more writes arrive.

    When nothing is due, the task sleeps for the permitted sync delay. A blob that is written during
    the sleep cannot become due before the task wakes up.
    """
    match deferred_sync.strategy.mode:
        case SyncMode.PERIODIC:
            pause_s = deferred_sync.strategy.period_s
        case SyncMode.THRESHOLD:
            pause_s = deferred_sync.strategy.idle_s
        case _:
            return
    while True:
        due_in_s = deferred_sync.due_in_s()
        if due_in_s > 0:
            await tasks.sleep(min(due_in_s, pause_s))
            continue
        try:
            await tasks.run_on_device(device, deferred_sync.sync)
        except OperatingError as error:
            _logger.debug("%s", error)  # Already reported to `failed`, or the device hangs.
            await tasks.sleep(pause_s)
