"""The files in the directory of a node that runs as a local process.

<directory>/            0700
├── rucket.toml         0600, the settings, including the root secret
├── node.json           0600, the process's PID, start time, command and settings digest
├── node.lock           held while the node is being started or stopped
├── data/               the default data directory
└── log/node.log        stdout and stderr, rotated to node.log.1
"""

from __future__ import annotations

import fcntl
import hashlib
import json
import logging
import os
import tomllib
from contextlib import contextmanager, suppress
from dataclasses import dataclass
from pathlib import Path
from typing import TYPE_CHECKING, Any

from rucket_platform.errors import SubstrateError
from rucket_platform.substrates import data_directories
from rucket_platform.substrates.process_identity import ProcessIdentity

if TYPE_CHECKING:
    from collections.abc import Iterator

_FORMAT_VERSION = 1
_DEFAULT_SHUTDOWN_TIMEOUT_S = 15.0
_LOG_SIZE_BYTES_MAX = 16 * 1024 * 1024
_TAIL_SIZE_BYTES_MAX = 64 * 1024
_NODE_ENTRIES = (
    "log/node.log",
    "log/node.log.1",
    "tls",
    "next.toml",
    "node.json",
    "node.lock",
    "rucket.toml",
)

_logger = logging.getLogger(__name__)


@dataclass(frozen=True, slots=True)
class NodeRecord:
    """The details that are saved to disk when a process is started.

    Attributes:
        command: The executable and leading arguments from the plan.
        config_digest: The hexadecimal SHA-256 of the `rucket.toml` that the process read.
        release: The fingerprint of the code that the process runs, if it is known.
    """

    process: ProcessIdentity
    command: tuple[str, ...]
    config_digest: str
    release: str | None = None


@dataclass(frozen=True, slots=True)
class NodeFiles:
    """The files in a node's directory.

    Attributes:
        name: The base name of the log, record and lock files.
    """

    directory: Path
    name: str = "node"

    @property
    def config(self) -> Path:
        """The server's settings file."""
        return self.directory / "rucket.toml"

    @property
    def log(self) -> Path:
        """The file that receives the process's stdout and stderr."""
        return self.directory / "log" / f"{self.name}.log"

    @property
    def record(self) -> Path:
        """The path of the `NodeRecord`."""
        return self.directory / f"{self.name}.json"

    def prepare(self) -> None:
        """Create the directories with owner-only permissions."""
        for directory in (self.directory, self.log.parent):
            directory.mkdir(mode=0o700, parents=True, exist_ok=True)
            directory.chmod(0o700)

    @contextmanager
    def locked(self) -> Iterator[None]:
        """Acquire the node's lock, blocking if necessary. The lock is released on process exit."""
        with (self.directory / f"{self.name}.lock").open("a") as lock:
            fcntl.flock(lock, fcntl.LOCK_EX)
            yield

    def read_config(self) -> str | None:
        """Return the text of `rucket.toml`, or None if the file is missing."""
        try:
            # A manual edit may have changed the encoding, which should show up as drift.
            return self.config.read_text(encoding="utf-8", errors="replace")
        except FileNotFoundError:
            return None

    def read_settings(self) -> dict[str, Any]:
        """Parse `rucket.toml`. Returns an empty dict if the file is missing or invalid."""
        try:
            return tomllib.loads(self.read_config() or "")
        except tomllib.TOMLDecodeError:
            return {}

    def drain_timeout_s(self) -> float:
        """Return the server's configured timeout for a graceful shutdown."""
        server = self.read_settings().get("server", {})
        return float(server.get("shutdown_timeout_s", _DEFAULT_SHUTDOWN_TIMEOUT_S))

    def read_record(self) -> NodeRecord | None:
        """Read the saved process details. Returns None if the file is missing or truncated.

        Raises:
            SubstrateError: The file was written by a newer release.
        """
        try:
            body = json.loads(self.record.read_text(encoding="utf-8"))
        except FileNotFoundError, json.JSONDecodeError:
            return None
        if body.get("format_version") != _FORMAT_VERSION:
            raise SubstrateError(
                f"{self.record} has format_version {body.get('format_version')}, but this release "
                f"supports only {_FORMAT_VERSION}. Use the Rucket release that wrote the file."
            )
        return NodeRecord(
            process=ProcessIdentity(int(body["pid"]), float(body["started_at"])),
            command=tuple(body["command"]),
            config_digest=str(body["config_digest"]),
            release=body.get("release"),
        )

    def write_record(self, record: NodeRecord) -> None:
        """Record a started process."""
        body = {
            "format_version": _FORMAT_VERSION,
            "pid": record.process.pid,
            "started_at": record.process.started_at,
            "command": list(record.command),
            "config_digest": record.config_digest,
            "release": record.release,
        }
        write_private(self.record, json.dumps(body, indent=2) + "\n")

    def rotate_log(self) -> None:
        """Rotate the log if it is too large, keeping a single older file."""
        if self.log.exists() and self.log.stat().st_size > _LOG_SIZE_BYTES_MAX:
            self.log.replace(self.log.with_name(f"{self.name}.log.1"))

    def log_tail(self, *, since_bytes: int, lines: int) -> tuple[str, ...]:
        """Return the last lines of the log that were written after offset `since_bytes`."""
        try:
            with self.log.open("rb") as log:
                end = log.seek(0, os.SEEK_END)
                log.seek(max(since_bytes, end - _TAIL_SIZE_BYTES_MAX))
                text = log.read().decode("utf-8", "replace")
        except FileNotFoundError:
            return ()
        return tuple(text.splitlines()[-lines:])

    def clean_up(self, data_dir: Path, *, delete_data: bool) -> None:
        """Delete the process record. With `delete_data`, also delete the data and the settings.

        The settings are kept with the data, because they contain the credentials for accessing it.
        Each erased directory is logged, and so is data that had to be kept.
        """
        self.record.unlink(missing_ok=True)
        if delete_data:
            if self.directory.is_relative_to(data_dir) or Path.home().is_relative_to(data_dir):
                raise SubstrateError(
                    f"refusing to delete {data_dir}: the directory also contains files that are "
                    "not node data. Set `data: keep` to skip the automatic deletion, and then "
                    "delete the node's files manually."
                )
            try:
                self._delete(data_dir)
            except OSError as error:
                _logger.warning("Some of the node's files were not deleted: %s", error)

    def _delete(self, data_dir: Path) -> None:
        if data_dir.is_symlink():
            _report_link(data_dir)
            return
        retired = [
            entry
            for entry in self.directory.iterdir()
            if data_directories.content_of(str(entry)) == data_directories.RETIRED
        ]
        # Devices come first, because only the data directory proves that they belong to this node.
        for directory in (*self._own_devices(data_dir), *self._own_disks(), data_dir, *retired):
            self._erase(directory)
        data_directories.remove_entries(self.directory, _NODE_ENTRIES)
        # The data directory may have been several levels below the node's directory.
        for directory in (*data_dir.parents, self.directory):
            if directory.is_relative_to(self.directory):
                with suppress(OSError):
                    directory.rmdir()

    def _own_devices(self, data_dir: Path) -> Iterator[Path]:
        """Yield the node's additional blob devices, and report those that it does not own."""
        try:
            tables = self.read_settings()["storage"]["devices"]
            devices = [self.directory / table["path"] for table in tables]
        except KeyError, TypeError:  # There are no devices, or a manual edit has broken the list.
            return
        for device in devices:
            if device in (data_dir, data_dir / "blobs"):
                continue
            if data_directories.is_device_of(device, data_dir):
                yield device
            else:
                _logger.warning(
                    "Did not erase %s, because it is not mounted or is not a device of node %s.",
                    device,
                    self.directory.name,
                )

    def _own_disks(self) -> Iterator[Path]:
        """Yield the further disks of a machine with parity, and report those of another store."""
        disks = [Path(path) for path in data_directories.machine_disks(self.read_settings())]
        stores = [data_directories.store_of(disk) for disk in disks]
        own = max(filter(None, stores), key=stores.count, default=None)
        for disk, store in zip(disks[1:], stores[1:], strict=True):
            if store is not None and store == own:
                yield disk
            else:
                _logger.warning(
                    "Did not erase %s, because it is not mounted or is not a disk of node %s.",
                    disk,
                    self.directory.name,
                )

    def _erase(self, directory: Path) -> None:
        if directory.is_symlink():
            _report_link(directory)
            return
        had_data = data_directories.is_identified(directory)
        # Another disk may be mounted here, with its own directories named `run` or `state`.
        if had_data or data_directories.unrelated_file(directory) is None:
            for link in data_directories.linked_entries(directory):
                _report_link(link)
            for file in data_directories.ambiguous_files(directory):
                _logger.warning(
                    "Did not erase %s, because nothing identifies its directory as Rucket's. If "
                    "the file belongs to node %s, delete it before you reuse the directory.",
                    file,
                    self.directory.name,
                )
            data_directories.delete(directory)
        if had_data:
            _logger.warning("Erased the data of node %s in %s.", self.directory.name, directory)
        else:
            _logger.warning(
                "Found no data of node %s in %s. If its disk is not mounted, the data remains.",
                self.directory.name,
                directory,
            )

    @contextmanager
    def staged_config(self, text: str) -> Iterator[Path]:
        """Yield a temporary file with settings that the node does not use yet."""
        staged = self.directory / "next.toml"
        write_private(staged, text)
        try:
            yield staged
        finally:
            staged.unlink(missing_ok=True)


def _report_link(link: Path) -> None:
    _logger.warning(
        "Did not erase %s, because it is a symbolic link to %s. Delete the node's files there "
        "manually.",
        link,
        os.path.realpath(link),
    )


def digest(config_text: str) -> str:
    """Return a SHA-256 digest, so that settings can be compared without storing them."""
    return hashlib.sha256(config_text.encode()).hexdigest()


def write_private(path: Path, text: str) -> None:
    """Write a file atomically, with owner-only permissions."""
    temporary = path.with_name(path.name + ".new")
    temporary.unlink(missing_ok=True)
    descriptor = os.open(temporary, os.O_WRONLY | os.O_CREAT | os.O_EXCL, 0o600)
    with open(descriptor, "w", encoding="utf-8") as file:  # noqa: PTH123 -- a descriptor
        file.write(text)
        file.flush()
        os.fsync(file.fileno())
    temporary.replace(path)
