"""Implements the `LogReader` port on the database."""

from __future__ import annotations

from typing import TYPE_CHECKING

from typing_extensions import override

from rucket.database.batches import decode_entries
from rucket.model.errors import LogPositionLostError
from rucket.ports.database import DatabaseUnavailableError
from rucket.ports.log import LogReader

if TYPE_CHECKING:
    from rucket.ports.database import DatabaseReader
    from rucket.ports.log import LogEntry


class DatabaseLogReader(LogReader):
    """Reads the log through the shared connections of a process."""

    def __init__(self, database: DatabaseReader) -> None:
        self._database = database

    @override
    def read(self, after: int, last: int, size_bytes_max: int) -> list[LogEntry]:
        head, batches = self._database.read_log(after, size_bytes_max)
        if head.mark.position < last:
            raise DatabaseUnavailableError(f"the metadata database lacks log record {last}")
        entries: list[LogEntry] = []
        for batch in batches:
            if batch.first > min(last, after + len(entries) + 1):
                break
            entries += [it for it in decode_entries(batch) if after < it.sequence_number <= last]
        if not entries:
            first = batches[0].first if batches else head.mark.position + 1
            raise LogPositionLostError(after, first)
        return entries

    @override
    def close(self) -> None:
        """Does nothing, because the connections are shared."""
