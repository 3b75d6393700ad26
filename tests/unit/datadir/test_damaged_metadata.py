"""What becomes of the damaged metadata of a member."""

from __future__ import annotations

from pathlib import Path

import pytest

from rucket.cluster.consensus.messages import Handshake
from rucket.cluster.log.consensus_state import ConsensusState
from rucket.daemon.repair.metadata_recovery import intact_voters
from rucket.datadir.damaged_metadata import (
    DamagedMetadataError,
    classify_metadata_damage,
    list_set_aside,
    record_damage,
    set_damage_aside,
)
from rucket.datadir.data_directory import DataDirectory
from rucket.disk.os_disk import OsDisk
from rucket.model.errors import CorruptionError, DeviceError
from rucket.store.wal.reader import log_extent

VOTERS = ("a/1", "b/1", "c/1")


@pytest.fixture
def directory(tmp_path: Path) -> DataDirectory:
    """With a log and an index that can't be read."""
    for name in ("wal/0000000001.wal", "index/index.db", "checkpoints/1.ckpt", "blobs/kept"):
        (tmp_path / name).parent.mkdir()
        (tmp_path / name).write_bytes(b"?")
    return DataDirectory(str(tmp_path), OsDisk())


class StoppingDisk(OsDisk):
    """Refuses everything after some renames, as a process that is killed does nothing more."""

    def __init__(self, rename_count: int) -> None:
        super().__init__()
        self.rename_count = rename_count

    def rename(self, source: str, target: str) -> None:
        """See `Disk.rename`."""
        self.rename_count -= 1
        if self.rename_count < 0:
            raise DeviceError("killed")
        super().rename(source, target)


@pytest.mark.parametrize("rename_count", range(6))
def test_a_start_that_is_killed_loses_nothing(
    directory: DataDirectory, tmp_path: Path, rename_count: int
) -> None:
    """The next one goes on: all that was damaged is in one place, the objects are where they were,
    and the node is known to have had data.
    """
    disk = OsDisk()
    record_damage(directory, disk, includes_log=True)
    with pytest.raises(DeviceError):
        set_damage_aside(directory, StoppingDisk(rename_count))

    assert set_damage_aside(directory, disk)
    assert not set_damage_aside(directory, disk)

    ((kept, names),) = list_set_aside(directory, disk).items()
    assert names == ["checkpoints", "index", "wal"]
    found = {str(path.relative_to(kept)) for path in Path(kept).glob("*/*")}
    assert found == {"wal/0000000001.wal", "index/index.db", "checkpoints/1.ckpt"}
    extent = log_extent(disk, directory.log)
    assert extent is not None
    assert extent.last_sequence_number == 0
    assert (tmp_path / "blobs" / "kept").exists()
    memory = ConsensusState(disk, directory.raft_log)
    memory.load()
    assert memory.had_data


def test_a_damaged_index_takes_nothing_else_with_it(
    directory: DataDirectory, tmp_path: Path
) -> None:
    """The log makes it again, and the node keeps its vote."""
    disk = OsDisk()
    record_damage(directory, disk, includes_log=False)

    assert set_damage_aside(directory, disk)

    assert list(list_set_aside(directory, disk).values()) == [["index"]]
    assert (tmp_path / "wal" / "0000000001.wal").read_bytes() == b"?"
    memory = ConsensusState(disk, directory.raft_log)
    memory.load()
    assert not memory.had_data


def test_nothing_is_set_aside_that_nobody_has_found_damaged(directory: DataDirectory) -> None:
    """As at every other start."""
    assert not set_damage_aside(directory, OsDisk())
    assert not list_set_aside(directory, OsDisk())


def test_a_server_on_its_own_is_refused_as_ever() -> None:
    """Nobody could fill it, and the message says what repairs it."""
    with (
        pytest.raises(CorruptionError, match="repair") as refused,
        classify_metadata_damage(is_member=False),
    ):
        raise CorruptionError("the log", "run rucket repair log to see which records can be kept")
    assert not isinstance(refused.value, DamagedMetadataError)


@pytest.mark.parametrize(
    ("greetings", "whole"),
    [
        pytest.param([], set(), id="nobody is there"),
        pytest.param([Handshake("b/1", VOTERS, 7)], {"b/1"}, id="one is"),
        pytest.param(
            [Handshake("b/1", VOTERS, 7), Handshake("c/2", (), 1, had_data=True)],
            {"b/1"},
            id="another one has lost its journal",
        ),
        pytest.param(
            [Handshake("b/1", VOTERS, 7), Handshake("c/1", VOTERS, 6)],
            {"b/1"},
            id="another one lacks a command",
        ),
        pytest.param(
            [Handshake("b/1", VOTERS, 9), Handshake("c/1", VOTERS, 7), Handshake("d/1", VOTERS, 9)],
            {"b/1", "c/1"},
            id="all others are well, one without a vote",
        ),
    ],
)
def test_voters_count_that_have_what_the_damaged_node_had(
    greetings: list[Handshake], whole: set[str]
) -> None:
    """A majority of them is awaited before anything is set aside."""
    assert intact_voters(greetings, 7)[1] == whole
