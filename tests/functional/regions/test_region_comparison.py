"""Real servers compare their regions, and `rucket geo verify` reports the result."""

from __future__ import annotations

import os
from contextlib import ExitStack

import pytest

from tests.support.clients import regional_client
from tests.support.forked_rucket import run_rucket
from tests.support.polling import wait_until
from tests.support.regions import SECRET
from tests.support.server import RucketProcess, free_ports, start_together

NAMES = ("us-east-1", "eu-central-1", "ap-south-1")


def _geo(server, *arguments):
    return run_rucket("geo", *arguments, "-e", server.endpoint)


def _keys(client):
    return [each["Key"] for each in client.list_objects_v2(Bucket="bucket").get("Contents", ())]


@pytest.mark.slow
def test_the_survivors_of_a_removed_region_converge(tmp_path):
    entries = [f"{name}=127.0.0.1:{port}" for name, port in zip(NAMES, free_ports(3), strict=True)]
    large = os.urandom(2 * 1024 * 1024)

    def start(names, regions):
        geo = {"regions": regions, "secret": SECRET}
        servers = [
            RucketProcess(tmp_path / name, {"server": {"region": name, "workers": 1}, "geo": geo})
            for name in names
        ]
        start_together(servers, stack)
        return [(server, regional_client(server, server.region)) for server in servers]

    with ExitStack() as stack:
        (us, us_s3), (eu, eu_s3), (ap, ap_s3) = start(NAMES, entries)
        us_s3.create_bucket(Bucket="bucket")
        us_s3.put_object(Bucket="bucket", Key="deleted", Body=b"x")
        wait_until(lambda: _geo(us, "verify").returncode == 0, "the regions are equal")
        assert _keys(ap_s3) == ["deleted"]
        unread = _geo(us, "verify", "--no-data")
        assert unread.returncode == 4
        assert "metadata equal" in unread.stdout
        assert "The stored data was not read" in unread.stderr

        ap.stop()
        us_s3.put_object(Bucket="bucket", Key="large", Body=large)
        us_s3.delete_object(Bucket="bucket", Key="deleted")
        wait_until(lambda: _keys(eu_s3) == ["large"], "one survivor has the changes")
        unknown = _geo(us, "verify")
        assert unknown.returncode == 3
        assert "region ap-south-1 is not responding" in unknown.stdout

        us.kill()
        assert _geo(us, "verify").returncode == 3
        eu.stop()
        (eu, _), (ap, ap_s3) = start(NAMES[1:], entries[1:])
        wait_until(lambda: _keys(ap_s3) == ["large"], "the other survivor has the changes")
        assert ap_s3.get_object(Bucket="bucket", Key="large")["Body"].read() == large
        wait_until(
            lambda: "metadata equal (" in _geo(ap, "status").stdout, "the status shows the result"
        )
        metric = 'rucket_region_comparison_result{region="ap-south-1",result="equal"} 1'
        wait_until(lambda: metric in eu.metrics(), "the metrics show the result")
