"""Every disk's record describes the whole store, in the oldest format that can."""

import json
from dataclasses import replace
from random import Random

import pytest

from rucket.cluster.machine_layout import grown_layout, layout_for
from rucket.datadir.machine_records import (
    DiskRecord,
    KnownDisk,
    Store,
    decode_record,
    encode_record,
    merge_records,
)
from rucket.model.errors import CorruptionError, UnknownFormatError


def _store(count):
    return Store("id", "secret", tuple(KnownDisk(1, f"/data{n}", "/") for n in range(count)))


_GROWN = replace(_store(6), grown=grown_layout(layout_for(4), 6))
_REPLACED = _store(4).with_disk(1, KnownDisk(2, "/data1", "/", is_complete=False))
_REINSTATED = _store(4).with_disk(1, KnownDisk(3, "/data1", "/", origin=1))


@pytest.mark.parametrize(
    ("store", "version"), [(_REPLACED, 1), (_store(17), 2), (_GROWN, 2), (_REINSTATED, 2)]
)
def test_only_a_store_that_earlier_releases_cannot_run_has_format_2(store, version):
    text = encode_record(DiskRecord(1, store))

    assert json.loads(text)["format_version"] == version
    assert decode_record(text, "machine.json") == DiskRecord(1, store)


def test_the_newest_state_wins_in_any_order():
    complete = _REPLACED.with_disk(1, KnownDisk(2, "/data1", "/"))
    records = [DiskRecord(1, _store(4)), DiskRecord(0, _REPLACED), DiskRecord(2, complete)]

    assert merge_records(records) == merge_records(records[::-1]) == complete


def test_a_replaced_disk_cannot_revive_an_abandoned_growth():
    assert merge_records([DiskRecord(1, _GROWN), DiskRecord(0, _REPLACED)]) == _REPLACED


def test_a_damaged_record_is_never_misread():
    record, random = DiskRecord(1, _GROWN), Random(1)
    text = encode_record(record).rstrip()
    for _ in range(500):
        position = random.randrange(len(text))
        damaged = text[:position] + bytes([random.choice(b'019-"[]{}a,')]) + text[position + 1 :]
        try:
            decoded = decode_record(damaged, "machine.json")
        except CorruptionError, UnknownFormatError:
            continue
        assert sum(map(len, decoded.store.layout.nodes.values())) == len(decoded.store.disks)
