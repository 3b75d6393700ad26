"""Settings of buckets in a stack file: what is accepted, and which place an error names."""

import subprocess
import sys
from typing import Any

import pytest

from rucket.config.tables.declare import BucketDeclaration, NotificationDeclaration
from rucket.policy.actions import ACTIONS as SERVERS_ACTIONS
from rucket.policy.policy_conditions import parse_condition
from rucket_platform.errors import TopologyError
from rucket_platform.settings_file import stack_models
from rucket_platform.settings_file.bucket_settings import read_bucket_settings
from rucket_platform.settings_file.policy_document import read_policy, read_trust_policy
from rucket_platform.topology import BUCKET_SETTINGS, CanonicalIdOf
from rucket_platform.topology.model import ROUTING_SETTINGS
from tests.unit.platform.settings_file.bucket_documents import (
    ARN,
    INVALID_CONDITIONS,
    REFUSED_BY_S3,
    RULE,
    STATEMENT,
    lock,
    policy,
    rule,
)

OPERATORS = """
    ArnEquals ArnLike ArnNotEquals ArnNotLike BinaryEquals Bool DateEquals DateGreaterThan
    DateGreaterThanEquals DateLessThan DateLessThanEquals DateNotEquals IpAddress NotIpAddress Null
    NumericEquals NumericGreaterThan NumericGreaterThanEquals NumericLessThan
    NumericLessThanEquals NumericNotEquals StringEquals StringEqualsIgnoreCase StringLike
    StringNotEquals StringNotEqualsIgnoreCase StringNotLike
""".split()
USER = {"Type": "CanonicalUser", "ID": "user/alice"}


@pytest.mark.parametrize(
    ("settings", "place", "said"),
    [
        *REFUSED_BY_S3,
        ({"versioning": "enabled"}, "versioning", "Enabled, Suspended, not 'enabled'"),
        ({"versioning": True}, "versioning", "Enabled, Suspended, not True"),
        ({"quota_bytes": "lots"}, "quota_bytes", "such as 64MiB"),
        ({"quota_bytes": True}, "quota_bytes", "such as 64MiB"),
        ({"rate_limits": {"read_bytes_per_s": "fast"}}, "rate_limits.read_bytes_per_s", "64MiB"),
        ({"rate_limits": {"read_requests_per_s": 0}}, "rate_limits.read_requests_per_s", "1 to"),
        ({"compress_encrypted": True}, "compress_encrypted", "requires the compression zstd"),
        ({"quota_objects": -1}, "quota_objects", "must be 0 to"),
        ({"notifications": [{"target": "hook"}]}, "notifications", "'hook' is unknown"),
        ({"acl": "public"}, "acl", "public-read"),
        ({"tags": {"cost": 42}}, "tags.cost", "in quotes"),
        ({"cors": ["GET"]}, "cors", "must be a mapping"),
        ({"cors": {"Rules": []}}, "cors.Rules", "valid keys are CORSRules"),
        ({"cors": {"CORSRules": {}}}, "cors.CORSRules", "must be a list"),
        (rule(Status="On"), f"{RULE}.Status", "Enabled, Disabled"),
        (rule(Status=None), f"{RULE}.Status", "is missing"),
        (rule(Expiration={"Days": 1.5}), f"{RULE}.Expiration.Days", "whole number"),
        (rule(Expiration={"Days": float("nan")}), f"{RULE}.Expiration.Days", "whole number"),
        (rule(Expiration={"Date": "soon"}), f"{RULE}.Expiration.Date", "a date such as"),
        (policy(Action=[]), f"{STATEMENT}.Action", "non-empty"),
        ({"policy": {"Statement": []}}, "policy.Statement", "non-empty"),
        ({"policy": "{}"}, "policy", "must be a mapping"),
        (
            {"public_access_block": {"BlockPublicAcls": "yes"}},
            "public_access_block.BlockPublicAcls",
            "true or",
        ),
        ({"object_lock": {}}, "object_lock.ObjectLockEnabled", "is missing"),
        (
            {**lock(Mode="GOVERNANCE", Days=1), "versioning": "Suspended"},
            "versioning",
            "object_lock",
        ),
        ({"acl": "public-read", "ownership": "BucketOwnerEnforced"}, "acl", "ACLs are disabled"),
        (
            {"acl": "public-read", "public_access_block": {"BlockPublicAcls": True}},
            "acl",
            "`public_access_block` setting does not allow",
        ),
        (
            {**policy(), "public_access_block": {"BlockPublicPolicy": True}},
            "policy",
            "`public_access_block` setting does not allow",
        ),
        ({"acl": {"Grants": [{"Grantee": USER}]}}, "acl.Grants[0].Permission", "is missing"),
    ],
)
def test_what_s3_would_refuse_is_named_by_its_place(
    settings: dict[str, Any], place: str, said: str
) -> None:
    """Before anything is changed."""
    with pytest.raises(TopologyError) as refused:
        read_bucket_settings(settings, "buckets[0]", "photos")

    assert refused.value.path == f"buckets[0].{place}"
    assert said in refused.value.reason


def test_numbers_and_dates_are_read_as_yaml_gives_them() -> None:
    """Pulumi hands over 30.0 for 30, and a moment for a date without quotes."""
    unquoted = policy()
    unquoted["policy"]["Version"] = "2012-10-17 00:00:00 +0000 UTC"

    read = read_bucket_settings(
        {**unquoted, **rule(Expiration={"Days": 30.0}), "versioning": None}, "", "photos"
    )

    assert read == {**policy(), **rule(Expiration={"Days": 30})}
    for date in ("2040-01-01", "2040-01-01 00:00:00 +0000 UTC"):
        dated = read_bucket_settings(rule(Expiration={"Date": date}), "", "photos")
        assert dated == rule(Expiration={"Date": "2040-01-01T00:00:00Z"})


def test_users_of_the_region_are_known_by_name_where_ids_stand() -> None:
    """And nowhere else: a prefix may look the same."""
    grant = {"Grantee": USER, "Permission": "READ"}
    read = read_bucket_settings(
        {
            "acl": {"Grants": [grant]},
            **policy(Principal={"CanonicalUser": ["user/bob"]}),
            **rule(Filter={"Prefix": "user/alice"}),
        },
        "",
        "photos",
    )

    assert read["acl"]["Grants"][0]["Grantee"]["ID"] == CanonicalIdOf("alice")
    assert read["policy"]["Statement"][0]["Principal"] == {"CanonicalUser": [CanonicalIdOf("bob")]}
    assert read["lifecycle"]["Rules"][0]["Filter"] == {"Prefix": "user/alice"}


@pytest.mark.parametrize("resource", [ARN, f"{ARN}/a*", f"{ARN}*", "arn:aws:s3:::ph*/x"])
def test_a_policy_may_name_its_bucket_with_wildcards(resource: str) -> None:
    """As S3 has it."""
    assert read_bucket_settings(policy(Resource=resource), "", "photos") == policy(
        Resource=resource
    )


def test_the_actions_of_policies_are_those_of_the_server() -> None:
    """A new one is accepted by both or by neither."""
    settings = policy(Action=sorted(SERVERS_ACTIONS))

    assert read_bucket_settings(settings, "", "photos") == settings


@pytest.mark.parametrize("operator", OPERATORS)
def test_the_server_knows_every_operator(operator: str) -> None:
    """With a value that each of them takes."""
    value = {"Bool": "true", "Null": "true"}.get(operator, "10.0.0.1" if "Ip" in operator else "1")
    value = "2040-01-01" if operator.startswith("Date") else value
    value = "arn:aws:s3:::a" if operator.startswith("Arn") else value

    parse_condition(operator, "aws:CurrentTime", [value], has_variables=False)


@pytest.mark.parametrize(("operator", "key", "value", "reason"), INVALID_CONDITIONS)
def test_identity_and_trust_policies_reject_invalid_conditions(operator, key, value, reason):
    statement = {"Effect": "Allow", "Action": "*", "Condition": {operator: {key: value}}}

    with pytest.raises(TopologyError, match=reason) as identity:
        read_policy({"Statement": {**statement, "Resource": "*"}}, "policy", None)
    with pytest.raises(TopologyError, match=reason) as trust:
        read_trust_policy({"Statement": {**statement, "Principal": {"AWS": "root"}}}, "policy")

    assert identity.value.path == trust.value.path == f"policy.Statement.Condition.{operator}.{key}"


def test_stacks_and_declarations_cover_the_same_bucket_settings():
    parts_of_documents = {
        "policy": {"anonymous", "policy_file"},
        "object_lock": {"retention_mode", "retention_days", "retention_years"},
        "encryption": {"kms_key_id", "bucket_key_enabled"},
    }
    declared = set(BucketDeclaration.model_fields).difference(*parts_of_documents.values())

    # One server cannot order these settings after other regions and buckets, as a stack does.
    stack_only = {"force_destroy", "copies", *ROUTING_SETTINGS}
    stack_only |= {"regions", "direction", "key_version"}  # The copies of a top-level bucket.
    assert declared == set(stack_models.Bucket.model_fields) - stack_only
    assert declared == {"name", *BUCKET_SETTINGS}
    assert dict(stack_models.Notification(target="a")) == dict(NotificationDeclaration(target="a"))


def test_the_shared_validators_load_no_other_library_than_msgspec():
    program = (
        "import sys, msgspec.inspect; before = set(sys.modules);"
        "from rucket.validation import declared_buckets, declared_policies;"
        "print({name.split('.')[0] for name in sys.modules.keys() - before}"
        " - sys.stdlib_module_names)"
    )

    assert subprocess.check_output([sys.executable, "-c", program], text=True) == "{'rucket'}\n"
