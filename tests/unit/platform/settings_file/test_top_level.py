"""Buckets and users at the top level of a stack."""

import json
import re
from dataclasses import replace

import pytest

from rucket_platform import Bucket, Region, Stack, User
from rucket_platform.errors import TopologyError
from rucket_platform.settings_file.stack_config import read_topology
from rucket_platform.topology.copies import copy_links, with_copies
from tests.unit.platform.resource_inputs import given

PORTS = {"eu": 9000, "us": 9100, "ap": 9200}
VERSIONED = {"name": "photos", "versioning": "Enabled"}
PHOTOS = VERSIONED | {"regions": ["eu", "us"]}
READ = {"Effect": "Allow", "Action": "s3:GetObject", "Resource": "arn:aws:s3:::photos/*"}
GRANT = {"Statement": READ | {"Principal": {"CanonicalUser": "user/alice"}}}
APP = {"name": "app", "iam": True, "policies": ["read"]}
IAM = {
    "policies": [{"name": "read", "document": {"Statement": READ}}],
    "groups": [{"name": "apps", "members": ["app"]}],
}


def region(name, **fields):
    nodes = [{"name": f"{name}-1", "port": PORTS[name], "metrics_port": PORTS[name] + 1}]
    return {"name": name, "nodes": nodes, **fields}


def stack(*regions, **fields):
    return {"regions": list(regions) or [region("eu"), region("us")], **fields}


def expanded(config):
    return {one.name: one for one in with_copies(read_topology(config)).regions}


def directions(config):
    return {(link.source, link.destination) for link in copy_links(read_topology(config))}


def test_each_listed_region_gets_a_marked_bucket_and_user():
    regions = expanded(
        stack(
            *(region("eu", **IAM), region("us"), region("ap", buckets=[{"name": "own"}])),
            buckets=[PHOTOS | {"policy": GRANT}],
            users=[APP | {"regions": ["eu", "us"]}, {"name": "alice", "regions": ["us", "eu"]}],
        )
    )

    for name in ("eu", "us"):
        entries = (*regions[name].buckets, *regions[name].users)
        assert {one.name for one in entries if one.is_top_level} == {"photos", "app", "alice"}
    assert (regions["us"].groups, regions["us"].policies) == (
        regions["eu"].groups,
        regions["eu"].policies,
    )
    assert [(one.name, one.is_top_level) for one in regions["ap"].buckets] == [("own", False)]


def test_copies_go_in_both_directions_unless_the_bucket_is_one_way():
    one_way = VERSIONED | {"regions": ["us", "eu"], "direction": "one-way"}

    assert directions(stack(buckets=[PHOTOS])) == {("eu", "us"), ("us", "eu")}
    assert directions(stack(buckets=[one_way])) == {("us", "eu")}


def test_removing_the_first_region_leaves_the_bucket_and_the_user_unchanged():
    def declare(*names):
        listed = {"regions": list(names)}
        buckets = [VERSIONED | listed | {"direction": "one-way", "policy": GRANT}]
        return stack(*map(region, names), buckets=buckets, users=[{"name": "alice"} | listed])

    assert expanded(declare("us"))["us"] == expanded(declare("eu", "us"))["us"]


def test_a_further_region_may_declare_its_own_settings():
    own = region("us", buckets=[{"name": "photos", "tags": {"copy": "yes"}}])

    (copy,) = expanded(stack(region("eu"), own, buckets=[PHOTOS]))["us"].buckets

    assert copy.settings.keys() == {"tags", "versioning"}


@pytest.mark.parametrize(("listed", "manager"), [({}, "eu"), ({"regions": ["us", "eu"]}, "us")])
def test_one_replicating_region_manages_a_declaration(listed, manager):
    buckets, users = [{"name": "photos"} | listed], [{"name": "alice"} | listed]

    regions = expanded(stack(replicate=True, buckets=buckets, users=users))

    assert [name for name, one in regions.items() if one.has_contents] == [manager]
    assert (regions[manager].buckets[0].copies, regions[manager].users[0].regions) == (None, ())


def test_a_replicating_region_without_an_endpoint_manages_nothing():
    def in_pods(name, **fields):
        pods = {"namespace": name, "region_address": f"{name}.example.com", **fields}
        return {"name": name, "kubernetes": pods}

    fields = {"substrate": "kubernetes", "image": "rucket:1", "buckets": [{"name": "photos"}]}
    us = in_pods("us", endpoint="https://us.example.com")

    regions = expanded(stack(in_pods("eu"), us, replicate=True, **fields))

    assert (regions["eu"].has_contents, regions["us"].has_contents) == (False, True)
    with pytest.raises(TopologyError, match=re.escape("regions[0].kubernetes.endpoint")):
        read_topology(stack(in_pods("eu"), in_pods("us"), replicate=True, **fields))


def test_the_typed_stack_has_the_same_fields():
    typed = Stack(
        regions=[Region(**region("eu"))], buckets=[Bucket(name="photos")], users=[User(name="a")]
    )

    (eu,) = read_topology(typed).regions

    (nested,) = read_topology(stack(region("eu", buckets=[{"name": "photos"}]))).regions[0].buckets
    assert eu.buckets == (replace(nested, is_top_level=True),)
    assert eu.users[0].is_top_level


def comparable(resources):
    """Drop the generated secrets and the temporary paths, which differ between two runs."""
    # The inputs pass through protobuf's maps, whose order differs between processes.
    text = re.sub(r'/[^"]*/tmp\w+', "", json.dumps(resources, sort_keys=True))
    return re.sub(r'"((?:secret_)?(?:access_)?key(?:_id)?|secret_key|value)": "[^"]*"', r"\1", text)


def test_moving_a_declaration_to_the_top_level_changes_no_resource():
    copies = {"copies": {"regions": ["us"]}}
    other = {"name": "reports", **copies}
    nested = region("eu", buckets=[{"name": "photos", **copies}, other], **IAM)
    nested["users"] = [APP | {"regions": ["us"]}]
    moved = {
        "buckets": [PHOTOS | {"direction": "one-way"}],
        "users": [APP | {"regions": ["eu", "us"]}],
    }

    before = given("single", **stack(nested, region("us"), buckets=[], users=[]))
    after = given("single", **stack(region("eu", buckets=[other], **IAM), region("us"), **moved))

    for resources in (before, after):  # The ledger records where each declaration is.
        (check,) = (name for name in resources if name.startswith("ChangeCheck"))
        del resources[check]["contents"]
    assert comparable(after) == comparable(before)


@pytest.mark.parametrize(
    ("config", "message"),
    [
        (stack(buckets=[{"name": "photos"}]), "buckets[0].regions: this field is missing"),
        (stack(users=[{"name": "a", "regions": ["ap"]}]), "users[0].regions[0]: 'ap' is not"),
        (stack(users=[{"name": "a", "regions": ["eu", "eu"]}]), "users[0].regions: this field lis"),
        (
            stack(region("us"), users=[{"name": "a", "regions": []}]),
            "users[0].regions: the list is empty",
        ),
        (stack(buckets=[PHOTOS, PHOTOS]), "buckets[1].name: the value 'photos' is already used"),
        (stack(buckets=[PHOTOS | {"versioning": None}]), "buckets[0].versioning: copies between"),
        (stack(buckets=[PHOTOS | {"regoins": []}]), "buckets[0].regoins: this is not a valid key"),
        (stack(buckets=[PHOTOS | {"name": "A"}]), "buckets[0].name: 'A' is not a valid bucket"),
        (stack(buckets=[PHOTOS | {"cors": {"Rules": []}}]), "buckets[0].cors"),
        (stack(buckets=[PHOTOS | {"home": "eu"}]), "buckets[0].home: `home: eu` requires"),
        (stack(buckets=[PHOTOS | {"copies": {"regions": ["us"]}}]), "buckets[0].copies: a top-lev"),
        (
            stack(region("eu", buckets=[PHOTOS])),
            "regions[0].buckets[0].regions: this field applies",
        ),
        (
            stack(region("eu", buckets=[VERSIONED]), region("us"), buckets=[PHOTOS]),
            "buckets[0].name: 'photos' is also declared in regions[0].buckets[0]",
        ),
        (
            stack(
                *(region("eu"), region("us", users=[{"name": "a"}])),
                users=[{"name": "a"}],
                replicate=True,
            ),
            "users[0].name: 'a' is also declared in regions[1].users[0]",
        ),
        (
            stack(buckets=[VERSIONED | {"regions": ["us"]}], replicate=True),
            (
                "buckets[0].regions: with `replicate: true`, every region has all buckets and "
                "users. Remove this field, or set it to [us, eu]."
            ),
        ),
        (
            stack(buckets=[PHOTOS | {"direction": "one-way"}], replicate=True),
            "buckets[0].direction: this field applies only to copies",
        ),
        (
            stack(
                buckets=[PHOTOS | {"policy": GRANT}], users=[{"name": "alice", "regions": ["eu"]}]
            ),
            "buckets[0].policy.Statement.Principal.CanonicalUser: the copy in region us is invalid",
        ),
        (
            stack(
                region("eu"),
                region("us", buckets=[{"name": "photos", "versioning": "Suspended"}]),
                buckets=[PHOTOS],
            ),
            "buckets[0].regions: bucket photos in region us suspends versioning",
        ),
        (
            stack(region("eu", users=[{"name": "b"}]), users=[{"name": "a", "access_keys": -1}]),
            "users[0].access_keys: the value must be 0 or more",
        ),
        ({"buckets": [VERSIONED]}, "regions: the list is empty"),
    ],
)
def test_an_error_points_at_the_line_in_the_stack_file(config, message):
    with pytest.raises(TopologyError, match=f"^{re.escape(message)}"):
        read_topology(config)


def test_a_reference_to_another_region_is_refused_with_advice_that_works():
    regions = region("eu"), region("us", **IAM)

    with pytest.raises(TopologyError, match=r"^users\[0\]\.policies\[0\].*list that region first"):
        read_topology(stack(*regions, users=[APP], replicate=True))
    read_topology(stack(*regions, users=[APP | {"regions": ["us", "eu"]}], replicate=True))
