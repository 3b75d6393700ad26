"""`mc event` against a real server."""

from __future__ import annotations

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
