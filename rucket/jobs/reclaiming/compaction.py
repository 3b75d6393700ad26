"""The rate-limited background job that compacts packed blobs.

Each step performs a bounded amount of work in a worker thread and reports the bytes read and
written. The pause after the step enforces the rate limit. After a complete pass, the job pauses
before it starts the next pass.
"""

from __future__ import annotations

from contextlib import contextmanager, suppress
from typing import TYPE_CHECKING, Final, NoReturn, Protocol, runtime_checkable

from rucket.jobs.pacing.throttle import Pacer
from rucket.jobs.runner import Job, StepResult, no_work
from rucket.model.errors import DeviceHungError, DeviceUnavailableError, OverloadedError
from rucket.ports.index import Table
from rucket.ports.tasks import next_poll
from rucket.state.rows import prefix_end

if TYPE_CHECKING:
    from collections.abc import Iterator, Sequence

    from rucket.jobs.pacing.governor import Governor
    from rucket.jobs.pacing.throttle import Throttle
    from rucket.model.jobs.holds import Hold
    from rucket.ports.clock import Clock
    from rucket.ports.index import IndexReader
    from rucket.ports.jobs import JobName
    from rucket.ports.tasks import Tasks

IDLE_INTERVAL_S: Final = 10.0
RETRY_S: Final = 60.0
CLOSE_REMOVED_INTERVAL_S: Final = 10.0
_ROWS_PER_SCAN: Final = 1000


def referenced_blobs(index: IndexReader, prefix: bytes) -> Iterator[bytes]:
    """Yields the referenced blob IDs that start with `prefix`, in order. This call blocks.

    Raises:
        CorruptionError: Index rows cannot be read.
    """
    position, stop = prefix, prefix_end(prefix)
    while position:
        with index.snapshot() as snapshot:
            rows = snapshot.scan(Table.BLOB_REFERENCES, position, stop, _ROWS_PER_SCAN)
        yield from (key for key, _ in rows)
        position = rows[-1][0] + b"\0" if len(rows) == _ROWS_PER_SCAN else b""


class OpenSegments(Protocol):
    """The segment files that are open for reading."""

    def close_removed(self) -> None:
        """Closes removed segments, which occupy disk space while they are open.

        This call blocks.
        """
        ...


async def close_removed_segments(tasks: Tasks, device: int, segments: OpenSegments) -> NoReturn:
    """Runs forever, periodically closing a device's deleted segment files."""
    while True:
        await next_poll(tasks, CLOSE_REMOVED_INTERVAL_S)
        with suppress(DeviceHungError, OverloadedError):
            await tasks.run_cacheable_on_device(device, segments.close_removed)


@contextmanager
def reporting_vanished_devices() -> Iterator[None]:
    """Converts the error of a missing directory into an error after which the job is retried."""
    try:
        yield
    except FileNotFoundError as error:
        raise DeviceUnavailableError(
            f"a storage device disappeared while the job was running: {error}"
        ) from error


class Compaction(Protocol):
    """Compacts the segments of a device."""

    def step(self) -> int:
        """Performs a bounded amount of work. This call blocks.

        Returns:
            The number of bytes read and written, or 0 when a pass over all segments is complete.

        Raises:
            CorruptionError, DeviceError, StorageFullError: The current pass cannot continue.
            FileNotFoundError: The device has disappeared.
        """
        ...


@runtime_checkable
class ReportsHolds(Protocol):
    """A `Compaction` that may leave work undone on purpose."""

    def holds(self) -> Sequence[Hold]:
        """Returns the reasons. Thread-safe and non-blocking."""
        ...


class PacedCompaction:
    """Compacts all devices in turn, at a limited rate.

    Args:
        tasks: Runs the blocking steps.
        compactions: One `Compaction` per device. Must not be empty.
        bytes_per_s_max: Limit on the combined read and write rate.
        idle_s: The pause after a pass.
        throttle: The I/O budget shared with other jobs.
        clock, governor: See `Pacer`.
        is_routine_scan: Whether a pass usually only reads, and so need not wake an idle server.
    """

    def __init__(
        self,
        tasks: Tasks,
        compactions: Sequence[Compaction],
        bytes_per_s_max: int,
        idle_s: float = IDLE_INTERVAL_S,
        throttle: Throttle | None = None,
        *,
        clock: Clock | None = None,
        governor: Governor | None = None,
        is_routine_scan: bool = False,
    ) -> None:
        self._is_routine_scan = is_routine_scan
        self._tasks = tasks
        self._compactions = compactions
        self._pacer = Pacer(clock, bytes_per_s_max, throttle, governor)
        self._idle_s = idle_s
        self._current = 0

    def job(self, name: JobName, retry_s: float | None = None, *, yields: bool = False) -> Job:
        """Returns the compaction job. Damage on a device does not block the other devices.

        Args:
            retry_s: the pause after a failed step. The default, `IDLE_INTERVAL_S`, is deliberately
                short. If a pass fails because the disk is full, another pass must run soon to free
                space.
        """
        holding = [each for each in self._compactions if isinstance(each, ReportsHolds)]
        return Job(
            name=name,
            step=self.step,
            retry_s=IDLE_INTERVAL_S if retry_s is None else retry_s,
            corruption_retry_s=RETRY_S if retry_s is None else retry_s,
            yields=yields,
            holds=lambda: [hold for each in holding for hold in each.holds()],
        )

    async def step(self) -> StepResult:
        """Performs a bounded amount of work.

        Raises:
            CorruptionError, DeviceError, StorageFullError: See `Compaction.step`. The next step
                continues with the next device.
        """
        size_bytes = 0
        self._pacer.start()
        try:
            with reporting_vanished_devices():
                size_bytes = await self._tasks.run_blocking(self._compactions[self._current].step)
        finally:
            if not size_bytes:
                self._current = (self._current + 1) % len(self._compactions)
        if size_bytes:
            return StepResult(self._pacer.pause_s(size_bytes), is_working=not self._is_routine_scan)
        return StepResult(0.0) if self._current else no_work(self._idle_s)
