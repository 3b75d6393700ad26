"""The scrubber finds damage in a real index, and the server's repair steps rebuild the index."""

from __future__ import annotations

import asyncio
import sqlite3
from contextlib import closing, suppress
from typing import TYPE_CHECKING, Any

import pytest

from rucket.daemon.repair.index_repair import IndexRepair, RepairState
from rucket.datadir.data_directory import DataDirectory
from rucket.disk.os_disk import OsDisk
from rucket.jobs.scrubbing.scrubber import Scrubber, ScrubPace, ScrubPorts
from rucket.model.errors import CorruptionError
from rucket.ports.cluster import UNREACHABLE, ClusterView, MemberView
from rucket.ports.index import Table
from rucket.runtime.asyncio_tasks import AsyncioTasks
from rucket.runtime.system import SystemClock, SystemRandom
from rucket.store.blobs.files.file_blobs import FileBlobs
from rucket.store.checkpoints.retention import CheckpointManager
from rucket.store.index.sqlite_index import SqliteIndexReader
from rucket.store.scrub_cursor_file import ScrubCursorFile
from tests.storage.bitrot.image import rows_of
from tests.unit.jobs.scrubbing.scrub_world import Watcher

if TYPE_CHECKING:
    from collections.abc import Callable
    from pathlib import Path

    from tests.storage.bitrot.image import Image

START_COUNT_MAX = 4
DAMAGE = {
    "a row with a checksum mismatch": f"UPDATE t{Table.OBJECTS} SET value = X'3f'",
    "lost reference counts": f"DELETE FROM t{Table.BLOB_REFERENCES}",
    "lost objects": f"DELETE FROM t{Table.OBJECTS}",
}


class _IdleError(Exception):
    """The repair has had its turns."""


class _Turns(AsyncioTasks):
    """Tasks that do not wait, and that end a polling loop after a few turns."""

    sleep_count = 0

    async def sleep(self, _: float) -> None:
        self.sleep_count += 1
        if self.sleep_count > 8:
            raise _IdleError


class Server:
    """The steps of a server that take part in a repair, on a real data directory.

    Attributes:
        view: the state of the cluster, or None for a single server.
        after_rebuild: called after each rebuild, before the server starts again.
    """

    def __init__(self, root: Path) -> None:
        self.directory = DataDirectory(str(root), OsDisk())
        self.root = root
        self.view: ClusterView | None = None
        self.after_rebuild: Callable[[], None] = lambda: None

    def damage(self, statement: str = DAMAGE["lost objects"]) -> None:
        with closing(sqlite3.connect(self.directory.index)) as index:
            index.execute(statement)
            index.commit()

    def rows(self) -> Any:
        with closing(SqliteIndexReader(self.directory.index)) as reader:
            return rows_of(reader)

    def repair(self) -> IndexRepair:
        return IndexRepair(self.directory, OsDisk(), is_member=self.view is not None)

    def run(self) -> int:
        """Scrub, and restart whenever that is requested. Return the number of restarts."""
        for restart_count in range(START_COUNT_MAX):
            try:
                asyncio.run(self._maintain(is_cycle_due=not restart_count))
            except CorruptionError:
                assert self.repair().rebuild_if_requested()
                self.after_rebuild()
            else:
                return restart_count
        raise AssertionError("the server is in a restart loop")

    async def _maintain(self, *, is_cycle_due: bool) -> None:
        repair, tasks, disk = self.repair(), _Turns(1), OsDisk()

        async def view() -> ClusterView:
            assert self.view is not None
            return self.view

        with closing(tasks), closing(SqliteIndexReader(self.directory.index)) as index:
            ports: Any = ScrubPorts(
                index=index,
                index_problems=lambda: index.structure_problems(1 << 30),
                blobs=FileBlobs(disk, str(self.root / "blobs"), 0, SystemRandom()),
                tasks=tasks,
                clock=SystemClock(),
                cursors=ScrubCursorFile(disk, self.directory.scrub_cursor),
                quarantine=set(),
                observer=Watcher(),
                index_repair=repair,
            )
            scrubber = Scrubber(ports, ScrubPace(1e9, 1 << 30))
            await scrubber.step()
            if is_cycle_due:
                scrubber.start_next_cycle()
            while scrubber.progress < 1:
                await scrubber.step()
            with suppress(_IdleError):
                await repair.request_when_safe(tasks, SystemRandom(), view if self.view else None)
        repair.raise_if_requested()


@pytest.fixture
def server(image: Image, tmp_path: Path) -> Server:
    """A server with an undamaged data directory."""
    image.write(tmp_path)
    (tmp_path / "state" / "scrub.json").unlink()
    return Server(tmp_path)


def _cluster(third_role: str) -> ClusterView:
    roles = {"a": "follower", "b": "leader", "c": third_role}
    members = tuple(MemberView(name, role, 0, is_voter=True) for name, role in roles.items())
    return ClusterView("a", "b", 1, is_ready=True, members=members)


def _damage_log(server: Server) -> None:
    min(server.root.glob("wal/*.wal")).write_bytes(b"?" * 4096)


def test_an_undamaged_index_causes_no_restart(server: Server) -> None:
    """The scrubber leaves no note either."""
    assert server.run() == 0
    assert server.repair().state is None


@pytest.mark.parametrize("statement", DAMAGE.values(), ids=DAMAGE.keys())
def test_index_damage_is_repaired_each_time(server: Server, image: Image, statement: str) -> None:
    """One restart restores every row, and later damage is repaired as well."""
    for _ in range(2):
        server.damage(statement)

        assert server.run() == 1
        assert server.rows() == image.rows


def test_damage_that_has_reached_a_checkpoint_is_repaired(server: Server, image: Image) -> None:
    """The rebuild starts from the oldest source."""
    server.damage()
    with closing(SqliteIndexReader(server.directory.index)) as reader:
        CheckpointManager(OsDisk(), server.directory.checkpoints, reader).take()

    assert server.run() == 1
    assert server.rows() == image.rows


def test_damage_that_survives_a_rebuild_causes_one_restart(server: Server) -> None:
    """Later cycles only report it."""
    server.after_rebuild = server.damage
    server.damage()

    assert [server.run(), server.run()] == [1, 0]
    assert server.repair().state is RepairState.FAILED


def test_a_single_server_keeps_running_if_its_log_is_damaged_too(
    server: Server, caplog: pytest.LogCaptureFixture
) -> None:
    """The damaged index is then the best source that is left."""
    server.damage()
    _damage_log(server)

    assert server.run() == 0
    assert "the write-ahead log or the checkpoints are damaged too" in caplog.text


def test_a_rebuild_waits_for_free_space(server: Server, monkeypatch: pytest.MonkeyPatch) -> None:
    """The new index is built beside the old index."""
    server.damage()
    with monkeypatch.context() as patch:
        patch.setattr(OsDisk, "free_bytes", lambda *_: 0)
        assert server.run() == 0

    assert server.run() == 1


def test_a_voter_waits_until_the_cluster_can_spare_it(server: Server, image: Image) -> None:
    """A repair must not cost the cluster its quorum."""
    server.damage()
    server.view = _cluster(UNREACHABLE)
    assert server.run() == 0

    server.view = _cluster("follower")

    assert server.run() == 1
    assert server.rows() == image.rows


def test_a_scrubber_that_only_logs_is_caught(
    server: Server, image: Image, monkeypatch: pytest.MonkeyPatch
) -> None:
    """With the planted bug, the index stays damaged."""
    monkeypatch.setattr(IndexRepair, "report_damage", lambda _: "")

    with pytest.raises(AssertionError):
        test_index_damage_is_repaired_each_time(server, image, DAMAGE["lost objects"])


def test_a_repair_that_forgets_its_attempt_is_caught(
    server: Server, monkeypatch: pytest.MonkeyPatch
) -> None:
    """With the planted bug, the server restarts for ever."""

    def report_as_new(repair: IndexRepair) -> str:
        repair._store(RepairState.FOUND)
        return ""

    monkeypatch.setattr(IndexRepair, "report_damage", report_as_new)

    with pytest.raises(AssertionError, match="restart loop"):
        test_damage_that_survives_a_rebuild_causes_one_restart(server)
