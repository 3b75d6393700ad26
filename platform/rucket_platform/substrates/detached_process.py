"""Starts processes that outlive their parent, and finds them again later.

Each process runs in a separate session and inherits no streams. This matters because the Pulumi
engine waits for a provider's streams to close.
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
    live_process,
)
from rucket_platform.wait import poll

if TYPE_CHECKING:
    from collections.abc import Callable, Mapping, Sequence

_KILL_TIMEOUT_S = 10.0
_READY_POLL_S = 0.03
_LOG_TAIL_LINES = 20


@dataclass(frozen=True, slots=True)
class DetachedProcess:
    """A handle for a detached process, which may or may not be running.

    Attributes:
        title: The name of the process in error messages.
        files: The location of the log and the process record.
        arguments: The end of the command line, by which an unrecorded process is found.
    """

    title: str
    files: NodeFiles
    arguments: tuple[str, ...]

    def running(self) -> psutil.Process | None:
        """Find the running process, even if an interrupted start did not record it."""
        record = self.files.read_record()
        process = None if record is None else live_process(record.process)
        if process is not None:
            return process
        # Another stack's process can have the same arguments, unless they contain the directory.
        directory = self.files.directory
        is_unique = any(str(directory) in argument for argument in self.arguments)
        unrecorded = find_by_arguments(self.arguments, None if is_unique else directory)
        return None if unrecorded is None else live_process(unrecorded)

    def start(
        self,
        command: Sequence[str],
        config_digest: str,
        *,
        is_ready: Callable[[], bool],
        timeout_s: float,
        stop_timeout_s: float,
        release: str | None = None,
        variables: Mapping[str, str] | None = None,
    ) -> None:
        """Start the process and wait until it is ready. If the wait times out, stop the process.

        Args:
            command: The executable and leading arguments. `self.arguments` is appended to them.
            config_digest: The digest of the process's configuration, which is recorded.
            is_ready: The readiness check to poll.
            timeout_s: The maximum time to wait for readiness.
            stop_timeout_s: The timeout for `stop`.
            release: The fingerprint of the process's code, which is recorded.
            variables: Additional environment variables.

        Raises:
            SubstrateError: The command could not be run.
            NodeStartFailed: The process exited or was not ready in time.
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
                    env={**process_environment(), **(variables or {})},
                    start_new_session=True,
                )
            except OSError as error:
                raise SubstrateError(f"{self.title}: can't run {command[0]}: {error}") from error
            self.files.log.chmod(0o600)
            # Reap the child if it exits while this process is running. Afterwards, init reaps it.
            threading.Thread(target=process.wait, name=f"reap-{process.pid}", daemon=True).start()
            identity = identify(process.pid)
            if identity is not None:
                self.files.write_record(
                    NodeRecord(identity, tuple(command), config_digest, release)
                )
        reason, exit_code = f"not ready within {timeout_s:g} s", None
        if not poll(
            lambda: process.poll() is not None or is_ready(),
            timeout_s=timeout_s,
            pause_s_max=_READY_POLL_S,
        ):
            self.stop(timeout_s=stop_timeout_s)
        else:
            if process.poll() is None:
                return
            reason, exit_code = (
                f"the process exited with code {process.returncode}",
                process.returncode,
            )
        raise NodeStartFailed(
            self.title,
            f"{reason} (full log: {self.files.log})",
            exit_code=exit_code,
            log_tail=self.files.log_tail(since_bytes=log_start, lines=_LOG_TAIL_LINES),
        )

    def stop(self, *, timeout_s: float) -> None:
        """Send SIGTERM, and kill the process and its children if they outlast `timeout_s`."""
        process = self.running()
        if process is None:
            return
        tree = [process, *_descendants(process)]
        _send(process, signal.SIGTERM)
        try:
            _wait_for_exit(tree, timeout_s=timeout_s)
        except WaitTimeout:
            _kill_session(process.pid)
            for member in tree:
                _send(member, signal.SIGKILL)
            _wait_for_exit(tree, timeout_s=_KILL_TIMEOUT_S)


def process_environment() -> dict[str, str]:
    """Return the environment without setting overrides and without Pulumi and AWS secrets."""
    return {
        key: value
        for key, value in os.environ.items()
        if not key.upper().startswith(("RUCKET__", "PULUMI_", "AWS_"))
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


def _wait_for_exit(tree: list[psutil.Process], *, timeout_s: float) -> None:
    if not poll(lambda: all(map(_has_exited, tree)), timeout_s=timeout_s):
        pids = ", ".join(str(process.pid) for process in tree)
        raise WaitTimeout(f"some of these processes did not exit within {timeout_s:g} s: {pids}")


def _has_exited(process: psutil.Process) -> bool:
    try:
        return not process.is_running() or process.status() == psutil.STATUS_ZOMBIE
    except psutil.NoSuchProcess:
        return True
