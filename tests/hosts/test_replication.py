"""Regions on hosts that replicate."""

from pathlib import Path

import pytest

from tests.deploy.project import create_bucket, s3_client
from tests.hosts.deployment import declared

pytestmark = [pytest.mark.long, pytest.mark.timeout(900)]


def test_a_region_goes_once_the_other_has_all_that_it_had(tmp_path: Path) -> None:
    """What was written to it alone, until no client reached it any more."""
    with declared(tmp_path) as deployment:
        whole = deployment.topology(replicate=True)
        (region,) = whole["regions"]
        eu, us = (
            {**region, "name": name, "nodes": [node]}
            for name, node in zip(("eu", "us"), region["nodes"], strict=False)
        )
        deployment.project.declare({**whole, "regions": [eu, us]})
        deployment.terminal.type("make up")
        # A new root key in one region applies to both.
        eu["credentials"] = {"access_key_id": "rotated", "secret_access_key": "rotated-secret"}
        deployment.project.declare({**whole, "regions": [eu, us]})
        deployment.terminal.type("make up")
        assert "is up to date" in deployment.terminal.type("make preview").out
        outputs = deployment.outputs()["regions"]
        assert outputs["us"]["access_key_id"] == "rotated"
        leaving = s3_client(outputs["us"])
        create_bucket(leaving, "late")
        for number in range(20):
            leaving.put_object(Bucket="late", Key=str(number), Body=bytes(1_000_000))

        deployment.project.declare({**whole, "regions": [eu]})
        deployment.terminal.type("make up")

        staying = s3_client(outputs["eu"])
        assert staying.list_objects_v2(Bucket="late")["KeyCount"] == 20
        assert staying.get_object(Bucket="late", Key="19")["Body"].read() == bytes(1_000_000)
        deployment.terminal.type("make down")


def test_a_region_returns_from_a_snapshot_and_from_a_lost_host(tmp_path):
    with declared(tmp_path, 2) as deployment:
        whole, machines = deployment.topology(replicate=True), deployment.machines
        (region,) = whole["regions"]
        regions = [
            {**region, "name": name, "nodes": [node]}
            for name, node in zip(("eu", "us"), region["nodes"], strict=True)
        ]
        deployment.project.declare({**whole, "regions": regions})
        deployment.terminal.type("make up")
        eu, us = (s3_client(deployment.outputs()["regions"][name]) for name in ("eu", "us"))
        create_bucket(eu, "photos")
        us.put_object(Bucket="photos", Key="erased", Body=b"x")
        address, stop = deployment.host["eu-2"], "systemctl stop rucket && cd /var/lib"
        machines.run(address, f"{stop} && cp -a rucket snapshot && systemctl start rucket")
        deployment.terminal.type("make up")
        us.delete_object(Bucket="photos", Key="erased")
        us.put_object(Bucket="photos", Key="kept", Body=b"x")
        eu.get_waiter("object_exists").wait(Bucket="photos", Key="kept")

        def keys():
            return [each["Key"] for each in us.list_objects_v2(Bucket="photos")["Contents"]]

        machines.run(address, f"{stop} && rm -r rucket && mv snapshot rucket")
        deployment.terminal.type("make up")
        assert keys() == ["kept"]

        machines.cut_power(address)
        machines.replace(address)
        deployment.forget_connections()
        deployment.terminal.type("RUCKET_LOST_REGIONS=us make up")
        assert keys() == ["kept"]
