"""Real servers repair index damage that only the scrubber finds."""

from __future__ import annotations

import sqlite3
from contextlib import ExitStack, closing
from typing import TYPE_CHECKING

import pytest

from rucket.ports.index import Table
from tests.support.clients import client_of
from tests.support.cluster import Cluster
from tests.support.polling import wait_until
from tests.support.server import RucketProcess

if TYPE_CHECKING:
    from pathlib import Path


def _restart_without_object_rows(server: RucketProcess) -> None:
    """Remove the rows, and make the scrubber start a new cycle."""
    server.stop()
    with closing(sqlite3.connect(server.data_dir / "index" / "index.db")) as index:
        index.execute(f"DELETE FROM t{Table.OBJECTS}")
        index.commit()
    (server.data_dir / "state" / "scrub.json").unlink(missing_ok=True)
    server.spawn()


def _expect_repair(server: RucketProcess) -> None:
    wait_until(lambda: "The index is repaired" in server.log_tail(500), "the index is repaired")
    server.wait_ready()
    assert client_of(server, 5).get_object(Bucket="bucket", Key="key")["Body"].read() == b"kept"
    assert server.log_tail(500).count("Rebuilding the damaged index") == 1


def _write(server: RucketProcess) -> None:
    client = client_of(server, 5)
    client.create_bucket(Bucket="bucket")
    client.put_object(Bucket="bucket", Key="key", Body=b"kept")


@pytest.mark.slow
def test_a_single_server_rebuilds_its_index(tmp_path: Path) -> None:
    """It needs no command, and serves the object again."""
    with RucketProcess(tmp_path, {"server": {"workers": 1}}) as server:
        _write(server)

        _restart_without_object_rows(server)

        _expect_repair(server)


def test_a_cluster_node_rebuilds_its_index(tmp_path: Path) -> None:
    """It uses its own write-ahead log, and keeps its Raft log."""
    cluster = Cluster(tmp_path, timers={"rucket.daemon.repair.index_repair.STAGGER_S_MAX": 0.1})
    with ExitStack() as stack:
        cluster.start(stack)
        server = cluster.servers["two"]
        _write(server)

        _restart_without_object_rows(server)

        _expect_repair(server)
        assert not [*server.data_dir.glob("*damaged-*")]
