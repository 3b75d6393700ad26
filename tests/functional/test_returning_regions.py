"""Real servers that were removed from a deployment, or restored from the backup of a region."""

from contextlib import ExitStack

import pytest

from tests.support.clients import regional_client
from tests.support.forked_rucket import run_rucket
from tests.support.polling import wait_until
from tests.support.raw_http import RawClient
from tests.support.regions import NAMES, Regions, rucket_output
from tests.support.server import ROOT, RucketProcess

EU, US = NAMES


def _keys(client, bucket="bucket"):
    return [each["Key"] for each in client.list_objects_v2(Bucket=bucket).get("Contents", ())]


def _move(server, source, destination):
    with RawClient(server.endpoint, EU, ROOT) as client:
        headers = {"x-amz-copy-source": source}
        assert client.request("POST", f"{destination}?x-rucket-move=", headers).status == 200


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


def _start_replacement(directory, stack, **settings):
    settings["server"] = {"region": EU, "workers": 1}
    server = RucketProcess(directory / "restored", settings)
    stack.callback(server.kill)
    return server.start()


def _restore(directory, stack, regions, **settings):
    """Replaces the first region with its backup, which runs without `[geo]`."""
    config = str(regions.servers[EU].config_path)
    wait_until(lambda: run_rucket("backup", "-c", config).returncode == 0, "a new backup")
    regions.servers[EU].kill()
    restored = _start_replacement(directory, stack, **settings)
    rucket_output("restore", str(directory / "backup"), "-c", str(restored.config_path))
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


@pytest.mark.slow
def test_the_advice_ends_the_wait_for_a_moved_object_that_expired_before_the_rejoin(tmp_path):
    regions = _backed_up_regions(tmp_path)
    rule = {"Status": "Enabled", "Filter": {}, "Expiration": {"Date": "2020-01-01T00:00:00Z"}}
    with ExitStack() as stack:
        eu, us = regions.start(stack)
        eu.create_bucket(Bucket="trash")
        eu.put_bucket_lifecycle_configuration(
            Bucket="trash", LifecycleConfiguration={"Rules": [rule]}
        )
        eu.create_bucket(Bucket="bucket")
        eu.put_bucket_versioning(Bucket="bucket", VersioningConfiguration={"Status": "Enabled"})
        version_id = eu.put_object(Bucket="bucket", Key="key", Body=b"x")["VersionId"]
        regions.await_same("bucket")
        restored = _restore(tmp_path, stack, regions, storage={"lifecycle": {"interval_s": 1}})
        _move(restored, "/bucket/key", "/trash/key")
        client = regional_client(restored, EU)
        wait_until(lambda: not _keys(client, "trash"), "the moved object has expired")
        restored.stop()
        restored = _start_replacement(tmp_path, stack, geo=regions.geo)

        report = run_rucket("geo", "verify", "-e", restored.endpoint).stdout
        assert _keys(us) == ["key"]
        assert "delete the moved version by its ID" in report

        us.delete_object(Bucket="bucket", Key="key", VersionId=version_id)
        rucket_output("geo", "verify", "-e", restored.endpoint)
