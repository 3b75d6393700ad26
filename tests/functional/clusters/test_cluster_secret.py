"""The documented change of the cluster secret, on real servers."""

from contextlib import ExitStack
from functools import partial

import pytest
from botocore.exceptions import ClientError

from rucket.net.cluster.member_identity import MemberIdentity
from rucket.net.cluster.named_members import ask_name
from rucket.runtime.system import SystemClock
from tests.support.clients import client_of, s3_client
from tests.support.cluster import Cluster
from tests.support.forked_rucket import run_rucket
from tests.support.machine import admin_json, machine_on
from tests.support.polling import wait_until
from tests.support.postgres import DatabaseCluster, Postgres
from tests.support.server import Credentials, RucketProcess

NEW = "the-new-secret-of-more-than-32-characters"

pytestmark = pytest.mark.slow


def _eventually(call):
    return wait_until(call, retry_on=(ClientError,))


def _create_user(server, name):
    def create():
        run_rucket("admin", "user", "delete", name, "-c", str(server.config_path))
        return admin_json(server, "admin", "user", "create", name)

    key = wait_until(create, f"the user {name} is created")
    return Credentials("", key["access_key_id"], key["secret_access_key"])


def _check_users(servers, users):
    for server in servers:
        for user in users:
            _eventually(s3_client(server, user).list_buckets)


def _configure(server, *secrets):
    server.config["cluster"] = {**server.config.get("cluster", {}), "active_secrets": list(secrets)}


def _restart(server, *secrets):
    server.kill()
    _configure(server, *secrets)
    server.start()


def _await_state(server, state):
    def has_state():
        report = admin_json(server, "admin", "cluster-secret", "status") or {}
        return report.get("state") == state

    wait_until(has_state, f"the state of the secrets is {state}")


def _run(server, *arguments):
    result = run_rucket(*arguments, "-c", str(server.config_path))
    assert result.returncode == 0, result.stderr
    return result.stdout


@pytest.mark.parametrize("has_database", [False, True], ids=["raft", "database"])
def test_a_cluster_changes_its_secret_while_its_nodes_are_killed_in_turn(tmp_path, has_database):
    with ExitStack() as stack:
        if has_database:
            postgres = stack.enter_context(Postgres())
            cluster = DatabaseCluster(tmp_path, postgres.settings(postgres.new_user()))
        else:
            cluster = Cluster(tmp_path)
        first, *others = servers = list(cluster.servers.values())
        cluster.start(stack)
        _eventually(partial(client_of(first).create_bucket, Bucket="bucket"))
        users, backups = [_create_user(first, "before")], str(tmp_path / "backups")
        _run(first, "backup", backups)

        for server in servers:
            _restart(server, "initial", NEW)
        _restart(first, NEW, "initial")
        users.append(_create_user(first, "during"))
        _check_users(servers, users)
        _await_state(first, "waiting")
        _run(first, "backup", str(tmp_path / "mixed"))

        first.kill()
        _configure(first, NEW)
        first.spawn()
        wait_until(lambda: first.returncode, "the node refuses to start without the old secret")
        assert "cluster.active_secrets" in first.log_tail(6)
        _configure(first, NEW, "initial")
        first.start()
        for server in others:
            _restart(server, NEW, "initial")
        _await_state(first, "removable")
        for server in servers:
            _restart(server, NEW)

        _await_state(first, "complete")
        _check_users(servers, users)
        host, port = cluster.settings["peers"][0].partition("=")[2].split(":")
        for secret, name in ((NEW, "one"), (cluster.settings["secret"], "")):
            identity = MemberIdentity("two", secret, SystemClock())
            wait_until(lambda it=identity, name=name: ask_name(it, (host, int(port))) == name)
        assert "older log records" in _run(first, "admin", "cluster-secret", "status")
        _run(first, "backup", backups)

    for name in ("mixed", "backups"):
        with RucketProcess(tmp_path / f"restored-{name}") as restored:
            _run(restored, "restore", str(tmp_path / name))
            _check_users([restored], users)


def test_a_machine_with_parity_replaces_its_generated_secret(tmp_path):
    disks = [tmp_path / f"disk{number}" for number in range(3)]
    server = machine_on(tmp_path / "server", disks, storage={"assume_separate_disks": True})
    with server:
        user = _create_user(server, "before")
        for secrets, state in (((NEW, "initial"), "removable"), ((NEW,), "complete")):
            server.stop()
            _configure(server, *secrets)
            server.start()
            _await_state(server, state)
            _check_users([server], [user])


def test_a_single_server_refuses_the_setting(tmp_path):
    server = RucketProcess(tmp_path, {"cluster": {"active_secrets": [NEW]}})
    server.write_config()

    result = run_rucket("serve", "--check", "-c", str(server.config_path))

    assert "a single server has no cluster secret" in result.stderr
