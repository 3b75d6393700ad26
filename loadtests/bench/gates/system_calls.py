"""Parses the output of `strace -f -ttt -yy`.

Example input::

    17 1766581365.123456 write(45<TCP:[127.0.0.1:9000->127.0.0.1:51234]>, ""..., 97) = 97
    18 1766581365.123461 read(25<UNIX-STREAM:[123->124]>,  <unfinished ...>
    18 1766581365.123502 <... read resumed>""..., 256000) = 13

Source: strace(1).
"""

import re
from collections.abc import Iterable, Iterator
from dataclasses import dataclass
from enum import StrEnum

SENDING = frozenset({"write", "writev", "send", "sendto", "sendmsg", "sendfile"})
SYNCING = frozenset({"fsync", "fdatasync", "sync_file_range", "syncfs"})
WAITING = (
    *("futex", "poll", "epoll_pwait", "epoll_wait", "sched_yield", "getpid", "getrusage"),
    *("nanosleep", "tgkill", "rt_sigreturn"),
)
"""System calls that are not counted, because their number depends on the machine's load.

These are blocking waits and the housekeeping calls of Python 3.11, the event loop and Go's
scheduler.
"""

_LINE = re.compile(r"(\d+) +(\d+\.\d+) (?:<\.\.\. (\w+) resumed>|(\w+)\()(.*)")
_TARGET = re.compile(r"\d+<(.*?)>[,)]")
_RESULT = re.compile(r"\) += (\d+)")


class Destination(StrEnum):
    """The receiver of a message."""

    PROCESS = "to a process of the node"
    NODE = "to another node"
    CLIENT = "to the client"


@dataclass(slots=True)
class SystemCall:
    """A traced system call.

    Attributes:
        thread: The thread ID.
        at_s: The start time as a Unix timestamp.
        target: The file or connection in the first argument. Empty if there is none.
        result: The return value, or 0 if the call failed or the value is unknown.
    """

    thread: int
    at_s: float
    name: str
    target: str
    result: int = 0

    def destination(self, client_port: int) -> Destination | None:
        """Return the receiver if this call sends a message. Clients connect to `client_port`."""
        if self.name not in SENDING:
            return None
        if self.target.startswith("UNIX"):
            return Destination.PROCESS
        if not self.target.startswith("TCP"):
            return None
        return Destination.CLIENT if f":{client_port}->" in self.target else Destination.NODE


def read_calls(lines: Iterable[str]) -> Iterator[SystemCall]:
    """Yield the calls in the order in which they returned. Unfinished calls are omitted."""
    unfinished: dict[int, SystemCall] = {}
    for line in lines:
        found = _LINE.match(line)
        if found is None:
            continue  # The line reports a signal or a thread exit.
        thread, at_s, resumed, name, rest = found.groups()
        if resumed is None:
            target = _TARGET.match(rest)
            call = SystemCall(int(thread), float(at_s), name, target[1] if target else "")
            if "<unfinished ...>" in rest:
                unfinished[call.thread] = call
                continue
        elif int(thread) in unfinished:
            call = unfinished.pop(int(thread))
        else:
            continue  # The call started before tracing did.
        result = _RESULT.search(rest)
        call.result = int(result[1]) if result else 0
        yield call
