"""Asks the kernel what a thread is waiting for. Source: proc_pid_stat(5), proc_pid_wchan(5)."""

from __future__ import annotations

from contextlib import suppress
from pathlib import Path
from typing import Final

_FLAGS_FIELD: Final = 6
_PF_EXITING: Final = 0x4


def is_runnable(pid: int) -> bool:
    """Returns whether a thread of the process is running, or would run if it had a core.

    The result is False for a process that has ended, is stopped, or only waits for I/O.
    """
    with suppress(OSError):
        for thread in Path(f"/proc/{pid}/task").iterdir():
            with suppress(OSError):  # The thread has ended.
                if _state_of(thread) == b"R":
                    return True
    return False


def is_exiting(pid: int) -> bool:
    """Returns whether the main thread of a process has begun to exit, or has exited.

    The process cannot be reaped, and keeps its descriptors, while any thread is stuck on a disk.
    """
    with suppress(OSError):
        fields = Path(f"/proc/{pid}/stat").read_bytes().rpartition(b") ")[2].split()
        return bool(int(fields[_FLAGS_FIELD]) & _PF_EXITING)
    return False


def may_wait_for_disk(native_id: int) -> bool:
    """Returns False if a thread of this process is runnable, or waits for a lock or the GIL."""
    thread = Path(f"/proc/self/task/{native_id}")
    with suppress(OSError):
        state = _state_of(thread)
        if state == b"S" and b"futex" in (thread / "wchan").read_bytes():
            return False
        return state != b"R" and _state_of(thread) != b"R"  # It may have woken up meanwhile.
    return True


def _state_of(thread: Path) -> bytes:
    return (thread / "stat").read_bytes().rpartition(b") ")[2][:1]
