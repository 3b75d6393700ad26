"""System calls of processes, as `strace -f -ttt -yy` writes them down. Pure.

::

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
"""Calls that wait, for each other or for something to do: their number depends on the other load of
the machine, as does that of calls by which Python 3.11, the event loop and Go's scheduler
look around.
"""

_LINE = re.compile(r"(\d+) +(\d+\.\d+) (?:<\.\.\. (\w+) resumed>|(\w+)\()(.*)")
_TARGET = re.compile(r"\d+<(.*?)>[,)]")
_RESULT = re.compile(r"\) += (\d+)")


class Way(StrEnum):
    """The receiver of a message."""

    PROCESS = "to a process of the node"
    NODE = "to another node"
    CLIENT = "to the client"


@dataclass(slots=True)
class SystemCall:
    """One call.

    Attributes:
        thread: its number.
        at_s: when it began, since 1970.
        target: the file or connection that is its first argument; empty for others.
        result: what it returned; 0 for an error, and where that isn't known.
    """

    thread: int
    at_s: float
    name: str
    target: str
    result: int = 0

    def way(self, client_port: int) -> Way | None:
        """The receiver of its message, if it sends one; clients come to `client_port`."""
        if self.name not in SENDING:
            return None
        if self.target.startswith("UNIX"):
            return Way.PROCESS
        if not self.target.startswith("TCP"):
            return None
        return Way.CLIENT if f":{client_port}->" in self.target else Way.NODE


def read_calls(lines: Iterable[str]) -> Iterator[SystemCall]:
    """The calls, each when it has returned; one that hasn't by the end is left out."""
    unfinished: dict[int, SystemCall] = {}
    for line in lines:
        found = _LINE.match(line)
        if found is None:
            continue  # a signal, or the end of a thread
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
            continue  # it began before strace did
        result = _RESULT.search(rest)
        call.result = int(result[1]) if result else 0
        yield call
