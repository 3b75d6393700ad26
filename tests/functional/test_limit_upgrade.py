"""Limits and compression choices, while another region still runs the previous release."""

from contextlib import ExitStack
from functools import partial

import pytest

from tests.contract.modes import BUCKET, MODES, WAIT_S
from tests.support.clients import boto_client
from tests.support.polling import wait_until
from tests.support.server import ROOT

_PREVIOUS_RELEASE = "b32f4d4"
_SETTINGS = (
    ("rate-limit", "--user root/carol", "--read-requests 7", "read_requests_per_s", 7),
    ("rate-limit", "--account root", "--read-requests 8000", "read_requests_per_s", 8000),
    ("rate-limit", f"--bucket {BUCKET}", "--read-requests 9000", "read_requests_per_s", 9000),
    ("account-quota", "root", "--objects 9", "max_objects", 9),
    ("compression", BUCKET, "zstd", "algorithm", "zstd"),
)


@pytest.mark.slow
def test_an_older_region_keeps_replicating_and_gets_the_settings_after_its_upgrade(tmp_path):
    with ExitStack() as stack:
        regions = MODES["regions"](tmp_path, stack)
        old = regions.servers[1]
        regions._use_release(old, _PREVIOUS_RELEASE)
        regions.start()
        regions.retry(lambda: regions.client().create_bucket(Bucket=BUCKET))
        regions.retry(lambda: regions.client("iam").create_user(UserName="carol"))

        for command, subject, options, _, _ in _SETTINGS:
            regions.require("admin", *f"{command} set {subject} {options}".split())
        regions.client().put_object(Bucket=BUCKET, Key="log", Body=b"line\n" * 50_000)

        s3 = boto_client(old, "s3", ROOT)
        regions.retry(lambda: s3.head_object(Bucket=BUCKET, Key="log"))
        assert s3.get_object(Bucket=BUCKET, Key="log")["Body"].read() == b"line\n" * 50_000
        warning = regions.run("admin", "compression", "show", BUCKET).stderr
        assert f"Region {old.region} ignores this setting" in warning
        boto_client(old, "iam", ROOT).tag_user(UserName="carol", Tags=[{"Key": "a", "Value": "b"}])
        s3.put_bucket_versioning(Bucket=BUCKET, VersioningConfiguration={"Status": "Enabled"})
        old.stop()
        regions._use_release(old, None)
        old.start(ready_timeout_s=WAIT_S)

        def shows(server, line, field, value):
            return regions.query("admin", *line.split(), server=server).get(field) == value

        for command, subject, _, field, value in _SETTINGS:
            for server in reversed(regions.servers):
                line = f"{command} show {subject}"
                wait_until(partial(shows, server, line, field, value), line, WAIT_S, 1)
        regions.require("geo", "verify")
