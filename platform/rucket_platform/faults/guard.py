"""Injects faults into a deployed region from a separate process, which always clears them.

The guard runs in its own session. It restores the region when the harness closes the connection,
which the kernel also does after `kill -9`, or when the harness has been silent for too long.
"""

from __future__ import annotations

import signal
import subprocess
import sys
from contextlib import contextmanager, suppress
from multiprocessing.connection import Connection, Pipe
from typing import TYPE_CHECKING, Literal, Protocol

from rucket_platform.command_line import interrupts_deferred
from rucket_platform.errors import FaultError
from rucket_platform.faults.hosts import FAULT_DURATION_S_MAX

if TYPE_CHECKING:
    from collections.abc import Iterator

Action = Literal["prepare", "prepare_partition", "partition", "heal", "kill", "start", "restore"]

_ACTION_TIMEOUT_S = 1800.0


class BreakableRegion(Protocol):
    """The nodes of a deployed region. The object must be picklable until `prepare` is called."""

    def prepare(self) -> None:
        """Record the state to restore, before anything changes."""

    def prepare_partition(self) -> None:
        """Make `partition` possible. This may restart nodes."""

    def partition(self) -> None:
        """Block the traffic between the region and all other regions."""

    def heal(self) -> None:
        """Undo `partition`."""

    def kill(self, *names: str) -> None:
        """Kill the named nodes with SIGKILL, and keep them down."""

    def start(self) -> None:
        """Start the killed nodes, and wait until they are ready."""

    def restore(self) -> None:
        """Undo all changes, including those of a step that failed. The call is idempotent."""


class Guard:
    """The harness's connection to the guard process."""

    def __init__(self, connection: Connection) -> None:
        self._connection = connection

    def run(self, action: Action, *arguments: str) -> None:
        """Call a method of the region. An interrupt takes effect after the call.

        Raises:
            FaultError: The method failed, or the guard is no longer running.
        """
        try:
            with interrupts_deferred():
                self._connection.send((action, arguments))
                if not self._connection.poll(_ACTION_TIMEOUT_S):
                    self._connection.close()
                problem = self._connection.recv()
        except (EOFError, OSError) as error:
            raise FaultError(
                "the process that injects the faults has stopped responding"
            ) from error
        if problem:
            raise FaultError(problem)


@contextmanager
def guarded(region: BreakableRegion, repair_command: str) -> Iterator[Guard]:
    """Start a guard for a region, and restore the region on exit.

    Raises:
        FaultError: The region could not be restored. The message names `repair_command`.
    """
    ours, theirs = Pipe()
    with theirs:
        process = subprocess.Popen(
            [sys.executable, "-P", "-m", __name__, str(theirs.fileno())],
            pass_fds=[theirs.fileno()],
            stdin=subprocess.DEVNULL,
            stdout=subprocess.DEVNULL,
            stderr=subprocess.DEVNULL,
            start_new_session=True,
        )
    ours.send(region)
    guard = Guard(ours)
    try:
        guard.run("prepare")
        yield guard
    finally:
        problem = ""
        with interrupts_deferred():
            try:
                guard.run("restore")
            except FaultError as error:
                problem = str(error)
            ours.close()
            with suppress(subprocess.TimeoutExpired):
                process.wait(_ACTION_TIMEOUT_S)
            # The guard exits with 0 only after it has restored the region.
            if problem and process.returncode != 0:
                raise FaultError(
                    f"the deployment may not be restored: {problem}. Run `{repair_command}`."
                )


def serve(connection: Connection, silence_s_max: float = FAULT_DURATION_S_MAX) -> None:
    """Run the requested actions, and restore the region when the requests end."""
    region: BreakableRegion = connection.recv()
    try:
        with suppress(EOFError, OSError):
            while connection.poll(silence_s_max):
                action, arguments = connection.recv()
                problem = ""
                try:
                    getattr(region, action)(*arguments)
                except Exception as error:  # noqa: BLE001 -- `Guard.run` raises it in the harness
                    problem = str(error) or repr(error)
                connection.send(problem)
    finally:
        region.restore()


if __name__ == "__main__":
    # A cancelled CI job signals all its processes. Unlike SIG_IGN, a handler is not inherited.
    for number in (signal.SIGINT, signal.SIGTERM, signal.SIGHUP):
        signal.signal(number, lambda *_: None)
    serve(Connection(int(sys.argv[1])))
