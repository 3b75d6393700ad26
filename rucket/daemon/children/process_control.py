"""Linux and glibc process controls: the parent death signal, the process name, the open file limit,
allocator tuning and scrubbing of environment variables.

Source: prctl(2), setrlimit(2), mallopt(3), malloc_trim(3), proc(5).
"""

from __future__ import annotations

import contextlib
import ctypes
import os
import resource
import signal
from typing import TYPE_CHECKING, Final

if TYPE_CHECKING:
    from collections.abc import Collection

_PR_SET_PDEATHSIG: Final = 1
_PR_SET_NAME: Final = 15
_NAME_LENGTH_MAX: Final = 15

_ALLOCATOR: Final = {
    "MALLOC_ARENA_MAX": (-8, 1),
    "MALLOC_MMAP_THRESHOLD_": (-3, 32 * 1024**2),
    "MALLOC_TRIM_THRESHOLD_": (-1, 256 * 1024**2),
}
"""mallopt(3) parameters and values, keyed by the environment variable that overrides each."""

_LIBC = ctypes.CDLL(None, use_errno=True)
_LIBC.getenv.restype = ctypes.c_void_p


def exit_with_parent(parent_pid: int) -> None:
    """Makes the kernel kill this newly forked process when its parent exits.

    Also resets the inherited signal handling. The process ignores the signals that a terminal or
    shell sends to a whole process group, so that only the parent decides the shutdown order.
    """
    failed = _LIBC.prctl(_PR_SET_PDEATHSIG, signal.SIGKILL, 0, 0, 0) != 0
    if failed or os.getppid() != parent_pid:  # the parent exited before the prctl call
        os._exit(1)
    signal.set_wakeup_fd(-1)
    signal.signal(signal.SIGCHLD, signal.SIG_DFL)
    for number in (signal.SIGINT, signal.SIGTERM, signal.SIGHUP):
        signal.signal(number, signal.SIG_IGN)


def name_process(name: str) -> None:
    """Sets the process name that ps and top show."""
    text = f"rucket-{name}"[:_NAME_LENGTH_MAX]
    _LIBC.prctl(_PR_SET_NAME, text.encode(), 0, 0, 0)


def close_descriptors_except(keep_open: Collection[int]) -> None:
    """Closes all file descriptors except those in `keep_open`.

    Objects that still refer to a closed descriptor must live until the process exits. If they were
    finalized, they could close a descriptor that has since been reused for another file.
    """
    for name in os.listdir("/proc/self/fd"):  # noqa: PTH208 -- descriptors, not files
        if int(name) not in keep_open:
            with contextlib.suppress(OSError):  # the descriptor of the listing is already closed
                os.close(int(name))


def scrub_environment(prefix: str) -> None:
    """Removes variables that may contain secrets from the environment, including the copy in
    ``/proc/PID/environ``. Children do not inherit the variables.
    """
    for name in [name for name in os.environ if name.upper().startswith(prefix)]:
        address = _LIBC.getenv(os.fsencode(name))
        ctypes.memset(address, 0, len(ctypes.string_at(address)))
        del os.environ[name]


def keep_freed_memory() -> None:
    """Makes glibc keep freed body buffers for reuse, in this process and its children.

    By default, glibc returns each buffer to the kernel, which must zero the pages again. That
    accounts for a tenth of the cost of a large GET. Values that the operator sets through glibc's
    own variables take precedence. Other C libraries have no such setting.
    """
    mallopt = getattr(_LIBC, "mallopt", None)
    if mallopt is None or "glibc.malloc." in os.environ.get("GLIBC_TUNABLES", ""):
        return
    for variable, (parameter, value) in _ALLOCATOR.items():
        if variable not in os.environ:
            mallopt(parameter, value)


def use_one_arena() -> None:
    """Makes all threads allocate from the main heap, which is the only heap that glibc trims fully.

    glibc fixes the number of arenas when a second thread first allocates memory. This call has no
    effect after that point.
    """
    mallopt = getattr(_LIBC, "mallopt", None)
    is_tuned = "MALLOC_ARENA_MAX" in os.environ or "arena" in os.environ.get("GLIBC_TUNABLES", "")
    if mallopt is not None and not is_tuned:
        mallopt(_ALLOCATOR["MALLOC_ARENA_MAX"][0], 1)


def release_freed_memory() -> None:
    """Makes glibc return the memory that it has kept. Other C libraries have no such function."""
    if malloc_trim := getattr(_LIBC, "malloc_trim", None):
        malloc_trim(ctypes.c_size_t(0))


def raise_open_files_limit() -> int:
    """Raises the open file limit to the hard limit and returns it. Children inherit the limit."""
    _, hard = resource.getrlimit(resource.RLIMIT_NOFILE)
    resource.setrlimit(resource.RLIMIT_NOFILE, (hard, hard))
    return hard
