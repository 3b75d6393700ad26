"""Starts worker processes on this machine or over SSH, and connects them to the master."""

from __future__ import annotations

import os
import shlex
import socket
import subprocess
import sys
from contextlib import ExitStack, contextmanager, suppress
from dataclasses import dataclass
from typing import TYPE_CHECKING

import gevent
import msgspec

from loadtests.errors import LoadTestError
from loadtests.plan import TUNNEL_READY
from loadtests.tunnel import LOOPBACK, relay
from rucket_platform.child_process import child_process

if TYPE_CHECKING:
    from collections.abc import Iterator

    from rucket_platform.targets.target import Account

_START_TIMEOUT_S = 60
_STARTING_MAX = 6
"""By default, sshd drops connections while ten others are logging in."""
_SSH_OPTIONS = ("-T", "-oBatchMode=yes", "-oStrictHostKeyChecking=yes", "-oConnectTimeout=10")


@dataclass(frozen=True, slots=True)
class Placement:
    """Where the workers run.

    Attributes:
        per_machine: The number of workers to start on each SSH host, or locally without hosts.
        remote_command: The shell command that runs `rucketctl` on the hosts.
        expected: The number of workers that the user starts.
        listen: The master's address. Port 0 selects a free port.
    """

    per_machine: int = 1
    hosts: tuple[str, ...] = ()
    remote_command: str = "rucketctl"
    expected: int = 0
    listen: tuple[str, int] = (LOOPBACK, 0)

    @property
    def count(self) -> int:
        """The total number of workers."""
        return self.per_machine * max(1, len(self.hosts)) + self.expected


@dataclass(frozen=True, slots=True)
class WorkerProcess:
    """A local worker, or the SSH client of a worker on `host`."""

    host: str
    process: subprocess.Popen[bytes]

    def __str__(self) -> str:
        return f"a worker on {self.host or 'this machine'}"


@contextmanager
def started_workers(
    placement: Placement, account: Account, port: int
) -> Iterator[list[WorkerProcess]]:
    """Run the workers until the context exits. They receive the credentials on stdin.

    Raises:
        LoadTestError: A worker did not start.
    """
    hosts = (placement.hosts or ("",)) * placement.per_machine
    workers: list[WorkerProcess] = []
    with ExitStack() as stack:
        for first in range(0, len(hosts), _STARTING_MAX):
            for host in hosts[first : first + _STARTING_MAX]:
                command = _command(host, placement.remote_command)
                child = child_process(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE)
                workers.append(WorkerProcess(host, stack.enter_context(child)))
            for worker in workers[first:]:
                _handshake(worker, account)
                connection = socket.create_connection((placement.listen[0], port))
                streams = worker.process.stdout, worker.process.stdin
                stack.callback(gevent.spawn(relay, connection, *streams).kill)
        yield workers


def _command(host: str, remote_command: str) -> list[str]:
    if not host:
        return [sys.executable, "-m", "loadtests.worker"]
    ssh = shlex.split(os.environ.get("RUCKET_SSH") or "ssh")
    return [*ssh, *_SSH_OPTIONS, "--", host, f"{remote_command} load worker --stdio"]


def _handshake(worker: WorkerProcess, account: Account) -> None:
    stdin, stdout = worker.process.stdin, worker.process.stdout
    assert stdin is not None
    assert stdout is not None
    with gevent.Timeout(_START_TIMEOUT_S, exception=False), suppress(BrokenPipeError):
        # A login script may print other text first.
        while line := stdout.readline(4096):
            if line.endswith(TUNNEL_READY):
                stdin.write(msgspec.json.encode(account) + b"\n")
                stdin.flush()
                return
    advice = (
        f"Check that `ssh {worker.host}` works without a prompt, and that the host has this "
        "version of rucket[kits]. If rucketctl is not in its PATH, pass --remote-command."
    )
    raise LoadTestError(f"{worker} did not start. {advice if worker.host else 'See above.'}")
