"""The server processes of a store, which a benchmark can start, kill and measure."""

import os
import shutil
import subprocess
import tempfile
from collections.abc import Callable, Mapping, Sequence
from contextlib import suppress
from dataclasses import dataclass, field
from functools import cached_property
from http.client import HTTPConnection, HTTPException, HTTPSConnection
from pathlib import Path
from typing import Self

from loadtests.bench.clients.endpoints import Endpoint, EndpointError
from loadtests.bench.clients.store import Store
from loadtests.bench.hardware.processes import ProcessTree
from rucket_platform.command_line import interrupts_deferred
from rucket_platform.faults.processes import kill_group
from rucket_platform.provider.regions.certificate_authority import create_ca, issue
from rucket_platform.wait import poll

LOOPBACK = "127.0.0.1"
READY_TIMEOUT_S = 180.0  # Allows for a heavily loaded machine.
PROBE_TIMEOUT_S = 5.0
LOG_TAIL_CHARACTERS = 2000
CERTIFICATE, PRIVATE_KEY = "public.crt", "private.key"  # MinIO requires these names.


@dataclass(slots=True)
class Server:
    """A server process. Its working directory `home` holds `server.log` and the folder `data`."""

    command: Sequence[str | Path]
    home: Path
    environment: Mapping[str, str] = field(default_factory=dict, repr=False)
    process: subprocess.Popen[bytes] | None = None

    @property
    def pid(self) -> int:
        """The ID of the server's root process."""
        assert self.process is not None, "the server must be started first"
        return self.process.pid

    def launch(self) -> None:
        """Start the process, without waiting until it is ready."""
        self.home.mkdir(parents=True, exist_ok=True)
        try:
            with (self.home / "server.log").open("ab") as output:
                self.process = subprocess.Popen(
                    self.command,
                    stdin=subprocess.DEVNULL,
                    stdout=output,
                    stderr=output,
                    cwd=self.home,
                    env={"PATH": os.defpath, "HOME": str(self.home), **self.environment},
                    start_new_session=True,
                )
        except OSError as error:
            raise EndpointError(f"cannot run {self.command[0]}: {error}") from error

    def kill(self) -> None:
        """Kill the process and its descendants at once, if it is running."""
        if self.process is not None and self.process.poll() is None:
            kill_group(self.process.pid)
            self.process.wait()
        self.process = None

    def lose_data(self) -> None:
        """Empty the data directory of a stopped server, as if its disk had been replaced."""
        shutil.rmtree(self.home / "data")
        (self.home / "data").mkdir(mode=0o700)

    def log_tail(self) -> str:
        """Return the end of the server's output."""
        return (self.home / "server.log").read_text(errors="replace")[-LOG_TAIL_CHARACTERS:]


@dataclass
class Deployment:
    """A store's servers. Entering the context starts them. Leaving it deletes them and their data.

    Attributes:
        endpoint: Has a port for each server, in the order of `servers`.
        ready_path: A server is ready when a GET of this path returns status 200.
    """

    endpoint: Endpoint
    servers: Sequence[Server]
    ready_path: str = "/"

    def __enter__(self) -> Self:
        try:
            self.start(*range(len(self.servers)))
            self.configure()
        except BaseException:
            self.__exit__()
            raise
        return self

    def __exit__(self, *_: object) -> None:
        with interrupts_deferred():
            for server in self.servers:
                server.kill()
            for server in self.servers:
                shutil.rmtree(server.home, ignore_errors=True)

    @cached_property
    def store(self) -> Store:
        """A bucket for the benchmark, which is created on first use."""
        store = Store(self.endpoint)
        store.open()
        return store

    @property
    def processes(self) -> ProcessTree:
        """The processes of all running servers."""
        return ProcessTree(*(server.pid for server in self.servers if server.process))

    def start(self, *numbers: int) -> None:
        """Start servers on their existing data, and wait until they are ready."""
        for number in numbers:
            self.servers[number].launch()
        self.wait_until(lambda: all(map(self.is_ready, numbers)), "become ready")

    def configure(self) -> None:
        """Finish the setup after the first start. Most stores need no further setup."""

    def is_ready(self, number: int) -> bool:
        """Return whether a server accepts requests."""
        address, context = self.endpoint.address(number), self.endpoint.tls_context()
        connection = (
            HTTPSConnection(*address, timeout=PROBE_TIMEOUT_S, context=context)
            if context
            else HTTPConnection(*address, timeout=PROBE_TIMEOUT_S)
        )
        try:
            with suppress(OSError, HTTPException):
                connection.request("GET", self.ready_path)
                return connection.getresponse().status == 200
            return False
        finally:
            connection.close()

    def wait_until(
        self, condition: Callable[[], bool], goal: str, timeout_s: float = READY_TIMEOUT_S
    ) -> None:
        """Wait until `condition` is true. `goal` completes the message "the store did not …".

        Raises:
            EndpointError: A server exited, or the wait timed out.
        """

        def is_done() -> bool:
            for server in self.servers:
                if server.process is not None and (code := server.process.poll()) is not None:
                    raise EndpointError(
                        f"{self.endpoint.name} exited with code {code}. Its log ends with:\n"
                        f"{server.log_tail()}"
                    )
            return condition()

        if not poll(is_done, timeout_s=timeout_s):
            raise EndpointError(
                f"{self.endpoint.name} did not {goal} within {timeout_s:g} s. The log of its first "
                f"server ends with:\n{self.servers[0].log_tail()}"
            )


def create_homes(folder: Path, count: int) -> list[Path]:
    """Create a private directory in `folder` for each of `count` servers."""
    return [Path(tempfile.mkdtemp(prefix="node-", dir=folder)).resolve() for _ in range(count)]


def create_certificate(folder: Path) -> Path:
    """Write a certificate and key for loopback into `folder`, and return the CA's file."""
    ca = create_ca("benchmark")
    identity = issue(ca, [LOOPBACK])
    ca_file = folder / "CAs" / "ca.crt"
    ca_file.parent.mkdir(parents=True)
    ca_file.write_text(ca.certificate)
    (folder / CERTIFICATE).write_text(identity.certificate)
    (folder / PRIVATE_KEY).write_text(identity.key)
    return ca_file
