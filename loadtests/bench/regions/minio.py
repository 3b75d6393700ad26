"""Runs MinIO for comparison, either as a multi-drive server or as two replicating sites."""

import os
import secrets
import signal
import subprocess
import time
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

import httpx

from loadtests.bench.endpoints import Endpoint, EndpointError
from loadtests.bench.regions.pair import HOST, Backlog, RegionPair, share_bucket
from rucket_platform.command_line import interrupts_deferred
from rucket_platform.errors import WaitTimeout
from rucket_platform.substrates.ports import find_free
from rucket_platform.wait import poll

SITES = ("one", "two")
READY_TIMEOUT_S = 60.0
STOP_TIMEOUT_S = 30.0
PROBE_TIMEOUT_S = 2.0
JOIN_TRIES = 5
ACCESS_KEY = "bench"
# Without this header, a site proxies reads of unreplicated objects to the other site.
READ_HEADERS = {"x-minio-source-proxy-request": "false"}


class MinioServer:
    """A MinIO server with default settings, except that it may use the system drive.

    Args:
        program: The path of the `minio` binary.
        folder: The server's directory.
        secret: The root user's password.
        drive_count: The number of directories to use as drives. With several, objects are
            erasure-coded.
        command_prefix: A wrapper command that must `exec` the server.
    """

    def __init__(
        self,
        program: Path,
        folder: Path,
        secret: str,
        drive_count: int = 1,
        command_prefix: tuple[str, ...] = (),
    ) -> None:
        self._command_prefix = command_prefix
        self._program = program
        self._folder = folder
        self._drives = [folder / f"drive-{number + 1}" for number in range(drive_count)]
        self._process: subprocess.Popen[bytes] | None = None
        (port,) = find_free(HOST, 1)
        self.endpoint = Endpoint(f"MinIO {folder.name}", HOST, port, ACCESS_KEY, secret)

    @property
    def pid(self) -> int:
        """The ID of the server's only process."""
        assert self._process is not None, "the server must be started first"
        return self._process.pid

    def start(self) -> None:
        """Start the server on its existing data and wait until it is ready.

        Raises:
            EndpointError: The server could not be started, or it exited.
            WaitTimeout: The server was not ready in time.
        """
        for drive in self._drives:
            drive.mkdir(parents=True, exist_ok=True)
        address = f"{HOST}:{self.endpoint.port}"
        environment = {
            "PATH": os.defpath,
            "HOME": str(self._folder),
            "MINIO_ROOT_USER": self.endpoint.access_key,
            "MINIO_ROOT_PASSWORD": self.endpoint.secret_key,
            "MINIO_BROWSER": "off",
            "MINIO_UPDATE": "off",  # Disable the online update check.
            # MinIO rejects multiple directories on the root drive, which it identifies by a size
            # below this threshold.
            "MINIO_ROOTDRIVE_THRESHOLD_SIZE": "1",
        }
        command = [str(self._program), "server", *map(str, self._drives), "--address", address]
        log = self._folder / "server.log"
        try:
            with log.open("ab") as output:
                self._process = subprocess.Popen(
                    [*self._command_prefix, *command],
                    stdin=subprocess.DEVNULL,
                    stdout=output,
                    stderr=output,
                    env=environment,
                    start_new_session=True,
                )
        except OSError as error:
            raise EndpointError(f"cannot run --minio {self._program}: {error}") from error
        if not poll(self._is_ready, timeout_s=READY_TIMEOUT_S):
            raise WaitTimeout(
                f"{self.endpoint.name} was not ready within {READY_TIMEOUT_S:g} s. Check its log at"
                f" {log}"
            )

    def _is_ready(self) -> bool:
        assert self._process is not None, "the server must be started first"
        if self._process.poll() is not None:
            text = (self._folder / "server.log").read_text(errors="replace")[-1000:]
            raise EndpointError(
                f"{self.endpoint.name} exited with code {self._process.returncode}\n{text}"
            )
        url = f"{self.endpoint.url}/minio/health/cluster"
        try:
            return httpx.get(url, timeout=PROBE_TIMEOUT_S, trust_env=False).is_success
        except httpx.HTTPError:
            return False

    def backlog(self) -> Backlog | None:
        """Return None, because MinIO does not report the other site's backlog."""
        return None

    def stop(self) -> None:
        """Stop the server and keep its data."""
        if self._process is None or self._process.poll() is not None:
            return
        self._process.send_signal(signal.SIGTERM)
        try:
            self._process.wait(STOP_TIMEOUT_S)
        except subprocess.TimeoutExpired:
            self._process.kill()
            self._process.wait()


@contextmanager
def minio_server(
    folder: Path, program: Path, drive_count: int, command_prefix: tuple[str, ...] = ()
) -> Iterator[MinioServer]:
    """Run a server from an existing MinIO binary until the context exits.

    Raises:
        EndpointError: The binary could not be run.
    """
    server = MinioServer(program, folder, secrets.token_hex(16), drive_count, command_prefix)
    try:
        server.start()
        yield server
    finally:
        with interrupts_deferred():
            server.stop()


@contextmanager
def minio_pair(folder: Path, minio: Path, mc: Path) -> Iterator[RegionPair]:
    """Run two replicating sites from an existing MinIO binary until the context exits.

    Args:
        folder: The directory for the sites' data.
        minio: The server binary.
        mc: The client binary, which is used to configure replication.

    Raises:
        EndpointError: `minio` or `mc` failed to start or reported an error.
    """
    secret = secrets.token_hex(16)
    first, second = (MinioServer(minio, folder / name, secret) for name in SITES)
    try:
        first.start()
        second.start()
        _enable_site_replication(mc, folder, (first, second))
        yield share_bucket("MinIO", (first, second), READ_HEADERS)
    finally:
        with interrupts_deferred():
            first.stop()
            second.stop()


def _enable_site_replication(
    mc: Path, folder: Path, sites: tuple[MinioServer, MinioServer]
) -> None:
    environment = {"PATH": os.defpath, "HOME": str(folder)}
    for name, site in zip(SITES, sites, strict=True):
        endpoint = site.endpoint
        address = f"{endpoint.access_key}:{endpoint.secret_key}@{endpoint.authority}"
        environment[f"MC_HOST_{name}"] = f"http://{address}"
    command = [str(mc), "--config-dir", str(folder / "mc"), "--quiet", "--json"]
    text = ""
    # A new site rejects this command for a moment after it reports ready.
    for _ in range(JOIN_TRIES):
        try:
            result = subprocess.run(
                [*command, "admin", "replicate", "add", *SITES],
                capture_output=True,
                text=True,
                env=environment,
                check=False,
            )
        except OSError as error:
            raise EndpointError(f"cannot run --mc {mc}: {error}") from error
        if result.returncode == 0:
            return
        text = (result.stdout + result.stderr).strip()
        time.sleep(1)
    raise EndpointError(f"cannot set up MinIO's site replication: {text}")
