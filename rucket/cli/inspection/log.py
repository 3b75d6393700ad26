"""``rucket inspect log``."""

from __future__ import annotations

from pathlib import Path  # noqa: TC003 -- typer reads annotations
from typing import TYPE_CHECKING, Annotated, Any, Final

import typer

from rucket.cli.admin.options import Format
from rucket.cli.inspection.values import printable, time_of, to_json_line
from rucket.disk import file_status
from rucket.disk.os_disk import OsDisk
from rucket.model.errors import ConfigurationError, UnknownFormatError
from rucket.state.commands import MalformedCommandError, decode_command
from rucket.store.wal.reader import read_segment
from rucket.store.wal.segment_files import segment_names

if TYPE_CHECKING:
    from rucket.ports.log import LogEntry
    from rucket.store.wal.reader import SegmentScan

HELP: Final = """Show the segments, frames and commands in the write-ahead log.

PATH is a segment (0000000001.wal), a log directory or a data directory. A frame is a batch of
records that were synced together, and each record is a command. With -f json, every line is a JSON
object whose "kind" is segment, frame, record, tail or damage.
"""

_LOG_DIRECTORY: Final = "wal"


def inspect_log(
    path: Annotated[
        Path, typer.Argument(metavar="PATH", help="Segment file, log directory or data directory.")
    ],
    first: Annotated[
        int, typer.Option("--from", metavar="N", min=1, help="Start at this record.")
    ] = 1,
    limit: Annotated[
        int, typer.Option("--limit", metavar="N", min=1, help="Maximum number of records to show.")
    ] = 100,
    output: Annotated[Format, typer.Option("-f", "--format", help="Output format.")] = Format.TEXT,
) -> None:
    """Show the segments, frames and commands in the write-ahead log."""
    directory, chosen = _segments(path)
    names = segment_names(OsDisk(), str(directory))
    printer = _RecordPrinter(first, limit, is_json=output is Format.JSON)
    for position, name in enumerate(names):
        successor = names[position + 1] if position + 1 < len(names) else None
        if (chosen is None or chosen == name) and not printer.is_full:
            printer.show(read_segment(OsDisk(), str(directory), name, successor))


def _segments(path: Path) -> tuple[Path, str | None]:
    """Returns the log directory, and the segment name if `path` is a single segment."""
    if file_status.is_file(path):
        return path.parent, path.name
    for directory in (path / _LOG_DIRECTORY, path):
        if segment_names(OsDisk(), str(directory)):
            return directory, None
    raise ConfigurationError(
        f"{path}: there is no log segment at this path. Specify a segment file (NNNNNNNNNN.wal), "
        "a log directory or a data directory"
    )


class _RecordPrinter:
    """Prints log records, starting at the requested record and stopping at the limit."""

    def __init__(self, first: int, limit: int, *, is_json: bool) -> None:
        self._first = first
        self._remaining = limit
        self._is_json = is_json

    @property
    def is_full(self) -> bool:
        """Whether the record limit has been reached."""
        return self._remaining <= 0

    def show(self, reading: SegmentScan) -> None:
        """Prints a segment, unless it ends before the first requested record."""
        last = reading.frames[-1][1].last_sequence_number if reading.frames else 0
        if reading.frames and last < self._first and reading.damage is None:
            return
        header = {} if reading.header is None else printable(_fields(reading.header))
        self._print("segment", f"segment {reading.name}", {"name": reading.name, **header})
        for offset, frame in reading.frames:
            if frame.last_sequence_number < self._first:
                continue
            fields = {
                "offset": offset,
                "size_bytes": frame.size_bytes,
                "first_sequence_number": frame.first_sequence_number,
                "record_count": len(frame.entries),
                "synced_sequence_number": frame.synced_sequence_number,
            }
            self._print("frame", "  frame", fields)
            for entry in frame.entries:
                if entry.sequence_number >= self._first:
                    self._print_record(entry)
                if self.is_full:
                    return
        if reading.tail_size_bytes and reading.damage is None:
            self._print("tail", "  tail", {"size_bytes": reading.tail_size_bytes})
        if reading.damage is not None:
            self._print("damage", "  DAMAGE", {"detail": str(reading.damage)})

    def _print_record(self, entry: LogEntry) -> None:
        self._remaining -= 1
        try:
            command = decode_command(entry.payload)
            name, fields = type(command).__name__, printable(command)
        except (MalformedCommandError, UnknownFormatError) as error:
            name, fields = "(not a command)", {"detail": str(error)}
        time = time_of(entry.hlc)
        if self._is_json:
            header = {"sequence_number": entry.sequence_number, "hlc": entry.hlc, "time": time}
            self._print("record", "", {**header, "command": name, "fields": fields})
        else:
            typer.echo(f"    {entry.sequence_number}  {time}  {name}  {to_json_line(fields)}")

    def _print(self, kind: str, title: str, fields: dict[str, Any]) -> None:
        if self._is_json:
            typer.echo(to_json_line({"kind": kind, **fields}))
            return
        pairs = (f"{name} {value}" for name, value in fields.items() if name != "name")
        typer.echo(f"{title}  {', '.join(pairs)}")


def _fields(header: Any) -> dict[str, Any]:
    return {name: getattr(header, name) for name in header.__slots__}
