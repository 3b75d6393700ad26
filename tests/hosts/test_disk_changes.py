"""Two replicating regions on hosts change their disks while clients use them."""

from functools import partial
from pathlib import Path
from typing import Any

import pytest
from mypy_boto3_s3 import S3Client

from rucket_platform.wait import wait_until
from tests.deploy.project import s3_client
from tests.hosts.deployment import FAILED, WAIT_S_MAX, Deployment, declared
from tests.hosts.machines import DISK
from tests.support.client_load import body_of, under_load, unreadable

pytestmark = [pytest.mark.long, pytest.mark.timeout(1800)]

_REGIONS = ("eu", "us")
_BUCKET = "photos"
_UP_TIMEOUT_S = 1200.0


def test_two_regions_change_their_disks_under_load_and_keep_every_object(tmp_path: Path) -> None:
    with declared(tmp_path, machine_count=6) as deployment:
        _declare(deployment, eu="a b", us="a b")
        deployment.terminal.type("make up")
        eu, us = (_clients(deployment, name) for name in _REGIONS)
        before = [f"before/{number}" for number in range(30)]
        for key in before:
            eu[0].put_object(Bucket=_BUCKET, Key=key, Body=body_of(key))
        _wait_for_objects(us[0], before)

        # eu replaces the disk with the metadata and keeps the other. us swaps a blob disk for two.
        _declare(deployment, eu="new b", us="a c d")
        with under_load(eu, _BUCKET, "eu") as in_eu, under_load(us, _BUCKET, "us") as in_us:
            environment = deployment.terminal.environment
            deployment.project.run("up", extra=environment, timeout_s=_UP_TIMEOUT_S)

        for load in (in_eu, in_us):
            print(f"{load.requests} requests, {len(load.failures)} failed, {load.failovers} moved")
            assert load.keys
            assert load.failures == []
        for number, address in enumerate(deployment.machines.addresses):
            left = "a" if number < len(eu) else "b"
            assert deployment.machines.run(address, f"ls -A {DISK}/{left}").strip() == ""
        keys = [*before, *in_eu.keys, *in_us.keys]
        for client in (eu[0], us[0]):
            _wait_for_objects(client, keys)
        assert "is already up" in deployment.terminal.type("make up").out

        # One host that is off blocks the restarts in its own region, and nothing else.
        deployment.machines.cut_power(deployment.machines.addresses[2])
        deployment.forget_connections()
        _declare(deployment, eu="new b", us="a c d", buckets=(_BUCKET, "papers"))
        assert "host eu-3" in deployment.terminal.type("make up").err
        assert eu[0].head_bucket(Bucket="papers")
        _declare(deployment, eu="new b e", us="a c d", buckets=(_BUCKET, "papers"))
        refused = deployment.terminal.type("make up", expect=FAILED).err
        assert "RUCKET_LOST_HOSTS=eu-3" in refused
        assert unreadable(eu[0], _BUCKET, before) == []


def _declare(deployment: Deployment, buckets: tuple[str, ...] = (_BUCKET,), **disks: str) -> None:
    names = [f"{region}-{number}" for region in _REGIONS for number in (1, 2, 3)]
    addresses = zip(names, deployment.machines.addresses, strict=True)
    regions: list[dict[str, Any]] = [
        {
            "name": region,
            "nodes": [
                {
                    "name": name,
                    "host": name,
                    "devices": [{"path": f"{DISK}/{disk}"} for disk in disks[region].split()],
                }
                for name in names
                if name.startswith(region)
            ],
        }
        for region in _REGIONS
    ]
    regions[0]["buckets"] = [{"name": name} for name in buckets]
    deployment.project.declare(
        deployment.topology(
            replicate=True,
            hosts=[{"name": name, "address": address} for name, address in addresses],
            regions=regions,
            settings={"server": {"workers": 1}},
        )
    )


def _clients(deployment: Deployment, name: str) -> list[S3Client]:
    region = deployment.outputs()["regions"][name]
    return [s3_client({**region, "endpoints": [one]}) for one in region["endpoints"]]


def _wait_for_objects(client: S3Client, keys: list[str]) -> None:
    def has_all(left: list[str]) -> bool:
        left[:] = unreadable(client, _BUCKET, left)
        return not left

    wait_until(
        partial(has_all, list(keys)), timeout_s=WAIT_S_MAX, description="all objects to replicate"
    )
