"""A connection has the same guarantees with and without a pooler."""

from concurrent.futures import ThreadPoolExecutor
from contextlib import closing

import psycopg
import pytest

from rucket.database.postgres import statements
from rucket.database.postgres.pool import Pool
from rucket.ports.database import Batch, DatabaseUnavailableError, Status
from rucket.runtime.system import SystemClock
from tests.support.certificates import write_certificate
from tests.support.pgbouncer import PgBouncer
from tests.support.polling import wait_until
from tests.support.postgres import PASSWORD, Postgres

BATCH = Batch(1, 1, b"entries", b"changes")
ROWS = {b"\5key": (b"value", b"attachment")}
SETTINGS = {
    "synchronous_commit": "on",
    "lock_timeout": "30s",
    "statement_timeout": "10min",
    "idle_in_transaction_session_timeout": "10min",
    "enable_seqscan": "off",
    "client_min_messages": "warning",
}


def _create(database):
    return database.create(b"id", b"owner", Status.ACTIVE).mark


def _show(connection, name):
    result = connection.execute(b"SELECT current_setting($1::text)", [name.encode()])
    return result.get_value(0, 0).decode()


def _run(url, statement):
    with psycopg.connect(url, password=PASSWORD, autocommit=True) as connection:
        cursor = connection.execute(statement)
        return cursor.fetchall() if cursor.description else None


def test_statements_and_snapshots_override_the_defaults_of_the_user(postgres, user, url):
    defaults = "statement_timeout = '1min'", "default_transaction_isolation = serializable"
    for default in (*defaults, "client_min_messages = error"):
        postgres.execute(f"ALTER USER {user} SET {default}")

    with closing(Pool(url, lambda: PASSWORD, SystemClock(), 60, 1)) as pool:
        with pool.connection() as connection:
            assert {name: _show(connection, name) for name in SETTINGS} == SETTINGS
            assert _show(connection, "transaction_isolation") == "read committed"
        with pool.connection() as connection:
            connection.execute(statements.BEGIN_SNAPSHOT)
            assert {name: _show(connection, name) for name in SETTINGS} == SETTINGS
            assert _show(connection, "transaction_isolation") == "repeatable read"
            connection.execute(statements.END_SNAPSHOT)
            assert _show(connection, "lock_timeout") == "30s"


def test_pooled_clients_do_not_inherit_each_others_settings(pooler, user):
    url = pooler.url(user)
    pool = Pool(url, lambda: PASSWORD, SystemClock(), 60, 1)

    with closing(pool), pool.connection() as connection:
        _show(connection, "lock_timeout")
        assert _run(url, "SHOW lock_timeout") == [("0",)]
        _run(url, "SET synchronous_commit = off")

        assert _run(url, "SHOW synchronous_commit") == [("off",)]
        assert _show(connection, "synchronous_commit") == "on"


def test_a_read_only_database_serves_reads_and_names_the_cause(connect, postgres, user, url):
    mark = _create(connect())
    postgres.execute(f"ALTER USER {user} SET default_transaction_read_only = on")
    database = connect(url)

    assert database.check().mark == mark
    with pytest.raises(DatabaseUnavailableError, match="database is read-only"):
        database.append(mark, BATCH, ROWS)
    assert database.fetch(ROWS)[1] == {}


def test_connections_use_tls_and_refuse_an_unknown_certificate(
    connect, postgres, user, url, tmp_path
):
    database = connect(url)
    _create(database)
    write_certificate(tmp_path, "127.0.0.1")
    untrusting = connect(f"{url.partition('&sslrootcert')[0]}&sslrootcert={tmp_path}/cert.pem")
    query = (
        f"SELECT ssl FROM pg_stat_ssl JOIN pg_stat_activity USING (pid) WHERE usename = '{user}'"
    )

    assert set(postgres.execute(query)) == {(True,)}
    with pytest.raises(DatabaseUnavailableError, match="certificate verify failed"):
        untrusting.check()
    with pytest.raises(DatabaseUnavailableError, match="does not match host name"):
        connect(url.replace("@127.0.0.1", "@localhost") + "&hostaddr=127.0.0.1").check()


@pytest.mark.slow
@pytest.mark.parametrize("problem", ["standby", "fsync = off"])
def test_a_pooler_that_switches_to_an_unsafe_server_is_refused(connect, problem):
    with Postgres() as primary, PgBouncer(primary) as pooler:
        url = pooler.url(primary.new_user())
        reader, writer = connect(url), connect(url)
        mark = _create(writer)
        writer.count_missing_rows()  # Otherwise, the writer's next statement would be a read.
        reader.check()
        with Postgres(copy_of=primary, settings="fsync = off" * ("fsync" in problem)) as other:
            if "fsync" in problem:
                other.execute("SELECT pg_promote()")
            pooler.route_to(other)

            with pytest.raises(DatabaseUnavailableError, match=problem):
                reader.fetch(())
            with pytest.raises(DatabaseUnavailableError, match="pooler now leads"):
                writer.append(mark, BATCH, ROWS)
            assert other.execute("SELECT applied FROM user_1.rucket_head") == [(0,)]


@pytest.mark.slow
@pytest.mark.parametrize("is_pooled", [False, True])
def test_a_commit_that_stops_waiting_for_its_standby_is_not_acknowledged(connect, is_pooled):
    cancel = "SELECT pg_cancel_backend(pid) FROM pg_stat_activity WHERE wait_event = 'SyncRep'"
    with Postgres() as primary, PgBouncer(primary) as pooler, ThreadPoolExecutor(1) as thread:
        database = connect((pooler if is_pooled else primary).url(primary.new_user()))
        mark = _create(database)
        database.close()
        primary.require_standby()

        commit = thread.submit(database.append, mark, BATCH, ROWS)
        wait_until(lambda: primary.execute(cancel))

        with pytest.raises(DatabaseUnavailableError, match="canceling wait for synchronous"):
            commit.result()
        confirmation = thread.submit(database.confirm)
        wait_until(lambda: primary.execute(cancel), "the confirmation waits for the standby too")
        assert isinstance(confirmation.exception(), DatabaseUnavailableError)
