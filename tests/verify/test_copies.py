"""A bucket that the provider copies between two real servers, and the checks of `verify` on it."""

import io
from contextlib import ExitStack, closing
from dataclasses import asdict, replace
from datetime import UTC, datetime

import pytest
from botocore.exceptions import ClientError

from rucket_platform.clients.admin import AdminClient
from rucket_platform.clients.s3 import s3_client
from rucket_platform.errors import AdminApiError
from rucket_platform.provider.contents.bucket import BucketKind
from rucket_platform.provider.contents.bucket_routing import BucketRoutingKind
from rucket_platform.provider.contents.copy_key import CopyKeyKind
from rucket_platform.settings_file.replication_section import address_settings, target_settings
from rucket_platform.settings_file.stack_config import read_topology
from rucket_platform.stacks.declared_buckets import DeclaredBucket
from rucket_platform.targets.target import Account, Target
from rucket_platform.topology.copies import copy_links, routing_of, with_copies
from rucket_platform.verify.declared_checks import DeclaredChecks
from rucket_platform.verify.results import Status
from rucket_platform.verify.runner import Runner
from rucket_platform.verify.scratch import Scratch
from rucket_platform.verify.subject import Region, Subject
from tests.support.polling import wait_until
from tests.support.server import ROOT, RucketProcess, free_ports, start_together

pytestmark = pytest.mark.slow
SECRET = "s" * 40
LOCK = {"ObjectLockEnabled": "Enabled"}


class Pair:
    """Region eu copies `photos` to region us, whose first node is down."""

    def __init__(self, directory, stack):
        regions = [
            {"name": name, "nodes": [{"name": "n", "port": port, "metrics_port": number}]}
            for name, port, number in zip(("eu", "us"), free_ports(2), (1, 2), strict=True)
        ]
        regions[0]["buckets"] = [
            {"name": "photos", "object_lock": LOCK, "copies": {"regions": ["us"]}}
        ]
        topology = with_copies(read_topology({"regions": regions}))
        (self.link,) = copy_links(topology)
        servers = {
            name: RucketProcess(
                directory / name,
                {
                    "server": {"region": name, "workers": 1},
                    "storage": {"encryption": {"master_key": digit * 64}},
                },
            )
            for name, digit in (("eu", "5"), ("us", "6"))
        }
        target = target_settings(self.link) | address_settings("eu", "us", topology)
        target |= {"secret_key": SECRET, "fallback_urls": [servers["us"].endpoint]}
        servers["eu"].config["replication"] = {"targets": [target]}
        start_together(servers.values(), stack)
        root = (Account("root", ROOT.access_key, ROOT.secret_key),)
        self.regions = tuple(
            Region(name, Target(name, (one.endpoint,), name, root), responding=[one.endpoint])
            for name, one in servers.items()
        )
        self.source, self.destination = connections = [one.connection() for one in self.regions]
        self.eu, self.us = (stack.enter_context(closing(s3_client(one))) for one in connections)
        (bucket,) = topology.regions[0].buckets
        for connection in connections:
            BucketKind(connection).create({"bucket": "photos", **bucket.settings})
        self.eu.put_object(Bucket="photos", Key="earlier", Body=b"earlier")
        self.keys = CopyKeyKind(self.destination)
        self.key = {"bucket": "photos", "source": "eu", "destination": "us", "usable": True}
        self.key |= {"policy": self.link.policy, "secret_access_key": SECRET}
        self.keys.create(self.key)
        routing = routing_of(topology, topology.regions[0], bucket)
        BucketRoutingKind(self.source).create({"bucket": "photos", **routing})
        self.declared = DeclaredBucket("eu", "photos", bucket.settings | routing, [self.link])

    def arrived(self, key):
        return wait_until(
            lambda: self.us.head_object(Bucket="photos", Key=key), key, retry_on=(ClientError,)
        )

    def verify(self, timeout_s=60, **us_settings):
        buckets = self.declared, DeclaredBucket("us", "photos", us_settings)
        subject, runner = Subject("test", self.regions, buckets=buckets), Runner()
        scratch = Scratch(subject, runner.stopping, watchdog=runner.watchdog)
        checks = DeclaredChecks(subject, scratch, runner, timeout_s).checks()
        runner.run([[check] for check in checks], None, is_watched=False)
        assert scratch.remove_all(60).status is Status.PASSED
        for client in (self.eu, self.us):
            left = client.list_object_versions(Bucket="photos", Prefix="rucket-verify")
            assert not left.keys() & {"Versions", "DeleteMarkers"}
        return {f"{one.region} {one.name}": one.evidence for one in runner.results}


@pytest.fixture(scope="module")
def pair(tmp_path_factory):
    with ExitStack() as stack:
        yield Pair(tmp_path_factory.mktemp("copies"), stack)


def test_existing_objects_arrive_through_another_node(pair):
    assert pair.arrived("earlier")["ReplicationStatus"] == "REPLICA"


@pytest.mark.parametrize("size", [10, 9 * 2**20], ids=["single", "multipart"])
def test_an_object_keeps_its_encryption_tags_and_locks(pair, size):
    name = {"Bucket": "photos", "Key": f"secret-{size}"}
    extras = {
        "ServerSideEncryption": "AES256",
        "ObjectLockMode": "GOVERNANCE",
        "ObjectLockRetainUntilDate": datetime(2099, 1, 1, tzinfo=UTC),
        "ObjectLockLegalHoldStatus": "ON",
    }
    pair.eu.upload_fileobj(io.BytesIO(b"x" * size), **name, ExtraArgs={**extras, "Tagging": "a=b"})

    assert extras.items() <= pair.arrived(name["Key"]).items()
    assert pair.us.get_object(**name)["Body"].read() == b"x" * size

    tags = [{"Key": "c", "Value": "d"}]
    pair.eu.put_object_tagging(**name, Tagging={"TagSet": tags})
    wait_until(lambda: pair.us.get_object_tagging(**name)["TagSet"] == tags, "the new tags")


def test_the_key_reaches_only_its_bucket_and_erases_nothing(pair):
    BucketKind(pair.destination).create({"bucket": "photos-private"})
    version = pair.arrived("earlier")["VersionId"]
    key = replace(pair.destination, access_key_id=pair.link.access_key_id, secret_access_key=SECRET)

    with closing(s3_client(key)) as client:
        for request in (
            lambda: client.put_object(Bucket="photos-private", Key="k"),
            lambda: client.list_objects_v2(Bucket="photos-private"),
            lambda: client.delete_object(Bucket="photos", Key="earlier", VersionId=version),
            lambda: client.delete_bucket_lifecycle(Bucket="photos"),
        ):
            with pytest.raises(ClientError, match="AccessDenied"):
                request()
    with pytest.raises(AdminApiError, match="AccessDenied"):
        AdminClient(key)._request("POST", "/service-keys", {})


@pytest.mark.parametrize(
    "change", [{"disabled": True}, {"policy": None}, {"secret_access_key": "t" * 40}]
)
def test_a_changed_key_is_drift_that_an_update_repairs(pair, change):
    key_id, keys, inputs = pair.link.access_key_id, pair.keys, pair.key
    AdminClient(pair.destination).put_service_key(key_id, change)

    state = keys.read(key_id, inputs, inputs).state
    repaired = keys.update(key_id, state, inputs)

    assert keys.diff(state, inputs)
    assert not keys.diff(keys.read(key_id, repaired, inputs).state, inputs)


def test_a_setting_can_be_removed_after_replication_was_turned_off(pair):
    kind, inputs = BucketRoutingKind(pair.destination), {"bucket": "photos", "consistency": "Local"}
    name, state = kind.create(inputs)

    kind.update(name, state, {"bucket": name, "peers": [asdict(pair.source)]})

    assert AdminClient(pair.destination).placement(name)["consistency"] == "Regional"


def test_a_healthy_copy_passes_and_keeps_the_other_objects(pair):
    results = pair.verify(versioning="Enabled")

    assert [one.status for one in results.values()] == [Status.PASSED] * 4, results
    assert pair.arrived("earlier")


def test_a_changed_setting_and_stalled_copies_fail(pair):
    AdminClient(pair.keys._connection).delete_service_key(pair.link.access_key_id)
    try:
        results = pair.verify(timeout_s=1, tags={"a": "b"})
    finally:
        pair.keys.create(pair.key)

    failed = {name: one.text for name, one in results.items() if one.status is Status.FAILED}
    assert "differs from the stack in tags" in failed["us Bucket settings"]
    assert "The key that copies photos from eu is missing" in failed["us Bucket settings"]
    assert "was not copied from eu to us" in failed["eu Copies of photos"]


def test_a_rejected_version_fails_the_backlog(pair):
    admin, name = AdminClient(pair.destination), {"Bucket": "photos", "Key": "rejected"}
    deny = {"Effect": "Deny", "Action": "s3:*", "Resource": "arn:aws:s3:::photos/rejected"}
    policy = pair.link.policy
    policy["Statement"].append(deny)
    admin.put_service_key(pair.link.access_key_id, {"policy": policy})
    pair.eu.put_object(**name)
    wait_until(lambda: pair.eu.head_object(**name)["ReplicationStatus"] == "FAILED", "a rejection")
    pair.keys.create(pair.key)

    backlog = pair.verify()["eu Backlog of photos"]
    AdminClient(pair.source)._request("POST", "/replication/photos/retry", {})
    wait_until(lambda: pair.eu.head_object(**name)["ReplicationStatus"] == "COMPLETED", "the retry")

    assert backlog.status is Status.FAILED
    assert "has rejected versions" in backlog.text


def test_nothing_is_written_to_a_bucket_whose_copy_would_retain_it(pair):
    retained = {**LOCK, "Rule": {"DefaultRetention": {"Mode": "COMPLIANCE", "Days": 1}}}
    pair.us.put_object_lock_configuration(Bucket="photos", ObjectLockConfiguration=retained)
    try:
        results = pair.verify()
    finally:
        pair.us.put_object_lock_configuration(Bucket="photos", ObjectLockConfiguration=LOCK)

    assert results["eu Copies of photos"].status is Status.NOT_APPLICABLE
    assert results["eu Backlog of photos"].status is Status.PASSED
