"""`mc event` against a real server."""

from __future__ import annotations

import json
from contextlib import ExitStack

from tests.support.cluster import NAMES, Cluster
from tests.support.notification_receiver import Receiver
from tests.support.polling import wait_until
from tests.support.server import ROOT, RucketProcess

ARN = "arn:minio:sqs::PRIMARY:webhook"


def test_rules_are_added_listed_and_removed(mc, tmp_path):
    (tmp_path / "a.jpg").write_text("x")
    with Receiver() as hook:
        config = {"notifications": {"webhook": [{"name": "PRIMARY", "url": hook.url}]}}
        with RucketProcess(tmp_path / "server", config) as server:
            mc.alias("r", server.endpoint, ROOT.access_key, ROOT.secret_key)
            mc("mb", "r/photos")
            mc("event", "add", "r/photos", ARN, "--suffix", ".jpg")
            mc("event", "add", "r/photos", ARN, "--suffix", ".jpg", "--ignore-existing")
            mc("event", "add", "r/photos", ARN, "--suffix", ".png", "--event", "put")
            unknown = mc.fails("event", "add", "r/photos", "arn:minio:sqs::OTHER:kafka")
            mc("cp", "a.jpg", "r/photos/dir/")
            wait_until(lambda: hook.records, "a notification")

            assert f"This bucket can use {ARN}" in unknown
            assert hook.records[0]["s3"]["object"]["key"] == "dir/a.jpg"
            assert [each["suffix"] for each in mc.json("event", "ls", "r/photos")] == [
                ".jpg",
                ".png",
            ]
            mc("event", "rm", "r/photos", ARN, "--suffix", ".png", "--event", "put")
            assert [each["arn"] for each in mc.json("event", "ls", "r/photos")] == [ARN]
            mc("event", "rm", "r/photos", "--force")
            assert mc.json("event", "ls", "r/photos") == []


def test_config_set_names_the_equivalent_setting(mc, rucket):
    mc.alias("r", rucket.endpoint, ROOT.access_key, ROOT.secret_key)

    message = mc.fails("admin", "config", "set", "r", "notify_webhook:app", "endpoint=http://hook")

    assert "MINIO_NOTIFY_WEBHOOK_ENDPOINT_app" in message


def test_watch_and_mirror_follow_another_node_through_an_election(mc, tmp_path):
    cluster, copy = Cluster(tmp_path), tmp_path / "copy"
    copy.mkdir()
    with ExitStack() as stack:
        cluster.start(stack)
        leader = cluster.leader(NAMES[0])
        watched, written = (name for name in NAMES if name != leader)
        client, endpoint = cluster.client(written, attempts=10), cluster.servers[watched].endpoint
        mc.alias("r", endpoint, ROOT.access_key, ROOT.secret_key)
        mc.alias("ada", endpoint, "ada", "user-secret")
        mc("mb", "r/photos")
        mc("admin", "user", "add", "r", "ada", "user-secret")
        actions = ["s3:GetBucketLocation", "s3:ListenBucketNotification"]
        allow = {"Effect": "Allow", "Action": actions, "Resource": ["arn:aws:s3:::photos/*"]}
        (tmp_path / "p.json").write_text(
            json.dumps({"Version": "2012-10-17", "Statement": [allow]})
        )
        mc("admin", "policy", "create", "r", "listen", "p.json")
        mc("admin", "policy", "attach", "r", "listen", "--user", "ada")
        outputs = [
            stack.enter_context(mc.background("watch", each)) for each in ("ada/photos", "r")
        ]
        stack.enter_context(mc.background("mirror", "--watch", "--remove", "r/photos", "copy"))

        def are_connected():
            client.put_object(Bucket="photos", Key="first", Body=b"x")
            return (copy / "first").exists() and all("first" in it.read_text() for it in outputs)

        wait_until(are_connected, "all clients are listening")
        cluster.servers[leader].kill()
        client.put_object(Bucket="photos", Key="a b+c", Body=b"x")
        wait_until((copy / "a b+c").exists, "the copy")
        wait_until(lambda: all("a b+c" in each.read_text() for each in outputs), "the event")
        client.delete_object(Bucket="photos", Key="a b+c")
        wait_until(lambda: not (copy / "a b+c").exists(), "the removal")

        mc("admin", "user", "disable", "r", "ada")
        wait_until(lambda: "Unable to watch" in outputs[0].read_text(), "an error")
        assert "access key" in outputs[0].read_text().lower()
        assert cluster.servers[watched].stop() == 0
        assert "cut off by the server shutdown" not in cluster.servers[watched].log_path.read_text()
