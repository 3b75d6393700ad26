"""Identifies processes by PID and start time.

A PID alone is unreliable for two reasons. PIDs are reused, and a killed process that is never
reaped (as in a container without an init) remains as a zombie that passes `kill -0`. This module
treats zombies as dead.
"""

from __future__ import annotations

from dataclasses import dataclass
from typing import TYPE_CHECKING

import psutil

if TYPE_CHECKING:
    from collections.abc import Sequence
    from pathlib import Path

# psutil derives start times from clock ticks, so two readings may differ by a tick.
_START_TIME_TOLERANCE_S = 0.05

_CHILD_NAME_PREFIX = "rucket-"


@dataclass(frozen=True, slots=True)
class ProcessIdentity:
    """Identifies a process, even if its PID is reused later."""

    pid: int
    started_at: float


def identify(pid: int) -> ProcessIdentity | None:
    """Return the identity of a process, or None if it does not exist."""
    try:
        return ProcessIdentity(pid, psutil.Process(pid).create_time())
    except psutil.NoSuchProcess:
        return None


def live_process(identity: ProcessIdentity) -> psutil.Process | None:
    """Return the process, or None if it has exited, is a zombie or its PID has been reused."""
    try:
        process = psutil.Process(identity.pid)
        same = abs(process.create_time() - identity.started_at) <= _START_TIME_TOLERANCE_S
        return process if same and process.status() != psutil.STATUS_ZOMBIE else None
    except psutil.NoSuchProcess:
        return None


def find_by_arguments(
    arguments: Sequence[str], directory: Path | None = None
) -> ProcessIdentity | None:
    """Find the oldest process whose command line ends with `arguments`.

    If `directory` is given, it must be the process's working directory.

    This recovers a process whose start was interrupted before it was recorded. Child processes
    share their parent's command line and may briefly outlive it, but they are younger and have
    distinct process names.
    """
    expected = list(arguments)
    found: list[ProcessIdentity] = []
    for process in psutil.process_iter():
        try:
            if (
                process.cmdline()[-len(expected) :] == expected
                and process.status() != psutil.STATUS_ZOMBIE
                and not process.name().startswith(_CHILD_NAME_PREFIX)
                and (directory is None or process.cwd() == str(directory.resolve()))
            ):
                found.append(ProcessIdentity(process.pid, process.create_time()))
        except psutil.NoSuchProcess, psutil.AccessDenied:
            continue
    return min(found, key=lambda identity: (identity.started_at, identity.pid), default=None)
