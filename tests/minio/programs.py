"""Finds or installs MinIO's client and server, and runs them without access to other hosts."""

from __future__ import annotations

import fcntl
import json
import os
import shutil
import subprocess
import tempfile
import time
import urllib.request
from contextlib import contextmanager
from functools import cache
from pathlib import Path
from typing import TYPE_CHECKING, Any, Final, NamedTuple
from urllib.error import HTTPError

import pytest

from rucket_platform.tools.pinned import cache_directory, release_platform
from tests.support.server import free_ports

if TYPE_CHECKING:
    from collections.abc import Iterator

PACKAGES: Final = {
    "garage": "garage=2.2.0",
    "mc": "minio-client=2025.08.13.08.35.41",
    "minio": "minio-server=2025.01.20.14.49.07",
    "rclone": "rclone=1.73.3",
    "tofu": "opentofu=1.11.5",
    "weed": "seaweedfs=4.18",
}
INSTALL_TIMEOUT_S: Final = 300
COMMAND_TIMEOUT_S: Final = 120
_POLLS_PER_S: Final = 10


@cache
def find_program(name: str) -> Path:
    """Returns a program from PATH, or from conda-forge."""
    found = shutil.which(name) if name in {"mc", "minio"} else None
    # Midnight Commander is also called mc. Other programs always have the pinned version.
    if found and b"MinIO" in subprocess.check_output([found, "--version"]):
        return Path(found)
    return conda_program(name, PACKAGES[name])


def conda_program(name: str, *packages: str) -> Path:
    """Returns a program of conda-forge's packages, which are installed into the user's cache once.

    Outside CI, the test is skipped if neither the program nor micromamba is available.
    """
    prefix = cache_directory() / f"{packages[0].replace('=', '-')}-{release_platform()}"
    prefix.parent.mkdir(parents=True, exist_ok=True)
    with Path(f"{prefix}.lock").open("w") as lock:
        fcntl.flock(lock, fcntl.LOCK_EX)
        if not os.access(prefix / "bin" / name, os.X_OK):
            if shutil.which("micromamba") is None and not os.environ.get("CI"):
                pytest.skip(f"micromamba, which installs {packages[0]}, is not on PATH")
            command = ["micromamba", "create", "--yes", "--quiet", "--prefix", str(prefix)]
            command += ["--channel", "conda-forge", *packages]
            subprocess.run(command, check=True, timeout=INSTALL_TIMEOUT_S)
    return prefix / "bin" / name


def _environment() -> dict[str, str]:
    inherited = {
        name: value
        for name, value in os.environ.items()
        if not name.startswith(("MC_", "MINIO_")) and not name.lower().endswith("_proxy")
    }
    return inherited | {"MINIO_UPDATE": "off", "MC_UPDATE": "off"}


class Mc:
    """Runs `mc` in a directory, with a configuration that has none of the default aliases."""

    def __init__(self, directory: Path) -> None:
        self.directory = directory
        self._program = find_program("mc")
        configuration = directory / "mc-configuration"
        configuration.mkdir(parents=True)
        (configuration / "config.json").write_text('{"version": "10", "aliases": {}}')
        self.environment = _environment() | {
            "MC_CONFIG_DIR": str(configuration),
            "PATH": f"{self._program.parent}{os.pathsep}{os.environ['PATH']}",
        }

    def alias(self, name: str, endpoint: str, access_key: str, secret_key: str) -> None:
        """Defines an alias without contacting the server."""
        self.environment[f"MC_HOST_{name}"] = endpoint.replace(
            "://", f"://{access_key}:{secret_key}@"
        )

    def run(self, *arguments: str) -> subprocess.CompletedProcess[str]:
        """Runs a command, whatever its exit code."""
        return subprocess.run(
            [self._program, *arguments],
            env=self.environment,
            cwd=self.directory,
            stdin=subprocess.DEVNULL,
            capture_output=True,
            text=True,
            timeout=COMMAND_TIMEOUT_S,
            check=False,
        )

    @contextmanager
    def background(self, *arguments: str) -> Iterator[Path]:
        """Runs a command until the context exits, and yields the file with its output."""
        with tempfile.NamedTemporaryFile(dir=self.directory) as output:
            process = subprocess.Popen(
                [self._program, *arguments],
                env=self.environment,
                cwd=self.directory,
                stdin=subprocess.DEVNULL,
                stdout=output,
                stderr=output,
            )
            try:
                yield Path(output.name)
            finally:
                process.kill()
                process.wait()

    def __call__(self, *arguments: str) -> str:
        """Runs a command that must succeed, and returns its output."""
        done = self.run(*arguments)
        assert done.returncode == 0, f"mc {' '.join(arguments)}: {done.stdout}{done.stderr}"
        return done.stdout

    def json(self, *arguments: str) -> list[dict[str, Any]]:
        """Runs a command with --json, and returns the objects that it prints."""
        return [json.loads(line) for line in self("--json", *arguments).splitlines() if line]

    def fails(self, *arguments: str) -> str:
        """Runs a command that must fail, and returns its output."""
        done = self.run(*arguments)
        assert done.returncode != 0, f"mc {' '.join(arguments)} succeeded: {done.stdout}"
        return done.stdout + done.stderr


class Minio(NamedTuple):
    """The address and the root credentials of a running MinIO server."""

    endpoint: str
    access_key: str
    secret_key: str


@contextmanager
def running_minio(
    directory: Path, program: Path | None = None, **variables: str
) -> Iterator[Minio]:
    """Runs a MinIO server on the loopback interface, and waits until it accepts writes."""
    program, address = program or find_program("minio"), f"127.0.0.1:{free_ports(1)[0]}"
    minio = Minio(f"http://{address}", "minio-root", "minio-root-secret")
    environment = _environment() | {
        **variables,
        "HOME": str(directory),
        "MINIO_BROWSER": "off",
        "MINIO_ROOT_USER": minio.access_key,
        "MINIO_ROOT_PASSWORD": minio.secret_key,
    }
    log = directory / "minio.log"
    command = [str(program), "server", "--address", address, str(directory / "data")]
    with log.open("wb") as output:
        process = subprocess.Popen(command, env=environment, stdout=output, stderr=output)
    try:
        for _ in range(COMMAND_TIMEOUT_S * _POLLS_PER_S):
            if process.poll() is not None or _is_ready(minio):
                break
            time.sleep(1 / _POLLS_PER_S)
        assert _is_ready(minio), log.read_text()
        yield minio
    finally:
        process.kill()
        process.wait()


def _is_ready(minio: Minio) -> bool:
    opener = urllib.request.build_opener(urllib.request.ProxyHandler({}))
    try:
        opener.open(f"{minio.endpoint}/minio/health/cluster", timeout=10).close()
    except HTTPError as error:
        error.close()
        return False
    except OSError:
        return False
    return True
