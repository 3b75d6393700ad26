"""Validation of the IAM resources, issuers and audit settings in a stack file."""

import re

import pytest

from rucket_platform.errors import TopologyError
from rucket_platform.settings_file.stack_config import read_topology

ALLOW = {"Effect": "Allow", "Action": "s3:GetObject", "Resource": "*"}
ISSUER = {"url": "https://login.example.com", "audiences": ["rucket"]}


def region(name="eu", port=9000, **fields):
    nodes = [{"name": "a", "port": port, "metrics_port": port + 1}]
    return {"name": name, "nodes": nodes, **fields}


def roles(principal="root", **fields):
    statement = {"Effect": "Allow", "Action": "sts:AssumeRole", "Principal": {"AWS": principal}}
    return {"roles": [{"name": "ci", "trust_policy": {"Statement": statement}, **fields}]}


@pytest.mark.parametrize(
    ("fields", "message"),
    [
        ({"groups": [{"name": "a b"}]}, "groups[0].name: 'a b' is not a valid name"),
        ({"groups": [{"name": "a"}, {"name": "A"}]}, "declared twice"),
        ({"groups": [{"name": "a", "members": ["b"]}], "users": [{"name": "b"}]}, "not an IAM"),
        ({"groups": [{"name": "a", "policies": ["b"]}]}, "policies[0]: the policy 'b' is not"),
        ({"users": [{"name": "a", "tags": {}}]}, "tags: this field is only for IAM users"),
        ({"users": [{"name": "a", "iam": True, "boundary": "b"}]}, "boundary: the policy 'b'"),
        ({"policies": [{"name": "a", "document": {"Statement": [ALLOW] * 120}}]}, "limit is 6144"),
        ({"oidc_providers": [{"url": "login.example.com"}]}, "url: the value must be a URL"),
        ({"oidc_providers": [{"url": "https://a", "thumbprints": ["a"]}]}, "40 hexadecimal"),
        ({"oidc_providers": [{"url": "https://a", "client_ids": ["a", "a"]}]}, "'a' twice"),
        (roles(max_session_s=60), "max_session_s: the value must be between 3600"),
        (roles("user/nobody"), "'user/nobody' is not an IAM user"),
        (roles("alice"), "Principal.AWS: 'alice' is not a valid principal"),
        (roles(tags={"aws:x": "y"}), "is not a valid tag"),
        (roles(tags={"cost": 7}), "Put the value in quotes"),
        (
            roles(trust_policy={"Statement": ALLOW}),
            "Resource: this field is not allowed in a trust policy",
        ),
        (
            roles(policies=["arn:aws:iam::500000000001:policy/rucket-stack/a"]),
            "Use the policy's name",
        ),
    ],
)
def test_an_invalid_entry_is_refused_with_its_path(fields, message):
    with pytest.raises(TopologyError, match=re.escape(message)):
        read_topology({"regions": [region(**fields)]})


def test_only_independent_regions_may_declare_the_same_role():
    regions = [region(**roles()), region("us", 9100, **roles())]

    assert all(each.has_contents for each in read_topology({"regions": regions}).regions)
    with pytest.raises(TopologyError, match="declared twice"):
        read_topology({"regions": regions, "replicate": True})


def test_policies_accept_the_actions_and_keys_of_iam_sts_and_the_admin_api():
    keys = {"login.example.com:sub": "a", "127.0.0.1:8443/realm:aud": "b"}
    grant = ALLOW | {"Principal": "*", "Condition": {"StringEquals": keys}}
    grant["Resource"] = "arn:aws:s3:::photos/*"
    own = ALLOW | {
        "Action": ["iam:CreateRole", "sts:AssumeRole", "admin:List*"],
        "Condition": {"StringEquals": {"iam:PolicyARN": "a", "sts:ExternalId": "b"}},
    }
    declared = region(
        policies=[{"name": "a", "document": {"Statement": own}}],
        buckets=[{"name": "photos", "policy": {"Statement": grant}}],
    )

    (read,) = read_topology({"regions": [declared]}).regions

    assert read.policies[0].document["Statement"] == own
    assert read.buckets[0].settings["policy"]["Statement"] == grant


def test_whole_numbers_of_an_issuer_stay_integers():
    settings = {"auth": {"issuers": [ISSUER | {"max_session_s": 900.0}]}}

    (read,) = read_topology({"regions": [region()], "settings": settings}).regions

    assert repr(read.settings["auth"]["issuers"][0]["max_session_s"]) == "900"


def test_notification_targets_reach_the_settings_of_a_region():
    settings = {"notifications": {"kafka": [{"name": "a", "brokers": ["b:9092"], "topic": "c"}]}}

    (read,) = read_topology({"regions": [region()], "settings": settings}).regions

    assert read.settings["notifications"] == settings["notifications"]


def test_containers_refuse_the_files_of_an_issuer():
    settings = {"auth": {"issuers": [ISSUER | {"ca_file": "/etc/ca.pem"}]}}

    with pytest.raises(TopologyError, match="containers cannot access"):
        read_topology({"regions": [region(settings=settings)], "substrate": "containers"})


def test_the_audit_file_of_a_host_must_be_writable_by_the_service():
    def stack(file):
        regions = [{"name": "eu", "nodes": [{"name": "a", "host": "a"}]}]
        on_hosts = {"substrate": "hosts", "hosts": [{"name": "a"}]}
        return {"regions": regions, "settings": {"audit": {"file": file}}, **on_hosts}

    read_topology(stack("/var/lib/rucket/audit.jsonl"))
    with pytest.raises(TopologyError, match="cannot write to /var/log"):
        read_topology(stack("/var/log/audit.jsonl"))
