"""Bucket notifications from real servers to real webhooks."""

from __future__ import annotations

import json
import socket
from contextlib import ExitStack

import pytest

from tests.support.clients import client_of
from tests.support.cluster import NAMES, Cluster
from tests.support.forked_rucket import run_rucket
from tests.support.notification_receiver import Receiver, Writer, metric, notify
from tests.support.polling import WAIT_S_MAX, wait_until
from tests.support.regions import NAMES as REGIONS
from tests.support.regions import Regions
from tests.support.server import RucketProcess


def _targets(**receivers):
    webhooks = [{"name": name, "url": each.url} for name, each in receivers.items()]
    return {"webhook": webhooks, "poll_interval_ms": 50}


def test_events_survive_an_outage_and_a_crash_and_delay_no_other_target(tmp_path):
    writer, token = Writer(), tmp_path / "token"
    token.write_text("hunter2\n")
    with Receiver() as up, Receiver() as down:
        down.is_down = True
        targets = _targets(up=up, down=down)
        targets["webhook"][1]["auth_token_file"] = str(token)
        with RucketProcess(tmp_path / "server", {"notifications": targets}) as server:
            client = client_of(server)
            notify(client, "up:webhook", "down:webhook")
            writer.write(client, 20)
            wait_until(lambda: writer.is_reported_by(up.records), "delivery to the healthy target")
            wait_until(lambda: metric(server, "failures_total", "down:webhook"), "a failure")
            wait_until(lambda: metric(server, "backlog_records", "down:webhook") >= 20, "a backlog")
            client.put_bucket_notification_configuration(
                Bucket="bucket", NotificationConfiguration={}
            )
            server.kill()
            down.is_down = False
            server.start()
            wait_until(lambda: writer.is_reported_by(down.records), "delivery after the crash")

    assert (up.authorizations, down.authorizations) == ({None}, {"Bearer hunter2"})
    assert all(record["userIdentity"]["principalId"] for record in down.records)
    assert "hunter2" not in server.log_path.read_text()


def test_unresponsive_webhooks_do_not_prevent_a_clean_shutdown(tmp_path):
    with socket.create_server(("127.0.0.1", 0)) as silent:
        silent.settimeout(WAIT_S_MAX)
        hook = {"url": f"http://127.0.0.1:{silent.getsockname()[1]}/", "timeout_s": 300}
        config = {
            "server": {"workers": 1, "shutdown_timeout_s": 120},
            "events": {"sink": "webhook", **hook},
            "notifications": {"webhook": [{"name": "silent", **hook}]},
        }
        with RucketProcess(tmp_path, config) as server:
            started = "events: starting from"
            wait_until(lambda: started in server.log_path.read_text(), "the stream has a position")
            notify(client_of(server), "silent:webhook")
            Writer().write(client_of(server), 1)

            with silent.accept()[0], silent.accept()[0]:
                assert server.stop(WAIT_S_MAX) == 0


def test_a_new_leader_delivers_what_the_killed_leader_did_not(tmp_path):
    writer, cluster = Writer(), Cluster(tmp_path)
    with Receiver() as hook, ExitStack() as stack:
        for server in cluster.servers.values():
            server.config["notifications"] = _targets(hook=hook)
        cluster.start(stack)
        leader = cluster.leader(NAMES[0])
        client = cluster.client(next(name for name in NAMES if name != leader), attempts=10)
        wait_until(lambda: _is_configured(client), "cluster version 5")
        writer.write(client, 10)
        wait_until(lambda: writer.is_reported_by(hook.records), "delivery by the first leader")
        hook.is_down = True
        writer.write(client, 10)
        cluster.servers[leader].kill()
        hook.is_down = False
        writer.write(client, 10)
        wait_until(lambda: writer.is_reported_by(hook.records), "delivery by the new leader")


def _run(server, *arguments):
    done = run_rucket(*arguments, "-c", str(server.config_path))
    assert done.returncode == 0, done.stderr
    return done.stdout


def _set_aside(server):
    return json.loads(_run(server, "admin", "event", "list", "-f", "json"))["events"]


@pytest.mark.slow
def test_set_aside_events_survive_an_election_and_a_restore(tmp_path):
    writer, cluster, backup = Writer(), Cluster(tmp_path), str(tmp_path / "backup")
    with Receiver() as hook:
        hook.statuses = {"dir/key-1": 500, "broken": 400}
        settings = {"notifications": _targets(hook=hook)}
        with ExitStack() as stack:
            for server in cluster.servers.values():
                server.config.update(settings)
            cluster.start(stack)
            leader = cluster.leader(NAMES[0])
            name = next(name for name in NAMES if name != leader)
            client, survivor = cluster.client(name, attempts=10), cluster.servers[name]
            wait_until(lambda: _is_configured(client), "the cluster version")
            client.put_object(Bucket="bucket", Key="broken")
            writer.write(client, 7)
            wait_until(lambda: len(hook.records) >= 6, "the events of other keys")
            wait_until(
                lambda: metric(cluster.servers[leader], "set_aside_events", "hook:webhook") == 2
            )
            cluster.servers[leader].kill()
            writer.write(client, 1)
            wait_until(lambda: len(_set_aside(survivor)) >= 3, "the new leader keeps the order")
            _run(survivor, "backup", backup)
        with RucketProcess(tmp_path / "restored", settings) as server:
            _run(server, "restore", backup)
            assert "status 400" in _run(server, "admin", "event", "list")
            event_id = _set_aside(server)[0]["id"]
            _run(server, "admin", "event", "discard", "hook:webhook", "--id", event_id)
            del hook.statuses["dir/key-1"]
            _run(server, "admin", "event", "retry", "hook:webhook")
            wait_until(lambda: not _set_aside(server), "delivery after the restore")
            assert writer.is_reported_by(hook.records)


def _is_configured(client):
    try:
        notify(client, "hook:webhook")
    except client.exceptions.ClientError as error:
        if "cluster version" not in str(error):
            raise
        return False
    return True


def test_each_change_is_reported_by_the_region_that_committed_it(tmp_path):
    def keys_at(receiver):
        return list(dict.fromkeys(each["s3"]["object"]["key"] for each in list(receiver.records)))

    with Receiver() as in_eu, Receiver() as in_us, ExitStack() as stack:
        settings = [{"notifications": _targets(hook=each)} for each in (in_eu, in_us)]
        regions = Regions(tmp_path, dict(zip(REGIONS, settings, strict=True)))
        eu, us = regions.start(stack)
        notify(eu, "hook:webhook")
        eu.put_object(Bucket="bucket", Key="from-eu", Body=b"x")
        regions.await_same("bucket")
        regions.geo_command(REGIONS[0], "bucket", "bucket", "--consistency", "Global")
        wait_until(
            lambda: (
                "Global" in regions.geo_command(REGIONS[1], "bucket", "bucket").values()
                and "QueueConfigurations"
                in us.get_bucket_notification_configuration(Bucket="bucket")
            ),
            "the other region has the bucket's configuration",
        )
        eu.put_object(Bucket="bucket", Key="global", Body=b"x")
        us.put_object(Bucket="bucket", Key="conditional", Body=b"x", IfNoneMatch="*")
        us.put_object(Bucket="bucket", Key="from-us", Body=b"x")
        eu.put_object(Bucket="bucket", Key="last", Body=b"x")
        wait_until(lambda: "last" in keys_at(in_eu) and "from-us" in keys_at(in_us), "delivery")

    assert keys_at(in_eu) == ["from-eu", "global", "conditional", "last"]
    assert keys_at(in_us) == ["from-us"]
    assert all(record["userIdentity"]["principalId"] for record in in_eu.records)
