"""Two servers that are two regions and hold the same: real processes, killed and joined."""

from __future__ import annotations

import json
import os
import shutil
from contextlib import ExitStack, suppress
from typing import TYPE_CHECKING, Any

import boto3
import pytest
from botocore.exceptions import ClientError

from tests.support.clients import regional_client
from tests.support.cluster import NAMES as NODES
from tests.support.cluster import Cluster
from tests.support.polling import wait_until
from tests.support.regions import NAMES, SECRET, Regions, rucket_output, version_ids
from tests.support.server import RucketProcess, free_ports

if TYPE_CHECKING:
    from collections.abc import Iterator
    from pathlib import Path


def _cors_rules(client: Any, bucket: str) -> Any:
    with suppress(ClientError):
        return client.get_bucket_cors(Bucket=bucket)["CORSRules"]
    return None


@pytest.fixture
def regions(tmp_path: Path) -> Iterator[tuple[Regions, Any, Any]]:
    """Both, new, and a client of each."""
    pair = Regions(tmp_path)
    with ExitStack() as stack:
        eu, us = pair.start(stack)
        yield pair, eu, us


def test_all_that_is_done_in_one_region_is_there_in_the_other(
    regions: tuple[Regions, Any, Any],
) -> None:
    """Versions, markers, tags, locks, large objects, settings and users, both ways."""
    pair, eu, us = regions
    eu.create_bucket(Bucket="kept", ObjectLockEnabledForBucket=True)
    body = os.urandom(20_000_000)
    eu.put_object(Bucket="kept", Key="a", Body=b"1", Metadata={"n": "1"}, ContentType="text/plain")
    eu.put_object(Bucket="kept", Key="a", Body=b"22", Tagging="x=y")
    eu.put_object(Bucket="kept", Key="large", Body=body)
    eu.delete_object(Bucket="kept", Key="a")
    wait_until(lambda: us.list_buckets()["Buckets"], "the bucket is there")
    us.put_object(Bucket="kept", Key="b", Body=b"", ObjectLockLegalHoldStatus="ON")
    us.put_bucket_cors(
        Bucket="kept",
        CORSConfiguration={"CORSRules": [{"AllowedMethods": ["GET"], "AllowedOrigins": ["*"]}]},
    )
    found = pair.await_same("kept")
    assert sorted(name.split()[0] for name in found) == ["a", "a", "a", "b", "large"]
    version = next(name for name in found if name.startswith("b")).split()[1]
    hold = eu.get_object_legal_hold(Bucket="kept", Key="b", VersionId=version)
    assert hold["LegalHold"]["Status"] == "ON"
    wait_until(lambda: _cors_rules(eu, "kept"), "the other setting is there")
    server = pair.servers[NAMES[0]]
    made = json.loads(
        rucket_output("admin", "user", "create", "carol", "-e", server.endpoint, "-f", "json")
    )
    carol = made["access_key_id"], made["secret_access_key"]
    wait_until(lambda: _is_known(pair, *carol), "the user is known in the other region")
    iam = _client_of("iam", server, *carol)
    iam.create_user(UserName="below")
    policy = "arn:aws:iam::aws:policy/AmazonS3ReadOnlyAccess"
    iam.attach_user_policy(UserName="below", PolicyArn=policy)
    key = iam.create_access_key(UserName="below")["AccessKey"]
    below = key["AccessKeyId"], key["SecretAccessKey"]
    wait_until(lambda: _is_known(pair, *below), "who is below the account is known there, too")
    elsewhere = _client_of("iam", pair.servers[NAMES[1]], *carol)
    elsewhere.update_access_key(UserName="below", AccessKeyId=below[0], Status="Inactive")
    (seen,) = elsewhere.list_access_keys(UserName="below")["AccessKeyMetadata"]
    assert seen["Status"] == "Inactive"
    wait_until(
        lambda: iam.list_access_keys(UserName="below")["AccessKeyMetadata"] == [seen],
        "the key is switched off in the first region",
    )


def _client_of(service: str, server: RucketProcess, key_id: str, secret: str) -> Any:
    return boto3.client(
        service,
        endpoint_url=server.endpoint,
        aws_access_key_id=key_id,
        aws_secret_access_key=secret,
        region_name=NAMES[0],
    )


def _is_known(pair: Regions, key_id: str, secret: str) -> bool:
    """Whether who has this access key may list buckets in the second region."""
    s3 = _client_of("s3", pair.servers[NAMES[1]], key_id, secret)
    try:
        return s3.list_buckets()["Buckets"] == []
    except ClientError:
        return False


@pytest.mark.slow
def test_regions_that_were_apart_agree_afterwards_and_lose_nothing(
    regions: tuple[Regions, Any, Any],
) -> None:
    """Both wrote the same keys; what has lost is listed, and can be brought back."""
    pair, eu, us = regions
    us_server = pair.servers[NAMES[1]]
    eu.create_bucket(Bucket="shared")
    eu.put_object(Bucket="shared", Key="gone", Body=b"old")
    pair.await_same("shared")
    asked = {"Bucket": "shared", "Key": "gone"}
    wait_until(
        lambda: eu.head_object(**asked)["ReplicationStatus"] == "COMPLETED",
        "the region where an object was written says that it has arrived",
    )
    assert us.get_object(**asked)["ReplicationStatus"] == "REPLICA"
    us_server.kill()
    eu.put_object(Bucket="shared", Key="both", Body=b"of eu")
    eu.delete_object(Bucket="shared", Key="gone")
    wait_until(
        lambda: pair.geo_command(NAMES[0], "status")["regions"][0]["state"] == "unreachable",
        "it is said that the other region doesn't answer",
    )
    wait_until(lambda: pair.lag_s(NAMES[0]) > 1, "metrics say that the other region is behind")
    assert eu.head_object(Bucket="shared", Key="both")["ReplicationStatus"] == "PENDING"
    pair.servers[NAMES[0]].kill()
    us_server.start()
    us.put_object(Bucket="shared", Key="both", Body=b"of us")
    pair.servers[NAMES[0]].start()
    found = pair.await_same("shared")
    assert [entry[3] for entry in found.values()] == [b"of us"]
    for name in NAMES:
        (lost,) = pair.await_conflicts(name)
        assert (lost["key"], lost["region"], lost["is_hidden"]) == ("both", NAMES[0], True)
    endpoint = pair.servers[NAMES[1]].endpoint
    rucket_output("geo", "restore", "shared", "both", lost["id"], "-e", endpoint)
    found = pair.await_same("shared")
    assert [entry[3] for entry in found.values()] == [b"of eu"]
    us_server.kill()
    shutil.rmtree(us_server.data_dir)
    us_server.start()
    assert pair.await_same("shared") == found


@pytest.mark.slow
def test_a_region_with_data_stays_on_its_own_until_it_is_told_to_join(tmp_path: Path) -> None:
    """Then both sides have what each had."""
    pair = Regions(tmp_path)
    eu_server, us_server = pair.servers.values()
    geo = eu_server.config.pop("geo")
    with eu_server:
        alone = regional_client(eu_server, NAMES[0])
        alone.create_bucket(Bucket="old")
        alone.put_object(Bucket="old", Key="mine", Body=b"eu")
        alone.put_object(Bucket="old", Key="both", Body=b"older")
    eu_server.config["geo"] = geo
    with ExitStack() as stack:
        for name in NAMES:
            server = pair.start_closed(name, stack)
            pair.geo_command(name, "serve", "--yes")
            server.wait_ready()
        eu, us = map(pair.client, NAMES)
        us.create_bucket(Bucket="old")
        us.put_object(Bucket="old", Key="both", Body=b"newer")
        wait_until(
            lambda: pair.geo_command(NAMES[1], "status")["regions"][0]["state"] == "refused",
            "it is said that the other region hasn't joined",
        )
        assert [each["Key"] for each in us.list_objects_v2(Bucket="old")["Contents"]] == ["both"]
        planned = pair.geo_command(NAMES[0], "join")
        assert (planned["buckets"], planned["is_planned"]) == (["old"], True)
        assert pair.geo_command(NAMES[0], "join", "--yes")["is_planned"] is False
        found = pair.await_same("old")
        assert sorted(entry[3] for entry in found.values()) == [b"eu", b"newer"]
        (lost,) = pair.await_conflicts(NAMES[1])
        assert lost["key"] == "both"
        assert eu.get_object(Bucket="old", Key="both")["Body"].read() == b"newer"
    assert us_server.log_path.exists()


def test_a_region_with_another_secret_is_refused_and_says_so(tmp_path: Path) -> None:
    """Nothing is told to it, and nothing taken from it."""
    pair = Regions(tmp_path)
    pair.servers[NAMES[1]].config["geo"] = {**pair.geo, "secret": SECRET[::-1]}
    with ExitStack() as stack:
        for name in NAMES:
            server = pair.start_closed(name, stack)
            pair.geo_command(name, "serve", "--yes")
            server.wait_ready()
        eu, us = map(pair.client, NAMES)
        eu.create_bucket(Bucket="secret")
        status = wait_until(
            lambda: (
                found
                if (found := pair.geo_command(NAMES[0], "status")["regions"][0])["state"]
                == "refused"
                else None
            ),
            "it is refused",
        )
        assert "geo.secret" in status["reason"]
        assert us.list_buckets()["Buckets"] == []


def test_encrypted_objects_arrive_whole_and_readable(tmp_path: Path) -> None:
    """Under the keys of each region, and under the client's own."""
    settings = {
        name: {
            "storage": {
                "encryption": {
                    "enabled": name == NAMES[0],
                    "master_key": key * 32,
                    "customer_keys_without_tls": True,
                }
            }
        }
        for name, key in zip(NAMES, ("5e", "a1"), strict=True)
    }
    pair = Regions(tmp_path, settings)
    with ExitStack() as stack:
        eu, us = pair.start(stack)
        eu.create_bucket(Bucket="sealed")
        large = os.urandom(9_000_001)
        eu.put_object(Bucket="sealed", Key="small", Body=b"x" * 100)
        eu.put_object(Bucket="sealed", Key="large", Body=large)
        us_large = os.urandom(17_000_000)
        wait_until(lambda: us.list_buckets()["Buckets"], "the bucket is there")
        us.put_object(Bucket="sealed", Key="back", Body=us_large)
        found = pair.await_same("sealed")
        assert {entry[3] for entry in found.values()} == {b"x" * 100, large, us_large}
        key = {"SSECustomerAlgorithm": "AES256", "SSECustomerKey": "k" * 32}
        eu.put_object(Bucket="sealed", Key="own", Body=large, **key)

        def read_with_key() -> bytes | None:
            try:
                data: bytes = us.get_object(Bucket="sealed", Key="own", **key)["Body"].read()
            except ClientError:
                return None
            return data

        assert wait_until(read_with_key, "it is there") == large
        part = us.get_object(Bucket="sealed", Key="own", Range="bytes=8388600-8999999", **key)
        assert part["Body"].read() == large[8388600:9000000]


def test_a_bucket_says_who_answers_for_it_and_when_a_write_is_done(tmp_path: Path) -> None:
    """Reads go where the object is, global writes wait for the others, and locks have one judge."""
    pair = Regions(tmp_path)
    with ExitStack() as stack:
        eu, us = pair.start(stack)
        eu.create_bucket(Bucket="near", ObjectLockEnabledForBucket=True)
        wait_until(lambda: us.list_buckets()["Buckets"], "the bucket is there")
        placed = pair.geo_command(
            NAMES[0], "bucket", "near", "--consistency", "Global", "--reads", "HomeRegion"
        )
        assert placed["home_region"] == NAMES[0]
        wait_until(
            lambda: pair.geo_command(NAMES[1], "bucket", "near") == placed,
            "the other region knows it, too",
        )
        for number in range(20):
            body = os.urandom(2_000_000 if number == 7 else 100)
            us.put_object(Bucket="near", Key="key", Body=body)
            assert eu.get_object(Bucket="near", Key="key")["Body"].read() == body
        key = {"Bucket": "near", "Key": "key"}
        held = us.put_object(**key, Body=b"held", ObjectLockLegalHoldStatus="ON")["VersionId"]
        with pytest.raises(ClientError) as refused:
            us.delete_object(**key, VersionId=held)
        assert refused.value.response["Error"]["Code"] == "AccessDenied"
        pair.servers[NAMES[0]].kill()
        for attempt in (us.get_object, us.delete_object):
            with pytest.raises(ClientError) as unreachable:
                attempt(**key, VersionId=held)
            assert unreachable.value.response["ResponseMetadata"]["HTTPStatusCode"] == 503
        pair.geo_command(NAMES[1], "away", NAMES[0], "--yes")
        assert us.get_object(**key)["Body"].read() == b"held"


def test_nothing_is_removed_that_another_region_has_just_locked(
    regions: tuple[Regions, Any, Any],
) -> None:
    """Who locks it is answered when the region knows that removes versions."""
    pair, eu, us = regions
    eu.create_bucket(Bucket="locks", ObjectLockEnabledForBucket=True)
    key = {"Bucket": "locks", "Key": "key"}
    version = {**key, "VersionId": eu.put_object(**key, Body=b"1")["VersionId"]}
    pair.await_same("locks")
    us.put_object_legal_hold(**version, LegalHold={"Status": "ON"})
    with pytest.raises(ClientError) as refused:
        eu.delete_object(**version)
    assert refused.value.response["Error"]["Code"] == "AccessDenied"
    pair.servers[NAMES[0]].kill()
    with pytest.raises(ClientError) as unsure:
        us.put_object_legal_hold(**version, LegalHold={"Status": "OFF"})
    assert unsure.value.response["ResponseMetadata"]["HTTPStatusCode"] == 503
    with pytest.raises(ClientError) as unsure:
        us.put_object_retention(
            **version, Retention={"Mode": "COMPLIANCE", "RetainUntilDate": "2099-01-01T00:00:00Z"}
        )
    assert unsure.value.response["ResponseMetadata"]["HTTPStatusCode"] == 503
    unchanged = us.head_object(**version)
    assert (unchanged["ObjectLockLegalHoldStatus"], unchanged.get("ObjectLockMode")) == ("ON", None)


@pytest.mark.slow
def test_a_region_of_several_nodes_goes_on_telling_when_its_leader_dies(tmp_path: Path) -> None:
    """Whoever leads next knows how far the other region is."""
    cluster = Cluster(tmp_path)
    ports = free_ports(len(NODES) + 1)
    places = [f"{NAMES[0]}=127.0.0.1:{port}" for port in ports[1:]]
    geo = {"regions": [*places, f"{NAMES[1]}=127.0.0.1:{ports[0]}"], "secret": SECRET}
    for server, port in zip(cluster.servers.values(), ports[1:], strict=True):
        server.config["geo"] = {**geo, "bind": f"127.0.0.1:{port}"}
        server.config["server"] = {**server.config["server"], "region": NAMES[0]}
    alone = RucketProcess(tmp_path / "alone", {"server": {"region": NAMES[1]}, "geo": geo})
    with ExitStack() as stack:
        alone.spawn()
        stack.callback(alone.kill)
        cluster.start(stack)
        alone.wait_ready()
        other = regional_client(alone, NAMES[0])
        body = os.urandom(12_000_000)

        def arrived(client: Any, key: str) -> bool:
            try:
                found: bytes = client.get_object(Bucket="shared", Key=key)["Body"].read()
            except ClientError:
                return False
            return found == body

        members = {name: cluster.client(name) for name in NODES}
        members["one"].create_bucket(Bucket="shared")
        members["two"].put_object(Bucket="shared", Key="before", Body=body)
        wait_until(lambda: arrived(other, "before"), "it is there before anybody died")
        leader = cluster.leader("one")
        cluster.servers[leader].kill()
        left = next(client for name, client in members.items() if name != leader)
        left.put_object(Bucket="shared", Key="after", Body=body)
        other.put_object(Bucket="shared", Key="back", Body=body)
        wait_until(lambda: arrived(other, "after"), "it is there though the leader died")
        wait_until(lambda: arrived(left, "back"), "and the other way")


@pytest.mark.slow
def test_versions_on_an_unmounted_device_arrive_after_a_restart(tmp_path: Path) -> None:
    cold, unmounted = tmp_path / "cold", tmp_path / "unmounted"
    devices = [
        {"path": str(tmp_path / "hot")},
        {"path": str(cold), "storage_classes": ["STANDARD_IA"]},
    ]
    regions = Regions(tmp_path, {NAMES[0]: {"storage": {"devices": devices}}})
    sender, receiver = regions.servers.values()

    def peer() -> Any:
        return regions.geo_command(NAMES[0], "status")["regions"][0]

    with ExitStack() as stack:
        eu, us = regions.start(stack)
        eu.create_bucket(Bucket="bucket")
        wait_until(lambda: us.list_buckets()["Buckets"], "the bucket")
        receiver.kill()
        for key, size_bytes in (("small", 50_000), ("large", 2_000_000)):
            body = os.urandom(size_bytes)
            eu.put_object(Bucket="bucket", Key=key, Body=body, StorageClass="STANDARD_IA")
        sender.kill()
        cold.rename(unmounted)
        receiver.start()
        regions.start_closed(NAMES[0], stack)  # A region that lacks most objects is not ready.
        wait_until(lambda: peer()["pending_versions"] == 2, "two pending versions")
        assert eu.head_object(Bucket="bucket", Key="large")["ReplicationStatus"] == "PENDING"

        sender.kill()
        unmounted.rename(cold)
        sender.spawn()
        sender.wait_ready()
        regions.await_same("bucket")
        wait_until(lambda: not peer()["waiting_records"], "an empty backlog")


@pytest.mark.slow
def test_a_deletion_while_the_geo_settings_are_missing_is_replicated_later(tmp_path: Path) -> None:
    regions = Regions(tmp_path)
    server = regions.servers[NAMES[0]]

    def restart(geo: dict[str, Any]) -> None:
        server.kill()
        server.config["geo"] = geo
        server.spawn()
        server.wait_ready()

    with ExitStack() as stack:
        eu, us = regions.start(stack)
        eu.create_bucket(Bucket="photos")
        for key in ("deleted", "kept"):
            eu.put_object(Bucket="photos", Key=key, Body=b"body")
        regions.await_same("photos")
        restart({})
        regions.client(NAMES[0]).delete_object(Bucket="photos", Key="deleted")

        restart(regions.geo)

        regions.await_same("photos")
        assert version_ids(us, "photos") == {("kept", "null")}


@pytest.mark.slow
def test_a_version_tagged_in_another_region_is_pending_until_it_is_sent(tmp_path: Path) -> None:
    regions, tag = Regions(tmp_path), {"Key": "copy", "Value": "yes"}
    rule = {
        "Priority": 1,
        "Status": "Enabled",
        "Filter": {"Tag": tag},
        "DeleteMarkerReplication": {"Status": "Disabled"},
        "Destination": {"Bucket": "arn:aws:s3:::copies"},
    }
    with ExitStack() as stack:
        eu, us = regions.start(stack)
        job = "bucket-replication", "-e", regions.servers[NAMES[1]].endpoint
        rucket_output("admin", "job", "pause", *job)

        def status(key: str) -> str:
            return str(eu.head_object(Bucket="photos", Key=key)["ReplicationStatus"])

        for name in ("photos", "copies"):
            eu.create_bucket(Bucket=name)
            eu.put_bucket_versioning(Bucket=name, VersioningConfiguration={"Status": "Enabled"})
        configuration = {"Role": "arn:aws:iam::123456789012:role/copy", "Rules": [rule]}
        eu.put_bucket_replication(Bucket="photos", ReplicationConfiguration=configuration)
        eu.put_object(Bucket="photos", Key="tagged", Body=b"body")
        regions.await_same("photos")
        us.put_object_tagging(Bucket="photos", Key="tagged", Tagging={"TagSet": [tag]})
        wait_until(
            lambda: eu.get_object_tagging(Bucket="photos", Key="tagged")["TagSet"], "the tag"
        )
        eu.put_object(Bucket="photos", Key="later", Body=b"body", Tagging="copy=yes")
        wait_until(lambda: status("later") == "COMPLETED", "the replica of a later version")

        assert status("tagged") == "PENDING"

        rucket_output("admin", "job", "resume", *job)
        wait_until(lambda: status("tagged") == "COMPLETED", "the other region's report")
        assert us.get_object(Bucket="copies", Key="tagged")["Body"].read() == b"body"
