"""Runs Python code without the packages and system calls that macOS lacks."""

import subprocess
import sys

_PRELUDE = """
import ctypes, os, platform, select, socket, sys

for module, names in (
    (os, "O_DIRECT O_TMPFILE O_PATH O_NOATIME RWF_NOWAIT MFD_CLOEXEC fdatasync memfd_create"),
    (os, "posix_fallocate posix_fadvise sched_getaffinity pipe2 eventfd pidfd_open getrandom"),
    (socket, "TCP_CORK TCP_USER_TIMEOUT TCP_KEEPIDLE TCP_QUICKACK SO_PEERCRED MSG_MORE"),
    (select, "epoll"),
):
    for name in names.split():
        vars(module).pop(name, None)

def find_function(library, name, find=ctypes.CDLL.__getitem__):
    if name in ("fallocate", "fallocate64", "prctl", "mallopt", "memfd_create"):
        raise AttributeError(name)
    return find(library, name)

import selectors
selectors.DefaultSelector = selectors.PollSelector
ctypes.CDLL.__getitem__ = find_function
platform.system = lambda: "Darwin"
sys.modules["pyeclib"] = None
"""


def run_python(code, *arguments, **options):
    command = [sys.executable, "-c", _PRELUDE + code, *arguments]
    return subprocess.run(command, capture_output=True, text=True, check=False, **options)


def run_rucket(*arguments, **options):
    return run_python("from rucket.cli.main import main; main()", *arguments, **options)
