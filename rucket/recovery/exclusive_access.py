"""Exclusive access to a data directory, for commands that require a stopped server."""

from __future__ import annotations

import os
from contextlib import contextmanager, suppress
from typing import TYPE_CHECKING

from rucket.datadir.access import DataDirectoryInUseError, prepare_data_directory
from rucket.datadir.data_directory import DataDirectory
from rucket.datadir.metadata_mode import require_embedded_mode
from rucket.datadir.ownership import check_ownership
from rucket.disk import file_status
from rucket.disk.os_disk import OsDisk
from rucket.model.errors import ConfigurationError, CorruptionError, DataDirectoryError

if TYPE_CHECKING:
    from collections.abc import Iterator
    from pathlib import Path


@contextmanager
def offline(
    data_dir: Path,
    advice: str = "This command cannot run while the server is running",
    *,
    is_any_mode: bool = False,
) -> Iterator[None]:
    """Locks a data directory for the duration of the context.

    Args:
        advice: advice for the operator if a server is running on the directory.
        is_any_mode: whether the command also supports a node whose metadata is in a database.

    Raises:
        ConfigurationError: the path is not a data directory, it belongs to another user, or a
            server is using it.
        UnknownFormatError: a newer release wrote the directory.
    """
    try:
        is_found = file_status.is_file(data_dir / "rucket.json") or file_status.is_dir(
            data_dir / "wal"
        )
    except PermissionError:
        is_found = True  # The check of the ownership explains this error.
    if not is_found:
        raise ConfigurationError(f"no data directory found at {data_dir}")
    try:
        check_ownership(data_dir)
        lock_descriptor = prepare_data_directory(data_dir)
    except DataDirectoryInUseError as error:
        raise ConfigurationError(f"{error}. {advice}") from error
    except DataDirectoryError as error:
        raise ConfigurationError(str(error)) from error
    try:
        with suppress(CorruptionError, FileNotFoundError):  # reported by callers that need it
            DataDirectory(str(data_dir), OsDisk()).read_identity()
        if not is_any_mode:
            require_embedded_mode(DataDirectory(str(data_dir), OsDisk()))
        yield
    finally:
        os.close(lock_descriptor)
