"""Starts a child process and ensures that it is stopped, even after Ctrl-C."""

from __future__ import annotations

import subprocess
from contextlib import contextmanager
from typing import TYPE_CHECKING, Any

from rucket_platform.command_line import interrupts_deferred

if TYPE_CHECKING:
    from collections.abc import Callable, Iterator, Sequence


@contextmanager
def child_process(
    command: Sequence[str],
    stop: Callable[[subprocess.Popen[bytes]], None] = lambda process: process.kill(),
    **options: Any,
) -> Iterator[subprocess.Popen[bytes]]:
    """Runs a command in its own session until the context ends.

    Ctrl-C does not reach processes in another session, so this function must stop the child itself.
    An interrupt inside `Popen` would leave the child running, so interrupts are deferred until
    `Popen` has returned.

    Args:
        stop: makes the process exit. The context then waits for the exit.
        options: arguments of `subprocess.Popen`.
    """
    process = None
    try:
        with interrupts_deferred():
            process = subprocess.Popen(command, start_new_session=True, **options)
        yield process
    finally:
        if process is not None:
            stop(process)
            process.wait()
