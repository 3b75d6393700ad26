"""Events that follow from the log, against what happens to the rows."""

from __future__ import annotations

import pytest
from hypothesis import example, given, settings

from rucket.model.records import Content, Extent
from rucket.ports.index import Table
from rucket.ports.log import LogEntry
from rucket.state.apply import apply_entries
from rucket.state.commands import (
    Command,
    CreateBucket,
    DeleteBucket,
    DeleteObject,
    MoveExtent,
    PutObject,
    WriteCondition,
    encode_command,
)
from rucket.state.delivery.events import Event, EventKind, event_of
from rucket.state.outcomes import (
    NOOP_COUNT_MIN,
    RecentOutcomes,
    decode_noop_row,
    noop_row,
    noops_between,
)
from rucket.state.rows import object_row_key, put_applied_position
from tests.unit.fakes import FakeIndex
from tests.unit.state.applied_log import OWNER_ID, AppliedLog, an_id, dump, in_blobs, metadata
from tests.unit.state.command_logs import command_logs

_SEEN = (Table.OBJECTS, Table.BUCKETS_BY_OWNER)
"""Not BUCKETS: these rows change with a bucket's configurations, too, which nobody is told of."""


def _events(log: AppliedLog) -> list[Event]:
    idle = noops_between(log.index, 1, len(log.entries))
    told = [event_of(entry) for entry in log.entries if entry.sequence_number not in idle]
    return [event for event in told if event is not None]


def _seen(index: FakeIndex) -> object:
    """Without contents: where an object's bytes lie is nobody's news."""
    return [(table, key, row and row[0]) for table, key, row in dump(index) if table in _SEEN]


@pytest.mark.thorough
@settings(max_examples=200)
@given(command_logs())
@example(
    [
        CreateBucket(an_id(1), "bucket", OWNER_ID),
        PutObject(an_id(2), 1, "key", metadata("e"), in_blobs(1)),
        MoveExtent(
            an_id(3),
            Table.OBJECTS,
            object_row_key(1, "key"),
            Extent(an_id(1), 1),
            Extent(an_id(2), 1),
        ),
    ]
)
def test_there_is_an_event_wherever_an_object_changed_or_a_bucket_came_or_went(
    commands: list[Command],
) -> None:
    """And nowhere else: not for what was refused, repeated, or had nothing to do."""
    index = FakeIndex()
    recent = RecentOutcomes(index)
    changed: list[int] = []
    entries = [
        LogEntry(number, number << 16, encode_command(command))
        for number, command in enumerate(commands, start=1)
    ]
    for entry in entries:
        before = _seen(index)
        apply_entries([entry], index, recent)
        if _seen(index) != before:
            changed.append(entry.sequence_number)

    idle = noops_between(index, 1, len(entries))

    told = [entry for entry in entries if entry.sequence_number not in idle]
    assert [entry.sequence_number for entry in told if event_of(entry) is not None] == changed


def test_an_event_says_what_happened() -> None:
    """With what S3 tells of it."""
    log = AppliedLog()
    log.committed(CreateBucket(an_id(1), "bucket", OWNER_ID))
    put = PutObject(an_id(2), 1, "key", metadata("e", 3), Content(b"xyz"), bucket_name="bucket")
    log.committed(put)
    log.apply(
        PutObject(
            an_id(3), 1, "key", metadata("f"), Content(b"x"), WriteCondition(if_none_match=("*",))
        )
    )
    log.committed(
        PutObject(
            an_id(4),
            1,
            "copy",
            metadata("e", 3),
            Content(b"xyz"),
            bucket_name="bucket",
            is_copy=True,
        )
    )
    for key in ("key", "key", "copy"):
        log.committed(DeleteObject(log.new_id(), 1, key, bucket_name="bucket"))
    log.committed(DeleteBucket(an_id(9), 1, "bucket"))

    events = _events(log)

    assert [(event.kind, event.key) for event in events] == [
        (EventKind.BUCKET_CREATED, ""),
        (EventKind.OBJECT_PUT, "key"),
        (EventKind.OBJECT_COPIED, "copy"),
        (EventKind.OBJECT_DELETED, "key"),
        (EventKind.OBJECT_DELETED, "copy"),
        (EventKind.BUCKET_DELETED, ""),
    ]
    assert {event.bucket for event in events} == {"bucket"}
    assert events[1] == Event(
        EventKind.OBJECT_PUT, 2, log.entries[1].hlc, an_id(2), "bucket", "key", 3, "e", OWNER_ID
    )


def test_what_changed_nothing_is_known_for_long_but_not_for_ever() -> None:
    """And whoever asks for more is told, rather than told wrong."""
    index = FakeIndex()
    recent = RecentOutcomes(index)
    far = NOOP_COUNT_MIN + 5000
    for number in (5, far - 10):
        index.put(Table.OUTCOMES, *noop_row(number))
    entry = LogEntry(far, 1, encode_command(DeleteObject(an_id(1), 1, "key")))

    apply_entries([entry], index, recent)

    keys = [key for key, _ in index.scan(Table.OUTCOMES, b"\xff", None, 10)]
    assert [decode_noop_row(key, b"\x02") for key in keys] == [far - 10, far]
    assert noops_between(index, far - 20, far) == {far - 10, far}
    for first, last in ((5, far), (far, far + 1)):
        with pytest.raises(ValueError, match="does not have the results"):
            noops_between(index, first, last)


def test_restarts_know_of_idle_commands_too() -> None:
    """The rows of both kinds don't get in each other's way."""
    index = FakeIndex()
    index.put(Table.OUTCOMES, *noop_row(3))
    put_applied_position(index, 3, 3)

    assert RecentOutcomes(index).oldest_retained == 1
