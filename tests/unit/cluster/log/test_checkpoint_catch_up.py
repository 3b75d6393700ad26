"""A node whose log starts at a checkpoint can backfill another node."""

import os
import posixpath
from contextlib import closing
from types import SimpleNamespace

import pytest

from rucket.cluster.consensus.messages import (
    CheckpointPiece,
    Fetch,
    FetchCheckpoint,
    encode_envelope,
)
from rucket.cluster.consensus.raft_log import RaftLog
from rucket.cluster.log import catch_up, snapshot_install
from rucket.cluster.log.catch_up import CatchUp
from rucket.cluster.log.snapshot_install import (
    SnapshotFetchedError,
    SnapshotPaths,
    install_snapshot,
)
from rucket.disk.os_disk import OsDisk
from rucket.jobs.checkpoints import CheckpointJob
from rucket.model.errors import StorageFullError
from rucket.ports.index import Table
from rucket.ports.log import LogEntry
from rucket.runtime.asyncio_tasks import AsyncioTasks
from rucket.state.rows import applied_position
from rucket.store.checkpoints.metadata_space import MetadataSpace
from rucket.store.checkpoints.retention import CheckpointManager
from rucket.store.wal.repair import create_empty_log
from tests.unit.fakes import FakeClock, FakeCommits, FakeIndex, FakeRandom
from tests.unit.state.applied_log import AppliedLog, dump

DISK = OsDisk()


class Node:
    def __init__(self, root, tasks, index):
        self.paths = SnapshotPaths(*(str(root / name) for name in ("seed", "checkpoints", "wal")))
        self.index, self.sent, clock = index, [], FakeClock()
        self.clock = clock
        self.undelivered = None
        self.catch_up = CatchUp(
            self, self, DISK, self.paths, tasks, clock, lambda: self.undelivered
        )
        self.checkpoints = CheckpointManager(DISK, self.paths.checkpoints, index)
        self.job = CheckpointJob(
            log_bytes_min=1 << 30,
            keeper=self.checkpoints,
            index=index,
            space=MetadataSpace(
                DISK,
                posixpath.dirname(self.paths.log),
                self.paths.log,
                self.paths.checkpoints,
                lambda: 0,
            ),
            commits=FakeCommits(index, clock),
            tasks=tasks,
            clock=clock,
            observer=SimpleNamespace(taken=lambda *_: None),
        )
        create_empty_log(DISK, self.paths.log, self.last + 1, 1, FakeRandom())

    @property
    def last(self):
        return self.index.read(applied_position)[0]

    @property
    def last_hlc(self):
        return self.index.read(applied_position)[1]

    def send(self, _name, message):
        self.sent.append(message)

    def applied_state(self):
        return RaftLog(), 0

    async def mark_raft_log_behind(self):
        pass

    async def fetch_from(self, source):
        """Returns whether this node has installed a checkpoint."""
        self.send("source", Fetch(self.last, self.last_hlc))
        while self.sent:
            request = self.sent.pop()
            if isinstance(request, FetchCheckpoint):
                await source.catch_up.serve_checkpoint_chunk("new", request)
            else:
                await source.catch_up.serve_fetch("new", request)
            self.catch_up.on_response("source", source.sent.pop())
            try:
                await self.catch_up.step()
            except SnapshotFetchedError:
                return bool(install_snapshot(DISK, self.paths, self.index, FakeRandom()))
        return False


@pytest.fixture
async def nodes(tmp_path):
    """A source that has only an index, and two empty nodes."""
    log = AppliedLog()
    log.make_bucket()
    with closing(AsyncioTasks(1)) as tasks:
        indexes = {"source": log.index, "second": FakeIndex(), "third": FakeIndex()}
        yield [Node(tmp_path / name, tasks, each) for name, each in indexes.items()]


async def test_a_node_passes_on_the_checkpoint_that_it_installed(nodes):
    source, second, third = nodes
    source.checkpoints.take()
    assert await second.fetch_from(source)

    assert await third.fetch_from(second)

    assert third.index.read(dump) == source.index.read(dump)
    assert not await third.fetch_from(second), "the same checkpoint was installed again"
    assert not third.catch_up.problem
    assert await third.job.step() == 0


@pytest.mark.parametrize("backlog", [None, 0, 1])
@pytest.mark.parametrize("is_long", [True, False])
async def test_an_empty_node_replays_only_a_short_or_undelivered_log(
    nodes, monkeypatch, is_long, backlog
):
    source, *_ = nodes
    source.undelivered = None if backlog is None else source.last + 1 - backlog
    source.checkpoints.take()
    entries = [LogEntry(1, 1, b"the first command")]
    monkeypatch.setattr(catch_up, "_read_chunk", lambda *_: entries)
    monkeypatch.setattr(catch_up, "REPLAYED_COMMANDS_MAX", source.last - is_long, raising=False)

    await source.catch_up.serve_fetch("new", Fetch(0, 0))

    response = source.sent.pop()
    assert (response.checkpoint, len(response.commands)) == (
        (source.last, 0) if is_long and not backlog else (0, 1)
    )


async def test_a_different_history_is_detected_at_the_checkpoint(nodes):
    source, *_ = nodes
    source.checkpoints.take()

    await source.catch_up.serve_fetch("other", Fetch(source.last, source.last_hlc + 1))

    assert "differs" in source.sent.pop().trouble


async def test_a_node_without_a_checkpoint_reports_that_and_creates_one(nodes):
    source, second, _ = nodes
    assert not await second.fetch_from(source)
    assert "no usable checkpoint" in second.catch_up.problem

    assert [await source.job.step(), await source.job.step()] == [1, 0]

    assert await second.fetch_from(source)
    assert not second.catch_up.problem


async def test_a_damaged_checkpoint_is_replaced(nodes):
    source, second, _ = nodes
    checkpoint = source.checkpoints.take()
    with closing(DISK.open(checkpoint.path, writable=True)) as file:
        file.write_at(checkpoint.size_bytes // 2, [b"damage"])

    assert not await second.fetch_from(source)
    assert "is damaged" in second.catch_up.problem
    assert not await second.fetch_from(source)

    assert await source.job.step() == 1
    assert await second.fetch_from(source)


async def test_a_checkpoint_arrives_over_a_link_that_is_too_slow_for_large_chunks(nodes):
    source, second, _ = nodes
    with source.index.transaction() as transaction:
        for number in range(100):
            transaction.put(Table.META, b"filler%d" % number, os.urandom(10_000))
    source.checkpoints.take()
    bytes_per_s, is_fetched = 20_000, False

    for _ in range(100):
        second.clock.now_ms += 100
        second.catch_up.request("source")
        if not second.sent:
            second.clock.now_ms += 10_000
            continue
        request = second.sent.pop()
        if isinstance(request, Fetch):
            await source.catch_up.serve_fetch("new", request)
        else:
            await source.catch_up.serve_checkpoint_chunk("new", request)
        response = source.sent.pop()
        transfer_s = len(encode_envelope((1, response))) / bytes_per_s
        second.clock.now_ms += int(1000 * min(transfer_s, 10))
        if transfer_s > 10:  # The sender's probe is not answered, so it closes the connection.
            second.catch_up.connection_lost()
            continue
        second.catch_up.on_response("source", response)
        try:
            await second.catch_up.step()
        except SnapshotFetchedError:
            is_fetched = True
            break

    assert is_fetched


async def test_a_download_that_does_not_fit_is_removed_and_starts_again(nodes, monkeypatch):
    source, second, _ = nodes
    source.checkpoints.take()
    errors = [StorageFullError("the disk is full")]

    def write_chunk(snapshot, chunk, write=snapshot_install.IncomingSnapshot.write_chunk):
        if errors:
            write(snapshot, CheckpointPiece(chunk.position, 0, chunk.size_bytes, chunk.data[:1]))
            raise errors.pop()
        return write(snapshot, chunk)

    monkeypatch.setattr(snapshot_install.IncomingSnapshot, "write_chunk", write_chunk)

    assert not await second.fetch_from(source)
    assert "does not fit" in second.catch_up.problem
    assert not DISK.list_directory(second.paths.snapshot)
    assert await second.fetch_from(source)
