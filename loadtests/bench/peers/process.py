"""Runs another object store's server process for the duration of a benchmark."""

import os
import subprocess
from collections.abc import Callable, Iterator, Mapping, Sequence
from contextlib import contextmanager
from dataclasses import dataclass
from pathlib import Path

from loadtests.bench.endpoints import Endpoint, EndpointError
from rucket_platform.command_line import interrupts_deferred
from rucket_platform.wait import poll

READY_TIMEOUT_S = 120.0
LOG_TAIL_CHARACTERS = 1000


@dataclass(frozen=True, slots=True)
class RunningPeer:
    """A store that is ready for requests, and the IDs of its server processes."""

    endpoint: Endpoint
    pids: tuple[int, ...]


@dataclass(frozen=True, slots=True)
class PeerProcess:
    """A server process and the file that receives its output."""

    process: subprocess.Popen[bytes]
    log: Path

    def log_tail(self) -> str:
        """Return the end of the server's output."""
        return self.log.read_text(errors="replace")[-LOG_TAIL_CHARACTERS:]


def require_executable(flag: str, program: Path | None) -> None:
    """Validate the executable passed with a command-line flag, if the flag was given.

    Raises:
        EndpointError: The file is missing or is not executable.
    """
    if program is not None and not (program.is_file() and os.access(program, os.X_OK)):
        raise EndpointError(f"{flag} {program} does not exist or is not executable")


@contextmanager
def peer_process(
    command: Sequence[str], folder: Path, environment: Mapping[str, str]
) -> Iterator[PeerProcess]:
    """Run a server with `folder` as its home, and kill it when the block ends.

    Raises:
        EndpointError: The executable could not be run.
    """
    folder.mkdir(parents=True, exist_ok=True)
    log = folder / "server.log"
    try:
        with log.open("ab") as output:
            process = subprocess.Popen(
                command,
                stdin=subprocess.DEVNULL,
                stdout=output,
                stderr=output,
                env={"PATH": os.defpath, "HOME": str(folder), **environment},
                start_new_session=True,
            )
    except OSError as error:
        raise EndpointError(f"cannot run {command[0]}: {error}") from error
    try:
        yield PeerProcess(process, log)
    finally:
        with interrupts_deferred():
            process.kill()
            process.wait()


def await_peer(name: str, servers: Sequence[PeerProcess], condition: Callable[[], bool]) -> None:
    """Wait until `condition` is true. Fail early if a server exits.

    Raises:
        EndpointError: A server exited, or the wait timed out. The message includes the end of the
            server's log.
    """

    def is_ready() -> bool:
        for server in servers:
            if server.process.poll() is not None:
                raise EndpointError(
                    f"{name} exited with code {server.process.returncode}. Its log ends with:\n"
                    f"{server.log_tail()}"
                )
        return condition()

    if not poll(is_ready, timeout_s=READY_TIMEOUT_S):
        raise EndpointError(
            f"{name} was not ready within {READY_TIMEOUT_S:g} s. Its log ends "
            f"with:\n{servers[0].log_tail()}"
        )
