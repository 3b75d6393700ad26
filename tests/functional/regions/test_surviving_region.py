"""A region keeps working while its peer is down, and takes over what that peer left undone."""

from __future__ import annotations

import shutil
from contextlib import ExitStack

import pytest

from tests.support.clients import regional_client
from tests.support.polling import wait_until
from tests.support.regions import NAMES, Regions, rucket_output
from tests.support.transcripts import Procedure

EU, US = NAMES
SHORT_DAYS = {"storage": {"lifecycle": {"interval_s": 1, "day_s": 1}}}


@pytest.fixture
def stack():
    with ExitStack() as stack:
        yield stack


def keys(client, bucket):
    return [each["Key"] for each in client.list_objects_v2(Bucket=bucket).get("Contents", [])]


def settle(regions):
    """Waits until both regions have everything, and have been compared."""

    def is_settled(name):
        status = regions.geo_command(name, "status")
        (peer,) = status["regions"]
        is_idle = peer["state"] == "following" and not peer["waiting_records"]
        return is_idle and status["guarantees"]["in_force"]

    wait_until(lambda: all(map(is_settled, NAMES)), "both regions have caught up")
    rucket_output("geo", "verify", "-e", regions.servers[US].endpoint)


def metric(server, series):
    lines = server.metrics().splitlines()
    return next((line.split()[-1] for line in lines if line.startswith(series)), None)


def test_both_regions_show_a_backlog(tmp_path, stack):
    regions = Regions(tmp_path)
    eu, _ = regions.start(stack)
    eu.create_bucket(Bucket="logs")
    settle(regions)
    rucket_output("admin", "job", "pause", "region-replication", "-e", regions.servers[EU].endpoint)

    def shows_backlog():
        eu.put_object(Bucket="logs", Key="key", Body=b"data")
        report = regions.geo_command(US, "status")["regions"][0]["incoming"]
        return report["objects"] and report["objects"] > 3 and report

    report = wait_until(shows_backlog, "an incoming backlog")
    assert report["size_bytes"] == 4 * report["objects"]
    assert [each["bucket"] for each in report["buckets"]] == ["logs"]
    for name, direction in ((EU, "outgoing"), (US, "incoming")):
        server, series = (
            regions.servers[name],
            f'rucket_region_backlog_bytes{{direction="{direction}',
        )
        wait_until(lambda s=server, m=series: float(metric(s, m) or 0) > 0, series)


def test_the_status_explains_why_a_region_does_not_confirm(tmp_path, stack):
    regions = Regions(tmp_path)
    regions.start(stack)
    other, server = regions.servers.values()

    def await_status(*texts):
        def shows_texts():
            status = " ".join(rucket_output("geo", "status", "-e", server.endpoint).split())
            return all(text in status for text in texts)

        wait_until(shows_texts, f"a status with {texts}")

    await_status("guarantees in force")
    unconfirmed = f"guarantees not in force, because region {EU} does not confirm changes"
    rucket_output("admin", "job", "pause", "region-replication", "-e", server.endpoint)
    await_status(unconfirmed, "job resume region-replication")
    rucket_output("admin", "job", "resume", "region-replication", "-e", server.endpoint)
    other.stop()
    other.config["geo"] = {**regions.geo, "secret": regions.geo["secret"][::-1]}
    other.start()
    await_status(unconfirmed, "geo.secret", f"rucket geo away {EU}")
    wait_until(lambda: metric(server, "rucket_region_blocks_changes") == "1.0", "the metric")
    rucket_output("geo", "away", EU, "--yes", "--force", "-e", server.endpoint)
    await_status(f"not in force, because region {EU} is declared away")


def test_objects_expire_once_the_home_region_is_declared_away(tmp_path, stack):
    regions = Regions(tmp_path, dict.fromkeys(NAMES, SHORT_DAYS))
    eu, us = regions.start(stack)
    lost, survivor = regions.servers.values()
    eu.create_bucket(Bucket="logs")
    rule = {"Status": "Enabled", "Filter": {}, "Expiration": {"Days": 1}}
    eu.put_bucket_lifecycle_configuration(Bucket="logs", LifecycleConfiguration={"Rules": [rule]})
    settle(regions)
    lost.kill()
    us.put_object(Bucket="logs", Key="key", Body=b"data")
    wait_until(lambda: metric(survivor, "rucket_region_held_buckets") == "1.0", "a warning")
    (peer,) = regions.geo_command(US, "status")["regions"]
    assert (peer["held_buckets"], peer["incoming"]["size_bytes"]) == (1, None)

    with Procedure("regions.md#when-a-region-is-down") as procedure:
        procedure.run("rucket geo away", survivor, exit_code=1)
        assert keys(us, "logs") == ["key"]
        procedure.run("rucket geo away", survivor)

    wait_until(lambda: not keys(us, "logs"), "the object has expired")
    lost.spawn()
    wait_until(
        lambda: regions.geo_command(US, "status")["regions"][0]["away_since_ms"] is None,
        "the absence has ended",
    )


@pytest.mark.slow
@pytest.mark.parametrize("fate", ["removed", "restored"])
def test_the_bucket_replication_of_a_lost_region_is_taken_over(tmp_path, stack, fate):
    regions = Regions(tmp_path)
    eu, us = regions.start(stack)
    lost, survivor = regions.servers.values()
    for name in ("source", "copies"):
        eu.create_bucket(Bucket=name)
        eu.put_bucket_versioning(Bucket=name, VersioningConfiguration={"Status": "Enabled"})
    rule = {"Status": "Enabled", "Prefix": "", "Destination": {"Bucket": "arn:aws:s3:::copies"}}
    eu.put_bucket_replication(
        Bucket="source", ReplicationConfiguration={"Role": "any", "Rules": [rule]}
    )
    settle(regions)
    for client, key in ((eu, "from-eu"), (us, "from-us")):
        client.put_object(Bucket="source", Key=key, Body=b"data")
    wait_until(lambda: len(keys(us, "copies")) == 2, "both regions replicate")
    settle(regions)
    lost.stop()
    shutil.copytree(lost.data_dir, tmp_path / "snapshot", ignore=shutil.ignore_patterns("*.sock"))
    rucket_output("admin", "job", "pause", "bucket-replication", "-e", lost.start().endpoint)

    def is_paused():
        return "paused" in rucket_output("admin", "job", "list", "-e", lost.endpoint)

    wait_until(is_paused, "the job is paused")
    eu.put_object(Bucket="source", Key="pending", Body=b"data")
    wait_until(lambda: "pending" in keys(us, "source"), "the object has reached the other region")
    lost.kill()

    if fate == "removed":
        survivor.stop()
        survivor.config["geo"] = {**regions.geo, "regions": regions.geo["regions"][1:]}
        survivor.start()
        us = regional_client(survivor, US)
    else:
        shutil.rmtree(lost.data_dir)
        (tmp_path / "snapshot").rename(lost.data_dir)
        lost.spawn()

    wait_until(lambda: "pending" in keys(us, "copies"), "the object has reached the target")
