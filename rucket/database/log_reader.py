"""Implements the `LogReader` port on the database."""

from __future__ import annotations

from typing import TYPE_CHECKING, override

from rucket.database.batches import decode_entries, decode_outline
from rucket.model.errors import LogPositionLostError
from rucket.ports.database import DatabaseUnavailableError
from rucket.ports.log import LogReader

if TYPE_CHECKING:
    from rucket.ports.database import DatabaseReader
    from rucket.ports.log import LogEntry


class DatabaseLogReader(LogReader):
    """Reads the log through the shared connections of a process.

    Args:
        outlines: Whether to leave out the payloads of the commands that add or collect no blob.
    """

    def __init__(self, database: DatabaseReader, *, outlines: bool = False) -> None:
        self._database, self._outlines = database, outlines

    @override
    def read(self, after: int, last: int, size_bytes_max: int) -> list[LogEntry]:
        head, batches = self._database.read_log(after, size_bytes_max, outlines=self._outlines)
        decode = decode_outline if self._outlines else decode_entries
        if head.mark.position < last:
            raise DatabaseUnavailableError(f"the metadata database lacks log record {last}")
        entries: list[LogEntry] = []
        for batch in batches:
            if batch.first > min(last, after + len(entries) + 1):
                break
            entries += [it for it in decode(batch) if after < it.sequence_number <= last]
        if not entries:
            first = batches[0].first if batches else head.mark.position + 1
            raise LogPositionLostError(after, first)
        return entries

    @override
    def close(self) -> None:
        """Does nothing, because the connections are shared."""
