"""Kills or signals a server's processes, either all together or by role.

Rucket's processes all have the same command line, so their roles are read from the process names.
For servers other than Rucket, the only available role is "group".
"""

from __future__ import annotations

import random
import signal
from enum import StrEnum

import psutil

from rucket_platform.errors import FaultError
from rucket_platform.wait import poll

_EXIT_TIMEOUT_S = 10.0
_NAME_LENGTH_MAX = 15  # The kernel truncates longer process names.


class Role(StrEnum):
    """Selects a server's processes by role. `GROUP` selects all processes."""

    GROUP = "group"
    NODE = "node"
    GATEWAY = "gateway"
    MAINTENANCE = "maintenance"


def kill_group(pid: int) -> None:
    """Kill a process and all its descendants with SIGKILL, and wait until they have exited.

    Waiting prevents a restart from mistaking a dying process for a running server.

    Raises:
        FaultError: The process does not exist or did not exit in time.
    """
    tree = _process_tree(pid)
    for process in tree:
        _send(process, signal.SIGKILL)
    if not poll(lambda: not any(map(_is_alive, tree)), timeout_s=_EXIT_TIMEOUT_S):
        raise FaultError(
            f"process {pid} or one of its children did not exit within {_EXIT_TIMEOUT_S:g} s of "
            "being killed"
        )


def processes_with_role(pid: int, role: Role) -> list[psutil.Process]:
    """Return the processes with the given role under the supervisor `pid`, oldest first.

    Raises:
        FaultError: The supervisor does not exist.
    """
    tree = _process_tree(pid)
    if role is Role.GROUP:
        return tree
    name = f"rucket-{role}"[:_NAME_LENGTH_MAX]
    return [process for process in tree if _name(process).startswith(name)]


def signal_random_process(pid: int, role: Role, signal_number: signal.Signals) -> int:
    """Send a signal to a random process of the given role, and return its PID.

    Raises:
        FaultError: No process has that role.
    """
    found = processes_with_role(pid, role)
    if not found:
        raise FaultError(f"the server with pid {pid} has no {role} process")
    chosen = random.choice(found)
    _send(chosen, signal_number)
    return chosen.pid


def _process_tree(pid: int) -> list[psutil.Process]:
    try:
        supervisor = psutil.Process(pid)
        return [supervisor, *supervisor.children(recursive=True)]
    except psutil.NoSuchProcess as error:
        raise FaultError(
            f"the server exited unexpectedly: process {pid} no longer exists"
        ) from error


def _is_alive(process: psutil.Process) -> bool:
    try:
        return bool(process.is_running() and process.status() != psutil.STATUS_ZOMBIE)
    except psutil.NoSuchProcess:
        return False


def _name(process: psutil.Process) -> str:
    try:
        return str(process.name())
    except psutil.NoSuchProcess:
        return ""


def _send(process: psutil.Process, signal_number: signal.Signals) -> None:
    try:
        process.send_signal(signal_number)
    except psutil.NoSuchProcess:
        return
