"""A node that begins again with the checkpoint of another member."""

from __future__ import annotations

import shutil
from contextlib import contextmanager
from typing import TYPE_CHECKING

import pytest

from rucket.cluster.log import snapshot_install
from rucket.config.settings import Settings
from rucket.daemon.repair.metadata_recovery import can_build_index
from rucket.daemon.wiring.build import NodeParts, build_node
from rucket.devices.node_devices import prepare_node_devices
from rucket.model.errors import StorageFullError
from rucket.ports.index import Table
from rucket.state.rows import applied_position
from rucket.store import rebuilding
from rucket.store.checkpoints.files import list_checkpoints, write_dump
from rucket.store.checkpoints.retention import CheckpointManager
from rucket.store.index.caching_reader import CachingIndexReader
from rucket.store.index.row_versions import SIZE_BYTES, RowVersions
from rucket.store.index.sqlite_index import SqliteIndexReader
from rucket.store.wal.reader import log_start
from tests.unit.state.applied_log import AppliedLog

if TYPE_CHECKING:
    from collections.abc import Iterator
    from pathlib import Path

PEERS = ("a=127.0.0.1:9002", "b=127.0.0.1:9012", "c=127.0.0.1:9022")


@contextmanager
def _built(root: Path, stamps: RowVersions) -> Iterator[NodeParts]:
    settings = Settings(
        storage={"data_dir": str(root)},
        cluster={"node_id": "a", "peers": PEERS, "secret": "0123456789abcdef" * 2},
    )
    prepare_node_devices(settings.storage)
    node = build_node(settings, stamps)
    try:
        yield node
    finally:
        node.tasks.close()
        node.index.close()
        node.member.log.close()


def _put_seed(node: NodeParts, *more_buckets: str) -> int:
    """Has the rows of another log wait for the next start; returns up to where they show it."""
    log = AppliedLog()
    log.make_bucket()
    for name in more_buckets:
        log.make_bucket(name)
    node.disk.make_directory(node.directory.incoming_snapshot)
    with log.index.snapshot() as snapshot:
        write_dump(node.disk, f"{node.directory.incoming_snapshot}/checkpoint", snapshot)
        return applied_position(snapshot)[0]


def _open(node: NodeParts) -> None:
    node.install_snapshot()
    node.open()


async def test_other_processes_dont_go_on_with_rows_that_a_seed_has_replaced(
    tmp_path: Path,
) -> None:
    """Gateways run on while the node restarts, and remember what they read meanwhile."""
    stamps = RowVersions(bytearray(SIZE_BYTES))
    with _built(tmp_path, stamps) as node:
        with node.index.transaction() as transaction:
            transaction.put(Table.USERS, b"gone", b"row")
        index = SqliteIndexReader(node.directory.index)
        reader = CachingIndexReader(index, stamps)
        assert reader.read(lambda rows: rows.get(Table.USERS, b"gone")) == b"row"
        _put_seed(node)

        _open(node)

        assert reader.read(lambda rows: rows.get(Table.USERS, b"gone")) is None
        index.close()


async def test_a_node_that_died_while_it_began_with_a_seed_does_it_again(tmp_path: Path) -> None:
    """Its index shows what the seed does then, and there is no log."""
    with _built(tmp_path, RowVersions(bytearray(SIZE_BYTES))) as node:
        _put_seed(node)
        _open(node)
        position = _put_seed(node)
    for segment in (tmp_path / "wal").iterdir():
        segment.unlink()
    with _built(tmp_path, RowVersions(bytearray(SIZE_BYTES))) as node:
        _open(node)

        assert node.store.applied_sequence_number == position


async def test_a_member_whose_index_was_set_aside_builds_it_from_a_checkpoint(
    tmp_path: Path,
) -> None:
    """Its log doesn't go back to the first command."""
    with _built(tmp_path, RowVersions(bytearray(SIZE_BYTES))) as node:
        position = _put_seed(node)
        _open(node)
        index = SqliteIndexReader(node.directory.index)
        CheckpointManager(node.disk, node.directory.checkpoints, index).take()
        index.close()
        rows = _rows(node)
    shutil.rmtree(tmp_path / "index")
    assert can_build_index(node.directory, node.disk)
    with _built(tmp_path, RowVersions(bytearray(SIZE_BYTES))) as node:
        _open(node)

        assert node.store.applied_sequence_number == position
        assert _rows(node) == rows


def _rows(node: NodeParts) -> list[tuple[bytes, bytes]]:
    with node.index.snapshot() as snapshot:
        return [row for table in Table for row in snapshot.scan(table, b"", None, 1000)]


def _fall_behind(node: NodeParts) -> int:
    """Installs one snapshot, and returns the position of a newer snapshot that is pending."""
    _put_seed(node)
    node.install_snapshot()
    return _put_seed(node, "second", "third")


def _fail_while(monkeypatch, owner, name, is_full) -> None:
    original = getattr(owner, name)

    def call(*arguments):
        if is_full():
            raise StorageFullError("the disk is full")
        return original(*arguments)

    monkeypatch.setattr(owner, name, call)


@pytest.mark.parametrize("needed", ["checkpoints", "reserve"])
async def test_a_snapshot_may_use_the_space_of_other_files(tmp_path, monkeypatch, needed):
    with _built(tmp_path, RowVersions(bytearray(SIZE_BYTES))) as node:
        position = _fall_behind(node)
        (tmp_path / "reserve").touch()
        is_full = {
            "checkpoints": lambda: list_checkpoints(node.disk, node.directory.checkpoints),
            "reserve": (tmp_path / "reserve").exists,
        }
        _fail_while(monkeypatch, snapshot_install, "put_rows", is_full[needed])

        _open(node)

        assert node.store.applied_sequence_number == position


@pytest.mark.parametrize("is_new", [True, False])
async def test_a_node_starts_without_a_snapshot_that_does_not_fit(tmp_path, monkeypatch, is_new):
    with _built(tmp_path, RowVersions(bytearray(SIZE_BYTES))) as node:
        (_put_seed if is_new else _fall_behind)(node)
        rows = _rows(node)
        for module in (snapshot_install, rebuilding):
            _fail_while(monkeypatch, module, "put_rows", lambda: True)

        _open(node)

        assert _rows(node) == rows
        assert not list((tmp_path / "seed").iterdir())


async def test_committed_rows_may_use_the_space_of_their_snapshot(tmp_path, monkeypatch):
    with _built(tmp_path, RowVersions(bytearray(SIZE_BYTES))) as node:
        position = _fall_behind(node)
        _fail_while(monkeypatch, node.index, "sync", (tmp_path / "seed/checkpoint").exists)

        _open(node)

        assert node.store.applied_sequence_number == position
        assert log_start(node.disk, node.directory.log) == position + 1
