"""Writes the files of a report atomically.

The files are written to a hidden sibling directory, which then replaces the destination. An
interrupted run therefore leaves the previous report intact.
"""

from __future__ import annotations

import shutil
import tempfile
from contextlib import contextmanager, suppress
from pathlib import Path
from typing import TYPE_CHECKING

from rucket_platform.errors import ReportError

if TYPE_CHECKING:
    from collections.abc import Iterator, Mapping

_MARKER = ".rucket-report"
_FREE_BYTES_MIN = 32 * 1024 * 1024
"""The free space required to write a report.

A report takes 5 to 15 MiB, mostly for Plotly's code and the per-request latencies.
"""


def check_folder(folder: Path) -> None:
    """Check before a long run that its report can be written.

    Raises:
        ReportError: `folder` contains unrelated files, is not writable or lacks free space.
    """
    _check_destination(folder)
    try:
        folder.parent.mkdir(parents=True, exist_ok=True)
        with _staging_directory(folder):
            free_bytes = shutil.disk_usage(folder.parent).free
    except OSError as error:
        raise ReportError(f"cannot write a report to {folder}: {error}") from error
    if free_bytes < _FREE_BYTES_MIN:
        raise ReportError(
            f"cannot write a report to {folder}: the disk has {free_bytes >> 20} MiB left, but "
            f"{_FREE_BYTES_MIN >> 20} MiB are needed. Free some space, or choose another folder."
        )


def write_folder(folder: Path, files: Mapping[str, str | bytes]) -> None:
    """Write `files` to `folder`, replacing any previous report.

    Raises:
        ReportError: The files could not be written. The previous report is unchanged.
    """
    _check_destination(folder)
    try:
        folder.parent.mkdir(parents=True, exist_ok=True)
        with _staging_directory(folder) as staging:
            new, old = staging / "new", staging / "old"
            new.mkdir()
            for name, content in files.items():
                data = content.encode() if isinstance(content, str) else content
                (new / name).write_bytes(data)
            (new / _MARKER).touch()
            with suppress(FileNotFoundError):
                folder.rename(old)
            try:
                new.rename(folder)
            finally:
                if old.exists() and not folder.exists():
                    old.rename(folder)
    except OSError as error:
        raise ReportError(f"cannot write the report to {folder}: {error}") from error


def _check_destination(folder: Path) -> None:
    if not folder.exists():
        return
    if not folder.is_dir():
        raise ReportError(f"{folder} is a file. Choose a folder for the report.")
    if any(folder.iterdir()) and not (folder / _MARKER).exists():
        raise ReportError(
            f"{folder} holds other files and is not a report folder. Choose an empty or new folder."
        )


@contextmanager
def _staging_directory(folder: Path) -> Iterator[Path]:
    """Create a temporary directory next to `folder`, and always delete it on exit."""
    path = Path(tempfile.mkdtemp(prefix=f".{folder.name}-", dir=folder.parent))
    try:
        yield path
    finally:
        shutil.rmtree(path, ignore_errors=True)
