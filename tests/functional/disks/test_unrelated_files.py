"""The files of other programs stop nothing, and Rucket never deletes them."""

from __future__ import annotations

import os
from contextlib import ExitStack
from typing import TYPE_CHECKING

import pytest

from rucket_platform.substrates import data_directories
from tests.support.clients import boto_client
from tests.support.cluster import Cluster
from tests.support.forked_rucket import run_rucket
from tests.support.litter import CONTENT, Litter, variants_of
from tests.support.permissions import unprivileged_rucket
from tests.support.polling import wait_until
from tests.support.server import ROOT, RucketProcess

if TYPE_CHECKING:
    from pathlib import Path

pytestmark = pytest.mark.slow

_SIZES = (100, 40_000, 300_000, 1_200_000)


def _rucket(server: RucketProcess, *words: str | Path, **environment: str) -> str:
    done = run_rucket(*map(str, words), "-c", str(server.config_path), environment=environment)
    assert done.returncode == 0, done.stdout + done.stderr
    return done.stdout


def _write(server: RucketProcess) -> dict[str, bytes]:
    """Stores or overwrites an object of each kind."""
    client = boto_client(server, "s3", ROOT)
    if not client.list_buckets()["Buckets"]:
        client.create_bucket(Bucket="files")
    stored = {str(size): os.urandom(size) for size in _SIZES}
    for key, body in stored.items():
        client.put_object(Bucket="files", Key=key, Body=body)
    return stored


def _read(server: RucketProcess) -> dict[str, bytes]:
    client = boto_client(server, "s3", ROOT)
    keys = map(str, _SIZES)
    return {key: client.get_object(Bucket="files", Key=key)["Body"].read() for key in keys}


def _scrub(server: RucketProcess) -> None:
    def completed_count() -> int:
        return server.log_path.read_text().count("a scrub cycle is complete: 0 problems")

    before = completed_count()

    def is_scrubbed() -> bool:
        _rucket(server, "admin", "job", "start", "scrub")
        return completed_count() > before

    wait_until(is_scrubbed, "a scrub without findings")


def _erase(*directories: Path) -> None:
    """Erases the directories, which also proves that the layout has every file of Rucket."""
    for directory in directories:
        data_directories.delete(directory)
        files = (path for path in directory.rglob("*") if not path.is_symlink() and path.is_file())
        assert not [path for path in files if path.read_bytes() != CONTENT]


def test_a_server_and_its_devices_and_backups(tmp_path: Path) -> None:
    litter, backup = Litter(), tmp_path / "backup"
    devices = [{"path": str(tmp_path / name)} for name in ("one", "two")]
    storage = {"devices": devices, "assume_separate_disks": True}
    config = {"server": {"workers": 1}, "storage": storage}
    server = RucketProcess(tmp_path / "server", config, command=unprivileged_rucket())
    directories = tmp_path / "one", tmp_path / "two", server.data_dir
    for directory in (*directories, backup, tmp_path / "restored"):
        litter.add_housekeeping(directory)
    with server:
        _write(server)
        _rucket(server, "backup", backup)
    _rucket(server, "rebuild-index")
    for name in ("checkpoints", "quarantine", "wal-replaced", "state/cursors", "state/access-logs"):
        (server.data_dir / name).mkdir(exist_ok=True)
    for directory in (*directories, backup):
        litter.add_everywhere(directory)

    assert "nothing is damaged" in _rucket(server, "verify")
    _rucket(server, "repair", "log")
    _rucket(server, "rebuild-index")
    devices[0]["draining"] = True
    server.config["storage"] = {**server.config["storage"], "devices": devices}
    with server:
        stored = _write(server)
        wait_until(lambda: "drained" in _rucket(server, "admin", "device", "list"), "the drain")
        _scrub(server)
        _rucket(server, "backup", backup)
        assert _read(server) == stored
    assert "nothing is damaged" in _rucket(server, "verify", backup)
    assert '"level":"error"' not in server.log_path.read_text()

    copy = RucketProcess(tmp_path / "copy", {"storage": {"data_dir": str(tmp_path / "restored")}})
    assert run_rucket("restore", str(backup), "-d", str(copy.data_dir)).returncode == 0
    with copy:
        assert _read(copy) == stored
    _erase(*directories)
    assert litter.deleted(tmp_path) == []


def test_a_cluster_and_its_backups(tmp_path: Path) -> None:
    litter, cluster, target = Litter(), Cluster(tmp_path), tmp_path / "target"
    one, two, _ = servers = list(cluster.servers.values())
    litter.add_housekeeping(target)
    with ExitStack() as stack:
        cluster.start(stack)
        _write(one)
        _rucket(one, "backup", target)
    for directory in (target, *(each.data_dir for each in servers)):
        litter.add_everywhere(directory)
    assert "nothing is damaged" in _rucket(one, "verify")
    # The node sets its Raft log aside, and catches up from the other nodes.
    (segment, *_) = sorted(two.data_dir.glob("consensus/" + "[0-9]" * 10 + ".wal"))
    with segment.open("r+b") as file:
        file.write(b"damage")

    with ExitStack() as stack:
        cluster.start(stack)
        stored = _write(one)
        assert _read(two) == stored
        _scrub(one)
        assert "removed" in _rucket(one, "backup", target, "--keep", "1")
        assert "nothing is damaged" in _rucket(one, "verify", target)
    assert list(two.data_dir.glob("consensus-damaged-*"))
    assert not list(one.data_dir.glob("*damaged-" + "[0-9a-f]" * 8))

    with RucketProcess(tmp_path / "copy") as copy:
        _rucket(copy, "restore", target)
        assert _read(copy) == stored
    _erase(*(each.data_dir for each in servers))
    assert litter.deleted(tmp_path) == []


def test_a_backup_bucket(tmp_path: Path) -> None:
    with RucketProcess(tmp_path / "source") as source, RucketProcess(tmp_path / "far") as far:
        bucket, target = boto_client(far, "s3", ROOT), "s3://backups/store"
        bucket.create_bucket(Bucket="backups")
        environment = {
            "RUCKET__BACKUP__URL": far.endpoint,
            "RUCKET__BACKUP__ACCESS_KEY": ROOT.access_key,
            "RUCKET__BACKUP__SECRET_KEY": ROOT.secret_key,
        }

        def keys() -> set[str]:
            return {each["Key"] for each in bucket.list_objects_v2(Bucket="backups")["Contents"]}

        _write(source)
        _rucket(source, "backup", target, **environment)
        unrelated = set()
        for folder, _, name in (key.rpartition("/") for key in keys()):
            names = *variants_of(name), f"@eaDir/{name}", ".DS_Store", "bell\a"
            unrelated |= {f"{folder}/{each}" for each in names}
        for key in unrelated:
            bucket.put_object(Bucket="backups", Key=key, Body=CONTENT)
        _write(source)

        assert "removed" in _rucket(source, "backup", target, "--keep", "1", **environment)
        assert "nothing is damaged" in _rucket(source, "verify", target, **environment)
        assert unrelated <= keys()
