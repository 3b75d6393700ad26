"""A full store accepts writes again after clients have deleted objects. The tests need root."""

import io
import json
import os
import random
import shutil
import subprocess
import tarfile
import time
from contextlib import ExitStack, closing, suppress
from functools import partial
from itertools import count

import pytest
from botocore.exceptions import ClientError

from rucket.daemon.wiring.checkpoints import metadata_space
from rucket.datadir.data_directory import DataDirectory
from rucket.disk.os_disk import OsDisk
from rucket.state.rows import applied_position
from rucket.store.checkpoints.files import list_checkpoints
from rucket.store.checkpoints.held_space import release_placeholders
from rucket.store.index.sqlite_index import SqliteIndexReader
from rucket.store.reserve import RESERVE_NAME
from rucket_platform.faults.disks import fill as fill_disk
from rucket_platform.faults.disks import free as free_disk
from rucket_platform.faults.disks import small_disk
from tests.crash.workload import connect
from tests.support.cluster import Cluster
from tests.support.forked_rucket import run_rucket
from tests.support.polling import wait_until
from tests.support.regions import Regions
from tests.support.server import ALICE, RucketProcess, ServerProcessError, rucket_command

pytestmark = [pytest.mark.slow, pytest.mark.skipif(os.geteuid() != 0, reason="only root mounts")]

MIB = 1024 * 1024
TIMEOUT_S = 180
TRIMMED_LOG = {"segment_size_bytes": MIB, "trim_without_checkpoint": True}
_numbers = count()


def is_stored(client, key, body, **arguments):
    try:
        client.put_object(Bucket="bucket", Key=key, Body=body, **arguments)
    except ClientError as error:
        assert error.response["ResponseMetadata"]["HTTPStatusCode"] == 503  # noqa: PT017
        return False
    return True


def store_archive(client, size_bytes, total_bytes=2 * MIB):
    """Returns whether the server has accepted an archive of objects."""
    archive = io.BytesIO()
    with tarfile.open(fileobj=archive, mode="w") as tar:
        for _ in range(max(1, total_bytes // size_bytes)):
            member = tarfile.TarInfo(f"key-{next(_numbers)}")
            member.size = size_bytes
            tar.addfile(member, io.BytesIO(os.urandom(size_bytes)))
    extract = {"snowball-auto-extract": "true"}
    return is_stored(client, "objects.tar", archive.getvalue(), Metadata=extract)


def fill(client, size_bytes):
    """Writes archives of objects until the server refuses one."""
    while store_archive(client, size_bytes):
        pass


def versions(client):
    pages = client.get_paginator("list_object_versions").paginate(Bucket="bucket")
    found = (each for page in pages for each in page.get("Versions", ()))
    return [{"Key": each["Key"], "VersionId": each["VersionId"]} for each in found]


def delete(client, objects):
    for start in range(0, len(objects), 200):
        batch = {"Objects": objects[start : start + 200], "Quiet": True}
        assert not client.delete_objects(Bucket="bucket", Delete=batch).get("Errors")


def await_write(client, size_bytes):
    body = bytes(size_bytes)
    wait_until(lambda: is_stored(client, "new", body), "writes resume", timeout_s=TIMEOUT_S)


def await_large_objects(client, size_mib):
    """Waits until the store holds this much in large objects."""
    body, keys = os.urandom(4 * MIB), [f"large-{number}" for number in range(size_mib // 4)]

    def are_all_stored():
        while keys and is_stored(client, keys[-1], body):
            keys.pop()
        return not keys

    wait_until(are_all_stored, f"{size_mib} MiB of large objects", timeout_s=TIMEOUT_S)


def release_held_space(server):
    release_placeholders(OsDisk(), str(server.data_dir / "checkpoints"))


def settled_budget(server):
    """Returns the budget once the checkpoint job has nothing to do, and otherwise None."""
    disk = OsDisk()
    directory = DataDirectory(str(server.data_dir), disk)
    with closing(SqliteIndexReader(directory.index)) as index:
        space = metadata_space(disk, directory, lambda: index.disk_usage().rows_bytes)
        plan = space.plan_checkpoint(index.read(applied_position)[0], 1 << 40)
        usage = space.measure()
    is_held = usage.budget.held_bytes <= max(MIB, usage.rows_bytes // 16)
    return usage.budget if is_held and not (plan.is_due or plan.drops_fallback) else None


def fill_until_tight(server, client):
    """Writes archives until space is tight and the space for the next checkpoint is allocated.

    A checkpoint, a log segment and SQLite's WAL can together take the remaining space during an
    archive. The server may then refuse that archive, but only because the disk is full.
    """

    def is_tight():
        return wait_until(partial(settled_budget, server), "the space is held").is_tight

    store = partial(store_archive, client, 1000, MIB // 2)
    while not is_tight():
        if not store():
            wait_until(lambda: "is full. Writes fail" in server.log_tail(10_000), server.log_tail)
            wait_until(lambda: is_tight() or store(), "writes resume")


def is_rebuildable(server, scratch):
    """The rebuild uses a copy, because it needs space."""
    copy = shutil.copytree(server.data_dir, scratch, ignore=lambda *_: ["run"])
    shutil.rmtree(copy / "index")
    ran = run_rucket("rebuild-index", "-d", str(copy))
    shutil.rmtree(copy)
    return ran.returncode == 0


def server_on(stack, tmp_path, size_mib):
    disk = stack.enter_context(small_disk(size_mib * MIB)).directory
    config = {"storage": {"data_dir": str(disk / "data")}}
    server = stack.enter_context(RucketProcess(tmp_path / "server", config))
    client = connect(server.endpoint, ALICE)
    client.create_bucket(Bucket="bucket")
    return disk, server, client


@pytest.mark.parametrize("size_bytes", [8000, 100_000], ids=["inline", "packed"])
def test_a_server_recovers_its_space_without_a_restart(tmp_path, size_bytes):
    with ExitStack() as stack:
        _, server, client = server_on(stack, tmp_path, 384)
        client.put_bucket_versioning(Bucket="bucket", VersioningConfiguration={"Status": "Enabled"})
        node = server.pids("node")
        fill(client, size_bytes)

        delete(client, versions(client)[::4])
        await_write(client, size_bytes)
        delete(client, versions(client))

        await_large_objects(client, 308)
        assert server.pids("node") == node
        assert (server.data_dir / "index" / "index.db").stat().st_size < 16 * MIB


def test_deletes_continue_with_consent_if_no_checkpoint_fits_and_the_index_becomes_rebuildable(
    tmp_path,
):
    with ExitStack() as stack:
        disk, server, client = server_on(stack, tmp_path, 64)
        server.stop()
        server.config["storage"]["wal"] = TRIMMED_LOG
        server.timers = {"rucket.jobs.checkpoints.CheckpointJob.job.interval_s": 86_400}
        server.start()
        client = connect(server.endpoint, ALICE)
        fill(client, 8000)
        server.stop()
        release_held_space(server)  # An earlier release has allocated none.
        with (disk / "ballast").open("wb") as ballast:
            os.posix_fallocate(ballast.fileno(), 0, shutil.disk_usage(disk).free - MIB)
        server.timers = {}
        server.start()
        client = connect(server.endpoint, ALICE)
        kept, *others = versions(client)
        body = client.get_object(Bucket="bucket", **kept)["Body"].read()

        for each in others:  # Each delete takes a block of the log.
            # Fast deletes can use up the reserve between two flushes, and then get 503.
            request = partial(client.delete_object, Bucket="bucket", **each)
            wait_until(request, "deletes continue", timeout_s=30, retry_on=(ClientError,))

        await_write(client, 4 * MIB)
        checkpoints = str(server.data_dir / "checkpoints")
        wait_until(
            lambda: list_checkpoints(OsDisk(), checkpoints), "a checkpoint", timeout_s=TIMEOUT_S
        )
        server.kill()
        rebuild = [*rucket_command(), "rebuild-index", "--data-dir", str(server.data_dir)]
        subprocess.run(rebuild, check=True, capture_output=True)
        server.start()
        client = connect(server.endpoint, ALICE)
        assert client.get_object(Bucket="bucket", **kept)["Body"].read() == body


def test_deletes_continue_if_the_only_log_segment_is_full_and_no_space_is_free(tmp_path):
    def segments():
        return sorted((server.data_dir / "wal").glob("*.wal"))

    def delete_next():
        wait_until(partial(is_deleted, client, [objects.pop()]), "deletes continue", timeout_s=30)

    def leave_free(size_bytes):
        with (disk / f"ballast-{next(_numbers)}").open("wb") as ballast:
            if (excess_bytes := shutil.disk_usage(disk).free - size_bytes) > 0:
                os.posix_fallocate(ballast.fileno(), 0, excess_bytes)

    def restart_without_reserve():
        server.stop()
        release_held_space(server)
        for path in [server.data_dir / "reserve", *server.data_dir.glob("wal/spare-*")]:
            path.unlink(missing_ok=True)
        leave_free(3 * MIB // 2)
        server.start()

    with ExitStack() as stack:
        disk, server, client = server_on(stack, tmp_path, 64)
        server.stop()
        server.config["storage"]["wal"] = TRIMMED_LOG
        server.timers = {"rucket.jobs.checkpoints.CheckpointJob.job.interval_s": 86_400}
        server.start()
        fill(connect(server.endpoint, ALICE), 8000)
        restart_without_reserve()
        wait_until(lambda: len(segments()) == 1, "the log is trimmed", timeout_s=20)
        restart_without_reserve()
        client = connect(server.endpoint, ALICE)
        objects = versions(client)
        for _ in range(20):  # SQLite's WAL grows.
            delete_next()
        while not any(segments()[-1].read_bytes()[-4096:]):
            leave_free(3 * MIB // 2)
            delete_next()
        time.sleep(2)  # The index returns its free pages.
        leave_free(0)

        for _ in range(600):
            delete_next()

        server.kill()
        server.start()
        assert versions(connect(server.endpoint, ALICE)) == objects


def test_a_cluster_recovers_its_space_without_a_restart(tmp_path):
    cluster = Cluster(tmp_path)
    with ExitStack() as stack:
        disks = [stack.enter_context(small_disk(256 * MIB)).directory for _ in cluster.servers]
        for server, disk in zip(cluster.servers.values(), disks, strict=True):
            server.config["storage"] = {"data_dir": str(disk / "data")}
        cluster.start(stack)
        client = cluster.client("one")
        client.create_bucket(Bucket="bucket")
        fill(cluster.client("one", attempts=1), 8000)

        delete(client, versions(client))

        await_write(client, 4 * MIB)
        wait_until(
            lambda: all(shutil.disk_usage(disk).used < 80 * MIB for disk in disks),
            "every node has freed its space",
            timeout_s=TIMEOUT_S,
        )


def test_a_start_without_a_disk_leaves_space_for_clients_and_replication(tmp_path):
    with ExitStack() as stack:
        first, second = (stack.enter_context(small_disk(128 * MIB)).directory for _ in range(2))
        regions = Regions(tmp_path)
        name, server = next(iter(regions.servers.items()))
        devices = [{"path": str(each / "blobs")} for each in (first, second)]
        server.config["storage"] = {**server.config["storage"], "devices": devices}
        client, other = regions.start(stack)
        client.create_bucket(Bucket="bucket")
        for number in range(44):
            client.put_object(Bucket="bucket", Key=f"key-{number}", Body=os.urandom(3 * MIB))
        regions.await_same("bucket")
        server.stop()
        (second / "blobs").rename(second / "unmounted")
        server.start()

        held = 'reason="low-space"'
        wait_until(lambda: held in server.metrics(), "refetching is held", timeout_s=TIMEOUT_S)

        client = regions.client(name)
        for number in range(3):
            client.put_object(Bucket="bucket", Key=f"own-{number}", Body=bytes(3 * MIB))
        other.put_object(Bucket="bucket", Key="replicated", Body=bytes(3 * MIB))
        wait_until(
            lambda: client.list_objects_v2(Bucket="bucket", Prefix="replicated")["KeyCount"],
            "replication continues",
            timeout_s=TIMEOUT_S,
        )


def test_a_full_server_keeps_its_log_until_the_operator_allows_trimming(tmp_path):
    def change_policy():
        """Returns whether the change was accepted. It takes space in the log, and frees none."""
        sid = f"{next(_numbers):019000}"
        statement = {"Sid": sid, "Effect": "Deny", "Principal": "*", "Action": "s3:GetObjectAcl"}
        statement["Resource"] = "arn:aws:s3:::bucket/*"
        with suppress(ClientError):
            client.put_bucket_policy(Bucket="bucket", Policy=json.dumps({"Statement": [statement]}))
            return True
        return False

    with ExitStack() as stack:
        disk, server, client = server_on(stack, tmp_path, 96)
        # A burst that continues until it is refused can use up the reserve of so small a disk.
        for _ in range(10):
            wait_until(partial(store_archive, client, 8000), "an archive is stored")
        objects = versions(client)
        server.stop()
        release_held_space(server)  # Another program takes the space during a restart.
        fill_disk(disk)
        server.start()
        for _ in range(2000):
            if not change_policy() and "for further deletes" in server.log_tail(200):
                break
        wait_until(lambda: "for further deletes" in server.log_tail(10_000), "the error")
        server.stop()
        assert is_rebuildable(server, tmp_path / "copy")
        assert "trim_without_checkpoint" in server.log_tail(10_000)

        server.config["storage"]["wal"] = {"trim_without_checkpoint": True}
        server.start()
        wait_until(change_policy, "the log has space")
        for start in range(0, len(objects), 200):
            wait_until(
                partial(is_deleted, client, objects[start : start + 200]), timeout_s=TIMEOUT_S
            )
        await_write(client, 8000)


def test_a_start_without_any_space_or_reserve_loses_nothing(tmp_path):
    with ExitStack() as stack:
        disk, server, client = server_on(stack, tmp_path, 96)
        fill(client, 8000)
        objects = versions(client)
        server.stop()
        release_held_space(server)
        (server.data_dir / RESERVE_NAME).unlink(missing_ok=True)
        fill_disk(disk)
        with pytest.raises(ServerProcessError, match="Free up or add disk space"):
            server.start()

        free_disk(disk)
        server.start()

        assert versions(client) == objects


def test_a_server_that_another_program_has_filled_is_emptied_and_keeps_its_log(tmp_path):
    with ExitStack() as stack:
        disk, server, client = server_on(stack, tmp_path, 64)
        server.stop()
        server.timers = {"rucket.jobs.checkpoints.CheckpointJob.job.interval_s": 0.2}
        server.start()
        fill_until_tight(server, client)
        objects = versions(client)
        random.Random(1).shuffle(objects)
        fill_disk(disk)

        for each in objects[:2000]:  # Each delete takes a block of the log, and frees less.
            wait_until(partial(is_deleted, client, [each]), "deletes continue")
        server.kill()

        assert is_rebuildable(server, tmp_path / "copy")
        server.start()
        for start in range(2000, len(objects), 200):
            wait_until(partial(is_deleted, client, objects[start : start + 200]))
        assert not versions(client)


def is_deleted(client, objects):
    with suppress(AssertionError, ClientError):
        delete(client, objects)
        return True
    return False
