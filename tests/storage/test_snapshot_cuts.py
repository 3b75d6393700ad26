"""Power cuts while a node installs another node's snapshot."""

from __future__ import annotations

import pytest

from rucket.cluster.log.snapshot_install import SnapshotPaths, install_snapshot
from rucket.ports.index import Table
from rucket.state.rows import applied_position, find_bucket
from rucket.store import rebuilding
from rucket.store.checkpoints import files
from rucket.store.wal.reader import log_extent
from tests.storage.images import Camera, blank_image, restore
from tests.storage.survivors import Thoroughness, after_kill, after_power_cut, fingerprint
from tests.unit.fakes import FakeRandom
from tests.unit.state.applied_log import AppliedLog

PATHS = SnapshotPaths("/seed", "/checkpoints", "/wal")
SEED = "/seed/checkpoint"
ROW_COUNT, ROWS_PER_TRANSACTION = 60, 10


@pytest.fixture(autouse=True)
def _small_transactions(monkeypatch):
    monkeypatch.setattr(rebuilding, "_ROWS_PER_TRANSACTION", ROWS_PER_TRANSACTION)
    monkeypatch.setattr(files, "_FRAME_SIZE_BYTES", 100)


class Machine:
    def __init__(self, image):
        self.machine, index_file = restore(image, "snapshot")
        self.camera = Camera(self.machine, index_file)
        process = self.machine.start("node")
        self.disk, self.index = self.machine.device.attach(process), index_file.open(process)

    def install(self):
        """Returns an image of every moment of the installation."""
        images = []
        self.machine.device.crash_point = lambda _: images.append(self.camera.take())
        install_snapshot(self.disk, PATHS, self.index, FakeRandom())
        return [*images, self.camera.take()]

    def can_rebuild_index(self):
        (checkpoint,) = files.list_checkpoints(self.disk, PATHS.checkpoints)
        return rebuilding.is_replayable_from(checkpoint, log_extent(self.disk, PATHS.log))

    def rows(self):
        return _rows(self.index)


def _rows(index):
    with index.snapshot() as snapshot:
        return [(table, *row) for table in Table for row in snapshot.scan(table, b"", None, 1000)]


def _log(bucket, row_count):
    log = AppliedLog()
    log.make_bucket(bucket)
    with log.index.transaction() as transaction:
        for number in range(row_count):
            transaction.put(Table.OBJECTS, b"%s%03d" % (bucket.encode(), number), bytes(40))
    return log


def _with_seed(old_rows=()):
    node, log = Machine(blank_image((PATHS.snapshot, PATHS.checkpoints))), _log("new", ROW_COUNT)
    with node.index.transaction() as transaction:
        for row in old_rows:
            transaction.put(*row)
    node.index.sync()
    with log.index.snapshot() as snapshot:
        files.write_dump(node.disk, SEED, snapshot)
    return Machine(node.camera.take()), _rows(log.index)


def _survivors(images):
    found = {}
    for image in images:
        for each in (after_kill(image), *after_power_cut(image, Thoroughness(mixture_count=2), 0)):
            found[fingerprint(each.image)] = each.image
    return list(found.values())


def test_a_new_node_loads_in_small_steps_and_shows_nothing_before_the_last():
    node, expected = _with_seed()
    row_counts = set()

    for image in _survivors(node.install()):
        restarted = Machine(image)
        row_counts.add(len(restarted.rows()))
        if restarted.rows() != expected:
            assert restarted.index.read(applied_position)[0] == 0
            assert restarted.index.read(lambda rows: find_bucket(rows, "new")) is None
        restarted.install()
        assert restarted.rows() == expected
        assert restarted.can_rebuild_index()

    assert len(row_counts) > ROW_COUNT / ROWS_PER_TRANSACTION / 2


def test_a_partial_load_leaves_no_rows_if_its_snapshot_is_removed():
    node, expected = _with_seed()
    machines = map(Machine, node.install())
    partial = next(each for each in machines if 0 < len(each.rows()) < len(expected))
    partial.disk.remove(SEED)

    partial.install()

    assert partial.rows() == []


def test_a_returning_node_always_has_all_old_rows_or_all_new_rows():
    log = _log("old", 20)
    log.make_bucket("older")  # Two indexes at the same position have the same rows.
    old = _rows(log.index)
    node, expected = _with_seed(old)

    for image in _survivors(node.install()):
        restarted = Machine(image)
        assert restarted.rows() in (old, expected)
        restarted.install()
        assert restarted.rows() == expected
        assert restarted.can_rebuild_index()
