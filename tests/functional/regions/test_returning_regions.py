"""Real servers that were removed from a deployment, or restored from the backup of a region."""

import json
import shutil
from contextlib import ExitStack

import pytest

from tests.support.clients import regional_client
from tests.support.forked_rucket import run_rucket
from tests.support.polling import wait_until
from tests.support.regions import NAMES, Regions, rucket_output
from tests.support.server import RucketProcess
from tests.support.transcripts import Procedure

EU, US = NAMES
_SHORT_TOMBSTONES = {
    "rucket.service.geo.comparison.notes.TOMBSTONE_MS_MIN": 1000,
    "rucket.jobs.regions.handshakes._SENT_NOTE_INTERVAL_MS": 0,
}


def _keys(client, bucket="bucket"):
    return [each["Key"] for each in client.list_objects_v2(Bucket=bucket).get("Contents", ())]


def _share(regions, eu, *keys):
    eu.create_bucket(Bucket="bucket")
    for key in keys:
        eu.put_object(Bucket="bucket", Key=key, Body=b"x")
    regions.await_same("bucket")


def test_a_removed_region_is_refused_and_deletes_nothing(tmp_path):
    regions = Regions(tmp_path)
    with ExitStack() as stack:
        eu, _ = regions.start(stack)
        _share(regions, eu, "key")
        regions.servers[US].stop()
        geo = {**regions.geo, "regions": regions.geo["regions"][1:]}
        survivor = RucketProcess(
            tmp_path / US, {"server": {"region": US, "workers": 1}, "geo": geo}
        )
        stack.callback(survivor.kill)
        survivor.start()
        eu.delete_object(Bucket="bucket", Key="key")

        def refusal():
            (stream,) = regions.geo_command(EU, "status")["regions"]
            return stream["state"] == "refused" and stream["reason"]

        assert f"does not list {EU}" in wait_until(refusal, "the removed region is refused")
        assert _keys(regional_client(survivor, US)) == ["key"]


def _backed_up_regions(directory):
    backup = {"target": str(directory / "backup"), "interval_s": "24h"}
    return Regions(directory, {EU: {"backup": backup}})


def _replacement(directory, stack, **settings):
    settings["server"] = {"region": EU, "workers": 1}
    server = RucketProcess(directory / "restored", settings)
    stack.callback(server.kill)
    return server


def _start_replacement(directory, stack, **settings):
    return _replacement(directory, stack, **settings).start()


def _restore(directory, stack, regions, **settings):
    """Replaces the first region with its backup, which runs without `[geo]`."""
    config = str(regions.servers[EU].config_path)
    wait_until(lambda: run_rucket("backup", "-c", config).returncode == 0, "a new backup")
    regions.servers[EU].kill()
    restored = _start_replacement(directory, stack, **settings)
    rucket_output("restore", str(directory / "backup"), "-c", str(restored.config_path))
    rucket_output("geo", "serve", "--yes", "-e", restored.endpoint)
    return restored


@pytest.mark.slow
def test_a_deletion_right_after_a_restore_reaches_the_other_region(tmp_path):
    regions = _backed_up_regions(tmp_path)
    with ExitStack() as stack:
        eu, us = regions.start(stack)
        _share(regions, eu, "deleted", "kept")
        restored = _restore(tmp_path, stack, regions)
        regional_client(restored, EU).delete_object(Bucket="bucket", Key="deleted")
        restored.stop()
        restored = _start_replacement(tmp_path, stack, geo=regions.geo)

        wait_until(lambda: _keys(us) == ["kept"], "the deletion has arrived")
        assert _keys(regional_client(restored, EU)) == ["kept"]


def _jobs(server, name):
    listing = json.loads(rucket_output("admin", "job", "list", "-e", server.endpoint, "-f", "json"))
    return [job for jobs in listing["nodes"].values() for job in jobs if job["name"] == name]


def _holds(server, job_name):
    return [(it["reason"], it["scope"]) for job in _jobs(server, job_name) for it in job["holds"]]


def _await_purged_tombstone(regions, bucket):
    healthy, clients = regions.servers[US], [regions.client(name) for name in (US, EU)]

    def has_purged():
        for client in clients:
            client.put_object(Bucket=bucket, Key="progress", Body=b"")
        rucket_output("geo", "verify", "-e", healthy.endpoint)
        rucket_output("admin", "job", "start", "history", "-e", healthy.endpoint)
        return any(job["done_count"] for job in _jobs(healthy, "history"))

    wait_until(has_purged, "the tombstone is purged")


@pytest.mark.slow
def test_a_region_returns_with_old_state_as_the_manual_shows(tmp_path):
    regions = Regions(tmp_path)
    returning = regions.servers[EU]
    regions.servers[US].timers = _SHORT_TOMBSTONES
    backup, config = str(tmp_path / "backup"), str(returning.config_path)
    counters = r"(?m)(?:(?<=equal)|(?<=undecided)) \d+ \d+"
    with ExitStack() as stack:
        eu, us = regions.start(stack)
        eu.create_bucket(Bucket="photos")
        eu.put_object(Bucket="photos", Key="cat.jpg", Body=b"x")
        regions.await_same("photos")
        rucket_output("backup", backup, "-c", config)
        us.delete_object(Bucket="photos", Key="cat.jpg")
        _await_purged_tombstone(regions, "photos")
        returning.kill()
        shutil.rmtree(returning.data_dir)
        rucket_output("restore", backup, "-c", config)
        regions.start_closed(EU, stack)

        with Procedure("regions.md#returning-with-old-state") as procedure:
            procedure.run(
                "rucket geo verify", returning, exit_code=1, repeats=True, varying=counters
            )
            assert not returning.is_ready()
            assert regions.geo_command(EU, "status")["serving"]["reason"] == "restored"
            procedure.run("rucket geo resolve", returning, repeats=True, varying=counters)

        returning.wait_ready()
        assert "cat.jpg" not in _keys(regions.client(EU), "photos")


@pytest.mark.slow
def test_a_restored_home_region_expires_no_recovered_object(tmp_path):
    lifecycle = {"lifecycle": {"interval_s": 1, "day_s": 1}}
    regions = _backed_up_regions(tmp_path)
    regions.servers[US].timers = _SHORT_TOMBSTONES
    rule = {"Status": "Enabled", "Filter": {}, "NoncurrentVersionExpiration": {"NoncurrentDays": 1}}
    with ExitStack() as stack:
        eu, us = regions.start(stack)
        eu.create_bucket(Bucket="bucket")
        eu.put_bucket_versioning(Bucket="bucket", VersioningConfiguration={"Status": "Enabled"})
        eu.put_bucket_lifecycle_configuration(
            Bucket="bucket", LifecycleConfiguration={"Rules": [rule]}
        )
        for key in ("recovered", "rewritten", "rewritten"):
            eu.put_object(Bucket="bucket", Key=key, Body=b"x")
        marker = eu.delete_object(Bucket="bucket", Key="recovered")["VersionId"]
        regions.await_same("bucket")
        config = str(regions.servers[EU].config_path)
        wait_until(lambda: run_rucket("backup", "-c", config).returncode == 0, "a new backup")
        us.delete_object(Bucket="bucket", Key="recovered", VersionId=marker)
        _await_purged_tombstone(regions, "bucket")
        regions.servers[EU].kill()
        restored = _start_replacement(tmp_path, stack, storage=lifecycle)
        rucket_output("restore", str(tmp_path / "backup"), "-c", str(restored.config_path))
        detached = [("regions-unconfigured", "everything")]
        wait_until(lambda: _holds(restored, "lifecycle") == detached, "the rules wait")
        restored.stop()
        restored = _replacement(tmp_path, stack, geo=regions.geo, storage=lifecycle)
        regions.servers[EU] = restored
        regions.start_closed(EU, stack)

        def count_versions(key):
            return len(us.list_object_versions(Bucket="bucket", Prefix=key).get("Versions", ()))

        undecided = ("regions-uncompared", "bucket/recovered")
        wait_until(lambda: undecided in _holds(restored, "lifecycle"), "the key is held")
        wait_until(lambda: count_versions("rewritten") == 1, "the other keys expire")
        assert run_rucket("geo", "verify", "-e", restored.endpoint).returncode == 1
        rucket_output("geo", "resolve", "delete", "bucket", "--yes", "-e", restored.endpoint)
        wait_until(lambda: not _holds(restored, "lifecycle"), "the hold ends")
        restored.wait_ready()
        for client in (us, regional_client(restored, EU)):
            assert client.get_object(Bucket="bucket", Key="recovered")["Body"].read() == b"x"
