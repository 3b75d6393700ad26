"""What the processes of a test server do: as their script says, leaving traces in a journal.

Beside the data directory lie ``scripts/PLACE``, with one of the words below in it (``work`` where
there is none), and ``journal``, where every process writes what becomes of it.
"""

import enum
import os
import signal
import time
from pathlib import Path

from rucket.config.settings import Settings
from rucket.daemon.children.child import NotifyReady, StopSignal
from rucket.model.errors import ConfigurationError, CorruptionError, StorageFullError
from rucket.observe.log import process_name
from rucket.runtime.asyncio_tasks import AsyncioTasks
from rucket.store.index.row_versions import RowVersions

_LONG_S = 3600.0


@enum.unique
class Script(enum.StrEnum):
    """What a process does."""

    WORK = "work"
    HANG = "hang"
    PRINT = "print"
    CRASH = "crash"
    EXIT = "exit"
    REFUSE = "refuse"
    MISCONFIGURED = "misconfigured"
    FULL = "full"
    LOSE_TASK = "lose_task"


def read_script(directory: Path, place: str) -> Script:
    """What the process at `place` shall do."""
    path = directory / "scripts" / place
    return Script(path.read_text()) if path.exists() else Script.WORK


def note(directory: Path, what: str) -> None:
    """Adds a line to the journal; one write, so that processes don't mix theirs."""
    descriptor = os.open(directory / "journal", os.O_WRONLY | os.O_APPEND | os.O_CREAT)
    os.write(descriptor, f"{what} {process_name()} {os.getpid()}\n".encode())
    os.close(descriptor)


async def main(
    settings: Settings, _: RowVersions, stop: StopSignal, notify_ready: NotifyReady
) -> None:
    """The main of every role."""
    directory = settings.storage.data_dir.parent
    note(directory, "started")
    script = read_script(directory, process_name())
    match script:
        case Script.REFUSE:
            raise CorruptionError("wal/0001", "the checksum\ndiffers")
        case Script.MISCONFIGURED:
            raise ConfigurationError("server.tls_cert is of no use")
        case Script.FULL:
            raise StorageFullError("no room left")
        case Script.CRASH:
            raise ZeroDivisionError
        case Script.EXIT:
            raise SystemExit(0)
        case Script.PRINT:
            print("ready", flush=True)
        case _:
            # The supervisor may react to the notification before "ready" is in the journal.
            note(directory, "initialized")
            notify_ready()
            note(directory, "ready")
    if script is Script.LOSE_TASK:
        tasks = AsyncioTasks(1)
        tasks.spawn_essential(_divide_by_zero(), "division")
        tasks.spawn(tasks.run_blocking(time.sleep, _LONG_S), "blocking work")
    await stop.wait()
    note(directory, "stopping")
    while read_script(directory, process_name()) is Script.HANG:
        await _forever()
    note(directory, "ended")


def _terminate_at_once() -> None:
    """As when somebody ends the whole group while a process is being forked."""
    os.kill(os.getpid(), signal.SIGTERM)


os.register_at_fork(after_in_child=_terminate_at_once)


async def _divide_by_zero() -> float:
    return 1 / 0


async def _forever() -> None:
    await StopSignal().wait()
