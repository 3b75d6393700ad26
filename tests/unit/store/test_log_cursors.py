"""Cursors of consumers of the log, and what the log keeps for them."""

from __future__ import annotations

from typing import TYPE_CHECKING

import pytest

from rucket.disk.os_disk import OsDisk
from rucket.model.errors import CorruptionError, UnknownFormatError
from rucket.model.records import StreamPosition
from rucket.state.commands import NoteStream
from rucket.store.log_cursors import LOG_CURSOR, CursorLogRetention, LogCursors, StreamLogRetention
from tests.unit.state.applied_log import AppliedLog

if TYPE_CHECKING:
    from pathlib import Path


class _SizedLog:
    """Of which so many records may be kept."""

    def __init__(self, first: int) -> None:
        self.first = first

    def oldest_record_within(self, size_bytes: int) -> int:
        return self.first * 1000 // size_bytes


def test_a_cursor_is_where_it_was_left(tmp_path: Path) -> None:
    """Each consumer has its own; one that is new has none."""
    cursors = LogCursors(OsDisk(), str(tmp_path / "cursors"))
    assert cursors.load("events") is None
    assert cursors.names() == []

    for position in (0, 17, 2**63):
        cursors.save("events", position)
    cursors.save("copies", 5)

    assert LogCursors(OsDisk(), str(tmp_path / "cursors")).load("events") == 2**63
    assert cursors.names() == ["copies", "events"]
    cursors.remove("events")
    cursors.remove("events")
    assert cursors.names() == ["copies"]


@pytest.mark.parametrize(
    "text",
    [b"", b"{}", b"[1]", b'{"format_version": 1}', LOG_CURSOR.encode(17).replace(b"17", b"18")],
    ids=["empty", "no fields", "a list", "no cursor", "another position"],
)
def test_what_was_not_written_is_refused(text: bytes) -> None:
    """Rather than guessed: events would be left out."""
    with pytest.raises(CorruptionError):
        LOG_CURSOR.decode(text, "cursor")


def test_a_newer_cursor_is_refused() -> None:
    """By its version."""
    with pytest.raises(UnknownFormatError):
        LOG_CURSOR.decode(LOG_CURSOR.encode(1).replace(b": 1,", b": 2,", 1), "cursor")


def test_the_log_is_kept_for_the_last_consumer_but_not_for_ever(tmp_path: Path) -> None:
    """One that is too far behind loses its place, and one whose cursor is damaged needs all there
    may be; without consumers nothing is kept.
    """
    cursors = LogCursors(OsDisk(), str(tmp_path))
    log = _SizedLog(1)
    needed = CursorLogRetention(cursors, log, 1000)
    assert needed.first_needed() is None

    cursors.save("copies", 10)
    cursors.save("events", 7)
    assert needed.first_needed() == 8
    log.first = 9
    assert needed.first_needed() == 9
    log.first = 2
    (tmp_path / "copies.json").write_bytes(b"damaged")
    assert needed.first_needed() == 2


def test_a_group_of_streams_shares_a_bound() -> None:
    log = AppliedLog()
    needed = StreamLogRetention(lambda: log.index, _SizedLog(100), 1000, {"notifications/": 2000})

    log.committed(NoteStream(log.new_id(), "notifications/a:amqp", StreamPosition(20, 0)))

    assert needed.first_needed() == 50


def test_each_stream_has_the_log_kept_up_to_its_own_bound() -> None:
    """One that is far behind loses its place, and doesn't take that of others; positions in the log
    of another region need none of this one.
    """
    log = AppliedLog()
    needed = StreamLogRetention(lambda: log.index, _SizedLog(100), 1000, {"events": 2000})
    assert needed.first_needed() is None

    for name, position in (("events", 70), ("geo/eu", 120), ("heard/eu", 3)):
        log.committed(NoteStream(log.new_id(), name, StreamPosition(position, 0)))
    assert needed.first_needed() == 71
    log.committed(NoteStream(log.new_id(), "events", StreamPosition(20, 0)))
    assert needed.first_needed() == 50
    log.committed(NoteStream(log.new_id(), "geo/eu", StreamPosition(20, 0)))
    log.committed(NoteStream(log.new_id(), "events", StreamPosition(110, 0)))
    assert needed.first_needed() == 100
