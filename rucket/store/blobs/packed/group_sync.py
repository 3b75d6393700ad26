"""Group commit for segment files: a single sync covers all writers that are waiting.

The first writer of a group waits for any running sync, closes the group, syncs, and wakes the
writers that joined in the meantime.

A group closes just before its sync begins, so the sync covers all writes of the group. There is no
batching delay, and a lone writer waits only for the sync itself. A failed sync is never retried.
The kernel marks the unwritten pages as clean, so a retry would succeed without writing them.
"""

from __future__ import annotations

from typing import TYPE_CHECKING

from rucket.model.errors import DeviceError, OperatingError

if TYPE_CHECKING:
    from rucket.ports.disk import File
    from rucket.ports.threads import Signal, Threads


class _Group:
    __slots__ = ("done", "error")

    def __init__(self, done: Signal) -> None:
        self.done = done
        self.error: OperatingError | None = DeviceError("the disk sync was interrupted")


class GroupSync:
    """Groups the syncs of a single file. All calls block.

    Attributes:
        has_failed: Whether a sync has failed. All later syncs then fail too.
    """

    def __init__(self, file: File, path: str, threads: Threads) -> None:
        self._file = file
        self._path = path
        self._threads = threads
        self._lock = threads.lock()
        self._sync_lock = threads.lock()
        self._open_group: _Group | None = None
        self.has_failed = False

    def sync(self) -> None:
        """Syncs all writes that completed before this call.

        Raises:
            DeviceError, StorageFullError: The sync failed. Any write since the previous sync may be
                lost.
        """
        with self._lock:
            group = self._open_group
            is_first = group is None
            if group is None:
                group = self._open_group = _Group(self._threads.signal())
        if is_first:
            self._sync_all(group)
        else:
            group.done.wait()
        if group.error is not None:
            # The `Disk` port requires the original OS error as the cause.
            cause = group.error.__cause__ or group.error
            raise DeviceError(f"{self._path}: {group.error}") from cause

    def _sync_all(self, group: _Group) -> None:
        with self._sync_lock:
            with self._lock:
                self._open_group = None
            try:
                if self.has_failed:
                    group.error = DeviceError("an earlier sync of this file failed")
                else:
                    self._file.sync_data()
                    group.error = None
            except OperatingError as error:
                self.has_failed = True
                group.error = error
            finally:
                group.done.set()
