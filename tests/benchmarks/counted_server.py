"""Runs `rucket` and counts function calls: `counted_server.py DIRECTORY PROGRAM ARGUMENT...`.

Each process keeps its count in a file in DIRECTORY that is named after its PID. The main thread is
counted from the moment at which the process listens for HTTP, which keeps the start fast.

The number of socket reads and timer callbacks depends on the machine's load. The calls in `ssl` and
inside the callbacks of `UNCOUNTED` are therefore left out.
"""

from __future__ import annotations

import mmap
import os
import sys
import threading
from pathlib import Path
from typing import TYPE_CHECKING, Any

from rucket.cli.main import main
from rucket.net.http.server import HttpServer

if TYPE_CHECKING:
    from types import FrameType

COUNT_BYTES = 8
UNCOUNTED = frozenset(
    {
        "Connection.get_buffer",
        "Connection.buffer_updated",
        "SSLObject.read",
        "SSLObject.pending",
        "HttpServer._poll",
    }
)


class _Counter:
    def __init__(self, directory: Path) -> None:
        self._directory = directory
        self._skipped: dict[int, FrameType] = {}
        self.open()

    def open(self) -> None:
        with (self._directory / str(os.getpid())).open("w+b") as file:
            file.truncate(COUNT_BYTES)
            self._count = memoryview(mmap.mmap(file.fileno(), COUNT_BYTES)).cast("Q")

    def observe(self, frame: FrameType, event: str, _: object) -> None:
        thread = threading.get_ident()
        if (skipped := self._skipped.get(thread)) is not None:
            if event == "return" and frame is skipped:
                del self._skipped[thread]
        elif event == "call" and frame.f_code.co_qualname in UNCOUNTED:
            self._skipped[thread] = frame
        elif event in ("call", "c_call"):
            self._count[0] += 1


def _run() -> int:
    counter, listen_on = _Counter(Path(sys.argv[1])), HttpServer.listen_on

    def listen_and_count(*arguments: Any) -> tuple[str, int]:
        sys.setprofile(counter.observe)
        return listen_on(*arguments)

    os.register_at_fork(after_in_child=counter.open)
    threading.setprofile(counter.observe)
    HttpServer.listen_on = listen_and_count  # type: ignore[method-assign, assignment]
    del sys.argv[:2]
    return main()


if __name__ == "__main__":
    sys.exit(_run())
