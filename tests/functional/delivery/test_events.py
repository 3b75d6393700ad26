"""Events of real servers, posted to a real HTTP server on this machine."""

from __future__ import annotations

import json
import os
import shutil
import signal
from contextlib import ExitStack
from typing import TYPE_CHECKING, Any
from urllib.parse import unquote_plus

import pytest

from tests.crash.workload import connect
from tests.support.cluster import NAMES, Cluster
from tests.support.forked_rucket import run_rucket
from tests.support.polling import wait_until
from tests.support.server import ALICE, QUICK_CHECKPOINTS, ROOT, RucketProcess, start_together
from tests.support.stub_server import StubHandler, StubServer

if TYPE_CHECKING:
    from collections.abc import Iterator
    from pathlib import Path

    from tests.support.toml_text import Toml

_BEGUN = "events: starting from the current end of the write-ahead log"


class _Receiver(StubServer):
    """Takes what is posted, unless it is told to be away.

    Attributes:
        told: name of the event, key and entity tag, of every record, in order.
        is_unreachable: whether it answers with an error.
    """

    def __init__(self) -> None:
        super().__init__(_Handler)
        self.told: list[tuple[str, str, str]] = []
        self.is_unreachable = False
        self.refused_count = 0

    def take(self, body: bytes) -> int:
        """The status of the answer."""
        if self.is_unreachable:
            self.refused_count += 1
            return 503
        for record in json.loads(body)["Records"]:
            described = record["s3"].get("object", {})
            key = unquote_plus(described.get("key", ""))
            self.told.append((record["eventName"], key, described.get("eTag", "")))
        return 200

    def of(self, key: str) -> list[tuple[str, str]]:
        """Names and entity tags of the events of a key, each but once."""
        seen = [(name, etag) for name, told, etag in self.told if told == key]
        return list(dict.fromkeys(seen))


class _Handler(StubHandler):
    protocol_version = "HTTP/1.1"

    def do_POST(self) -> None:
        assert isinstance(self.server, _Receiver)
        body = self.read_body()
        self.respond(self.server.take(body))


@pytest.fixture
def receiver() -> Iterator[_Receiver]:
    with _Receiver() as receiver:
        yield receiver


def _config(receiver: _Receiver, backlog_bytes_max: int = 1024**3) -> dict[str, Toml]:
    return {
        "events": {
            "sink": "webhook",
            "url": f"{receiver.url}/",
            "poll_interval_ms": 20,
            "backlog_bytes_max": backlog_bytes_max,
        },
        "storage": {
            "wal": {"segment_size_bytes": 1024 * 1024, "checkpoint_log_bytes": 1024 * 1024}
        },
    }


def _has_started(*servers: RucketProcess) -> bool:
    """Whether what happens from now on is told."""
    return any(_BEGUN in server.log_path.read_text() for server in servers)


def test_what_happens_is_told(receiver: _Receiver, tmp_path: Path) -> None:
    """Buckets, objects, copies, uploads in parts; nothing that was refused."""
    with RucketProcess(tmp_path, _config(receiver)) as server:
        s3 = connect(server.endpoint, ALICE)
        wait_until(lambda: _has_started(server))
        s3.create_bucket(Bucket="bucket")
        s3.create_bucket(Bucket="bucket")
        etag = s3.put_object(Bucket="bucket", Key="a key", Body=b"x")["ETag"].strip('"')
        with pytest.raises(s3.exceptions.ClientError):
            s3.put_object(Bucket="bucket", Key="a key", Body=b"y", IfNoneMatch="*")
        s3.copy_object(Bucket="bucket", Key="copy", CopySource="bucket/a key")
        upload = s3.create_multipart_upload(Bucket="bucket", Key="parts")["UploadId"]
        part = s3.upload_part(
            Bucket="bucket", Key="parts", UploadId=upload, PartNumber=1, Body=b"part"
        )
        s3.complete_multipart_upload(
            Bucket="bucket",
            Key="parts",
            UploadId=upload,
            MultipartUpload={"Parts": [{"PartNumber": 1, "ETag": part["ETag"]}]},
        )
        s3.delete_object(Bucket="bucket", Key="not there")
        for key in ("a key", "copy", "parts"):
            s3.delete_object(Bucket="bucket", Key=key)
        s3.delete_bucket(Bucket="bucket")
        wait_until(lambda: receiver.told[-1:] == [("BucketDeleted", "", "")])

    assert [(name, key) for name, key, _ in receiver.told] == [
        ("BucketCreated", ""),
        ("ObjectCreated:Put", "a key"),
        ("ObjectCreated:Copy", "copy"),
        ("ObjectCreated:CompleteMultipartUpload", "parts"),
        ("ObjectRemoved:Delete", "a key"),
        ("ObjectRemoved:Delete", "copy"),
        ("ObjectRemoved:Delete", "parts"),
        ("BucketDeleted", ""),
    ]
    assert receiver.told[1][2] == receiver.told[2][2] == etag


@pytest.mark.slow
def test_no_event_is_missing_whatever_is_killed_and_whoever_is_away(
    receiver: _Receiver, tmp_path: Path
) -> None:
    """Maintenance and node are killed while events are delivered, and the receiver is away for a
    while: each write is told at least once, those of a key in order.
    """
    with RucketProcess(tmp_path, _config(receiver)) as server:
        s3 = connect(server.endpoint, ALICE)
        wait_until(lambda: _has_started(server))
        s3.create_bucket(Bucket="bucket")
        written: dict[str, list[tuple[str, str]]] = {}
        for number in range(60):
            key = f"key-{number % 7}"
            etag = s3.put_object(Bucket="bucket", Key=key, Body=b"%d" % number)["ETag"].strip('"')
            written.setdefault(key, []).append(("ObjectCreated:Put", etag))
            if number % 20 == 9:
                os.kill(server.wait_for_pids("maintenance")[0], signal.SIGKILL)
            if number % 20 == 16:
                os.kill(server.wait_for_pids("node")[0], signal.SIGKILL)
            receiver.is_unreachable = 25 <= number < 45
            if number == 44:
                wait_until(lambda: receiver.refused_count > 0)
        wait_until(lambda: all(receiver.of(key) == told for key, told in written.items()))


@pytest.mark.slow
def test_a_receiver_that_stays_away_does_not_fill_the_disk(
    receiver: _Receiver, tmp_path: Path
) -> None:
    """The log goes on without it beyond the backlog; it is told so, and what comes then."""
    receiver.is_unreachable = True
    server = RucketProcess(tmp_path, _config(receiver, 2 * 1024 * 1024))
    server.timers = QUICK_CHECKPOINTS
    with server:
        s3 = connect(server.endpoint, ALICE)
        wait_until(lambda: _has_started(server))
        s3.create_bucket(Bucket="bucket")
        log = tmp_path / "data/wal"
        for number in range(4000):
            s3.put_object(Bucket="bucket", Key=f"key-{number % 5}", Body=bytes(8000))
            if number > 600 and "0000000001.wal" not in os.listdir(log):  # noqa: PTH208
                break
        wait_until(lambda: "0000000001.wal" not in os.listdir(log))  # noqa: PTH208
        receiver.is_unreachable = False
        s3.put_object(Bucket="bucket", Key="last", Body=b"x")
        wait_until(lambda: bool(receiver.of("last")))
        assert "are LOST" in server.log_path.read_text()

    assert len(receiver.told) < number


def _tells_in_order(receiver: _Receiver, written: dict[str, list[str]]) -> bool:
    """Whether all is told, and each key's events came in its order, repeats apart."""
    return all([etag for _, etag in receiver.of(key)] == told for key, told in written.items())


@pytest.mark.slow
def test_a_cluster_tells_each_event_whoever_leads(receiver: _Receiver, tmp_path: Path) -> None:
    """The first node has been a server on its own, and brings events along that it hadn't told. The
    leader is killed while objects are written.
    """
    written: dict[str, list[str]] = {}

    def write(client: Any, count: int) -> None:
        for number in range(count):
            key = f"key-{number % 5}"
            body = f"{key} {sum(map(len, written.values()))}".encode()
            etag = client.put_object(Bucket="bucket", Key=key, Body=body)["ETag"].strip('"')
            written.setdefault(key, []).append(etag)

    receiver.is_unreachable = True
    alone = RucketProcess(tmp_path / "alone", _config(receiver))
    with alone:
        wait_until(lambda: _has_started(alone))
        client = connect(alone.endpoint, ROOT)
        client.create_bucket(Bucket="bucket")
        write(client, 10)
    cluster = Cluster(tmp_path, alone)
    for server in cluster.servers.values():
        server.config["events"] = _config(receiver)["events"]
    with ExitStack() as stack:
        cluster.start(stack)
        receiver.is_unreachable = False
        leader = cluster.leader(NAMES[0])
        write(cluster.client(leader), 10)
        cluster.servers[leader].kill()
        write(cluster.client(next(name for name in NAMES if name != leader)), 10)
        wait_until(lambda: _tells_in_order(receiver, written))


@pytest.mark.slow
def test_undelivered_events_outlive_the_server_that_founded_the_cluster(receiver, tmp_path):
    """The new nodes need the log of those events, although a checkpoint would be faster."""
    receiver.is_unreachable = True
    alone = RucketProcess(tmp_path / "alone", _config(receiver))
    alone.timers = QUICK_CHECKPOINTS
    with alone:
        wait_until(lambda: _has_started(alone))
        client = connect(alone.endpoint, ROOT)
        client.create_bucket(Bucket="bucket")
        client.put_object(Bucket="bucket", Key="first", Body=b"x")

        def has_checkpoint():
            client.put_object(Bucket="bucket", Key="filler", Body=bytes(8000))
            return any(alone.data_dir.glob("checkpoints/*.ckpt"))

        wait_until(has_checkpoint)
    timers = {"rucket.cluster.log.catch_up.REPLAYED_COMMANDS_MAX": 10}
    cluster = Cluster(tmp_path, alone, timers=timers)
    for server in cluster.servers.values():
        server.config["events"] = _config(receiver)["events"]
    with ExitStack() as stack:
        cluster.start(stack)
        cluster.servers[NAMES[1]].kill()
        receiver.is_unreachable = False
        wait_until(lambda: receiver.of("first"), "the first event is delivered")


@pytest.mark.slow
@pytest.mark.timeout(600)
def test_events_that_a_rebuild_of_every_node_loses_are_reported_after_a_restart(receiver, tmp_path):
    cluster = Cluster(tmp_path, timers=QUICK_CHECKPOINTS)
    servers = cluster.servers.values()
    for server in servers:
        server.config["events"] = _config(receiver)["events"]
        server.config["storage"] |= _config(receiver)["storage"]
        server.config["notifications"] = {"webhook": [{"name": "hook", "url": f"{receiver.url}/"}]}
    rule = {"QueueArn": "arn:minio:sqs::hook:webhook", "Events": ["s3:ObjectCreated:*"]}
    keys = {"RUCKET_ACCESS_KEY": ROOT.access_key, "RUCKET_SECRET_KEY": ROOT.secret_key}

    def write_until(condition):
        def write():
            for _ in range(10):
                client.put_object(Bucket="bucket", Key="filler", Body=bytes(8000))
            return all(map(condition, servers))

        wait_until(write)

    def checkpoints(server):
        return {path.name for path in server.data_dir.glob("checkpoints/*.ckpt")}

    def is_needed_for_events(name):
        words = ("cluster", "safe-to-destroy", name, "-e", cluster.servers["one"].endpoint)
        return "undelivered events" in run_rucket(*words, environment=keys).stdout

    def are_both_reported():
        endpoint = cluster.servers["one"].endpoint
        output = run_rucket("admin", "problems", "-e", endpoint, environment=keys).stdout
        return "Event notifications were lost" in output and "hook:webhook were lost" in output

    with ExitStack() as stack:
        cluster.start(stack)
        wait_until(lambda: _has_started(*servers))
        client = cluster.client("one")
        client.create_bucket(Bucket="bucket")
        write_until(lambda server: not (server.data_dir / "wal/0000000001.wal").exists())
        receiver.is_unreachable = True
        client.put_bucket_notification_configuration(
            Bucket="bucket", NotificationConfiguration={"QueueConfigurations": [rule]}
        )
        for _ in range(2):  # The second checkpoint starts after the backlog's first record.
            earlier = {server: checkpoints(server) for server in servers}
            write_until(lambda server, earlier=earlier: checkpoints(server) - earlier[server])

        for name, server in cluster.servers.items():
            if name == NAMES[-1]:
                wait_until(lambda: is_needed_for_events(NAMES[-1]), "the last node is needed")
            else:
                assert not is_needed_for_events(name)
            server.stop()
            shutil.rmtree(server.data_dir)
            server.start()
            wait_until(lambda name=name: _has_three_voters(cluster, name), f"{name} votes")
        wait_until(are_both_reported, "both losses are reported")

        for server in servers:
            server.kill()
            shutil.rmtree(server.data_dir / "run")
        start_together(servers, stack)
        wait_until(are_both_reported, "the new leader reports both losses")


def _has_three_voters(cluster, name):
    roles = sorted(member["role"] for member in cluster.view(name)["members"])
    return roles == ["follower", "follower", "leader"]
