"""Lets a gateway shut down although one of its reads hangs in the kernel.

A process cannot end while a thread is in uninterruptible I/O, and its descriptors stay open until
then. Gateways read the disks of all nodes on their machine, so one hung disk would keep every data
directory locked. A process that has shut down therefore closes its descriptors itself, and the
supervisor treats that process as exited.

A process with a possible write in progress keeps its locks, because that write could still arrive.
"""

from __future__ import annotations

import fcntl
import os
from contextlib import suppress
from typing import TYPE_CHECKING

from rucket.daemon.handshake import DETACHED
from rucket.runtime.worker_threads import are_only_readers_busy

if TYPE_CHECKING:
    from collections.abc import Collection

_unreaped: set[int] = set()


def detach_if_reading(supervisor_pipe: int, held_descriptors: Collection[int]) -> None:
    """Releases this process's locks and sockets if a read may be stuck. The caller must then exit.

    Files that are open only for reading stay open, because closing them may wait for their disk.
    """
    if not are_only_readers_busy():
        return
    descriptors = set(map(int, os.listdir("/proc/self/fd")))  # noqa: PTH208 -- not files
    for descriptor in descriptors - {supervisor_pipe, *held_descriptors}:
        with suppress(OSError):  # The descriptor of the listing is already closed.
            if fcntl.fcntl(descriptor, fcntl.F_GETFL) & os.O_ACCMODE != os.O_RDONLY:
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
