"""Real nodes meet poolers, connection limits, rejected commits and synchronous failovers."""

import json
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, contextmanager, suppress

import pytest
from botocore.exceptions import ClientError

from tests.support.cluster import NAMES, await_health
from tests.support.database_route import routed
from tests.support.forked_rucket import run_rucket
from tests.support.polling import wait_until
from tests.support.postgres import DatabaseCluster, Postgres
from tests.support.server import ROOT

pytestmark = pytest.mark.slow

WAITING = "SELECT pid, query FROM pg_stat_activity WHERE wait_event = 'SyncRep'"


@pytest.fixture
def postgres():
    with Postgres(settings="max_connections = 100") as server:
        yield server


@contextmanager
def running(directory, database, workers=1):
    cluster = DatabaseCluster(directory, database)
    for server in cluster.servers.values():
        server.config["server"]["workers"] = workers
    with ExitStack() as stack:
        cluster.start(stack)
        cluster.client("one").create_bucket(Bucket="bucket")
        cluster.client("one").put_object(Bucket="bucket", Key="kept", Body=b"kept")
        yield cluster


def _read(cluster, name):
    return cluster.client(name).get_object(Bucket="bucket", Key="kept")["Body"].read()


def _await_service(cluster):
    def serves(name):
        assert cluster.servers[name].returncode is None, cluster.servers[name].log_tail()
        return cluster.client(name).put_object(Bucket="bucket", Key=name, Body=b"x")

    for name in NAMES:
        wait_until(lambda name=name: serves(name), retry_on=(ClientError,))
        assert _read(cluster, name) == b"kept"


def _problems(server):
    keys = {"RUCKET_ACCESS_KEY": ROOT.access_key, "RUCKET_SECRET_KEY": ROOT.secret_key}
    ran = run_rucket("admin", "problems", "-f", "json", "-e", server.endpoint, environment=keys)
    return json.dumps(json.loads(ran.stdout))


@pytest.mark.parametrize(
    ("fault", "repair", "error"),
    [
        (
            "ALTER TABLE {0}.rucket_log ADD CONSTRAINT no_space CHECK (false) NOT VALID",
            "ALTER TABLE {0}.rucket_log DROP CONSTRAINT no_space",
            "no_space",
        ),
        (
            "ALTER USER {0} SET default_transaction_read_only = on",
            "ALTER USER {0} RESET default_transaction_read_only",
            "read-only transaction",
        ),
    ],
    ids=["rejected", "read-only"],
)
def test_every_node_reports_failing_commits_and_still_reads(
    postgres, tmp_path, fault, repair, error
):
    user = postgres.new_user()
    with running(tmp_path, postgres.settings(user)) as cluster:
        postgres.execute(fault.format(user))
        postgres.execute(
            f"SELECT pg_terminate_backend(pid) FROM pg_stat_activity WHERE usename = '{user}'"
        )

        for name, server in cluster.servers.items():
            with pytest.raises(ClientError, match="ServiceUnavailable"):
                cluster.client(name, attempts=1).put_object(Bucket="bucket", Key="new", Body=b"")
            await_health(cluster, "cluster", 503, name)
            for route in ("cluster/read", "ready"):
                await_health(cluster, route, 200, name)
            assert _read(cluster, name) == b"kept"
            wait_until(lambda name=name: error in cluster.view(name)["trouble"])
            wait_until(lambda it=server: 'available{operation="commit"} 0.0' in it.metrics())
        wait_until(lambda: error in _problems(cluster.servers["one"]))
        assert "RucketLeaderMissing" not in _problems(cluster.servers["one"])

        postgres.execute(repair.format(user))
        for name in NAMES:
            await_health(cluster, "cluster", 200, name)  # No client has to write first.
        _await_service(cluster)


def test_nodes_that_cannot_read_the_rows_are_not_ready(postgres, tmp_path):
    user = postgres.new_user()
    with running(tmp_path, postgres.settings(user)) as cluster:
        postgres.execute(f"REVOKE SELECT ON {user}.rucket_rows FROM {user}")

        for route in ("ready", "cluster/read", "cluster"):
            await_health(cluster, route, 503)
        wait_until(lambda: "permission denied" in _problems(cluster.servers["one"]))


@pytest.mark.parametrize("pgbouncer", [False, True])
def test_a_synchronous_failover_drops_a_visible_commit_without_an_operator(tmp_path, pgbouncer):
    with Postgres() as primary, ExitStack() as stack:
        user = primary.new_user()
        standby = stack.enter_context(Postgres(copy_of=primary))
        primary.require_standby()
        route = stack.enter_context(routed(primary, pgbouncer=pgbouncer))
        settings = route.settings(user)
        if not pgbouncer:
            settings["url"] = settings["url"].replace(
                "/postgres?", f",127.0.0.1:{standby.port}/postgres?"
            )
        cluster = stack.enter_context(running(tmp_path, settings))
        position = f"SELECT applied FROM {user}.rucket_head"
        client, thread = (
            cluster.client("one", attempts=1),
            stack.enter_context(ThreadPoolExecutor(1)),
        )

        def write():
            with suppress(ClientError):
                client.put_object(Bucket="bucket", Key="unacknowledged", Body=b"")

        def reveal_a_commit():
            """Ends each waiting commit, until one of them has advanced the log."""
            for pid, _ in primary.execute(WAITING):
                primary.execute(f"SELECT pg_terminate_backend({pid})")
            return primary.execute(position) > replicated

        # The trigger holds the next batch, so that it is the commit that misses the standby.
        primary.execute(
            "CREATE FUNCTION hold() RETURNS trigger LANGUAGE plpgsql AS "
            "'BEGIN PERFORM pg_sleep(2); RETURN NEW; END'; "
            "CREATE TRIGGER hold BEFORE INSERT ON rucket_log FOR EACH ROW EXECUTE FUNCTION hold()",
            user,
        )
        thread.submit(write)
        wait_until(
            lambda: primary.execute("SELECT 1 FROM pg_stat_activity WHERE wait_event = 'PgSleep'"),
            pause_s_max=0.02,
        )
        replicated = primary.execute(position)
        standby.crash()
        wait_until(reveal_a_commit)
        wait_until(lambda: all("standby" in it.log_tail() for it in cluster.servers.values()))
        primary.crash()
        standby.start()
        assert standby.execute(position) == replicated
        standby.execute("SELECT pg_promote()")
        standby.execute("DROP TRIGGER hold ON rucket_log", user)
        if pgbouncer:
            route.route_to(standby)

        _await_service(cluster)


@pytest.mark.timeout(600)
def test_three_nodes_with_16_workers_share_100_connections(postgres, tmp_path):
    with running(tmp_path, postgres.settings(postgres.new_user()), workers=16) as cluster:
        assert "max_connections leaves only 97" in cluster.servers["one"].log_tail(1000)

        def work(number):
            client = clients[number]
            for step in range(10):
                client.put_object(Bucket="bucket", Key=f"{number}/{step}", Body=b"x")
                assert client.get_object(Bucket="bucket", Key="kept")["Body"].read() == b"kept"
                listing = client.list_objects_v2(Bucket="bucket", Prefix=f"{number}/")
                assert listing["KeyCount"] == step + 1

        clients = [cluster.client(NAMES[number % 3], attempts=1) for number in range(150)]
        with ThreadPoolExecutor(len(clients)) as threads:
            list(threads.map(work, range(len(clients))))

        count = "SELECT count(*) FROM pg_stat_activity WHERE application_name = 'rucket'"
        wait_until(lambda: postgres.execute(count) <= [(3 * 2 * 4,)], "idle connections close")
