"""The outline of the log has the commands about blobs, but no inline bodies."""

from contextlib import suppress

import pytest

from rucket import blob_deletion
from rucket.database.batches import decode_entries, decode_outline, outline_of
from rucket.database.log_reader import DatabaseLogReader
from rucket.model.errors import CorruptionError
from rucket.model.records import Content
from rucket.state.cluster_version import NEWEST_CLUSTER_VERSION
from rucket.state.commands import (
    CreateBucket,
    ForgetGarbage,
    PutObject,
    RaiseClusterVersion,
    decode_command,
)
from tests.unit.database.written_database import WrittenDatabase
from tests.unit.state.applied_log import OWNER_ID, an_id, in_blobs, metadata

BODY = b"an inline body"
INLINE = PutObject(an_id(3), 1, "inline", metadata(), Content(BODY))
STORED = PutObject(an_id(4), 1, "stored", metadata(), in_blobs(4))
COLLECTED = ForgetGarbage(an_id(5), (an_id(9),))


def _written():
    database = WrittenDatabase()
    database.write(
        RaiseClusterVersion(an_id(1), NEWEST_CLUSTER_VERSION), CreateBucket(an_id(2), "b", OWNER_ID)
    )
    database.write(INLINE, STORED, COLLECTED)
    return database


def _commands(entries):
    return [decode_command(each.payload) if each.payload else None for each in entries]


def test_only_a_reader_of_the_whole_log_receives_inline_bodies():
    database = _written()

    outline = DatabaseLogReader(database, outlines=True).read(2, 5, 1 << 20)

    assert _commands(outline) == [None, STORED, COLLECTED]
    assert blob_deletion.permit_collected(outline).blob_ids == COLLECTED.blob_ids
    assert BODY not in database.read_log(2, 1 << 20, outlines=True)[1][0].entries
    assert _commands(DatabaseLogReader(database).read(2, 5, 1 << 20)) == [INLINE, STORED, COLLECTED]


def test_damage_anywhere_in_a_batch_with_an_outline_is_detected():
    batch, _ = _written().log[-1]
    data = batch.entries

    for place in range(len(data)):
        flipped = (data[:place] + bytes([data[place] ^ x]) + data[place + 1 :] for x in (1, 3, 255))
        for damaged in (data[:place], *flipped):
            with pytest.raises(CorruptionError):
                decode_entries(batch._replace(entries=damaged))
            with suppress(CorruptionError):
                shortened = batch._replace(entries=outline_of(damaged))
                assert decode_outline(shortened) == decode_outline(batch)
