"""The log of a cluster, as a node reads it that joined with a checkpoint."""

from __future__ import annotations

from functools import partial
from typing import TYPE_CHECKING

import pytest

from rucket.cluster.log.cluster_log_reader import ClusterLogReader, read_log_for_peers
from rucket.disk.os_disk import OsDisk
from rucket.model.errors import DeviceUnavailableError, LogPositionLostError
from rucket.model.records import ClusterNode
from rucket.store.index.sqlite_index import SqliteIndexReader
from rucket.store.wal.tail import LogTail
from tests.storage.bitrot.image import make_image
from tests.unit.cluster.loopback_cluster import Cluster, running_cluster

if TYPE_CHECKING:
    from collections.abc import Iterator
    from pathlib import Path

_LAST = 71
_JOINED_BEHIND = 50


class _LogOfNewcomer:
    """It begins behind the checkpoint."""

    def __init__(self, log: LogTail) -> None:
        self._log = log
        self.close = log.close

    def read(self, after: int, last: int, size_bytes_max: int) -> object:
        if after < _JOINED_BEHIND:
            raise LogPositionLostError(after, _JOINED_BEHIND + 1)
        return self._log.read(after, last, size_bytes_max)


@pytest.fixture(scope="module")
def data_dir(tmp_path_factory: pytest.TempPathFactory) -> Path:
    """Of a node that has all of the log."""
    directory = tmp_path_factory.mktemp("image") / "data"
    make_image(directory).write(directory.parent / "written")
    return directory.parent / "written"


@pytest.fixture
def cluster(tmp_path: Path) -> Iterator[Cluster]:
    """Three nodes, of which the first has joined."""
    with running_cluster(tmp_path) as cluster:
        yield cluster


def _log_of_newcomer(cluster: Cluster, data_dir: Path) -> ClusterLogReader:
    own = _LogOfNewcomer(LogTail(OsDisk(), str(data_dir / "wal")))
    return ClusterLogReader(own, cluster.members[0])


def _has_all(cluster: Cluster, number: int, data_dir: Path) -> None:
    open_index = partial(SqliteIndexReader, str(data_dir / "index/index.db"))
    log = str(data_dir / "wal")
    cluster.nodes[number].read_log = partial(
        read_log_for_peers, partial(LogTail, OsDisk(), log), open_index
    )


def test_a_node_reads_what_came_before_it_from_others(cluster: Cluster, data_dir: Path) -> None:
    """Every record once, in order, whichever node has it."""
    _has_all(cluster, 2, data_dir)
    log, after = _log_of_newcomer(cluster, data_dir), 0
    tail = LogTail(OsDisk(), str(data_dir / "wal"))
    while after < _LAST:
        entries = log.read(after, _LAST, 1)
        assert entries
        assert list(entries) == tail.read(after, entries[-1].sequence_number, 1 << 30)
        after = entries[-1].sequence_number
    assert [entry.sequence_number for entry in log.read(3, 5, 1)] == [4, 5]
    log.close()
    tail.close()


def test_records_that_no_node_has_are_lost(cluster: Cluster, data_dir: Path) -> None:
    """So the reader can go on with those that there are."""
    log = _log_of_newcomer(cluster, data_dir)
    with pytest.raises(LogPositionLostError) as caught:
        log.read(7, _LAST, 1)
    assert caught.value.first_sequence_number == _JOINED_BEHIND + 1
    log.close()


def test_a_node_that_is_away_is_waited_for_until_it_is_out(
    cluster: Cluster, data_dir: Path
) -> None:
    """It may have the records."""
    _has_all(cluster, 2, data_dir)
    cluster.nodes[2].stop()
    log = _log_of_newcomer(cluster, data_dir)
    with pytest.raises(DeviceUnavailableError, match=r"record 8 .* node-2"):
        log.read(7, _LAST, 1)

    nodes = [ClusterNode(node.name, node.name) for node in cluster.nodes]
    nodes[2] = ClusterNode(nodes[2].name, nodes[2].name, is_out=True)
    assert cluster.members[0].update(nodes) == []
    with pytest.raises(LogPositionLostError):
        log.read(7, _LAST, 1)
    log.close()
