"""Real servers whose system clock is a year ahead for a while."""

import shutil
import sys
from contextlib import ExitStack

import pytest

from rucket.runtime.system import SystemClock
from tests.support.clients import client_of
from tests.support.forked_rucket import run_rucket
from tests.support.machine import machine_on
from tests.support.polling import wait_until
from tests.support.regions import NAMES, Regions, rucket_output
from tests.support.server import ROOT, RucketProcess

pytestmark = pytest.mark.slow

_A_YEAR_AHEAD = (
    sys.executable,
    "-c",
    (
        "import runpy, time; real = time.time_ns; "
        "time.time_ns = lambda: real() + 365 * 86400 * 10**9; "
        "runpy.run_module('rucket', run_name='__main__')"
    ),
)
_EXPIRE = {"Rules": [{"Status": "Enabled", "Filter": {"Prefix": ""}, "Expiration": {"Days": 30}}]}


def _keys(client):
    return [each["Key"] for each in client.list_objects_v2(Bucket="bucket").get("Contents", ())]


def _restart(server, command=None):
    server.stop()
    server.command = command
    server.start()


def _problems(server):
    environment = {"RUCKET_ACCESS_KEY": ROOT.access_key, "RUCKET_SECRET_KEY": ROOT.secret_key}
    return run_rucket("admin", "problems", "-e", server.endpoint, environment=environment).stdout


def _gauge(server, name, job=""):
    lines = [line for line in server.metrics().splitlines() if line.startswith(name)]
    lines = [line for line in lines if not job or f'job="{job}"' in line]
    return max((float(line.split()[-1]) for line in lines), default=0)


def _machine(directory, settings):
    return machine_on(directory, [directory / f"data{n}" for n in range(3)], **settings)


@pytest.mark.parametrize("create", [RucketProcess, _machine], ids=["single server", "machine"])
def test_a_boot_in_the_future_expires_nothing(tmp_path, create):
    settings = {"storage": {"lifecycle": {"interval_s": 1}, "assume_separate_disks": True}}
    with create(tmp_path, settings) as server:
        client = client_of(server)
        client.create_bucket(Bucket="bucket")
        client.put_bucket_lifecycle_configuration(Bucket="bucket", LifecycleConfiguration=_EXPIRE)
        client.put_object(Bucket="bucket", Key="old")

        _restart(server, _A_YEAR_AHEAD)
        success = "rucket_job_last_success_timestamp_seconds"
        first = wait_until(lambda: _gauge(server, success, "lifecycle"), "a pass has ended")
        wait_until(lambda: _gauge(server, success, "lifecycle") > first, "another pass has ended")
        _restart(server)

        client.put_object(Bucket="bucket", Key="new")
        assert _keys(client) == ["new", "old"]
        modified = client.head_object(Bucket="bucket", Key="new")["LastModified"]
        assert modified.timestamp() * 1000 < SystemClock().wall_ms() + 60_000


def test_a_region_replicates_after_a_boot_in_the_future(tmp_path):
    regions = Regions(tmp_path)
    with ExitStack() as stack:
        eu, _ = regions.start(stack)
        eu.create_bucket(Bucket="bucket")
        server = regions.servers[NAMES[0]]

        _restart(server, _A_YEAR_AHEAD)
        wait_until(lambda: _gauge(server, "rucket_clock_jump_seconds"), "the jump is disputed")
        _restart(server)

        eu.put_object(Bucket="bucket", Key="new")
        assert regions.await_same("bucket")


def test_a_region_with_future_timestamps_is_reported_and_can_be_replaced(tmp_path):
    regions = Regions(tmp_path)
    with ExitStack() as stack:
        eu, us = regions.start(stack)
        eu.create_bucket(Bucket="bucket")
        eu.put_object(Bucket="bucket", Key="old")
        regions.await_same("bucket")
        server = regions.servers[NAMES[0]]
        server.stop()
        (server.data_dir / "state/clock.json").unlink()  # Earlier releases have no such file.
        _restart(server, _A_YEAR_AHEAD)
        us.put_object(Bucket="bucket", Key="old")
        wait_until(
            lambda: us.head_object(Bucket="bucket", Key="old")["ReplicationStatus"] == "COMPLETED",
            "the region has written to its log",
        )
        _restart(server)
        eu.put_object(Bucket="bucket", Key="new", Body=b"data")
        wait_until(
            lambda: "in the future" in _problems(server),
            "the problem is listed",
        )

        stuck = eu.get_object(Bucket="bucket", Key="new")
        assert stuck["ReplicationStatus"] == "PENDING"
        us.put_object(Bucket="bucket", Key="new", Body=stuck["Body"].read())
        server.stop()
        shutil.rmtree(server.data_dir)
        server.start()

        regions.await_same("bucket")
        eu.put_object(Bucket="bucket", Key="newer")
        regions.await_same("bucket")
        assert _keys(us) == ["new", "newer", "old"]
        rucket_output("geo", "verify", "-e", server.endpoint)


def test_one_client_confirms_a_long_downtime_for_all_nodes_of_a_machine(tmp_path):
    with _machine(tmp_path, {"storage": {"assume_separate_disks": True}}) as server:
        files = [tmp_path / f"data{n}/node_data/state/clock.json" for n in range(3)]
        client = client_of(server)
        server.stop()
        started_ms = SystemClock().wall_ms()
        for file in files:
            file.write_text(str(started_ms - 86_400_000))
        server.start()

        client.list_buckets()

        wait_until(
            lambda: all(int(file.read_text()) >= started_ms for file in files),
            "all nodes trust the system clock",
        )
