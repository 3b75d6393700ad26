"""A node with a new data directory accepts only its own devices, and withholds them at first."""

from __future__ import annotations

import shutil
from contextlib import closing

import pytest

from rucket.cluster.log.consensus_state import has_consensus_state
from rucket.config.tables.storage import StorageSettings
from rucket.devices.node_devices import (
    DeviceWatch,
    check_node_devices,
    open_node_devices,
    prepare_node_devices,
)
from rucket.devices.previous_node import ClusterMember
from rucket.model.errors import DataDirectoryError
from rucket.store.blobs.device_records import DEVICE_OWNER, OwnerRecord
from rucket.store.blobs.devices.device_preparation import read_registry

MEMBER = ClusterMember("one", "fingerprint")


def _storage(root, *names):
    devices = [{"path": root / name} for name in names]
    return StorageSettings(data_dir=root / "data", devices=devices)


def _lose_data_directory(root, *names, has_owner=True):
    storage = _storage(root, *names)
    prepare_node_devices(storage, member=MEMBER)
    directory = storage.directory
    with closing(open_node_devices(directory, storage)) as devices:
        devices.blobs.store_all("STANDARD", [b"blob"])
    owner = OwnerRecord(
        "one", "fingerprint", (), read_registry(directory.disk, directory.devices), 1
    )
    for name in names if has_owner else ():
        DEVICE_OWNER.write(directory.disk, f"{root}/{name}/owner.json", owner)
    shutil.rmtree(storage.data_dir)
    return storage


@pytest.mark.parametrize("has_owner", [True, False])
@pytest.mark.parametrize("uses_raft", [True, False])
def test_the_devices_are_withheld_even_after_a_restart(tmp_path, has_owner, uses_raft):
    storage = _lose_data_directory(tmp_path, "a", has_owner=has_owner)
    member, directory = ClusterMember("one", "fingerprint", uses_raft), storage.directory

    for _ in range(2):
        check_node_devices(storage, member)
        prepare_node_devices(storage, member=member)

        assert [each.state for each in DeviceWatch(directory.root)()] == ["lost"]
        assert open_node_devices(directory, storage, has_peers=True).blobs.list_ids(None, 1) == []
        assert has_consensus_state(directory.disk, directory.raft_log) == uses_raft


@pytest.mark.parametrize(
    ("member", "message"),
    [
        (ClusterMember("two", "fingerprint"), "belongs to the node one"),
        (ClusterMember("one", "other"), "belongs to another cluster"),
        (None, "A single server cannot use its devices"),
    ],
)
def test_any_other_server_refuses_the_devices(tmp_path, member, message):
    storage = _lose_data_directory(tmp_path, "a")

    with pytest.raises(DataDirectoryError, match=message):
        check_node_devices(storage, member)
    assert not storage.data_dir.exists()


def test_devices_of_two_earlier_nodes_are_refused_together(tmp_path):
    for name in ("a", "b"):
        _lose_data_directory(tmp_path, name, has_owner=False)

    with pytest.raises(DataDirectoryError, match="belongs to the node"):
        check_node_devices(_storage(tmp_path, "a", "b"), MEMBER)


def test_an_unmounted_device_keeps_its_number_and_its_path_stays_empty(tmp_path):
    _lose_data_directory(tmp_path, "a", "b")
    (tmp_path / "b").rename(tmp_path / "shelf")
    storage = _storage(tmp_path, "a", "b", "new")

    prepare_node_devices(storage, member=MEMBER)

    views = DeviceWatch(str(storage.data_dir))()
    assert [(each.number, each.state) for each in views] == [(1, "lost"), (2, "lost"), (3, "ok")]
    assert not (tmp_path / "b").exists()
