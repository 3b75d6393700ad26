"""Processes that outlive whoever starts them, and are found again.

Each is started in a session of its own with no stream of its starter's: it outlives the command,
and the engine, which waits for a provider's streams to close, doesn't wait for it.
"""

from __future__ import annotations

import os
import signal
import subprocess
import threading
from dataclasses import dataclass
from typing import TYPE_CHECKING

import psutil

from rucket_platform.command_line import interrupts_deferred
from rucket_platform.errors import NodeStartFailed, SubstrateError, WaitTimeout
from rucket_platform.substrates.node_files import NodeFiles, NodeRecord
from rucket_platform.substrates.process_identity import (
    find_by_arguments,
    identify,
    living_process,
)
from rucket_platform.wait import wait_until

if TYPE_CHECKING:
    from collections.abc import Callable, Sequence

_KILL_TIMEOUT_S = 10.0
_LOG_TAIL_LINES = 20


@dataclass(frozen=True, slots=True)
class DetachedProcess:
    """One process, or the place of one that doesn't run.

    Attributes:
        title: What errors call it.
        files: Where its log and its record lie.
        arguments: What its command line ends in; no other process of this machine has the same.
    """

    title: str
    files: NodeFiles
    arguments: tuple[str, ...]

    def running(self) -> psutil.Process | None:
        """Find the process, also where a start was cut off before it was recorded."""
        record = self.files.read_record()
        process = None if record is None else living_process(record.process)
        if process is not None:
            return process
        unrecorded = find_by_arguments(self.arguments)
        return None if unrecorded is None else living_process(unrecorded)

    def start(
        self,
        command: Sequence[str],
        config_digest: str,
        *,
        is_ready: Callable[[], bool],
        timeout_s: float,
        stop_timeout_s: float,
    ) -> None:
        """Start it and wait until it is ready; one that isn't in time is ended.

        Args:
            command: Executable with leading arguments; `arguments` follow.
            config_digest: Of what it goes by, for the record.
            is_ready: Asked again and again.
            timeout_s: How long it may take.
            stop_timeout_s: As for `stop`.

        Raises:
            SubstrateError: It can't be run.
            NodeStartFailed: It ended, or was not ready in time.
        """
        self.files.rotate_log()
        # Without its record, an interrupted start would leave a process that `stop` cannot find.
        with interrupts_deferred(), self.files.log.open("ab") as log:
            log_start = log.tell()
            try:
                process = subprocess.Popen(
                    [*command, *self.arguments],
                    stdin=subprocess.DEVNULL,
                    stdout=log,
                    stderr=log,
                    cwd=self.files.directory,
                    env=_environment(),
                    start_new_session=True,
                )
            except OSError as error:
                raise SubstrateError(f"{self.title}: can't run {command[0]}: {error}") from error
            self.files.log.chmod(0o600)
            # While we live, whoever we started is reaped when it ends; afterwards init does that.
            threading.Thread(target=process.wait, name=f"reap-{process.pid}", daemon=True).start()
            identity = identify(process.pid)
            if identity is not None:
                self.files.write_record(NodeRecord(identity, tuple(command), config_digest))
        reason, exit_code = f"not ready within {timeout_s:g} s", None
        try:
            wait_until(
                lambda: process.poll() is not None or is_ready(),
                timeout_s=timeout_s,
                what=f"{self.title} to be ready",
            )
        except WaitTimeout:
            self.stop(timeout_s=stop_timeout_s)
        else:
            if process.poll() is None:
                return
            reason, exit_code = f"it ended with exit code {process.returncode}", process.returncode
        raise NodeStartFailed(
            self.title,
            f"{reason} (all of its log: {self.files.log})",
            exit_code=exit_code,
            log_tail=self.files.log_tail(since_bytes=log_start, lines=_LOG_TAIL_LINES),
        )

    def stop(self, *, timeout_s: float) -> None:
        """End it and all that it started; what is left after `timeout_s` is killed."""
        process = self.running()
        if process is None:
            return
        family = [process, *_descendants(process)]
        _send(process, signal.SIGTERM)
        try:
            _wait_gone(family, timeout_s=timeout_s)
        except WaitTimeout:
            _kill_session(process.pid)
            for member in family:
                _send(member, signal.SIGKILL)
            _wait_gone(family, timeout_s=_KILL_TIMEOUT_S)


def _environment() -> dict[str, str]:
    # Its settings alone decide; the engine's passphrase is none of its business.
    return {
        key: value
        for key, value in os.environ.items()
        if not key.startswith(("RUCKET__", "PULUMI_", "AWS_"))
    }


def _descendants(process: psutil.Process) -> list[psutil.Process]:
    try:
        return process.children(recursive=True)
    except psutil.NoSuchProcess:
        return []


def _kill_session(pid: int) -> None:
    try:
        os.killpg(pid, signal.SIGKILL)
    except ProcessLookupError:
        return


def _send(process: psutil.Process, signal_number: signal.Signals) -> None:
    try:
        process.send_signal(signal_number)
    except psutil.NoSuchProcess:
        return


def _wait_gone(family: list[psutil.Process], *, timeout_s: float) -> None:
    wait_until(
        lambda: all(_is_gone(member) for member in family),
        timeout_s=timeout_s,
        what=f"processes {[member.pid for member in family]} to end",
    )


def _is_gone(process: psutil.Process) -> bool:
    try:
        return not process.is_running() or process.status() == psutil.STATUS_ZOMBIE
    except psutil.NoSuchProcess:
        return True
