"""One of two disks is dead: what is left is served, backed up and moved, and the dead one is taken
off the books.
"""

from __future__ import annotations

import json
import shutil
import time
from contextlib import ExitStack
from pathlib import Path
from typing import TYPE_CHECKING

import pytest
from botocore.exceptions import ClientError

from tests.crash.workload import connect
from tests.support.cluster import Cluster
from tests.support.forked_rucket import run_rucket
from tests.support.server import ALICE, RucketProcess

if TYPE_CHECKING:
    from mypy_boto3_s3 import S3Client

    from tests.support.toml_text import Toml

WAIT_S = 60.0
KEYS = [f"key-{number}" for number in range(24)]


def _storage(*devices: dict[str, Toml]) -> dict[str, Toml]:
    return {"storage": {"devices": list(devices)}}


def _body(key: str) -> bytes:
    return key.encode() * (3_000 if int(key[4:]) % 3 else 300_000)


def _unreadable(client: S3Client) -> set[str]:
    """The keys that are answered 503; all others have to be right."""
    found = {}
    for key in KEYS:
        try:
            assert client.get_object(Bucket="bucket", Key=key)["Body"].read() == _body(key)
        except ClientError as error:
            found[key] = error.response["ResponseMetadata"]["HTTPStatusCode"]
    assert set(found.values()) <= {503}
    return set(found)


def _device_states(server: RucketProcess) -> dict[str, str]:
    listed = run_rucket("admin", "device", "list", "-e", server.endpoint, "-f", "json")
    return {each["path"]: each["state"] for each in json.loads(listed.stdout)["devices"]}


@pytest.mark.slow
def test_a_dead_disk_is_taken_off_the_books(tmp_path: Path) -> None:
    """Draining and backups work beside it. Who forgets it is told first which objects are lost with
    it, all of them and no other; then nobody speaks of it any more.
    """
    one, two, three = ({"path": str(tmp_path / name)} for name in ("one", "two", "three"))
    with RucketProcess(tmp_path / "server", _storage(one, two)) as server:
        client = connect(server.endpoint, ALICE)
        client.create_bucket(Bucket="bucket")
        for key in KEYS:
            client.put_object(Bucket="bucket", Key=key, Body=_body(key))
        upload = client.create_multipart_upload(Bucket="bucket", Key="big")["UploadId"]
        data_dir = str(server.data_dir)
    shutil.rmtree(two["path"])

    drained = _storage({**one, "draining": True}, two, three)
    with RucketProcess(tmp_path / "server", drained) as server:
        client = connect(server.endpoint, ALICE)
        lost = _unreadable(client)
        assert 0 < len(lost) < len(KEYS)
        until = time.perf_counter() + WAIT_S
        while (states := _device_states(server))[one["path"]] != "drained":
            assert time.perf_counter() < until, server.log_tail(50)
            time.sleep(0.1)
        assert states == {one["path"]: "drained", two["path"]: "lost", three["path"]: "ok"}
        refused = run_rucket("backup", "-d", data_dir, str(tmp_path / "backup"))
        assert "--skip-damaged to omit" in refused.stderr
        made = run_rucket("backup", "-d", data_dir, str(tmp_path / "backup"), "--skip-damaged")
        assert made.returncode == 0, made.stderr
        assert made.stdout.count("LEFT OUT") == len(lost)

    with RucketProcess(tmp_path / "server", _storage(two, three)) as server:
        client = connect(server.endpoint, ALICE)
        assert _unreadable(client) == lost
        forget = ("admin", "device", "forget", "-e", server.endpoint)
        there = run_rucket(*forget, three["path"], "--yes")
        assert "applies only to lost devices" in there.stderr
        asked = run_rucket(*forget, two["path"])
        assert asked.returncode == 1
        told = {line for line in asked.stdout.splitlines() if line.startswith("LOST")}
        assert told == {f"LOST  bucket/{key}" for key in lost}
        assert _device_states(server)[two["path"]] == "lost"
        done = run_rucket(*forget, "2", "--yes")
        assert done.returncode == 0, done.stderr
        assert _device_states(server) == {three["path"]: "ok"}
        assert 'state="lost"} 1.0' not in server.metrics()

    # Nobody has taken it out of the settings: it isn't made anew on the disk below.
    with RucketProcess(tmp_path / "server", _storage(two, three)) as server:
        assert not Path(two["path"]).exists()
        assert _device_states(server) == {three["path"]: "ok"}
        client = connect(server.endpoint, ALICE)
        assert _unreadable(client) == lost
        client.put_object(Bucket="bucket", Key=min(lost), Body=_body(min(lost)))
        client.abort_multipart_upload(Bucket="bucket", Key="big", UploadId=upload)
        assert _unreadable(client) == lost - {min(lost)}
        made = run_rucket("backup", "-d", data_dir, str(tmp_path / "backup"))
        assert made.returncode == 0, made.stderr
        assert f"{len(lost) - 1} blobs are not in the backup" in made.stdout
    verified = run_rucket("verify", "-d", data_dir)
    assert verified.returncode == 0, verified.stdout
    assert "was declared lost" in verified.stdout
    restored = run_rucket("restore", str(tmp_path / "backup"), "-d", str(tmp_path / "restored"))
    assert restored.returncode == 0, restored.stderr
    assert run_rucket("verify", "-d", str(tmp_path / "restored")).returncode == 0


def _stored(device: str) -> set[str]:
    """The keys whose bodies are on a device, by what these begin with."""
    contents = [path.read_bytes() for path in Path(device).rglob("*") if path.is_file()]
    return {key for key in KEYS if any(key.encode() * 100 in content for content in contents)}


@pytest.mark.slow
def test_a_node_of_several_gets_what_a_dead_disk_had_from_the_others(tmp_path: Path) -> None:
    """Nothing is lost with it, and who forgets it is told so."""
    cluster = Cluster(tmp_path / "cluster")
    server = cluster.servers["one"]
    one, two = ({"path": str(tmp_path / name)} for name in ("one", "two"))
    storage = server.config["storage"]
    server.config["storage"] = {**storage, "devices": [one, two]}
    with ExitStack() as stack:
        cluster.start(stack)
        client = cluster.client("one")
        client.create_bucket(Bucket="bucket")
        for key in KEYS:
            client.put_object(Bucket="bucket", Key=key, Body=_body(key))
        server.stop()
        shutil.rmtree(two["path"])
        server.start()
        forgotten = run_rucket("admin", "device", "forget", "2", "--yes", "-e", server.endpoint)
        assert "nothing is lost; other nodes have replicas" in forgotten.stdout
        server.stop()
        server.config["storage"] = {**storage, "devices": [one]}
        server.start()
        until = time.perf_counter() + WAIT_S
        while _stored(one["path"]) < set(KEYS):
            assert time.perf_counter() < until, server.log_tail(50)
            time.sleep(0.2)
        assert _unreadable(cluster.client("one")) == set()
        server.stop()
        assert run_rucket("verify", "-d", str(server.data_dir)).returncode == 0
