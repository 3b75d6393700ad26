"""Servers of a cluster that come back with less than they had: an old copy, or damaged files."""

from __future__ import annotations

import os
import shutil
import sqlite3
from contextlib import ExitStack, closing
from typing import TYPE_CHECKING

import pytest
from botocore.exceptions import ClientError

from rucket.ports.index import Table
from tests.support.cluster import NAMES, Cluster, blob_files_of
from tests.support.polling import wait_until

if TYPE_CHECKING:
    from collections.abc import Iterator
    from pathlib import Path

    from tests.support.server import RucketProcess


@pytest.mark.slow
def test_a_server_restored_from_a_copy_doesnt_cost_a_write(tmp_path: Path) -> None:
    """It has forgotten a write that it confirmed, and another one never had it: the two don't go on
    without it, and once the third is back, all three have it.
    """
    cluster = Cluster(tmp_path)
    with ExitStack() as stack:
        cluster.start(stack)
        cluster.client("one").create_bucket(Bucket="shared")
        leader = cluster.view("one")["leader"]
        away, restored = (name for name in NAMES if name != leader)
        client = cluster.client(leader)
        copied = cluster.servers[restored]
        copied.stop()
        shutil.copytree(copied.data_dir, tmp_path / "copy", ignore=shutil.ignore_patterns("*.sock"))
        copied.start()
        through_copied = cluster.client(restored)  # it answers once its journal has the write
        for number in range(10):
            through_copied.put_object(Bucket="shared", Key=f"before/{number}", Body=b"x")
        # The leader passes on how far journals go once a second, and at once to a node that starts.
        cluster.servers[away].stop()
        cluster.servers[away].start()
        wait_until(lambda: cluster.view(leader)["leader"] == leader, "the same one leads")
        cluster.servers[away].stop()
        client.put_object(Bucket="shared", Key="confirmed by two", Body=b"x")

        copied.kill()
        cluster.servers[leader].kill()
        shutil.rmtree(copied.data_dir)
        shutil.move(tmp_path / "copy", copied.data_dir)
        copied.spawn()
        cluster.servers[away].spawn()
        wait_until(
            lambda: "outdated copy or snapshot of its data directory" in copied.log_tail(200),
            "it says so",
        )
        cluster.servers[away].wait_live()
        with pytest.raises(ClientError, match="ServiceUnavailable"):
            cluster.client(away, attempts=1).put_object(Bucket="shared", Key="after", Body=b"x")

        cluster.servers[leader].start()
        for name in NAMES:
            cluster.servers[name].wait_ready()
            listed = cluster.client(name).list_objects_v2(Bucket="shared")
            assert listed["KeyCount"] == 11
        roles = lambda: {each["role"] for each in cluster.view(leader)["members"]}  # noqa: E731
        wait_until(lambda: roles() == {"leader", "follower"}, "it votes again")


@pytest.fixture(scope="module")
def cluster(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Cluster]:
    cluster = Cluster(tmp_path_factory.mktemp("damaged"))
    with ExitStack() as stack:
        cluster.start(stack)
        cluster.client("one").create_bucket(Bucket="shared")
        yield cluster


def _keys(cluster: Cluster, name: str) -> set[str]:
    listed = cluster.client(name).list_objects_v2(Bucket="shared")
    return {each["Key"] for each in listed["Contents"]}


def _damage_log(server: RucketProcess) -> dict[Path, bytes]:
    """Overwrites all segments, and returns their former contents."""
    contents = {path: path.read_bytes() for path in server.data_dir.glob("wal/*.wal")}
    assert contents
    for path in contents:
        path.write_bytes(b"?" * 4096)
    return contents


def test_a_server_with_a_damaged_log_is_filled_by_the_others(cluster: Cluster) -> None:
    """Without a command: what is damaged is set aside, and the objects that it has are used."""
    body = os.urandom(200_000)
    client, server = cluster.client("one"), cluster.servers["three"]
    client.put_object(Bucket="shared", Key="kept", Body=body)
    wait_until(lambda: blob_files_of(server, 200_000), "it has a copy of its own")
    blobs = {path: path.stat().st_ino for path in blob_files_of(server, 200_000)}

    server.stop()
    _damage_log(server)
    client.put_object(Bucket="shared", Key="meanwhile", Body=b"x")
    server.start()

    assert {"kept", "meanwhile"} <= _keys(cluster, "three")
    assert cluster.client("three").get_object(Bucket="shared", Key="kept")["Body"].read() == body
    assert {path: path.stat().st_ino for path in blobs} == blobs
    (kept,) = server.data_dir.glob("damaged-*/wal/*.wal")
    assert kept.read_bytes() == b"?" * 4096


def test_a_server_that_finds_its_index_damaged_builds_it_again(cluster: Cluster) -> None:
    """At work: a row that it reads for a write of others."""
    server = cluster.servers["two"]
    server.stop()
    with closing(sqlite3.connect(server.data_dir / "index" / "index.db")) as index:
        index.execute(f"UPDATE t{Table.BUCKET_STATISTICS} SET value = X'3f'")
        index.commit()
    server.start()

    cluster.client("one").put_object(Bucket="shared", Key="counted", Body=b"x")

    wait_until(lambda: [*server.data_dir.glob("damaged-*/index/index.db")], "it is set aside")
    server.wait_ready()
    assert "counted" in _keys(cluster, "two")
    assert not [*server.data_dir.glob("damaged-*/wal")]


def test_two_damaged_servers_wait_as_they_are(cluster: Cluster) -> None:
    """The third one alone may lack what they have. Once one of them is repaired, it fills the
    other.
    """
    first, second = cluster.servers["two"], cluster.servers["three"]
    cluster.client("one").put_object(Bucket="shared", Key="before", Body=b"x")
    first.stop()
    second.stop()
    contents = _damage_log(first)
    _damage_log(second)

    first.spawn()
    second.spawn()
    for server in (first, second):
        wait_until(lambda it=server: "Nothing was changed" in it.log_tail(20), "it waits")
    assert {path.read_bytes() for path in contents} == {b"?" * 4096}
    first.stop()
    for path, content in contents.items():
        path.write_bytes(content)
    first.start()

    second.wait_ready()
    assert "before" in _keys(cluster, "three")
