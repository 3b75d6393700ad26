"""The stored state of a cluster node, not its settings, decides how its data is used."""

import asyncio
import shutil
from contextlib import closing
from pathlib import Path

import pytest

from rucket.backup.node_backup import back_up, backup_blob_store, copy_blob
from rucket.cluster.consensus.raft_log import RaftLog
from rucket.cluster.log.consensus_state import record_lost_data
from rucket.config.settings import Settings
from rucket.daemon.startup.start_checks import check_data
from rucket.devices.node_devices import open_node_devices, prepare_node_devices
from rucket.disk.os_disk import OsDisk
from rucket.model.errors import ClusterRequiredError, CorruptionError, DataDirectoryError
from rucket.model.records import Content, Extent
from rucket.recovery.leave_cluster import keep_only_blobs, leave_cluster
from rucket.recovery.verify import verify_data_directory
from rucket.runtime.asyncio_tasks import AsyncioTasks
from rucket.state.commands import PutObject
from rucket.store.blobs.blob_ids import new_coded_blob_id
from rucket.store.checkpoints.files import write_dump
from rucket.store.wal.wal import Wal
from tests.unit.fakes import FakeClock, FakeRandom
from tests.unit.state.applied_log import AppliedLog, metadata

DISK = OsDisk()
CODED = new_coded_blob_id(0, 2, 2, FakeRandom())


@pytest.fixture
def waiting(tmp_path):
    """The standalone settings of a server that has waited for peers, but never joined them."""
    settings = Settings(storage={"data_dir": str(tmp_path / "data")})
    prepare_node_devices(settings.storage)
    directory = settings.storage.directory
    directory.ensure_sealing_key(FakeRandom())
    raft_log = RaftLog()
    raft_log.initialize("0000")

    async def write():
        with closing(AsyncioTasks(1)) as tasks:
            ports = tasks, FakeClock(), FakeRandom()
            with closing(Wal(DISK, directory.raft_log, *ports, segment_size_bytes=65536)) as log:
                log.open()
                await log.append(raft_log.take_unwritten())

    asyncio.run(write())
    return settings


@pytest.fixture
def member(waiting):
    """A cluster node that holds a fragment, and has fetched a checkpoint that references it."""
    directory, log = waiting.storage.directory, AppliedLog()
    record_lost_data(DISK, directory.raft_log)
    content = Content(extents=(Extent(CODED, 0, 16),))
    log.committed(PutObject(log.new_id(), log.make_bucket(), "key", metadata("e", 16), content))
    DISK.make_directory(directory.incoming_snapshot)
    with log.index.snapshot() as snapshot:
        write_dump(DISK, f"{directory.incoming_snapshot}/checkpoint", snapshot)
    with closing(open_node_devices(directory, waiting.storage, has_peers=True)) as devices:
        devices.blobs.store_replicas([(CODED, b"fragment")])
    return waiting


@pytest.fixture
def recovered(member):
    leave_cluster(member.storage.data_dir, is_confirmed=True)
    return member.storage


def test_a_server_may_run_alone_until_it_has_held_cluster_data(waiting):
    check_data(waiting)

    record_lost_data(DISK, waiting.storage.directory.raft_log)

    with pytest.raises(DataDirectoryError, match="belongs to a cluster node"):
        check_data(waiting)


@pytest.mark.parametrize("has_raft_log", [True, False])
def test_a_cluster_node_runs_alone_only_after_a_confirmed_recovery(member, has_raft_log):
    if not has_raft_log:
        shutil.rmtree(member.storage.directory.raft_log)
    preview = leave_cluster(member.storage.data_dir, is_confirmed=False)
    with pytest.raises(DataDirectoryError, match="rucket cluster recover"):
        check_data(member)

    result = leave_cluster(member.storage.data_dir, is_confirmed=True)

    check_data(member)
    assert preview.command_count == result.command_count == 2


def test_a_damaged_raft_log_counts_as_membership(waiting):
    for segment in Path(waiting.storage.directory.raft_log).glob("*.wal"):
        segment.write_bytes(b"x" * 8192)

    with pytest.raises(DataDirectoryError, match="belongs to a cluster node"):
        check_data(waiting)
    with pytest.raises(CorruptionError, match="Recover from another node"):
        leave_cluster(waiting.storage.data_dir, is_confirmed=True)


def test_a_node_that_kept_only_its_blobs_does_not_run_alone(member):
    keep_only_blobs(member.storage.data_dir, is_confirmed=True)

    with pytest.raises(DataDirectoryError, match="would delete those blobs"):
        check_data(member)


def test_recovery_leaves_no_checkpoint_that_could_replace_later_writes(recovered):
    assert DISK.list_directory(recovered.directory.incoming_snapshot) == []


def test_recovery_asks_for_the_other_nodes_while_any_blob_is_erasure_coded(recovered):
    """The agreed placement does not show this during a conversion back to replicas."""
    record_lost_data(DISK, recovered.directory.raft_log)

    assert leave_cluster(recovered.data_dir, is_confirmed=False).has_only_share


def test_a_single_server_does_not_read_a_fragment_as_a_blob(recovered):
    blobs = open_node_devices(recovered.directory, recovered).blobs

    assert blobs.open_cached(CODED) is None
    with pytest.raises(ClusterRequiredError):
        blobs.open(CODED)
    with pytest.raises(ClusterRequiredError):
        blobs.open_at(CODED, 0, 4)


@pytest.mark.parametrize("is_in_earlier_backup", [False, True])
def test_a_fragment_is_not_backed_up_as_a_blob(recovered, tmp_path, is_in_earlier_backup):
    target = tmp_path / "backup"
    if is_in_earlier_backup:
        blobs = open_node_devices(recovered.directory, has_peers=True).blobs
        with closing(blobs.open(CODED)) as reader:
            copy_blob(reader, DISK, backup_blob_store(DISK, str(target)), CODED)

    with pytest.raises(CorruptionError, match="erasure-coded"):
        back_up(recovered.data_dir, target, lambda *_: None)

    report = back_up(recovered.data_dir, target, lambda *_: None, skip_damaged=True)
    assert list(report.manifest.missing_blobs) == [CODED.hex()]


def test_verify_reports_the_fragments_on_a_single_server(recovered):
    report = verify_data_directory(recovered.data_dir, None)

    assert "a single server cannot read them" in [problem.detail for problem in report.problems]


def test_verify_leaves_the_repair_of_a_cluster_node_to_the_cluster(recovered):
    record_lost_data(DISK, recovered.directory.raft_log)
    path = Path(open_node_devices(recovered.directory).by_number[0].files.path(CODED))
    path.write_bytes(path.read_bytes().replace(b"fragment", b"damaged!"))

    advice = " ".join(verify_data_directory(recovered.data_dir, None).repairs)

    assert "The cluster repairs" in advice
    assert "Upload" not in advice
