"""A gateway's writes to another node's devices pass the same guards as that node's own writes."""

import os
import shutil
from contextlib import closing
from types import SimpleNamespace

import pytest

from rucket.cluster.erasure import Profile, coder_for
from rucket.cluster.fragment_runs import RunEncoder
from rucket.config.tables.storage import DeviceSettings, StorageSettings
from rucket.daemon.sharing.machine_board import BoardLink, MachineBoard, Readiness
from rucket.daemon.sharing.sibling_stores import MachineSibling, describe_store
from rucket.datadir.data_directory import LOCK_NAME
from rucket.datadir.machine_records import RECORD_NAME
from rucket.devices.node_devices import open_node_devices, prepare_node_devices
from rucket.disk import os_file
from rucket.disk.os_disk import pin_directory
from rucket.disk.os_file import OsFile
from rucket.model.encoding.raw_buffers import address_of
from rucket.model.errors import DeviceError, OperatingError
from rucket.model.identifiers.slot_ids import slot_ids
from rucket.net.cluster.direct_uploads import DirectUploads, Fragment
from rucket.runtime.system import SystemRandom
from rucket.runtime.system_threads import SystemThreads
from rucket.store.blobs.blob_ids import new_coded_blob_id
from rucket.store.blobs.devices.device_flags import DeviceFlag
from tests.support.polling import wait_until

ADDRESS, GATEWAY = "127.0.0.1:9010", ("owner", "gateway-0")


def _start_node(root):
    disks = [root / "first", root / "second"]
    for disk in disks:
        (disk / "blobs_1_1").mkdir(parents=True)
        (disk / RECORD_NAME).touch()
    devices = tuple(DeviceSettings(path=disk / "blobs_1_1") for disk in disks)
    data_dir = disks[0] / "node_data"
    storage = StorageSettings(data_dir=data_dir, devices=devices, assume_separate_disks=True)
    prepare_node_devices(storage)
    board = MachineBoard(["owner"], [GATEWAY])
    with (
        (data_dir / LOCK_NAME).open("w") as lock,
        pin_directory(data_dir / LOCK_NAME, lock.fileno()),
    ):
        board.offer_store("owner", describe_store(storage, ADDRESS, 1.0))
    board.readiness[GATEWAY].write(Readiness(pid=os.getpid()))

    def sibling(address=ADDRESS):
        link = BoardLink(board, "writer")
        return MachineSibling(link, "owner", address, storage)

    own = open_node_devices(storage.directory, storage, has_peers=True)
    return SimpleNamespace(disks=disks, board=board, sibling=sibling, own=own)


@pytest.fixture
def node(tmp_path):
    return _start_node(tmp_path / "own")


def _slots():
    return slot_ids(new_coded_blob_id(0, 2, 2, SystemRandom(), 2))


def _write(store, *file_ids):
    for file_id in file_ids:
        writer = store.create_replica(file_id, 4)
        try:
            writer.write(b"data")
            writer.finish()
        finally:
            writer.abort()


def _entries(path):
    return sorted(path.rglob("*"))


def test_the_owner_finds_each_slot_on_another_disk(node):
    slots = _slots()
    _write(node.sibling().store(), *slots)

    assert len({node.own.blobs.holder_of(each) for each in slots}) == 2
    with closing(node.own.blobs.open(slots[1])) as reader:
        assert reader.read(0, 4) == b"data"


def test_an_encoders_runs_reach_the_disk_without_a_copy(node, monkeypatch):
    coder, size_bytes, encoded, written, stored = coder_for(Profile(2, 2)), 6 << 20, [], [], []
    sibling, pwrite = node.sibling(), os.pwrite
    monkeypatch.setattr(sibling, "set_writing", lambda **_: None)
    monkeypatch.setattr(os_file, "open_direct", os.dup)  # Not every file system has direct I/O.
    monkeypatch.setattr(os, "pwrite", lambda *it: written.append(address_of(it[1])) or pwrite(*it))
    clock = SimpleNamespace(monotonic_s=float)
    uploads = DirectUploads(sibling, bool, clock, SystemThreads(), lambda _: None)
    fragment = Fragment(_slots()[0], coder.fragment_size_bytes(size_bytes), stored.append, bool, 0)
    upload = uploads.send(fragment, is_reachable=True)

    def send(runs):
        encoded.append(runs[0])
        upload.write_parts([runs[0]])

    RunEncoder(coder, size_bytes, None).write(bytes(size_bytes), send)
    upload.finish()

    assert wait_until(lambda: stored) == [True]
    assert written[:3] == [address_of(each) for each in encoded[:3]]


def test_a_device_that_the_owner_has_flagged_gets_no_fragment(node):
    store, before = node.sibling().store(), _entries(node.disks[1])
    node.own.flags.set_flag(max(node.own.paths), DeviceFlag.FAILED, "path", "a test")

    with pytest.raises(OperatingError, match="cannot store another fragment"):
        _write(store, *_slots())
    assert _entries(node.disks[1]) == before


def test_a_failed_sync_flags_the_device_for_the_owner(node, monkeypatch):
    def fail(_):
        raise DeviceError("Input/output error")

    monkeypatch.setattr(OsFile, "sync_data", fail)
    with pytest.raises(DeviceError):
        _write(node.sibling().store(), _slots()[0])

    assert sum(node.own.flags.has(each, DeviceFlag.FAILED) for each in node.own.paths) == 1


@pytest.mark.parametrize("is_open", [False, True], ids=["before opening", "after opening"])
@pytest.mark.parametrize("is_swapped", [False, True], ids=["unmounted", "swapped"])
@pytest.mark.parametrize("number", [0, 1], ids=["with metadata", "without metadata"])
def test_nothing_is_written_in_place_of_a_disk(node, tmp_path, number, is_swapped, is_open):
    other, store, path = _start_node(tmp_path / "other"), node.sibling().store(), node.disks[number]
    if is_open:
        _write(store, *_slots())
    path.rename(tmp_path / "previous")
    if is_swapped:
        shutil.copytree(other.disks[number], path)
    path.mkdir(exist_ok=True)
    before = _entries(path), _entries(tmp_path / "other")

    with pytest.raises((OperatingError, FileNotFoundError)):
        _write(store, *_slots())
    assert (_entries(path), _entries(tmp_path / "other")) == before


def test_a_write_that_outlasts_its_node_fails_without_flagging_the_device(node):
    store = node.sibling().store()
    writer = store.create_replica(_slots()[0], 4)
    writer.write(b"data")
    node.board.forget_node("owner", keeps_devices=True)

    with pytest.raises(OperatingError, match="has stopped"):
        writer.finish()
    writer.abort()
    assert not any(node.own.flags.has(it, flag) for it in node.own.paths for flag in DeviceFlag)


def test_a_stopping_node_accepts_no_new_writes_but_lets_the_others_finish(node):
    sibling = node.sibling()
    store = sibling.store()
    node.board.readiness[GATEWAY].clear()

    assert (sibling.store(), store.is_valid) == (None, True)


def test_a_namesake_on_another_machine_has_no_store_here(node):
    assert node.sibling("10.0.0.2:9010").store() is None
