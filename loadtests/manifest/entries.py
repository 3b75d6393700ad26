"""The expected state of each object, and the manifest file that stores it.

A manifest is in JSON Lines: a header, one line per entry, and the number of entries. The last line
reveals a truncated file. Bodies are not stored, because `ObjectContent` generates them again.
"""

import re
from collections.abc import Iterable, Iterator
from contextlib import contextmanager
from pathlib import Path
from typing import BinaryIO

import msgspec

from loadtests.contents import ObjectContent
from loadtests.errors import LoadTestError
from rucket_platform.errors import UnreadableFile
from rucket_platform.settings_file.text_file import read_text

FORMAT_VERSION = 1
_RUN_PREFIX = re.compile(r"(.*/)?rucket-load-[0-9a-f]{12}/")


class Entry(msgspec.Struct, frozen=True, omit_defaults=True, forbid_unknown_fields=True):
    """An object, a version or a deleted key.

    Attributes:
        allowed: The valid states. None stands for no object. There are several states after a
            request with an unknown outcome.
        etag: The ETag that the store has acknowledged. Empty if it may differ, as after an import.
        source: The key from which the object was copied.
    """

    key: str
    allowed: tuple[ObjectContent | None, ...]
    version_id: str = ""
    etag: str = ""
    source: str = ""

    def __post_init__(self) -> None:
        if not self.allowed or any(each and each.size_bytes < 0 for each in self.allowed):
            raise ValueError("an entry needs a state, and sizes cannot be negative")

    def __str__(self) -> str:
        return f"{self.key} (version {self.version_id})" if self.version_id else self.key


class Header(msgspec.Struct, frozen=True):
    """Where and when the objects were written.

    Attributes:
        owns_bucket: Whether the run has created the bucket.
    """

    format_version: int
    target: str
    written: str
    bucket: str
    prefix: str
    owns_bucket: bool


class _Trailer(msgspec.Struct, forbid_unknown_fields=True):
    entry_count: int


class ManifestWriter:
    """Streams entries to a new file."""

    def __init__(self, file: BinaryIO) -> None:
        self.entry_count = 0
        self.is_complete = False
        self._file = file

    def begin(self, header: Header) -> None:
        """Write the first line."""
        self._write(header)

    def add(self, entries: Iterable[Entry]) -> None:
        """Append entries."""
        for entry in entries:
            self._write(entry)
            self.entry_count += 1

    def finish(self) -> None:
        """Write the last line."""
        self._write(_Trailer(self.entry_count))
        self._file.flush()
        self.is_complete = True

    def _write(self, line: msgspec.Struct) -> None:
        self._file.write(msgspec.json.encode(line) + b"\n")


@contextmanager
def new_manifest(path: Path) -> Iterator[ManifestWriter]:
    """Create a manifest, and remove it again unless it is completed.

    Raises:
        LoadTestError: The file exists, or cannot be created.
    """
    try:
        path.parent.mkdir(parents=True, exist_ok=True)
        file = path.open("xb")
    except OSError as error:
        raise LoadTestError(
            f"cannot create the manifest {path}: {error.strerror}. Choose a new file name."
        ) from error
    writer = ManifestWriter(file)
    try:
        with file:
            yield writer
    finally:
        if not writer.is_complete:
            path.unlink(missing_ok=True)


def read_manifest(path: Path) -> tuple[Header, list[Entry]]:
    """Read a manifest.

    Raises:
        LoadTestError: The file is missing, damaged or incomplete.
    """
    try:
        text = read_text(path)
    except UnreadableFile as error:
        raise LoadTestError(f"cannot read the manifest: {error}") from error
    lines = [(number, line) for number, line in enumerate(text.split("\n"), 1) if line.strip()]
    advice = "Use the unchanged file that `load run --keep` has written."
    if len(lines) < 3:
        raise LoadTestError(f"{path} is not a complete manifest. {advice}")
    number, entries = lines[0][0], []
    try:
        header = msgspec.json.decode(lines[0][1], type=Header)
        if header.format_version != FORMAT_VERSION:
            raise LoadTestError(f"{path} was written by a newer release. Check it with that one.")
        for number, line in lines[1:-1]:  # noqa: B007 -- the error names the line
            entries.append(msgspec.json.decode(line, type=Entry))
    except (msgspec.MsgspecError, RecursionError) as error:
        raise LoadTestError(f"{path}, line {number}: {error}. {advice}") from error
    try:
        is_complete = msgspec.json.decode(lines[-1][1], type=_Trailer).entry_count == len(entries)
    except msgspec.MsgspecError, RecursionError:
        is_complete = False
    if not is_complete:
        raise LoadTestError(f"{path} is incomplete, because lines are missing or added. {advice}")
    # `--delete` removes the prefix, so a damaged file must not name the user's own objects.
    if not _RUN_PREFIX.fullmatch(header.prefix) or not all(
        entry.key.startswith(header.prefix) for entry in entries
    ):
        raise LoadTestError(f"{path} names objects outside the prefix of a load test. {advice}")
    return header, entries
