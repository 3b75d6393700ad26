"""Lets a gateway shut down although one of its reads hangs in the kernel.

A process cannot end while a thread is in uninterruptible I/O, and its descriptors stay open until
then. A process that has shut down therefore closes its descriptors itself, and the supervisor
treats that process as exited.

A killed process cannot do that. The gateways of a machine use the disks of all nodes, so one hung
disk would keep every data directory locked. These gateways therefore do not inherit that lock. They
die with their supervisor, and write neither the log nor the index. Their late writes are as
harmless after a restart as they are after the replacement of a killed gateway.

A process with a possible write in progress keeps its locks, because that write could still arrive.
Direct writes to another node's disks are exempt, because these locks do not protect those disks. At
worst, such a write adds a complete fragment that nothing references.
"""

from __future__ import annotations

import fcntl
import os
from contextlib import suppress
from typing import TYPE_CHECKING

from rucket.daemon.children.handshake import DETACHED
from rucket.runtime.worker_threads import are_only_readers_busy, is_any_pool_busy

if TYPE_CHECKING:
    from collections.abc import Callable, Collection

_unreaped: set[int] = set()
_direct_writers: list[Callable[[], bool]] = []
_foreign_path_parts: set[str] = set()


def watch_direct_writes(is_busy: Callable[[], bool]) -> None:
    """Registers a function that returns whether a thread may be stuck on another node's disk."""
    _direct_writers.append(is_busy)


def leave_files_open(path_part: str) -> None:
    """Marks the files whose paths contain a string as the files of another node."""
    _foreign_path_parts.add(path_part)


def _is_foreign(descriptor: int) -> bool:
    path = os.readlink(f"/proc/self/fd/{descriptor}")  # noqa: PTH115 -- not a file
    return any(part in path for part in tuple(_foreign_path_parts))


def detach_if_reading(supervisor_pipe: int, held_descriptors: Collection[int]) -> None:
    """Releases this process's locks and sockets if a read may be stuck. The caller must then exit.

    Files that are open only for reading and the files of other nodes stay open, because closing
    them may wait for their disk.
    """
    is_writing_directly = any(is_busy() for is_busy in _direct_writers)
    if not (are_only_readers_busy() or (is_writing_directly and not is_any_pool_busy())):
        return
    descriptors = set(map(int, os.listdir("/proc/self/fd")))  # noqa: PTH208 -- not files
    for descriptor in descriptors - {supervisor_pipe, *held_descriptors}:
        with suppress(OSError):  # The descriptor of the listing is already closed.
            is_writable = fcntl.fcntl(descriptor, fcntl.F_GETFL) & os.O_ACCMODE != os.O_RDONLY
            if is_writable and not _is_foreign(descriptor):
                os.close(descriptor)
    for descriptor in held_descriptors:  # These include the lock of the data directory.
        with suppress(OSError):
            os.close(descriptor)
    os.write(supervisor_pipe, DETACHED + b"\n")


def reap_later(pid: int) -> None:
    """Records a child that has detached."""
    _unreaped.add(pid)


def reap_detached() -> None:
    """Reaps the detached children that have ended. Does not block."""
    for pid in list(_unreaped):
        with suppress(ChildProcessError):  # The child may have been reaped as an orphan.
            if not os.waitpid(pid, os.WNOHANG)[0]:
                continue
        _unreaped.remove(pid)
