"""Real servers that were removed from a deployment, or restored from the backup of a region."""

from contextlib import ExitStack

import pytest

from tests.support.clients import regional_client
from tests.support.forked_rucket import run_rucket
from tests.support.polling import wait_until
from tests.support.regions import NAMES, Regions, rucket_output
from tests.support.server import RucketProcess

EU, US = NAMES


def _keys(client):
    return [each["Key"] for each in client.list_objects_v2(Bucket="bucket").get("Contents", ())]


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


@pytest.mark.slow
def test_a_deletion_right_after_a_restore_reaches_the_other_region(tmp_path):
    backup = str(tmp_path / "backup")
    regions = Regions(tmp_path, {EU: {"backup": {"target": backup, "interval_s": "24h"}}})

    def start(**settings):
        settings["server"] = {"region": EU, "workers": 1}
        server = RucketProcess(tmp_path / "restored", settings)
        stack.callback(server.kill)
        server.start()
        return server

    with ExitStack() as stack:
        eu, us = regions.start(stack)
        _share(regions, eu, "deleted", "kept")
        config = str(regions.servers[EU].config_path)
        wait_until(lambda: run_rucket("backup", "-c", config).returncode == 0, "a new backup")
        regions.servers[EU].kill()
        restored = start()
        rucket_output("restore", backup, "-c", str(restored.config_path))
        regional_client(restored, EU).delete_object(Bucket="bucket", Key="deleted")
        restored.stop()
        restored = start(geo=regions.geo)

        wait_until(lambda: _keys(us) == ["kept"], "the deletion has arrived")
        assert _keys(regional_client(restored, EU)) == ["kept"]
