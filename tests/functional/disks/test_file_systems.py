"""Runs real servers on FUSE and on btrfs. These tests need root, bindfs and mkfs.btrfs."""

import os
import subprocess
from contextlib import ExitStack, closing, suppress
from http.client import HTTPConnection

import pytest

from rucket.disk.os_disk import OsDisk
from rucket.disk.temporary_files import PREFIX
from tests.crash.workload import connect
from tests.support.cluster import NAMES, Cluster
from tests.support.polling import wait_until
from tests.support.server import ALICE, RucketProcess, rucket_command

pytestmark = pytest.mark.slow

_BODIES = {str(size): os.urandom(size) for size in (100, 100_000, 3_000_000)}


def _run(*command):
    return subprocess.run(command, check=True, stdout=subprocess.PIPE, text=True).stdout


@pytest.fixture
def fuse(tmp_path):
    for name in ("real", "fuse"):
        (tmp_path / name).mkdir()
    _run("bindfs", tmp_path / "real", tmp_path / "fuse")
    yield tmp_path / "fuse"
    _run("umount", "--lazy", tmp_path / "fuse")


@pytest.fixture
def btrfs(tmp_path):
    _run("truncate", "--size=400M", tmp_path / "image")
    _run("mkfs.btrfs", "--quiet", tmp_path / "image")
    _run("mount", "--mkdir", "-o", "loop", tmp_path / "image", tmp_path / "btrfs")
    yield tmp_path / "btrfs"
    _run("umount", "--lazy", tmp_path / "btrfs")


def _write_objects(client):
    client.create_bucket(Bucket="bucket")
    for key, body in _BODIES.items():
        client.put_object(Bucket="bucket", Key=key, Body=body)


def _check_objects(client):
    for key, body in _BODIES.items():
        assert client.get_object(Bucket="bucket", Key=key)["Body"].read() == body


def _temporary_files(directory):
    return list(directory.rglob(f"{PREFIX}*"))


def test_a_lock_on_fuse_is_visible_under_the_final_name(fuse):
    with closing(OsDisk().create_unnamed(str(fuse))) as file:
        assert file.try_lock()
        file.link(str(fuse / "segment"))

        with closing(OsDisk().open(str(fuse / "segment"))) as other:
            assert not other.try_lock()


def test_a_server_on_fuse_survives_a_crash_and_is_restored_from_a_backup(fuse):
    backup, restored = fuse / "backup", RucketProcess(fuse / "restored")
    with RucketProcess(fuse / "server") as server:
        client = connect(server.endpoint, ALICE)
        _write_objects(client)
        url = client.generate_presigned_url("put_object", {"Bucket": "bucket", "Key": "partial"})
        with closing(HTTPConnection(*server.address)) as upload:
            headers = {"Content-Length": "20000000"}
            upload.request("PUT", url.removeprefix(server.endpoint), bytes(9_000_000), headers)
            wait_until(lambda: _temporary_files(server.data_dir / "blobs/files"), "it uploads")
            server.kill()
        abandoned = _temporary_files(server.data_dir / "blobs/files")
        assert abandoned

        server.start()
        _check_objects(client)
        wait_until(lambda: not any(path.exists() for path in abandoned), "the upload is deleted")
        _run(*rucket_command(), "backup", "-d", server.data_dir, backup)
        for directory in {path.parent for path in backup.rglob("*") if path.is_file()}:
            (directory / f"{PREFIX}{0:024}").touch()
        _run(*rucket_command(), "backup", "-d", server.data_dir, backup)
        assert _temporary_files(backup) == []
    assert "lacks O_TMPFILE" in server.log_path.read_text()
    _run(*rucket_command(), "verify", "-d", server.data_dir)
    _run(*rucket_command(), "restore", backup, "-d", restored.data_dir)
    with restored:
        _check_objects(connect(restored.endpoint, ALICE))


def test_a_cluster_on_fuse_replicates_objects(fuse):
    cluster = Cluster(fuse)
    with ExitStack() as stack:
        cluster.start(stack)
        _write_objects(cluster.client(NAMES[0]))

        for name in NAMES:
            _check_objects(cluster.client(name))


def _fill(path):
    """Also writes back all mapped pages, so that the next write to each page needs space."""
    _run("sync", "--file-system", path.parent)
    with path.open("ab", buffering=0) as file:
        for size in (1 << 20, 4096):
            with suppress(OSError):
                while True:
                    file.write(bytes(size))


def test_a_full_btrfs_disk_serves_reads_and_metrics(btrfs, tmp_path):
    shared_memory = btrfs / "index/index.db-shm"
    shared_memory.parent.mkdir()
    shared_memory.write_bytes(bytes(32768))  # An earlier release left a copy-on-write file.
    with RucketProcess(tmp_path / "server", {"storage": {"data_dir": str(btrfs)}}) as server:
        client = connect(server.endpoint, ALICE)
        _write_objects(client)
        assert "C" in _run("lsattr", shared_memory).split()[0]

        for _ in range(20):
            _fill(btrfs / "ballast")
            _check_objects(client)
            assert "rucket_process_up" in server.metrics()
        (btrfs / "ballast").unlink()

    assert "SIGBUS" not in server.log_path.read_text()
