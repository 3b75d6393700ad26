"""Devices return and are replaced under processes that keep their handles open."""

import shutil
from contextlib import closing
from dataclasses import replace
from pathlib import Path

import pytest

from rucket.config.tables.storage import StorageSettings
from rucket.datadir.host import SYSTEM_HOST
from rucket.devices import recovery
from rucket.devices.administration import DeviceAdministration
from rucket.devices.node_devices import DeviceWatch, open_node_devices, prepare_node_devices
from rucket.devices.recovery import DeviceRecovery
from rucket.model.errors import (
    DataDirectoryError,
    DeviceForgottenError,
    DeviceUnavailableError,
    InvalidRequest,
)
from rucket.store.blobs.blob_ids import new_file_blob_id
from rucket.store.blobs.devices import device_preparation


class Node:
    """A node with one device. Moving the directory keeps open files usable, as unmounting does."""

    def __init__(self, root: Path) -> None:
        self.path, self._shelf = root / "slot", root / "shelf"
        self.storage = StorageSettings(data_dir=root / "data", devices=[{"path": self.path}])
        prepare_node_devices(self.storage)
        self.mount = "/ on /slot"
        directory = self.storage.directory
        self.devices = open_node_devices(directory, self.storage)
        self.blobs = self.devices.blobs
        self.monitor = DeviceRecovery(directory, mount_of=self._mount_of)
        self.check()

    def _mount_of(self, path):
        return self.mount if path == str(self.path) else "/ on /"

    def check(self, *, replaces=True):
        self.monitor.check(1, replaces=replaces)
        return DeviceWatch(str(self.storage.data_dir)).check(1).state

    def unmount(self):
        self.path.rename(self._shelf)
        self.path.mkdir()
        self.mount = "/ on /"

    def mount_empty(self):
        self.mount = "/ on /slot"

    def mount_previous(self):
        shutil.rmtree(self.path)
        self._shelf.rename(self.path)
        self.mount = "/ on /slot"

    def store(self, body):
        return self.blobs.store_all("STANDARD", [body])[0]

    def read_after_restart(self, blob_id):
        with (
            closing(open_node_devices(self.storage.directory)) as devices,
            closing(devices.blobs.open(blob_id)) as reader,
        ):
            return reader.read(0, reader.size_bytes)


@pytest.fixture
def node(tmp_path):
    node = Node(tmp_path)
    with closing(node.devices):
        yield node


@pytest.mark.parametrize("mount", ["/ on /", "/mnt/slot on /slot"], ids=["host", "container"])
def test_the_path_of_an_unmounted_disk_is_never_filled(node, mount):
    node.unmount()
    node.mount = mount

    assert node.check() == "lost"
    with pytest.raises(InvalidRequest, match="No disk is mounted"):
        node.monitor.replace(1)
    assert list(node.path.iterdir()) == []


def test_a_replica_is_not_written_below_a_mount_point_before_the_loss_is_noticed(node):
    node.unmount()

    with pytest.raises(DeviceUnavailableError):
        node.blobs.create_replica(new_file_blob_id(7, SYSTEM_HOST.random), 10)
    assert list(node.path.iterdir()) == []


def test_lost_disks_stay_separate_disks_when_another_disk_returns(tmp_path):
    """A lower count would make the cluster re-encode all of its large objects."""
    paths = [tmp_path / name for name in "abcd"]
    names = dict(zip(map(str, paths), ["sdb", "sdc", "sdd", "sde"], strict=True))
    host = replace(SYSTEM_HOST, disk_keys=lambda asked: {it: names.get(it, "sda") for it in asked})
    storage = StorageSettings(data_dir=tmp_path / "data", devices=[{"path": it} for it in paths])
    prepare_node_devices(storage)
    monitor = DeviceRecovery(storage.directory)
    with closing(open_node_devices(storage.directory, storage, host=host)) as devices:
        for path in paths[:3]:
            path.rename(path.with_suffix(".out"))
            del names[str(path)]
        assert devices.blobs.lost_devices() == {1, 2, 3}

        paths[2].with_suffix(".out").rename(paths[2])
        names[str(paths[2])] = "sdb"  # The kernel reuses the first free name.
        monitor.check(3, replaces=False)

        assert devices.blobs.lost_devices() == {1, 2}
        assert devices.blobs.disk_counts().total == 4


def test_a_disk_is_used_again_each_time_it_returns(node):
    for _ in range(3):
        blob_id = node.store(b"kept")
        node.unmount()
        assert node.check() == "lost"
        with pytest.raises(DeviceUnavailableError):
            node.store(b"refused")
        node.mount_previous()
        assert node.check() == "ok"
        assert node.read_after_restart(blob_id) == b"kept"


def test_a_process_that_missed_the_swap_writes_to_the_new_disk(node):
    old = node.store(b"opens a segment")
    node.unmount()
    node.mount_empty()

    assert node.check() == "ok"
    assert node.read_after_restart(node.store(b"new")) == b"new"
    assert node.blobs.return_count() == 1
    with pytest.raises(DeviceForgottenError):
        node.blobs.open(old)


def test_a_disk_with_content_or_without_permission_to_replace_stays_unused(node):
    node.unmount()
    node.mount_empty()
    assert node.check(replaces=False) == "lost"
    (node.path / "thesis.txt").touch()

    assert node.check() == "lost"
    assert [each.name for each in node.path.iterdir()] == ["thesis.txt"]


def test_a_replaced_disk_is_neither_listed_nor_accepted_when_it_comes_back(node):
    node.store(b"stale")
    node.unmount()
    node.mount_empty()
    node.check()
    node.mount_previous()

    assert node.check() == "lost"
    assert node.blobs.lost_devices() == {1}
    assert node.blobs.list_ids(None, 10) == []
    with pytest.raises(DataDirectoryError, match="that number belongs to"):
        prepare_node_devices(node.storage)


def test_a_replacement_that_a_crash_interrupts_is_completed_at_the_next_start(node, monkeypatch):
    def crash(*_):
        raise KeyboardInterrupt

    node.unmount()
    node.mount_empty()
    with monkeypatch.context() as patch, pytest.raises(KeyboardInterrupt):
        patch.setattr(recovery, "update_registry_entry", crash)
        node.check()

    prepare_node_devices(node.storage)

    assert DeviceWatch(str(node.storage.data_dir)).check(1).state == "ok"


def test_admin_requests_tolerate_a_process_that_is_registering_a_new_disk(node, monkeypatch):
    gateway = DeviceAdministration(node.storage.directory)
    write_registry, states = device_preparation.write_registry, []

    def write_during_requests(*arguments):
        states.append(gateway.check(1).state)
        for request in (gateway.replace, gateway.forget):
            with pytest.raises(DeviceUnavailableError, match="Try again"):
                request(1)
        write_registry(*arguments)

    node.unmount()
    node.mount_empty()
    monkeypatch.setattr(device_preparation, "write_registry", write_during_requests)

    assert (node.check(), states) == ("ok", ["lost"])


@pytest.mark.parametrize("change", ["packed blob", "file", "deletion"])
def test_a_swapped_disk_is_not_changed_before_the_next_check(node, tmp_path, change):
    other = Node(tmp_path / "other")
    with closing(other.devices):
        theirs = other.store(bytes(2 * 1024 * 1024))
    node.unmount()
    other.path.replace(node.path)
    before = {each: each.stat().st_mtime_ns for each in node.path.rglob("*")}
    changes = {
        "packed blob": lambda: node.store(b"small"),
        "file": lambda: node.store(bytes(2 * 1024 * 1024)),
        "deletion": lambda: node.devices.by_number[1].delete(theirs),
    }

    with pytest.raises(DeviceUnavailableError):
        changes[change]()

    assert {each: each.stat().st_mtime_ns for each in node.path.rglob("*")} == before
    assert DeviceWatch(str(node.storage.data_dir)).check(1).state == "lost"
    node.mount_previous()
    assert node.check() == "ok"
    assert node.read_after_restart(node.store(b"later")) == b"later"
