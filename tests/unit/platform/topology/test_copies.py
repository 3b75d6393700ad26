"""The expansion and validation of copies, shared users and routing settings."""

import pytest

from rucket.config.tables.replication import ReplicationTargetSettings
from rucket.validation.declared_buckets import read_replication
from rucket_platform.errors import TopologyError
from rucket_platform.settings_file.replication_section import address_settings, target_settings
from rucket_platform.settings_file.stack_config import read_topology
from rucket_platform.topology.copies import copy_links, routing_of, with_copies

TO_US = {"copies": {"regions": ["us"]}}
VERSIONED = {"versioning": "Enabled"}
LOCKED = {"object_lock": {"ObjectLockEnabled": "Enabled"}}
READ = {"Effect": "Allow", "Action": "s3:GetObject", "Resource": "arn:aws:s3:::photos/*"}
POLICY = {"Version": "2012-10-17", "Statement": [READ]}


def stack(*contents, **fields):
    regions = [
        {
            "name": name,
            "s3_region": f"{name}-1",
            "nodes": [{"name": "n", "port": port, "metrics_port": port + 1}],
            **content,
        }
        for name, port, content in zip(
            ("eu", "us", "ap"), (9000, 9010, 9020), (*contents, {}, {}), strict=False
        )
    ]
    return with_copies(read_topology({"regions": regions, **fields}))


def photos(*others, **fields):
    return {"buckets": [{"name": "photos", **fields}, *others]}


def rule_to(arn, **fields):
    rule = {"Status": "Enabled", "Destination": {"Bucket": arn}, **fields}
    return {**VERSIONED, "replication": {"Rules": [rule]}}


def encrypted(algorithm):
    rule = {"ApplyServerSideEncryptionByDefault": {"SSEAlgorithm": algorithm}}
    settings = {"storage.encryption": {"master_key": "5e" * 32}}
    return {**photos(**TO_US, encryption={"Rules": [rule]}), "settings": settings}


def test_only_the_listed_region_gets_a_versioned_copy_with_the_same_settings():
    topology = stack(photos(**TO_US, tags={"a": "b"}, notifications=[]))

    eu, us, ap = topology.regions
    assert eu.buckets[0].settings["versioning"] == "Enabled"
    assert us.buckets[0].settings == {"tags": {"a": "b"}, **VERSIONED}
    assert not us.buckets[0].force_destroy
    assert not ap.buckets
    assert list(map(str, copy_links(topology))) == ["photos/eu/us"]
    assert routing_of(topology, us, us.buckets[0]) == {}
    assert with_copies(topology) == topology


def test_a_destination_that_declares_the_bucket_keeps_its_own_settings():
    topology = stack(photos(**TO_US, tags={"a": "b"}, force_destroy=True), photos(quota_objects=5))

    (copy,) = topology.regions[1].buckets
    assert (copy.settings, copy.force_destroy) == ({"quota_objects": 5, **VERSIONED}, False)


def test_both_directions_connect_every_pair_with_its_own_valid_target_and_key():
    copies = {"regions": ["us", "ap"], "direction": "both"}
    topology = stack({"buckets": [{"name": "a." * 31 + end, "copies": copies} for end in "xy"]})

    targets = [
        ReplicationTargetSettings(
            **target_settings(link),
            **address_settings(link.source, link.destination, topology),
            secret_key="s" * 40,
        )
        for link in copy_links(topology)
    ]
    assert len({one.name for one in targets}) == len({one.access_key for one in targets}) == 12


def test_the_rules_of_copies_are_added_to_the_declared_rules():
    archive = {"name": "archive", **VERSIONED}
    topology = stack(photos(archive, **TO_US, **rule_to("arn:aws:s3:::archive", Priority=7)))

    eu = topology.regions[0]
    rules = read_replication(routing_of(topology, eu, eu.buckets[0])["replication"]).rule
    assert [(rule.priority, rule.replicates_existing) for rule in rules] == [(7, False), (8, True)]


def test_a_shared_user_brings_its_groups_and_policies_but_no_other_members():
    shared = {"iam": True, "regions": ["us"], "boundary": "limit"}
    eu = {
        "users": [{"name": "a", **shared}, {"name": "b", **shared}, {"name": "c", "iam": True}],
        "groups": [{"name": "team", "members": ["a", "b", "c"], "policies": ["read"]}],
        "policies": [{"name": name, "document": POLICY} for name in ("limit", "read", "unused")],
    }

    _, us, ap = stack(eu).regions

    assert [user.name for user in us.users] == ["a", "b"]
    assert [group.members for group in us.groups] == [("a", "b")]
    assert [policy.name for policy in us.policies] == ["limit", "read"]
    assert not ap.has_contents


@pytest.mark.parametrize(
    ("regions", "message"),
    [
        ([photos(copies={"regions": ["eu"]})], "'eu' is not the name of another region"),
        ([photos(copies={"regions": ["us", "us"]})], "lists 'us' twice"),
        ([{"users": [{"name": "a", "regions": ["mars"]}]}], r"users\[0\].regions: 'mars'"),
        ([photos(**TO_US), photos(versioning="Suspended")], "in region us suspends versioning"),
        ([photos(**TO_US), photos(copies={"regions": ["ap"]})], "not copied again"),
        ([photos(**TO_US), {}, photos(**TO_US)], "would mix their objects"),
        ([photos(**TO_US, **LOCKED), photos()], "Declare `object_lock` in both"),
        ([encrypted("aws:kms")], "uses SSE-KMS"),
        ([encrypted("AES256")], "region us gets a copy of 'photos', whose `encryption`"),
        ([photos(**TO_US, **rule_to("arn:aws:s3:::abc", Prefix=""))], "legacy format"),
        ([photos(consistency="Global")], "consistency: .* requires `replicate: true`"),
        ([photos(home="eu")], "home: .* requires `replicate: true`"),
        ([photos(**rule_to("archive"))], "Invalid bucket ARN"),
        ([photos(**rule_to("arn:aws:s3:::photos"))], "cannot replicate to itself"),
        ([photos(**rule_to("arn:aws:s3:::abc"))], "'abc' is not declared"),
        ([photos({"name": "abc"}, **rule_to("arn:aws:s3:::abc"))], "Enabled` on abc"),
        ([photos(**rule_to("arn:aws:s3:far::abc"))], "has no target 'far'"),
        ([photos(logging={"TargetBucket": "photos"})], "does not accept access logs"),
        ([photos(logging={"TargetBucket": "photos"}, **LOCKED)], "cannot receive access logs"),
        ([photos(logging={"TargetBucket": "abc", "TargetPrefix": "p" * 801})], "800 bytes"),
        ([photos(logging={"Bucket": "abc"})], "logging.Bucket: this is not a valid key"),
    ],
)
def test_a_mistake_in_independent_regions_is_named(regions, message):
    with pytest.raises(TopologyError, match=message):
        stack(*regions)


@pytest.mark.parametrize(
    ("regions", "message"),
    [
        ([photos(**TO_US)], "every region already has all buckets"),
        ([photos(home="us-1")], "Use one of eu, us, ap"),
        ([photos(home="eu"), photos(home="us")], "home: region us declares the same bucket"),
    ],
)
def test_a_mistake_in_replicating_regions_is_named(regions, message):
    with pytest.raises(TopologyError, match=message):
        stack(*regions, replicate=True)
