"""`rucket database` and cluster backups, with real servers and PostgreSQL."""

import itertools
import json
import os
import random
import shutil
from contextlib import ExitStack, closing, contextmanager, suppress
from functools import partial

import pytest
from botocore.exceptions import ClientError

from rucket.cli.offline.database import offline_tasks
from rucket.config.sources import load_settings
from rucket.daemon.wiring.database import connect, owner_of
from rucket.database.postgres.statements import TABLES
from rucket.datadir.data_directory import DataDirectory
from rucket.disk.os_disk import OsDisk
from rucket.model.errors import CorruptionError
from rucket.ports.database import Status
from rucket.recovery.database.contents import database_rows, index_rows
from rucket.recovery.database.move_in import move_in
from rucket.recovery.database.move_out import move_out
from rucket.recovery.database.stopped_node import StoppedNode
from rucket.runtime.system import SystemClock, SystemRandom
from rucket.state.cluster_version import NEWEST_CLUSTER_VERSION, cluster_version
from rucket.state.job_controls import read_job_controls
from rucket.store.index.sqlite_index import SqliteIndex, SqliteIndexReader
from tests.support.cluster import NAMES, Cluster, blob_files_of
from tests.support.forked_rucket import run_rucket
from tests.support.polling import wait_until
from tests.support.postgres import DatabaseCluster, Postgres
from tests.support.server import ROOT, start_together
from tests.support.toml_text import to_toml

SIZES = (10, 20_000, 300_000)


@pytest.fixture(scope="module")
def postgres():
    with Postgres() as server:
        yield server


@pytest.fixture
def user(postgres):
    return postgres.new_user()


@contextmanager
def running(cluster):
    """Yields a client. The servers are killed, so their last writes may be only in the Raft log."""
    with ExitStack() as stack:
        cluster.start(stack)
        for server in cluster.servers.values():
            with closing(SqliteIndexReader(str(server.data_dir / "index/index.db"))) as index:
                wait_until(lambda: index.read(cluster_version) == NEWEST_CLUSTER_VERSION)
        yield cluster.client("one")


def write(s3, bucket):
    s3.create_bucket(Bucket=bucket)
    for size in SIZES:
        s3.put_object(Bucket=bucket, Key=str(size), Body=random.Random(bucket).randbytes(size))


def check(cluster, *buckets):
    for name, bucket, size in itertools.product(NAMES, buckets, SIZES):
        body = cluster.client(name).get_object(Bucket=bucket, Key=str(size))["Body"].read()
        assert body == random.Random(bucket).randbytes(size)


def configure(cluster, database):
    for server in cluster.servers.values():
        server.config["database"] = database
        server.config_path.write_text(to_toml(server.config))


def run(cluster, name, *words):
    done = run_rucket(*words, "-c", str(cluster.servers[name].config_path))
    assert done.returncode == 0, done.stderr
    return done.stdout


def test_metadata_moves_in_and_out_although_a_node_is_outdated(postgres, user, tmp_path):
    cluster = Cluster(tmp_path)
    with running(cluster) as s3:
        write(s3, "first")
        cluster.client("three").head_bucket(Bucket="first")
        cluster.servers["three"].stop()
        write(s3, "missed")
    configure(cluster, postgres.settings(user))

    outputs = [run(cluster, name, "database", "move-in", "--yes") for name in NAMES]

    assert all("NOT finished" in output for output in outputs)
    assert "is finished" in run(cluster, outputs[-1].split()[-1], "database", "move-in", "--yes")
    with running(cluster) as s3:
        check(cluster, "first", "missed")
        write(s3, "second")
    for name in reversed(NAMES):
        run(cluster, name, "database", "move-out", "--yes")
    configure(cluster, {})
    with running(cluster) as s3:
        write(s3, "third")
        check(cluster, "first", "missed", "second", "third")


class InterruptionError(BaseException):
    pass


class Interrupting:
    """Raises after a chosen call that changes the database or a directory."""

    CHANGES = ("create", "load", "append", "replace_head", "begin_term", "rename", "remove")

    def __init__(self, target, is_due):
        self._target, self._is_due = target, is_due

    def __getattr__(self, name):
        def call(*arguments, **options):
            result = getattr(self._target, name)(*arguments, **options)
            if name in self.CHANGES and self._is_due():
                raise InterruptionError
            return result

        return call


@contextmanager
def stopped_nodes(cluster, is_due=bool):
    settings = load_settings(cluster.servers["one"].config_path, {})
    with closing(connect(settings)) as database, offline_tasks() as tasks:
        yield [
            StoppedNode(
                name,
                DataDirectory(str(server.data_dir), Interrupting(OsDisk(), is_due)),
                Interrupting(database, is_due),
                owner_of(settings),
                partial(SqliteIndex, disk=OsDisk()),
                tasks,
                SystemClock(),
                SystemRandom(),
                lambda *_: None,
            )
            for name, server in cluster.servers.items()
        ]


def copy_directory(source, target):
    def copy(old, new):
        """Links the large files, which a move never changes."""
        (shutil.copy if "index.db" in old else os.link)(old, new)

    shutil.copytree(source, target, copy_function=copy)


def interrupt_at_every_step(cluster, action, restore, inspect):
    """Repeats a move from the same state, and returns what `inspect` finds after each run."""
    for server in cluster.servers.values():
        shutil.rmtree(server.data_dir / "run")
        copy_directory(server.data_dir, server.directory / action.__name__)
    results = []
    for step in itertools.count():
        restore()
        for server in cluster.servers.values():
            shutil.rmtree(server.data_dir)
            copy_directory(server.directory / action.__name__, server.data_dir)
        calls = itertools.count(-step)
        with stopped_nodes(cluster, lambda calls=calls: next(calls) == 0) as nodes:
            for node in nodes * 2:
                with suppress(InterruptionError):
                    action(node, is_confirmed=True)
                    continue
                action(node, is_confirmed=True)
            results.append(inspect(nodes[0]))
        if next(calls) <= 0:
            break
    assert len(results) > 10
    return results


def back_up_tables(postgres, user):
    """Returns a function that turns the database back to its present state."""
    copies = "".join(f"CREATE TABLE old_{name} AS TABLE {name};" for name in TABLES)
    postgres.execute(f"BEGIN ISOLATION LEVEL REPEATABLE READ; {copies} COMMIT", user)
    script = "".join(f"DELETE FROM {name}; INSERT INTO {name} TABLE old_{name};" for name in TABLES)
    return partial(postgres.execute, script, user)


def rows_in_database(node):
    head = node.database.check()
    assert head.status is Status.ACTIVE
    return list(database_rows(node.database, head.mark))


def rows_on_node(node):
    with closing(node.open_index(node.directory.index)) as index:
        return index.read(lambda snapshot: list(index_rows(snapshot)))


@pytest.mark.slow
def test_a_move_can_be_interrupted_at_every_step(postgres, user, tmp_path):
    cluster = Cluster(tmp_path)
    with running(cluster) as s3:
        write(s3, "first")
    configure(cluster, postgres.settings(user))
    drop = partial(postgres.execute, f"DROP TABLE IF EXISTS {', '.join(TABLES)}", user)

    results = interrupt_at_every_step(cluster, move_in, drop, rows_in_database)

    assert all(rows == results[-1] for rows in results)
    with running(cluster):
        check(cluster, "first")
    with stopped_nodes(cluster) as nodes:
        expected = rows_in_database(nodes[0])

    results = interrupt_at_every_step(
        cluster, move_out, back_up_tables(postgres, user), rows_on_node
    )

    assert all(rows == expected for rows in results)


@pytest.mark.slow
def test_a_wrong_copy_is_never_activated_and_can_be_cancelled(postgres, user, tmp_path):
    cluster = Cluster(tmp_path)
    with running(cluster) as s3:
        write(s3, "first")
    configure(cluster, postgres.settings(user))
    with stopped_nodes(cluster) as nodes:
        for node in nodes:
            load = node.database.load
            node.database.load = lambda cluster_id, rows, load=load: load(
                cluster_id, dict([rows.popitem()])
            )

        with pytest.raises(CorruptionError, match="differs from the original"):
            [move_in(node, is_confirmed=True) for node in nodes * 2]

        assert nodes[0].database.check().status is Status.LOADING
    for name in NAMES:
        assert "cancelled" in run(cluster, name, "database", "move-out", "--yes")
    configure(cluster, {})
    with running(cluster):
        check(cluster, "first")


@pytest.mark.slow
def test_an_unfinished_move_is_cancelled_without_its_tables(postgres, user, tmp_path):
    cluster = Cluster(tmp_path)
    with running(cluster) as s3:
        write(s3, "first")
    configure(cluster, postgres.settings(user))
    for name in NAMES[:2]:
        run(cluster, name, "database", "move-in", "--yes")
    postgres.execute(f"DROP TABLE {', '.join(TABLES)}", user)
    path = str(cluster.servers["one"].config_path)

    assert "move-out" in run_rucket("database", "move-in", "--yes", "-c", path).stderr
    assert "cancelled" in run(cluster, "one", "database", "move-out", "--yes")
    run(cluster, "three", "database", "move-in", "--yes")  # This creates other tables.
    for name in NAMES[1:]:
        assert "cancelled" in run(cluster, name, "database", "move-out", "--yes")

    configure(cluster, {})
    with running(cluster):
        check(cluster, "first")
    assert not list(tmp_path.rglob("awaited-nodes.json"))


@pytest.mark.slow
def test_a_cancellation_that_one_node_refuses_never_serves_the_old_metadata(
    postgres, user, tmp_path
):
    cluster = Cluster(tmp_path)
    *cancelled, witness = cluster.servers.values()
    with running(cluster) as s3:
        write(s3, "first")
    configure(cluster, postgres.settings(user))
    for name in NAMES * 2:
        run(cluster, name, "database", "move-in", "--yes")
    # Only a larger cluster can write to the database without a majority of its voters. Here, two
    # nodes get back the directories that they had before they started.
    for server in cancelled:
        shutil.rmtree(server.data_dir / "run")
        shutil.copytree(server.data_dir, server.directory / "unstarted")
    with running(cluster) as s3:
        s3.create_bucket(Bucket="later")
    for server in cancelled:
        shutil.rmtree(server.data_dir)
        (server.directory / "unstarted").rename(server.data_dir)
    configure(cluster, postgres.settings(postgres.new_user()))

    for name in NAMES[:2]:
        assert "cancelled" in run(cluster, name, "database", "move-out", "--yes")
    refused = run_rucket("database", "move-out", "--yes", "-c", str(witness.config_path))
    assert "has used a database before" in refused.stderr
    configure(cluster, {})

    with ExitStack() as stack:
        for server in cancelled:
            server.spawn()
            stack.callback(server.kill)
        for name in NAMES[:2]:
            wait_until(
                lambda name=name: "own metadata: three." in cluster.view(name)["trouble"],
                f"{name} waits for the node that refused",
                retry_on=(AssertionError,),
            )
        with pytest.raises(ClientError, match="ServiceUnavailable"):
            cluster.client("one").list_buckets()

    configure(cluster, postgres.settings(user))
    for name in NAMES[:2]:
        assert "uses the database again" in run(cluster, name, "database", "move-in", "--yes")
    with running(cluster) as s3:
        check(cluster, "first")
        s3.head_bucket(Bucket="later")


@pytest.mark.slow
def test_the_runbook_recovers_from_a_rollback_and_keeps_all_blobs(postgres, user, tmp_path):
    cluster = DatabaseCluster(tmp_path, postgres.settings(user))
    servers = cluster.servers.values()
    with running(cluster) as s3:
        write(s3, "kept")
        roll_back = back_up_tables(postgres, user)
        write(s3, "lost")
        cluster.await_stored("one", "lost", str(SIZES[-1]))
        blobs = [path for server in servers for path in blob_files_of(server, SIZES[-1])]
        roll_back()
        wait_until(lambda: all(server.returncode for server in servers), "all nodes stop")

    for name in NAMES:
        assert "accepts" in run(cluster, name, "database", "recover", "--yes")

    assert "contains everything" in run(cluster, "one", "database", "recover", "--yes")
    with running(cluster) as s3:
        assert [bucket["Name"] for bucket in s3.list_buckets()["Buckets"]] == ["kept"]
        write(s3, "later")
        check(cluster, "kept", "later")
    assert blobs
    assert all(path.exists() for path in blobs)
    for server in servers:
        with closing(SqliteIndex(str(server.data_dir / "index/index.db"), OsDisk())) as index:
            assert {"orphans", "garbage"} <= index.read(read_job_controls).paused


@pytest.mark.slow
def test_no_node_starts_after_a_partial_restore_until_the_loss_is_accepted(
    postgres, user, tmp_path
):
    cluster = DatabaseCluster(tmp_path, postgres.settings(user))
    server = cluster.servers["one"]
    with running(cluster) as s3:
        write(s3, "first")
        is_counted = "SELECT 1 FROM rucket_head WHERE counted_xid > 0"
        wait_until(lambda: postgres.execute(is_counted, user), "the rows are counted")
    restore = back_up_tables(postgres, user)
    last_object = "SELECT k FROM rucket_rows WHERE get_byte(k, 0) = 5 ORDER BY k DESC LIMIT 1"
    postgres.execute(f"DELETE FROM old_rucket_rows WHERE k = ({last_object})", user)
    restore()

    server.spawn()

    wait_until(lambda: server.returncode, "the server refuses to start")
    assert "lacks 1 of its rows" in " ".join(server.log_tail(8).split())
    for name in NAMES:
        assert "accepts" in run(cluster, name, "database", "recover", "--yes")
    with running(cluster) as s3:
        assert s3.list_objects_v2(Bucket="first")["KeyCount"] == len(SIZES) - 1


def job_command(server, *words):
    keys = {"RUCKET_ACCESS_KEY": ROOT.access_key, "RUCKET_SECRET_KEY": ROOT.secret_key}
    done = run_rucket("admin", "job", *words, "-e", server.endpoint, environment=keys)
    assert done.returncode == 0, done.stderr
    return done.stdout


@pytest.mark.slow
def test_a_rule_whose_removal_was_lost_expires_nothing_without_the_witness(
    postgres, user, tmp_path
):
    cluster = DatabaseCluster(tmp_path, postgres.settings(user))
    rules = {"Rules": [{"Status": "Enabled", "Filter": {}, "Expiration": {"Days": 1}}]}

    def has_lifecycle_run():
        nodes = json.loads(job_command(others[0], "list", "-f", "json"))["nodes"]
        jobs = (job for each in nodes.values() for job in each or () if job["name"] == "lifecycle")
        hold = f"is current: {writer}"
        return any(job["done_count"] or hold in str(job["holds"]) for job in jobs)

    def remove_rule():
        """The removal takes effect, although it cannot succeed without a majority."""
        with pytest.raises(ClientError, match="ServiceUnavailable"):
            cluster.client(writer, attempts=1).delete_bucket_lifecycle(Bucket="kept")
        return postgres.execute(position, user)[0]

    position = "SELECT applied FROM rucket_head"
    with running(cluster) as s3:
        write(s3, "kept")
        s3.put_bucket_lifecycle_configuration(Bucket="kept", LifecycleConfiguration=rules)
        # A new writer would send no command until it has compared the marks of a majority.
        writer = cluster.leader("one")
        names = [name for name in NAMES if name != writer]
        witness, others = cluster.servers[writer], [cluster.servers[name] for name in names]
        for server in others:
            server.stop()
        roll_back = back_up_tables(postgres, user)
        (before,) = postgres.execute(position, user)
        wait_until(lambda: remove_rule() > before, "the only running node removes the rule")
    roll_back()
    for server in cluster.servers.values():
        server.config["storage"]["lifecycle"] = {"day_s": 0.1, "interval_s": 0.5}

    with ExitStack() as stack:
        start_together(others, stack)
        wait_until(has_lifecycle_run, retry_on=(AssertionError,))
        assert cluster.client(names[0]).list_objects_v2(Bucket="kept")["KeyCount"] == len(SIZES)
        write(cluster.client(names[0]), "meanwhile")
        witness.spawn()
        wait_until(lambda: all(it.returncode for it in (witness, *others)), "all nodes stop")

    for name in (*reversed(names), writer):
        assert "accepts" in run(cluster, name, "database", "recover", "--yes")
    with running(cluster) as s3:
        check(cluster, "kept", "meanwhile")
        job_command(witness, "resume", "lifecycle")
        wait_until(lambda: not s3.list_objects_v2(Bucket="kept")["KeyCount"], "the objects expire")


@pytest.mark.slow
def test_cluster_backups_restore_into_either_mode(postgres, user, tmp_path):
    first, last = Cluster(tmp_path / "first"), Cluster(tmp_path / "last")
    middle = DatabaseCluster(tmp_path / "middle", postgres.settings(user))
    with running(first) as s3:
        write(s3, "first")
        run(first, "one", "backup", str(tmp_path / "embedded"))
    with running(middle) as s3:
        run(middle, "one", "restore", str(tmp_path / "embedded"))
        write(s3, "second")
        run(middle, "two", "backup", str(tmp_path / "database"))
    with running(last):
        run(last, "one", "restore", str(tmp_path / "database"))
        check(last, "first", "second")


@pytest.mark.slow
def test_verify_finds_a_missing_blob_and_a_missing_row(postgres, user, tmp_path):
    cluster = DatabaseCluster(tmp_path, postgres.settings(user))
    server = cluster.servers["one"]
    with running(cluster) as s3:
        write(s3, "first")
        for size in SIZES[1:]:
            cluster.await_stored("one", "first", str(size))
    assert "objects 3" in run(cluster, "one", "verify")
    min(blob_files_of(server, SIZES[-1]), key=os.path.getsize).unlink()
    postgres.execute("DELETE FROM rucket_rows WHERE get_byte(k, 0) = 5", user)  # Table.OBJECTS

    done = run_rucket("verify", "-c", str(server.config_path))

    assert done.returncode == 1
    assert "the blob is missing" in done.stdout
    assert "restore the database" in done.stdout
