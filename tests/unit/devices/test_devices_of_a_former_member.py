"""A server that was recovered from a cluster has replicas on other devices than their IDs name."""

from __future__ import annotations

import shutil
from contextlib import closing
from typing import TYPE_CHECKING

import pytest

from rucket.config.tables.storage import StorageSettings
from rucket.devices.administration import DeviceAdministration
from rucket.devices.node_devices import open_node_devices, prepare_node_devices
from rucket.disk.os_disk import OsDisk
from rucket.model.errors import DeviceUnavailableError
from rucket.ports.index import Table
from rucket.store.index.sqlite_index import SqliteIndex
from tests.unit.jobs.scrubbing.scrub_world import ScrubWorld
from tests.unit.store.blobs.replica_node import segment_of

if TYPE_CHECKING:
    from pathlib import Path


def test_forgetting_a_device_accounts_for_the_replicas_that_it_held(tmp_path: Path) -> None:
    paths = [tmp_path / name for name in "ab"]
    for path in paths:
        path.mkdir()
    storage = StorageSettings(data_dir=tmp_path / "data", devices=[{"path": it} for it in paths])
    prepare_node_devices(storage)
    directory = storage.directory
    copies = [segment_of([9000], bytes([n]) * 6, device=1)[0] for n in range(40)]
    member = open_node_devices(directory, storage, has_peers=True)
    with closing(member):
        member.blobs.store_replicas(copies)
        lost = [blob_id for blob_id, _ in member.by_number[2].walk_ids(None)]
    assert 0 < len(lost) < len(copies)
    rows = ScrubWorld()
    for blob_id, data in copies:
        rows.put_naming(blob_id.hex(), blob_id, len(data))
    with (
        closing(SqliteIndex(directory.index, OsDisk())) as index,
        index.transaction() as transaction,
        rows.world.index.snapshot() as snapshot,
    ):
        for table in Table:
            transaction.put_all(table, snapshot.scan_with_attachments(table, b"", 1000))
    shutil.rmtree(paths[1])
    administration = DeviceAdministration(directory)

    announced = administration.lost_objects(2, "").objects
    assert [each.key for each in announced] == [blob_id.hex() for blob_id in lost]

    administration.forget(2)
    with closing(open_node_devices(directory)) as devices:
        assert all(map(devices.is_forgotten, lost))
        with pytest.raises(DeviceUnavailableError, match="declared lost"):
            devices.blobs.open(lost[0])
