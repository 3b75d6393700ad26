"""Injects a fault from inside a pod. Run with `python3 -c` and `ACTION SECONDS [CLAIM_BYTES]`.

An active fault is cleared after SECONDS, or earlier if stdin closes, for example because the caller
has died. The script uses only the standard library.
"""

from __future__ import annotations

import errno
import os
import select
import signal
import socket
import struct
import sys
import tempfile
import time
from contextlib import ExitStack, contextmanager, suppress
from pathlib import Path
from typing import TYPE_CHECKING, Final

if TYPE_CHECKING:
    from collections.abc import Iterator

FAULT_ACTIVE: Final = "broken"
"""The line that the agent prints once the fault is in effect."""
WAIT: Final = "WAIT"
"""A no-op action that keeps the container running."""

_DATA: Final = "/data"
_SMALLEST_CHUNK_BYTES: Final = 4096
# linux/rtnetlink.h, linux/netlink.h and linux/fib_rules.h
_RTM_NEWRULE, _RTM_DELRULE = 32, 33
_NLM_F_REQUEST, _NLM_F_ACK, _NLM_F_CREATE = 0x1, 0x4, 0x400
_FR_ACT_UNREACHABLE, _FRA_PRIORITY = 7, 6
_AFTER_LOCAL_ROUTES: Final = 1


def main(action: str, lasts_s: str, claim_bytes: str = "0") -> None:
    """Inject the fault, print a confirmation and wait until the fault should be cleared."""
    signal.signal(signal.SIGTERM, lambda *_: sys.exit(0))
    if action == WAIT:
        time.sleep(float(lasts_s))
        return
    with ExitStack() as fault:
        if action == "KILL":
            _signal(_server_processes(), signal.SIGKILL)
        elif action == "FREEZE":
            processes = _server_processes()
            fault.callback(_signal, processes, signal.SIGCONT)
            _signal(processes, signal.SIGSTOP)
        elif action == "CUT_OFF":
            fault.enter_context(_without_routes())
        else:
            fault.enter_context(_full_volume(int(claim_bytes)))
        print(FAULT_ACTIVE, flush=True)  # noqa: T201 -- the response to the caller
        select.select([sys.stdin], [], [], float(lasts_s))


def _server_processes() -> list[int]:
    """Return the supervisor's children.

    The supervisor itself is PID 1, which cannot be stopped or killed from inside the container.
    """
    words = Path("/proc/1/cmdline").read_bytes().split(b"\0")
    if not any(b"rucket" in word for word in words):
        sys.exit("no signal was sent, because PID 1 in the container is not Rucket's supervisor")
    children = []
    for status in Path("/proc").glob("[0-9]*/status"):
        with suppress(OSError):  # The process has already exited.
            if "\nPPid:\t1\n" in status.read_text():
                children.append(int(status.parent.name))
    return children


def _signal(processes: list[int], number: signal.Signals) -> None:
    for process in processes:
        with suppress(ProcessLookupError):
            os.kill(process, number)


@contextmanager
def _full_volume(claim_bytes: int) -> Iterator[None]:
    """Fill the volume with an unnamed file, which is freed no matter how this process exits."""
    disk = os.statvfs(_DATA)
    if disk.f_blocks * disk.f_frsize > 2 * claim_bytes:
        sys.exit(
            f"refusing to fill the file system at {_DATA}, because other pods may share it. The "
            "file system is much larger than this pod's PersistentVolumeClaim. Use a storage "
            "class that gives each volume a dedicated disk."
        )
    with tempfile.TemporaryFile(dir=_DATA) as ballast:
        size_bytes, chunk_bytes = 0, 1 << 30
        while chunk_bytes >= _SMALLEST_CHUNK_BYTES:
            try:
                os.posix_fallocate(ballast.fileno(), size_bytes, chunk_bytes)
                size_bytes += chunk_bytes
            except OSError as error:
                if error.errno not in {errno.ENOSPC, errno.EDQUOT}:
                    raise
                chunk_bytes //= 2
        yield


@contextmanager
def _without_routes() -> Iterator[None]:
    """Do the equivalent of `ip rule add priority 1 unreachable`, as the image has no `ip`.

    No packet can leave the pod, including acknowledgements, so connections stall in both
    directions.
    """
    with ExitStack() as rules:
        for family in (socket.AF_INET, socket.AF_INET6):
            try:
                _change_rule(_RTM_NEWRULE, _NLM_F_CREATE, family)
            except OSError as error:
                if family == socket.AF_INET or error.errno != errno.EAFNOSUPPORT:
                    raise
            else:
                rules.callback(_change_rule, _RTM_DELRULE, 0, family)
        yield


def _change_rule(message_type: int, flags: int, family: int) -> None:
    rule = struct.pack("=B6xBI", family, _FR_ACT_UNREACHABLE, 0)
    rule += struct.pack("=HHI", 8, _FRA_PRIORITY, _AFTER_LOCAL_ROUTES)
    flags |= _NLM_F_REQUEST | _NLM_F_ACK
    header = struct.pack("=IHHII", 16 + len(rule), message_type, flags, 1, 0)
    with socket.socket(socket.AF_NETLINK, socket.SOCK_RAW, socket.NETLINK_ROUTE) as kernel:
        kernel.send(header + rule)
        (code,) = struct.unpack_from("=i", kernel.recv(4096), len(header))
    if code:
        raise OSError(-code, os.strerror(-code))


if __name__ == "__main__":
    main(*sys.argv[1:])
