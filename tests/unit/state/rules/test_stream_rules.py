"""What is kept of those who follow the log for others."""

from __future__ import annotations

import pytest

from rucket.model.records import StreamPosition
from rucket.ports.index import Table
from rucket.state.cluster_version import CLUSTER_VERSION
from rucket.state.commands import EndStream, NoteStream, StreamNote
from rucket.state.notes import RAW, Note
from rucket.state.rules.stream_rules import (
    end_stream,
    stream_position,
    stream_positions,
    update_stream,
)
from tests.unit.fakes import FakeIndex

ID = bytes(16)
NOTES = Note("s", b"", RAW, None)


def _note(index, name, number, *notes):
    position = None if number is None else StreamPosition(number, number << 16)
    command = NoteStream(ID, name, position, tuple(StreamNote(*note) for note in notes))
    update_stream(command, 1, index)


def test_each_stream_has_its_own_position():
    """Also where one's name begins another's."""
    index = FakeIndex()
    _note(index, "geo/us", 7, (b"a", b"1"))
    _note(index, "geo", 9)
    _note(index, "geo/us", 8)
    assert stream_position(index, "geo") == StreamPosition(9, 9 << 16)
    assert {name: each.sequence_number for name, each in stream_positions(index).items()} == {
        "geo": 9,
        "geo/us": 8,
    }


def test_notes_are_read_in_order_changed_and_forgotten():
    """By stream, and by how their keys begin."""
    index = FakeIndex()
    _note(index, "s", 1, (b"a", b"1"), (b"b1", b"2"), (b"b2", b"3"), (b"\xff", b"4"))
    _note(index, "t", None, (b"b", b"other"))
    assert stream_position(index, "t") is None
    assert NOTES.scan(index, 2) == {b"a": b"1", b"b1": b"2"}
    assert NOTES.names(index, 9, after=b"b1") == [b"b2", b"\xff"]
    assert NOTES["b"].scan(index, 9) == {b"b1": b"2", b"b2": b"3"}
    assert NOTES["b"].names(index, 9, after=b"b1") == [b"b2"]
    assert Note("s", b"b", RAW, None).scan(index, 9, after=b"1") == {b"2": b"3"}
    _note(index, "s", None, (b"a", None), (b"b1", b"new"))
    assert NOTES["a"].read(index) is None
    assert NOTES["b1"].read(index) == b"new"
    assert stream_position(index, "s").sequence_number == 1


def test_a_stream_that_has_ended_leaves_nothing():
    """And takes nothing of others along."""
    index = FakeIndex()
    _note(index, "s", 1, (b"a", b"1"))
    _note(index, "s2", 2)
    end_stream(EndStream(ID, "s"), 1, index)
    assert list(stream_positions(index)) == ["s2"]
    assert NOTES.names(index, 9) == []


@pytest.mark.parametrize(("version", "expected"), [(3, 24), (4, 61)])
def test_late_progress_of_a_former_leader_does_not_move_a_stream_back(version, expected):
    """Nodes of an earlier release do not know the flag, so it waits for the cluster version."""
    index = FakeIndex()
    index.put(Table.META, CLUSTER_VERSION, version.to_bytes(2, "big"))
    _note(index, "events", 61)

    update_stream(NoteStream(ID, "events", StreamPosition(24, 0), only_advances=True), 2, index)

    assert stream_position(index, "events").sequence_number == expected
