"""Trimming keeps the records that streams need, and readers learn where the log starts."""

import pytest

from rucket.database.log_reader import DatabaseLogReader
from rucket.database.trimming import LogTrimmer
from rucket.model.errors import LogPositionLostError
from rucket.model.records import StreamPosition
from rucket.state.commands import DeleteObject, NoteStream
from tests.unit.database.written_database import WrittenDatabase
from tests.unit.state.applied_log import an_id


@pytest.mark.parametrize(("backlog_bytes_max", "first"), [(1 << 30, 7), (1, 21)])
def test_a_stream_keeps_its_records_up_to_its_backlog_limit(backlog_bytes_max, first):
    database = WrittenDatabase()
    for number in range(1, 21, 2):
        database.write(*(DeleteObject(an_id(it), 1, "key") for it in (number, number + 1)))
    database.write(NoteStream(an_id(21), "stream", StreamPosition(7, 0)))
    assert not LogTrimmer(database, lambda: database.local, 1 << 30, 1, {}).step()
    trimmer = LogTrimmer(database, lambda: database.local, 1, backlog_bytes_max, {})

    assert (trimmer.step(), trimmer.step()) == (True, False)

    log = DatabaseLogReader(database)
    assert [each.sequence_number for each in log.read(first - 1, first, 1)] == [first]
    with pytest.raises(LogPositionLostError) as lost:
        log.read(first - 2, 21, 1)
    assert lost.value.first_sequence_number == first
