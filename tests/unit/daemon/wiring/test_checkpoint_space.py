"""Repair, re-encoding and backups leave the space that the next checkpoint needs."""

from contextlib import closing
from dataclasses import replace
from functools import partial
from types import SimpleNamespace

import pytest

from rucket.backup.cluster_backup import _dump_index
from rucket.cluster.blobs.widening import WideningPolicy
from rucket.config.settings import Settings
from rucket.daemon.wiring.checkpoints import hold_checkpoint_space
from rucket.daemon.wiring.replicas import _repair_space_bytes
from rucket.datadir.host import SYSTEM_HOST
from rucket.disk.os_disk import OsDisk
from rucket.model.errors import StorageFullError
from rucket.ports.index import Table
from rucket.ports.replicas import DiskUsage
from rucket.store.index.sqlite_index import SqliteIndex
from rucket.store.space_budget import SpaceBudget
from tests.unit.fakes import FakeClock

MIB, GIB = 1024**2, 1024**3


class SmallDisk(OsDisk):
    def __init__(self, free_bytes):
        super().__init__()
        self.free_bytes = lambda _: free_bytes
        self.capacity_bytes = lambda _: GIB
        self.file_system_of = lambda _: "data"


@pytest.fixture
def settings(tmp_path):
    return Settings(storage={"data_dir": str(tmp_path)})


def resources(index_bytes):
    return SimpleNamespace(disk=SmallDisk(300 * MIB), index_size_bytes=lambda: index_bytes)


@pytest.mark.parametrize(("file_system", "has_space"), [("data", False), ("other", True)])
def test_repair_leaves_the_space_only_on_a_shared_disk(settings, file_system, has_space):
    budgets = {0: SpaceBudget(300 * MIB, GIB, identify=lambda: file_system)}
    local = SimpleNamespace(budgets=lambda: budgets, lost_devices=frozenset)
    assert (_repair_space_bytes(settings, resources(200 * MIB), local) > 0) == has_space


@pytest.mark.parametrize("is_at_risk", [True, False])
@pytest.mark.parametrize(("index_bytes", "has_space"), [(200 * MIB, False), (MIB, True)])
def test_reencoding_leaves_the_space(settings, index_bytes, has_space, is_at_risk):
    widening = WideningPolicy(
        SimpleNamespace(map=None, peers=[]),
        SimpleNamespace(fragments=None),
        FakeClock(),
        0,
        lambda: DiskUsage(GIB - 300 * MIB, GIB),
        partial(hold_checkpoint_space, settings, resources(index_bytes)),
    )
    assert widening.has_capacity(is_at_risk=is_at_risk) == has_space


def test_a_backup_leaves_the_space(settings, tmp_path):
    (tmp_path / "index").mkdir()
    with closing(SqliteIndex(settings.storage.directory.index, OsDisk())) as index:
        with index.transaction() as transaction:
            transaction.put(Table.OBJECTS, b"key", bytes(2 * MIB))

        def dump(free_bytes):
            host = replace(SYSTEM_HOST, open_disk=lambda: SmallDisk(free_bytes))
            return _dump_index(host, settings, str(tmp_path), predecessor=None)

        with pytest.raises(StorageFullError, match="temporary copy of the index"):
            dump(35 * MIB)
        assert dump(40 * MIB).row_count == 1
