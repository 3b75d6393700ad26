"""Real nodes whose metadata is in PostgreSQL."""

import os
import signal
from contextlib import ExitStack

import pytest
from botocore.exceptions import ClientError
from psycopg.errors import LockNotAvailable

from rucket.database.postgres.statements import TABLES
from tests.support.cluster import NAMES, QUICK_REBALANCING, Cluster, blob_files_of
from tests.support.forked_rucket import run_rucket
from tests.support.polling import wait_until
from tests.support.postgres import DatabaseCluster, Postgres
from tests.support.server import free_port_pair

BODIES = {"inline": b"small", "dir/packed": os.urandom(50_000), "dir/file": os.urandom(1_500_000)}


@pytest.fixture(scope="module")
def postgres():
    with Postgres() as server:
        yield server


@pytest.fixture
def user(postgres):
    return postgres.new_user()


@pytest.fixture
def cluster(tmp_path, postgres, user):
    nodes = DatabaseCluster(tmp_path, postgres.settings(user), timers=QUICK_REBALANCING)
    with ExitStack() as stack:
        nodes.start(stack)
        _eventually(nodes.client("one").create_bucket)
        for name, (key, body) in zip(NAMES, BODIES.items(), strict=True):
            _eventually(nodes.client(name).put_object, Key=key, Body=body)
            nodes.await_stored(name, "bucket", key)
        yield nodes


def _eventually(request, **arguments):
    return wait_until(lambda: request(Bucket="bucket", **arguments), retry_on=(ClientError,))


def _check_service(cluster, name):
    client = cluster.client(name)
    _eventually(client.put_object, Key="inline", Body=BODIES["inline"])
    assert {it: _eventually(client.get_object, Key=it)["Body"].read() for it in BODIES} == BODIES
    listing = _eventually(client.list_objects_v2, Delimiter="/")
    assert listing["CommonPrefixes"] == [{"Prefix": "dir/"}]


def _refusal(server):
    server.spawn()
    wait_until(lambda: server.returncode, "the server refuses to start")
    return " ".join(server.log_tail(6).split())


def test_service_resumes_after_the_writer_and_the_database_have_crashed(cluster, postgres):
    writer = cluster.leader("one")
    survivor = next(name for name in NAMES if name != writer)
    cluster.servers[writer].kill()
    _check_service(cluster, survivor)

    postgres.crash()
    try:
        client = cluster.client(survivor, attempts=1)
        for request in (client.get_object, client.delete_object):
            with pytest.raises(ClientError, match=r"ServiceUnavailable.*database is unavailable"):
                request(Bucket="bucket", Key="dir/file")
    finally:
        postgres.start()

    _check_service(cluster, survivor)
    assert not list(cluster.servers[survivor].data_dir.rglob("*.wal"))


@pytest.mark.slow
def test_a_frozen_writer_is_replaced_and_serves_again(cluster):
    writer = cluster.leader("one")
    (pid,) = cluster.servers[writer].pids("node")

    os.kill(pid, signal.SIGSTOP)
    try:
        _check_service(cluster, next(name for name in NAMES if name != writer))
    finally:
        os.kill(pid, signal.SIGCONT)

    _check_service(cluster, writer)


@pytest.mark.slow
def test_a_node_joins_and_the_writer_leaves(cluster):
    writer, address = cluster.leader("one"), f"127.0.0.1:{free_port_pair()}"
    cluster.request("one", "add-node", f"four={address}")
    cluster.servers["four"] = cluster.server("four", f"four={address}")

    with cluster.servers["four"]:
        _check_service(cluster, "four")
        cluster.remove("four", writer)
        wait_until(
            lambda: writer not in [each["name"] for each in cluster.view("four")["members"]],
            timeout_s=150,
        )
        assert cluster.servers[writer].stop() == 0
        _check_service(cluster, "four")


@pytest.mark.slow
def test_a_damaged_local_index_is_copied_again(cluster):
    server = cluster.servers["one"]
    assert server.stop() == 0
    for path in (server.data_dir / "index").iterdir():
        path.write_bytes(b"damaged" * 1000)

    server.start()

    _check_service(cluster, "one")


@pytest.mark.slow
def test_all_nodes_stop_and_keep_their_blobs_after_a_restore(cluster, postgres, user):
    def for_all_tables(statement):
        lock = "LOCK rucket_rows, rucket_head, rucket_log, rucket_terms IN EXCLUSIVE MODE NOWAIT;"
        script = lock + "".join(map(statement.format, TABLES))
        wait_until(lambda: postgres.execute(script, user) is None, retry_on=(LockNotAvailable,))

    for_all_tables("CREATE TABLE old_{0} AS TABLE {0};")
    cluster.client("one").put_object(Bucket="bucket", Key="lost", Body=os.urandom(2_000_000))
    cluster.await_stored("one", "bucket", "lost")
    files = [path for it in cluster.servers.values() for path in blob_files_of(it, 2_000_000)]

    for_all_tables("DELETE FROM {0}; INSERT INTO {0} TABLE old_{0};")

    wait_until(lambda: all(it.returncode for it in cluster.servers.values()), "all nodes stop")
    assert all("gone back in time" in it.log_tail() for it in cluster.servers.values())
    assert "gone back in time" in _refusal(cluster.servers["two"])
    assert all(path.exists() for path in files)


@pytest.mark.slow
def test_a_directory_opens_only_with_its_own_metadata(cluster, postgres, tmp_path):
    server = cluster.servers["one"]
    server.stop()
    del server.config["database"]
    assert "Restore database.url" in _refusal(server)
    for command in (["verify"], ["rebuild-index"], ["inspect", "index"]):
        ran = run_rucket(*command, "-d", str(server.data_dir))
        assert "metadata is in a database" in " ".join(ran.stderr.split())
    server.config["database"] = postgres.settings(postgres.new_user())
    assert "has no Rucket tables" in _refusal(server)

    stranger = DatabaseCluster(tmp_path / "stranger", cluster.database).servers["one"]
    assert "belong to another cluster" in _refusal(stranger)
    assert not stranger.data_dir.exists()

    embedded = Cluster(tmp_path / "embedded").servers["one"]
    embedded.spawn()
    embedded.wait_live()
    embedded.stop()
    embedded.config["database"] = server.config["database"]
    assert "has embedded metadata" in _refusal(embedded)
