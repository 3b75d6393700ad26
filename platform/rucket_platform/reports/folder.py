"""Writes the files of a report without destroying anything else.

All files are first written to a hidden directory, so a failed write leaves the previous report
intact. A marker file lists the files that belong to the report. No other file is ever touched.
"""

from __future__ import annotations

import re
import shutil
import tempfile
from contextlib import ExitStack, contextmanager
from datetime import UTC, datetime
from itertools import count
from pathlib import Path
from typing import TYPE_CHECKING

from rucket_platform.errors import ReportError

if TYPE_CHECKING:
    from collections.abc import Iterable, Iterator, Mapping

_MARKER = ".rucket-report"
_RESULTS = "results.json"
_LEGACY_FILE = re.compile(r"index\.html|junit\.xml|(results|steps|regions)\.json|.*node.\d+\.log")
_EARLIER = "earlier"
_FREE_BYTES_MIN = 32 * 1024 * 1024
"""The free space required to write a report.

A report takes up to 10 MiB, mostly for the per-request latencies.
"""


def check_folder(folder: Path, inputs: Iterable[Path | None] = ()) -> None:
    """Check before a long run that its report can be written.

    Raises:
        ReportError: `folder` contains unrelated files, is not writable or lacks free space, or
            the report would replace one of the command's `inputs`.
    """
    _check_destination(folder, inputs)
    try:
        folder.parent.mkdir(parents=True, exist_ok=True)
        with _staging_directory(folder) as staging:
            free_bytes = shutil.disk_usage(staging).free
    except OSError as error:
        raise ReportError(f"cannot write a report to {folder}: {error}") from error
    if free_bytes < _FREE_BYTES_MIN:
        raise ReportError(
            f"cannot write a report to {folder}: the disk has {free_bytes >> 20} MiB left, but "
            f"{_FREE_BYTES_MIN >> 20} MiB are needed. Free some space, or choose another folder."
        )


def write_folder(
    folder: Path,
    files: Mapping[str, str | bytes],
    inputs: Iterable[Path | None] = (),
    *,
    is_update: bool = False,
) -> None:
    """Write `files` to `folder`. A previous run moves to `earlier/TIMESTAMP`.

    A previous report without results, such as a comparison, is replaced. With `is_update`, the
    previous report is an earlier state of the same run, and is replaced too.

    Raises:
        ReportError: The files could not be written, or would replace one of the command's `inputs`
            or an unrelated file. The previous report is unchanged.
    """
    _check_destination(folder, inputs)
    try:
        previous = _report_files(folder)
        if _RESULTS in previous and _RESULTS not in files:
            raise ReportError(f"{folder} holds the results of a run. Choose another --report.")
        for name in files.keys() - previous:
            if (folder / name).exists():
                raise ReportError(f"the report would replace {folder / name}. Move that file.")
        folder.parent.mkdir(parents=True, exist_ok=True)
        with _staging_directory(folder) as staging, ExitStack() as undo:
            contents = {_MARKER: "\n".join(files), **files}
            for name, content in contents.items():
                data = content.encode() if isinstance(content, str) else content
                (staging / name).write_bytes(data)
            folder.mkdir(exist_ok=True)
            is_archived = _RESULTS in previous and not is_update
            old = _archive_path(folder) if is_archived else staging / _EARLIER
            old.mkdir(parents=True)
            moves = [(folder / name, old / name) for name in previous]
            moves += [(staging / name, folder / name) for name in contents]
            for source, destination in moves:
                source.rename(destination)
                undo.callback(destination.rename, source)
            undo.pop_all()
    except OSError as error:
        raise ReportError(f"cannot write the report to {folder}: {error}") from error


def _report_files(folder: Path) -> set[str]:
    """Return the names of the current report's files, including the marker."""
    marker = folder / _MARKER
    if not marker.exists():
        return set()
    # Earlier releases wrote an empty marker.
    listed = marker.read_text(encoding="utf-8", errors="replace").splitlines() or [
        path.name for path in folder.iterdir() if _LEGACY_FILE.fullmatch(path.name)
    ]
    return {path.name for path in folder.iterdir() if path.is_file()} & {_MARKER, *listed}


def _archive_path(folder: Path) -> Path:
    written = datetime.fromtimestamp((folder / _RESULTS).stat().st_mtime, UTC)
    paths = (folder / _EARLIER / f"{written:%Y%m%dT%H%M%SZ}-{number}" for number in count(1))
    return next(path for path in paths if not path.exists())


def _check_destination(folder: Path, inputs: Iterable[Path | None]) -> None:
    if not folder.exists():
        return
    if not folder.is_dir():
        raise ReportError(f"{folder} is a file. Choose a folder for the report.")
    replaced = {folder.resolve() / name for name in (".", *_report_files(folder))}
    for path in inputs:
        if path is not None and path.resolve() in replaced:
            raise ReportError(
                f"a report in {folder} would replace the input {path}. Choose another --report."
            )
    if not (folder / _MARKER).exists() and not all(
        path.name.startswith(_MARKER) or (path / _MARKER).exists() for path in folder.iterdir()
    ):
        raise ReportError(
            f"{folder} holds other files and is not a report folder. Choose an empty or new folder."
        )


@contextmanager
def _staging_directory(folder: Path) -> Iterator[Path]:
    """Create a temporary directory on the file system of `folder`, and delete it on exit."""
    parent = folder if folder.exists() else folder.parent
    path = Path(tempfile.mkdtemp(prefix=f"{_MARKER}-", dir=parent))
    try:
        yield path
    finally:
        shutil.rmtree(path, ignore_errors=True)
