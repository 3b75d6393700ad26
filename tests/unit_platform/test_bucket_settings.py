"""Settings of buckets in a stack file: what is accepted, and which place an error names."""

from typing import Any

import pytest

from rucket.service.authorization.actions import ACTIONS as SERVERS_ACTIONS
from rucket.service.authorization.policy_conditions import parse_condition
from rucket_platform.errors import TopologyError
from rucket_platform.settings_file.bucket_settings import read_bucket_settings
from rucket_platform.settings_file.policy_document import ACTIONS, OPERATORS
from rucket_platform.topology import CanonicalIdOf

ARN = "arn:aws:s3:::photos"
ANONYMOUS = {"Effect": "Allow", "Principal": "*", "Action": "s3:GetObject", "Resource": f"{ARN}/*"}
USER = {"Type": "CanonicalUser", "ID": "user/alice"}


def policy(**changes: Any) -> dict[str, Any]:
    statement = {key: value for key, value in {**ANONYMOUS, **changes}.items() if value is not None}
    return {"policy": {"Version": "2012-10-17", "Statement": [statement]}}


def rule(**parts: Any) -> dict[str, Any]:
    changed = {"Status": "Enabled", "Filter": {}, "Expiration": {"Days": 1}, **parts}
    found = {key: value for key, value in changed.items() if value is not None}
    return {"lifecycle": {"Rules": [found]}}


def cors(**parts: Any) -> dict[str, Any]:
    return {"cors": {"CORSRules": [{"AllowedOrigins": ["*"], "AllowedMethods": ["GET"], **parts}]}}


def lock(**retention: Any) -> dict[str, Any]:
    rule = {"DefaultRetention": retention}
    return {"object_lock": {"ObjectLockEnabled": "Enabled", "Rule": rule}}


def encryption(**default: Any) -> dict[str, Any]:
    return {"encryption": {"Rules": [{"ApplyServerSideEncryptionByDefault": default}]}}


def website(**parts: Any) -> dict[str, Any]:
    return {"website": {"IndexDocument": {"Suffix": "index.html"}, **parts}}


STATEMENT = "policy.Statement[0]"
RULE = "lifecycle.Rules[0]"
TAGGED = {"Tag": {"Key": "a", "Value": "b"}}
SMALL = {"Prefix": "a", "ObjectSizeLessThan": 9}

REFUSED_BY_S3 = [
    (policy(Action="s3:GetObjct"), f"{STATEMENT}.Action", "not an S3 action"),
    (policy(Resource="arn:aws:s3:::other/*"), f"{STATEMENT}.Resource", "not refer to this bucket"),
    (policy(Principal={"AWS": "alice"}), f"{STATEMENT}.Principal.AWS", "CanonicalUser: user/NAME"),
    (policy(Principal=None), f"{STATEMENT}.Principal", "is missing"),
    (policy(NotPrincipal="*"), f"{STATEMENT}.NotPrincipal", "cannot be combined with"),
    (policy(Effect="allow"), f"{STATEMENT}.Effect", "must be Allow or Deny"),
    (policy(Efect="Allow"), f"{STATEMENT}.Efect", "not a valid key"),
    (policy(Condition={"Bool": {}}), f"{STATEMENT}.Condition.Bool", "non-empty"),
    (
        policy(Condition={"StringEqual": {"aws:username": "a"}}),
        f"{STATEMENT}.Condition.StringEqual",
        "not a valid condition operator",
    ),
    (rule(Expiration=None), RULE, "has no action"),
    (rule(Expiration={"Days": 0}), f"{RULE}.Expiration.Days", "1 or more"),
    (rule(Expiration={"Days": 1, "Date": "2040-01-01"}), f"{RULE}.Expiration", "exactly one"),
    (rule(Expiration={"Date": "2040-01-01T08:00:00Z"}), f"{RULE}.Expiration.Date", "midnight"),
    (rule(Prefix="a"), f"{RULE}.Prefix", "combined with Filter"),
    (rule(Transitions=[{"Days": 1}]), f"{RULE}.Transitions[0].StorageClass", "STANDARD_IA"),
    (
        rule(Expiration=None, NoncurrentVersionExpiration={}),
        f"{RULE}.NoncurrentVersionExpiration",
        "NoncurrentDays",
    ),
    (rule(Filter={"And": {}}), f"{RULE}.Filter.And", "not be empty"),
    (
        rule(Filter=TAGGED, AbortIncompleteMultipartUpload={"DaysAfterInitiation": 1}),
        f"{RULE}.AbortIncompleteMultipartUpload",
        "nothing but a Prefix",
    ),
    (
        rule(Filter={"And": SMALL}, Expiration={"ExpiredObjectDeleteMarker": True}),
        f"{RULE}.Expiration.ExpiredObjectDeleteMarker",
        "nothing but a Prefix",
    ),
    (cors(AllowedMethods=["FETCH"]), "cors.CORSRules[0].AllowedMethods[0]", "GET, PUT"),
    (
        cors(AllowedOrigins=["*.*"]),
        "cors.CORSRules[0].AllowedOrigins[0]",
        "'*' wildcards (the limit is 1)",
    ),
    (lock(Mode="GOVERNANCE"), "object_lock.Rule.DefaultRetention", "exactly one of Days, Years"),
    (lock(Mode="GOVERNANCE", Days=0), "object_lock.Rule.DefaultRetention.Days", "1 to 36500"),
    (lock(Days=1), "object_lock.Rule.DefaultRetention.Mode", "is missing"),
    (
        encryption(SSEAlgorithm="AES256", KMSMasterKeyID="a"),
        "encryption.Rules[0].ApplyServerSideEncryptionByDefault.KMSMasterKeyID",
        "requires `SSEAlgorithm: aws:kms`",
    ),
    (website(IndexDocument={"Suffix": "a/b"}), "website.IndexDocument.Suffix", "index.html"),
    (
        website(RedirectAllRequestsTo={"HostName": "example.com"}),
        "website.RedirectAllRequestsTo",
        "cannot be combined with other",
    ),
    (
        website(RoutingRules=[{"Redirect": {"HttpRedirectCode": "200"}}]),
        "website.RoutingRules[0].Redirect.HttpRedirectCode",
        "301 to 399",
    ),
    (website(RoutingRules=[]), "website.RoutingRules", "1 to 50"),
    (
        website(RoutingRules=[{"Redirect": {"HostName": "a"}, "Condition": {}}]),
        "website.RoutingRules[0].Condition",
        "not be empty",
    ),
    ({"tags": {"aws:x": "1"}}, "tags.aws:x", "reserved by S3"),
    ({"tags": {"k": "v" * 257}}, "tags.k", "256"),
]
"""What a stack file may not have, each with its place; the server refuses it as well."""


@pytest.mark.parametrize(
    ("settings", "place", "said"),
    [
        *REFUSED_BY_S3,
        ({"versioning": "enabled"}, "versioning", "Enabled, Suspended, not 'enabled'"),
        ({"versioning": True}, "versioning", "Enabled, Suspended, not True"),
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


@pytest.mark.parametrize("resource", [ARN, f"{ARN}/a*", f"{ARN}*", "arn:aws:s3:::ph*/x", "*"])
def test_a_policy_may_name_its_bucket_with_wildcards(resource: str) -> None:
    """As S3 has it."""
    assert read_bucket_settings(policy(Resource=resource), "", "photos") == policy(
        Resource=resource
    )


def test_the_actions_of_policies_are_those_of_the_server() -> None:
    """A new one is accepted by both or by neither."""
    assert {f"s3:{name}" for name in ACTIONS} == SERVERS_ACTIONS


@pytest.mark.parametrize("operator", OPERATORS)
def test_the_server_knows_every_operator(operator: str) -> None:
    """With a value that each of them takes."""
    value = {"Bool": "true", "Null": "true"}.get(operator, "10.0.0.1" if "Ip" in operator else "1")
    value = "2040-01-01" if operator.startswith("Date") else value
    value = "arn:aws:s3:::a" if operator.startswith("Arn") else value

    parse_condition(operator, "aws:CurrentTime", [value], has_variables=False)
