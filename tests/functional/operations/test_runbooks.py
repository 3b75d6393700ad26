"""Every command that Rucket recommends works in the metadata mode in which it is recommended.

Each test runs on a real cluster with embedded metadata, and on a real cluster with PostgreSQL.
"""

import json
import os
import shutil
from contextlib import ExitStack

import pytest
from botocore.exceptions import ClientError

from rucket.model.jobs.holds import HoldReason
from tests.functional.replication_rules import create_versioned, replicate, replication_rule
from tests.support.clients import boto_client, client_of
from tests.support.cluster import NAMES, Cluster
from tests.support.notification_receiver import Receiver, notify
from tests.support.polling import wait_until
from tests.support.postgres import DatabaseCluster, Postgres
from tests.support.regions import SECRET
from tests.support.runbooks import (
    DATABASE,
    EMBEDDED,
    OWN_TESTS,
    PLACEHOLDERS,
    RAFT_TERMS,
    commands_in,
    follow_runbooks,
    require,
    runbooks_of,
)
from tests.support.server import RucketProcess, free_ports, start_together

MODES = pytest.mark.parametrize("mode", [EMBEDDED, DATABASE])

_IMPORT = "import objects {other} --source-region eu-central-1 source:"
_COMPLETED = {
    "admin session revoke --role-arn ARN": ["admin session revoke --role-arn {role_arn}"],
    "geo away REGION": ["geo away REGION --yes"],
    "import abandon BUCKET": [f"{_IMPORT}abandoned", "import abandon abandoned"],
}
"""The form of some commands for this test's store, after any command that they need."""

_TRUST = {
    "Version": "2012-10-17",
    "Statement": [{"Effect": "Allow", "Principal": {"AWS": "*"}, "Action": "sts:AssumeRole"}],
}
_TIMERS = {"rucket.daemon.telemetry.monitor.INTERVAL_S": 0.5}
_TOLERANT = 'rucket_cluster_tolerated_node_failures{kind="all"} 1'
_BODY = os.urandom(100_000)


def recommended_commands(mode):
    holds = (f"`{reason.command('scrub')}`" for reason in HoldReason)
    return commands_in([*holds, *(it for each in runbooks_of(mode).values() for it in each.steps)])


def set_event_aside(server, receiver):
    """Waits until the notification target has rejected an event."""
    client, receiver.statuses["rejected"] = client_of(server), 400
    notify(client, PLACEHOLDERS["TARGET"])
    client.put_object(Bucket="bucket", Key="rejected")
    wait_until(lambda: json.loads(require(server, "admin event list -f json"))["events"])
    del receiver.statuses["rejected"]  # The recommended retry then ends the problem.


@pytest.fixture
def stack():
    with ExitStack() as stack:
        yield stack


@pytest.fixture
def postgres(mode, stack):
    return stack.enter_context(Postgres()) if mode == DATABASE else None


def new_cluster(directory, postgres):
    if postgres is None:
        return Cluster(directory, timers=_TIMERS)
    settings = postgres.settings(postgres.new_user())
    settings["url"] = settings["url"].partition("?")[0]  # The test's certificate expires soon.
    return DatabaseCluster(directory, settings, timers=_TIMERS)


@pytest.fixture
def cluster(tmp_path, postgres, stack):
    """Three nodes, each of which has a replica of one object."""
    cluster = new_cluster(tmp_path / "cluster", postgres)
    cluster.start(stack)
    cluster.client("one").create_bucket(Bucket="photos")
    check_service(cluster.servers["one"], writes_first=True)
    cluster.await_stored("one", "photos", "cat")
    return cluster


def check_service(server, *, writes_first=False):
    client = client_of(server, 1)

    def serves():
        client.put_object(Bucket="photos", Key="cat" if writes_first else "dog", Body=_BODY)
        return client.get_object(Bucket="photos", Key="cat")["Body"].read() == _BODY

    wait_until(serves, "the node serves requests", retry_on=(ClientError,))


def test_no_runbook_of_the_database_mode_refers_to_raft():
    steps = [step for each in runbooks_of(DATABASE).values() for step in each.steps]

    assert [step for step in steps if RAFT_TERMS.search(step)] == []
    assert recommended_commands(EMBEDDED) >= {*_COMPLETED, *OWN_TESTS}


@MODES
@pytest.mark.slow
def test_every_recommended_command_succeeds(mode, postgres, stack, tmp_path):
    cluster, receiver = new_cluster(tmp_path, postgres), stack.enter_context(Receiver())
    other_port, *ports = free_ports(len(NAMES) + 1)
    places = [f"eu-central-1=127.0.0.1:{other_port}", *(f"us-east-1=127.0.0.1:{n}" for n in ports)]
    geo = {"regions": places, "secret": SECRET}
    encryption = {"enabled": True, "master_key": os.urandom(32).hex()}
    for server, port in zip(cluster.servers.values(), ports, strict=True):
        server.config["geo"] = {**geo, "bind": f"127.0.0.1:{port}"}
        server.config["storage"]["encryption"] = encryption
        server.config["notifications"] = {"webhook": [{"name": "hook", "url": receiver.url}]}
        server.config["backup"] = {"target": str(tmp_path / "backups"), "interval_s": 3600}
    settings = {"server": {"region": "eu-central-1", "workers": 1}, "geo": geo}
    other = RucketProcess(tmp_path / "other", {**settings, "storage": {"encryption": encryption}})
    start_together([*cluster.servers.values(), other], stack)
    server, client = cluster.servers["one"], cluster.client("one")
    create_versioned(client, "photos", "copies", "source")
    replicate(client, "photos", replication_rule("arn:aws:s3:::copies"))
    for bucket in ("photos", "source"):
        client.put_object(Bucket=bucket, Key="cat", Body=_BODY)
    role = boto_client(server, "iam").create_role(
        RoleName="any", AssumeRolePolicyDocument=json.dumps(_TRUST)
    )
    set_event_aside(server, receiver)
    values = {"other": other.endpoint, "role_arn": role["Role"]["Arn"]}
    require(server, "geo verify")

    commands = sorted(recommended_commands(mode) - OWN_TESTS)
    for command in sorted(commands, key=lambda each: each == "geo away REGION"):
        if command == "geo away REGION":
            other.stop()
        for line in _COMPLETED.get(command, [command]):
            output = require(server, line.format_map(values))
            assert mode == EMBEDDED or not RAFT_TERMS.search(output), output


@MODES
@pytest.mark.slow
def test_a_lost_node_is_reported_verified_and_replaced(cluster, mode):
    survivor, lost, _ = cluster.servers.values()
    lost.stop()

    follow_runbooks(survivor, mode, "RucketNodeDown")
    require(lost, "verify")
    shutil.rmtree(lost.data_dir)
    lost.start()

    cluster.await_stored("one", "photos", "cat")
    check_service(lost)
    require(survivor, "admin problems")


@pytest.mark.parametrize("mode", [DATABASE])
@pytest.mark.slow
def test_the_runbook_of_a_database_outage_works_during_the_outage(cluster, mode, postgres):
    server = cluster.servers["one"]
    # The leader's first reading may count the nodes that were still starting as down.
    wait_until(lambda: any(_TOLERANT in each.metrics() for each in cluster.servers.values()))
    wait_until(lambda: "RedundancyExhausted" not in require(server, "admin problems -f json"))
    postgres.crash()

    follow_runbooks(server, mode, "RucketDatabaseUnavailable")
    require(server, "admin job list")
    postgres.start()

    check_service(server)
    require(server, "admin problems")
