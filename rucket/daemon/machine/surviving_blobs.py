"""Counts the blobs that the surviving disks of a stopped machine can no longer supply.

Every device and the index list their blobs in the same order, so the count needs little memory.
"""

from __future__ import annotations

import heapq
import os
import posixpath
from contextlib import closing, suppress
from itertools import groupby
from typing import TYPE_CHECKING, Final

from rucket.devices.node_devices import open_device
from rucket.disk.os_disk import OsDisk
from rucket.model.errors import OperatingError
from rucket.model.identifiers.slot_ids import blob_of
from rucket.ports.index import Table
from rucket.state.inspection.row_scan import read_rows
from rucket.store.blobs.blob_ids import coding_of
from rucket.store.blobs.device_records import IDENTITY_NAME
from rucket.store.blobs.devices.device_preparation import read_identity
from rucket.store.index.sqlite_index import SqliteIndexReader

if TYPE_CHECKING:
    from collections.abc import Iterator

    from rucket.daemon.machine.disk_set import DiskSet
    from rucket.datadir.data_directory import DataDirectory

_ROWS_PER_PAGE: Final = 1000
_INDEX: Final = ""


def count_lost_blobs(metadata: DataDirectory, disks: DiskSet) -> tuple[int, int]:
    """Returns the number of referenced blobs, and how many of them have too few files left.

    Raises:
        OperatingError: the index cannot be read.
    """
    store, devices = disks.store, []
    for path, state in disks.states.items():
        record = state.record
        if record is not None and (path in disks.old or path in disks.working.values()):
            node = store.layout.node_of(record.number)
            devices.append((node, str(record.store.device(record.number, path))))
            if store.is_converted:
                devices += [(store.layout.node_of(0), str(it)) for it in (path, path / "blobs")]
    listings = [_files(node, path, len(devices)) for node, path in dict.fromkeys(devices)]
    blob_count = lost_count = 0
    merged = heapq.merge(_references(metadata), *listings)
    for blob_id, group in groupby(merged, lambda entry: entry[0]):
        holders = {entry[1:] for entry in group}
        if (_INDEX, blob_id) in holders:
            blob_count += 1
            lost_count += len(holders) - 1 < (coding_of(blob_id) or (1, 0))[0]
    return blob_count, lost_count


def _references(metadata: DataDirectory) -> Iterator[tuple[bytes, str, bytes]]:
    with closing(SqliteIndexReader(metadata.index, is_read_only=True)) as index:
        position: bytes | None = b""
        while position is not None:
            with index.snapshot() as snapshot:
                page = read_rows(snapshot, Table.BLOB_REFERENCES, position, None, _ROWS_PER_PAGE)
            yield from ((key, _INDEX, key) for key, value in page.rows if any(value))
            position = page.position


def _files(node: str, path: str, device_count: int) -> Iterator[tuple[bytes, str, bytes]]:
    identity_path = posixpath.join(path, IDENTITY_NAME)
    if not os.path.lexists(identity_path):
        return
    with suppress(OperatingError, OSError):  # The remaining blobs of the device count as lost.
        number = read_identity(OsDisk(), identity_path).number
        device = open_device(number, path, device_count=device_count, has_identity=True)
        yield from ((blob_of(file_id), node, file_id) for file_id, _ in device.walk_ids(None))
