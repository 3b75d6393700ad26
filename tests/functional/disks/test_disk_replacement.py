"""Disks are lost, return and are replaced under running servers, and nodes rejoin with them."""

import json
import os
import shutil
import subprocess
from contextlib import ExitStack
from pathlib import Path

import pytest
from botocore.exceptions import ClientError

from tests.crash.workload import connect
from tests.support.cluster import Cluster
from tests.support.forked_rucket import run_rucket
from tests.support.polling import wait_until
from tests.support.server import ALICE, RucketProcess

needs_root = pytest.mark.skipif(os.geteuid() != 0, reason="only root mounts")
OLD = [f"old-{number}" for number in range(10, 22)]
NEW = [f"new-{number}" for number in range(10, 22)]


class Slot:
    """A mount point for disks, each of which is a tmpfs that keeps its data while it is out."""

    def __init__(self, root: Path, stack: ExitStack) -> None:
        self.path = root / "slot"
        self.path.mkdir()
        self._root, self._stack = root, stack
        stack.callback(subprocess.run, ["umount", "-lq", self.path], check=False)

    def insert(self, name: str) -> None:
        disk = self._root / name
        if not disk.exists():
            disk.mkdir()
            subprocess.run(["mount", "-t", "tmpfs", "-o", "size=256m", name, disk], check=True)
            self._stack.callback(subprocess.run, ["umount", "-l", disk], check=True)
        subprocess.run(["mount", "--bind", disk, self.path], check=True)

    def pull(self) -> None:
        subprocess.run(["umount", "-l", self.path], check=True)


def _body(key):
    return key.encode() * (3_000 if int(key[4:]) % 3 else 200_000)


def _put(client, keys):
    for key in keys:
        client.put_object(Bucket="bucket", Key=key, Body=_body(key))


def _status(client, key):
    try:
        assert client.get_object(Bucket="bucket", Key=key)["Body"].read() == _body(key)
    except ClientError as error:
        return error.response["ResponseMetadata"]["HTTPStatusCode"]
    return 200


def _stored(*devices):
    found = set()
    for path in (path for device in devices for path in device.rglob("*") if path.is_file()):
        content = path.read_bytes()
        found.update(key for key in OLD + NEW if key.encode() * 100 in content)
    return found


def _files(*devices):
    paths = (path for device in devices for path in device.glob("*/**/*") if path.is_file())
    return {(path, path.stat().st_mtime_ns) for path in paths if "summaries" not in path.parts}


def _device(server, *words):
    return run_rucket("admin", "device", *words, "-e", server.endpoint)


def _await_states(server, *states):
    def has_states():
        devices = json.loads(_device(server, "list", "-f", "json").stdout)["devices"]
        return tuple(each["state"] for each in devices) == states

    wait_until(has_states, f"the devices are {states}")


def _use(server, *paths):
    storage = server.config.setdefault("storage", {})
    storage["devices"] = [{"path": str(path)} for path in paths]
    storage["packed"] = {"segment_size_bytes": 2 << 20}


def _await_mount_record(server):
    registry = server.data_dir / "devices.json"
    wait_until(lambda: "/slot" in registry.read_text().partition('"mount"')[2], "a mount record")


@needs_root
def test_a_single_server_uses_a_returned_disk_and_replaces_a_dead_one_on_request(tmp_path):
    with ExitStack() as stack:
        slot = Slot(tmp_path, stack)
        slot.insert("first")
        server = RucketProcess(tmp_path / "server")
        _use(server, slot.path)
        stack.enter_context(server)
        client = connect(server.endpoint, ALICE)
        client.create_bucket(Bucket="bucket")
        _put(client, OLD[:3])
        _await_mount_record(server)

        slot.pull()
        assert "No disk is mounted" in _device(server, "replace", "1", "--yes").stderr
        assert list(slot.path.iterdir()) == []
        slot.insert("first")
        _await_states(server, "ok")
        _put(client, OLD[3:6])
        assert {_status(client, key) for key in OLD[:6]} == {200}

        slot.pull()
        slot.insert("second")
        preview = _device(server, "replace", str(slot.path))
        assert (preview.returncode, preview.stdout.count("LOST")) == (1, 6)
        assert list(slot.path.iterdir()) == []
        assert _device(server, "replace", str(slot.path), "--yes").returncode == 0
        _put(client, NEW)
        assert _stored(slot.path) == set(NEW)
        assert {_status(client, key) for key in NEW} == {200}
        assert _status(client, OLD[2]) == 503
        server.stop()
        verified = run_rucket("verify", "-d", str(server.data_dir))
        assert (verified.returncode, "was replaced" in verified.stdout) == (0, True)
        server.start()
        assert _status(connect(server.endpoint, ALICE), OLD[0]) == 503


@needs_root
@pytest.mark.slow
def test_a_cluster_node_refills_an_empty_disk_without_a_command(tmp_path):
    with ExitStack() as stack:
        slot = Slot(tmp_path, stack)
        slot.insert("first")
        cluster = Cluster(tmp_path / "cluster")
        server = cluster.servers["one"]
        _use(server, slot.path)
        cluster.start(stack)
        cluster.client("one").create_bucket(Bucket="bucket")
        _put(cluster.client("one"), OLD)
        _await_mount_record(server)

        slot.pull()
        _put(cluster.client("two"), NEW[:6])
        _await_states(server, "lost")
        assert list(slot.path.iterdir()) == []
        slot.insert("second")
        _await_states(server, "ok")
        # Compaction would work on the disk that is swapped in below, until the next device check.
        paused = run_rucket("admin", "job", "pause", "compaction", "-e", server.endpoint)
        assert paused.returncode == 0, paused.stderr
        _put(cluster.client("one"), NEW[6:])
        wait_until(lambda: _stored(slot.path) == {*OLD, *NEW}, "the new disk is refilled")

        slot.pull()
        before = _files(tmp_path / "first")
        slot.insert("first")
        _await_states(server, "lost")
        assert "is not empty" in _device(server, "replace", "1").stderr
        assert _files(tmp_path / "first") == before


def _filled_cluster(directory, stack, secret=None):
    cluster = Cluster(directory)
    for name, server in cluster.servers.items():
        _use(server, directory / f"{name}-1", directory / f"{name}-2")
        server.config["cluster"]["secret"] = secret or cluster.settings["secret"]
    cluster.start(stack)
    cluster.client("one").create_bucket(Bucket="bucket")
    _put(cluster.client("one"), OLD)
    devices = [directory / "one-1", directory / "one-2"]
    wait_until(lambda: _stored(*devices) == set(OLD), "the node has all replicas")

    def has_landmarks(device):
        path = device / "owner.json"
        return path.exists() and json.loads(path.read_text())["content"]["landmarks"]

    wait_until(lambda: all(map(has_landmarks, devices)), "the owner records")
    return cluster, devices


def _lose_data_directory(server):
    server.stop()
    shutil.rmtree(server.data_dir)


@pytest.mark.slow
@pytest.mark.parametrize("is_from_earlier_release", [False, True])
def test_a_node_rejoins_with_its_devices(tmp_path, is_from_earlier_release):
    with ExitStack() as stack:
        cluster, devices = _filled_cluster(tmp_path, stack)
        server, other = cluster.servers["one"], cluster.client("two")
        _lose_data_directory(server)
        if is_from_earlier_release:
            for device in devices:
                (device / "owner.json").unlink()
        before = _files(*devices)
        other.delete_object(Bucket="bucket", Key=OLD[0])
        _put(other, NEW[2:3])

        server.start()

        _await_states(server, "ok", "ok")
        wait_until(lambda: NEW[2] in _stored(*devices), "the missed object is fetched")
        large = {each for each in before if each[0].parts[-3] == "files"}
        assert large
        assert large <= _files(*devices)
        assert [_status(cluster.client("one"), key) for key in OLD] == [404] + [200] * 11


@pytest.mark.slow
def test_a_node_leaves_the_devices_of_another_cluster_with_the_same_secret_unchanged(tmp_path):
    with ExitStack() as stack:
        first, foreign = _filled_cluster(tmp_path / "first", stack)
    before = _files(*foreign)
    with ExitStack() as stack:
        second, _ = _filled_cluster(tmp_path / "second", stack, first.settings["secret"])
        server = second.servers["one"]
        _lose_data_directory(server)
        _use(server, *foreign)

        server.start()

        wait_until(lambda: server.log_tail(200).count("knows none of its blobs") == 2, "refusal")
        _put(second.client("two"), NEW)
        _await_states(server, "lost", "lost")
        assert _files(*foreign) == before
