"""A server exports the size, the objects and the compression savings of each bucket."""

import os
import re

from tests.support.clients import client_of
from tests.support.machine import admin_json
from tests.support.polling import wait_until
from tests.support.server import RucketProcess

_TEXT = b"a line that repeats\n" * 50_000
_TIMERS = {
    "rucket.daemon.telemetry.savings_survey.INTERVAL_S": 0.2,
    "rucket.datadir.bucket_reader.REPORTED_BUCKETS_MAX": 2,
}


def _values(server, name):
    pattern = rf'^rucket_bucket_{name}{{bucket="(.*)"}} (.*)$'
    found = re.findall(pattern, server.metrics(), re.MULTILINE)
    return {bucket: float(value) for bucket, value in found}


def test_the_largest_buckets_have_series_and_the_others_share_one(tmp_path):
    config = {"server": {"workers": 1}, "storage": {"compression": {"enabled": True}}}
    server = RucketProcess(tmp_path, config)
    server.timers.update(_TIMERS)
    with server:
        client = client_of(server)
        bodies = {"logs": _TEXT, "films": os.urandom(300_000), "tiny": b"12", "small": b"123"}
        for bucket, body in bodies.items():
            client.create_bucket(Bucket=bucket)
            client.put_object(Bucket=bucket, Key="a.log", Body=body)
        client.put_bucket_versioning(Bucket="logs", VersioningConfiguration={"Status": "Enabled"})

        def shows_total_savings():
            total = admin_json(server, "admin", "status")["compression_saved_bytes"]
            return (
                _values(server, "compression_saved_bytes") == {"logs": total, "films": 0} and total
            )

        first = wait_until(shows_total_savings, "the savings are measured")
        client.put_object(Bucket="logs", Key="a.log", Body=_TEXT)

        assert wait_until(shows_total_savings, "the new version counts") == 2 * first
        assert _values(server, "size_bytes") == {"logs": len(_TEXT), "films": 300_000, "(other)": 5}
        assert _values(server, "objects") == {"logs": 1, "films": 1, "(other)": 2}
        assert _values(server, "noncurrent_bytes")["logs"] == len(_TEXT)
