"""A device counts as drained exactly when the remaining devices have all of its blobs."""

import itertools
from types import SimpleNamespace

import pytest

from rucket.devices.node_devices import DeviceDrainer
from rucket.model.errors import DeviceUnavailableError
from rucket.store.blobs import passes
from rucket.store.blobs.blob_ids import new_coded_blob_id, new_file_blob_id
from rucket.store.blobs.devices.device_flags import DeviceFlag
from rucket.store.blobs.evacuation.draining import DeviceDrain
from rucket.store.blobs.evacuation.rescue import DeviceRescue
from tests.unit.fakes import FakeRandom
from tests.unit.store.blobs.replica_node import segment_of

TWO, THREE = {0: 1, 1: 1}, {0: 1, 1: 1, 2: 1}


def _job(kind, node, referenced, number=0):
    def with_prefix(prefix):
        return (each for each in sorted(referenced) if each.startswith(prefix))

    observer = SimpleNamespace(moved=lambda _: None, passed=lambda _: None)
    return kind(number, node.devices[number], node.blobs, with_prefix, observer)


def _finish(job):
    while job.step():
        pass
    return job.is_complete if isinstance(job, DeviceRescue) else job.is_empty


def test_a_rescue_ignores_the_blobs_of_other_nodes(start):
    stored, elsewhere = segment_of([9000] * 2)
    start().blobs.store_replicas([stored])
    foreign = [new_file_blob_id(0, FakeRandom()), new_coded_blob_id(0, 2, 2, FakeRandom())]
    node = start(TWO, draining=[0])

    assert _finish(_job(DeviceRescue, node, [stored[0], elsewhere[0], *foreign]))
    assert start({1: 1}).contents() == [stored]


def test_a_rescue_copies_all_blobs_while_the_index_is_being_backfilled(start):
    writer = start()
    writer.blobs.store_all("STANDARD", [b"packed"])
    writer.blobs.store_replicas([*segment_of([9000]), (new_file_blob_id(0, FakeRandom()), b"file")])
    expected = writer.contents()

    assert _finish(_job(DeviceRescue, start(TWO, draining=[0]), []))
    assert len(expected) == 3
    assert start({1: 1}).contents() == expected


@pytest.mark.parametrize("remedy", ["delete", "repair"])
def test_a_rescue_finishes_once_a_damaged_blob_is_no_longer_needed(start, remedy):
    copies = segment_of([9000])
    referenced = [copies[0][0]]
    start().blobs.store_replicas(copies)
    node = start(TWO, draining=[0])
    node.overwrite(referenced[0], 1000, b"damage")
    rescue = _job(DeviceRescue, node, referenced)
    assert not _finish(rescue)
    assert not _finish(rescue)

    if remedy == "delete":
        referenced.clear()
    else:
        node.blobs.store_replicas(copies)

    assert _finish(rescue)


@pytest.mark.parametrize("kinds", list(itertools.product([DeviceRescue, DeviceDrain], repeat=2)))
def test_two_draining_devices_do_not_rely_on_each_other(start, monkeypatch, kinds):
    monkeypatch.setattr(passes, "BYTES_PER_STEP", 1)
    monkeypatch.setattr("rucket.store.blobs.evacuation.rescue.BYTES_PER_STEP", 1)
    blob = new_file_blob_id(0, FakeRandom()), b"on both devices"
    node = start(THREE, draining=[0, 1])
    for number in (0, 1):
        node.devices[number].store_replicas([blob])
    jobs = [_job(kind, node, [blob[0]], number) for number, kind in enumerate(kinds)]

    for job in jobs * 20:
        job.step()

    assert all(map(_finish, jobs))
    assert start({2: 1}).contents() == [blob]


@pytest.mark.parametrize("kind", [DeviceRescue, DeviceDrain])
def test_an_unmounted_device_is_not_drained(start, kind):
    copies = segment_of([9000])
    start().blobs.store_replicas(copies)
    node = start(TWO, draining=[0])
    (node.root / "0").rename(node.root / "unmounted")

    with pytest.raises(DeviceUnavailableError, match="unmounted"):
        _finish(_job(kind, node, [copies[0][0]]))


@pytest.mark.parametrize("flag", [None, DeviceFlag.FAILED, DeviceFlag.LOST])
def test_a_drain_that_cannot_finish_reports_a_hold(start, flag):
    copies = segment_of([9000])
    start().blobs.store_replicas(copies)
    node = start(TWO, draining=[0])
    node.overwrite(copies[0][0], 1000, b"damage")
    flags = SimpleNamespace(has=lambda _, wanted: wanted is flag)
    drainer = DeviceDrainer(
        SimpleNamespace(by_number=node.devices, blobs=node.blobs, flags=flags, quarantine=None),
        SimpleNamespace(number=0, path="/disk"),
        None,
        lambda prefix: (each for each, _ in copies if each.startswith(prefix)),
        SimpleNamespace(moved=lambda _: None, passed=lambda _: None),
    )
    assert drainer.holds() == ()

    while drainer.step():
        pass

    assert [each.reason for each in drainer.holds()] == ["device-blocked"]
