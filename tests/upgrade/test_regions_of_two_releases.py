"""An upgraded region replicates with the previous release, and refuses older releases."""

from __future__ import annotations

import json
import os
import sys
from contextlib import ExitStack, suppress
from typing import TYPE_CHECKING, Any

import pytest
from botocore.config import Config
from botocore.exceptions import ClientError

from tests.functional.previous_release import run_release, unpack_release
from tests.support.clients import boto_client
from tests.support.forked_rucket import run_rucket
from tests.support.polling import wait_until
from tests.support.regions import NAMES, Regions

if TYPE_CHECKING:
    from pathlib import Path

    from tests.support.server import RucketProcess

FULL_ACCESS = "arn:aws:iam::aws:policy/AmazonS3FullAccess"
READ_IAM = "arn:aws:iam::aws:policy/IAMReadOnlyAccess"
IN_FORCE = "ServiceUnavailable.*The change is in force"


def _iam(server: RucketProcess) -> Any:
    return boto_client(
        server, "iam", region_name=NAMES[0], config=Config(retries={"total_max_attempts": 1})
    )


def _state(client: Any) -> tuple[list[str], set[str]] | None:
    """The status of the user's keys and the attached policies; None before the user arrives."""
    with suppress(ClientError):
        keys = client.list_access_keys(UserName="app")["AccessKeyMetadata"]
        attached = client.list_attached_user_policies(UserName="app")["AttachedPolicies"]
        return [key["Status"] for key in keys], {each["PolicyArn"] for each in attached}
    return None


@pytest.mark.slow
def test_a_deactivation_holds_against_a_region_of_the_previous_release(tmp_path: Path) -> None:
    """That region can still activate the key once it has seen the deactivation."""
    source = tmp_path / "released"
    source.mkdir()
    unpack_release(source)
    regions = Regions(tmp_path)
    new, old = regions.servers.values()
    old.command = (sys.executable, "-m", "rucket")
    old.environment["PYTHONPATH"] = str(source)

    def await_both(status: str, *policies: str) -> None:
        clients, expected = (_iam(new), _iam(old)), ([status], set(policies))
        wait_until(lambda: all(_state(each) == expected for each in clients), f"{expected}")

    def switch(server: RucketProcess, status: str) -> None:
        _iam(server).update_access_key(UserName="app", AccessKeyId=key_id, Status=status)

    with ExitStack() as stack:
        regions.start(stack)
        _iam(old).create_user(UserName="app")
        _iam(old).attach_user_policy(UserName="app", PolicyArn=FULL_ACCESS)
        key_id = _iam(old).create_access_key(UserName="app")["AccessKey"]["AccessKeyId"]
        await_both("Active", FULL_ACCESS)

        old.stop()
        with pytest.raises(ClientError, match=IN_FORCE):
            switch(new, "Inactive")
        new.stop()
        old.start()
        _iam(old).attach_user_policy(UserName="app", PolicyArn=READ_IAM)
        new.start()
        await_both("Inactive", FULL_ACCESS, READ_IAM)

        switch(old, "Active")
        await_both("Active", FULL_ACCESS, READ_IAM)

        old.stop()
        with pytest.raises(ClientError, match=IN_FORCE):
            switch(new, "Inactive")
        old.command = None
        old.environment.clear()
        old.start()
        await_both("Inactive", FULL_ACCESS, READ_IAM)
        _iam(old).detach_user_policy(UserName="app", PolicyArn=FULL_ACCESS)
        await_both("Inactive", READ_IAM)


@pytest.mark.parametrize("old_name", [NAMES[0], pytest.param(NAMES[1], marks=pytest.mark.slow)])
def test_regions_replicate_in_both_directions_during_an_upgrade(tmp_path, old_name):
    (source := tmp_path / "released").mkdir()
    unpack_release(source)
    regions = Regions(tmp_path)
    old = regions.servers[old_name]
    old.command = (sys.executable, "-P", "-m", "rucket")
    old.environment["PYTHONPATH"] = str(source)

    def exchange(prefix):
        clients = [regions.client(name) for name in NAMES]
        keys = {"Bucket": "shared"}
        for number, client in enumerate(clients):
            for size_bytes in (10, 300_000, 2_000_000, 20_000_000):
                body = os.urandom(size_bytes)
                client.put_object(**keys, Key=f"{prefix}/{number}/{size_bytes}", Body=body)
        regions.await_same("shared")
        for number, client in enumerate(reversed(clients)):
            name = {**keys, "Key": f"{prefix}/{number}/20000000"}
            name["VersionId"] = client.head_object(**name)["VersionId"]
            retention = {"Mode": "GOVERNANCE", "RetainUntilDate": "2100-01-01T00:00:00Z"}
            client.put_object_retention(**name, Retention=retention)
            client.delete_object(**name, BypassGovernanceRetention=True)
        assert sum(key.startswith(prefix) for key in regions.await_same("shared")) == 6
        for server in regions.servers.values():
            verified = run_rucket("geo", "verify", "--no-data", "-e", server.endpoint)
            assert "metadata equal" in verified.stdout

    with ExitStack() as stack:
        first, _ = regions.start(stack)
        first.create_bucket(Bucket="shared", ObjectLockEnabledForBucket=True)
        first.put_object(Bucket="shared", Key="first", Body=b"")
        regions.await_same("shared")
        assert json.loads((old.data_dir / "rucket.json").read_text())["format_version"] == 9
        exchange("mixed")

        old.stop()
        old.command = None
        old.environment.clear()
        old.start()
        exchange("upgraded")


@pytest.mark.parametrize("commit", ["b32f4d4", pytest.param("503679c", marks=pytest.mark.slow)])
def test_an_outdated_region_is_refused_and_all_changes_arrive_after_its_upgrade(tmp_path, commit):
    (source := tmp_path / "released").mkdir()
    unpack_release(source, commit)
    regions = Regions(tmp_path)
    for server in regions.servers.values():
        run_release(server, source)
    new, old = regions.servers.values()

    def upgrade(server):
        run_release(server, None)
        server.start()

    def keys(name):
        listing = regions.client(name).list_objects_v2(Bucket="shared")
        return {each["Key"] for each in listing.get("Contents", [])}

    def is_refused(name):
        status = regions.geo_command(name, "status")
        return f"Stop all nodes of region {NAMES[1]}" in status["regions"][0]["reason"]

    def problems():
        return run_rucket("admin", "problems", "-e", new.endpoint, "-f", "json").stdout

    with ExitStack() as stack:
        first, second = regions.start(stack)
        first.create_bucket(Bucket="shared")
        for key in ("kept", "deleted"):
            first.put_object(Bucket="shared", Key=key, Body=b"")
        regions.await_same("shared")
        old.stop()
        first.put_object(Bucket="shared", Key="before", Body=b"an old log record")
        new.stop()
        old.start()
        second.put_object(Bucket="shared", Key="outdated", Body=os.urandom(2_000_000))
        second.delete_object(Bucket="shared", Key="deleted")
        upgrade(new)
        first.put_object(Bucket="shared", Key="upgraded", Body=b"a new log record")
        _iam(new).create_user(UserName="app")

        wait_until(lambda: all(map(is_refused, NAMES)), "both regions report the refusal")
        wait_until(lambda: "RucketRegionOutdated" in problems(), "the problem")
        assert keys(NAMES[0]) == {"kept", "deleted", "before", "upgraded"}
        assert keys(NAMES[1]) == {"kept", "outdated"}

        old.stop()
        upgrade(old)
        regions.await_same("shared")
        assert keys(NAMES[0]) == {"kept", "before", "upgraded", "outdated"}
        wait_until(lambda: _state(_iam(old)) == ([], set()), "the user")
        wait_until(lambda: "RucketRegionOutdated" not in problems(), "the end of the problem")
