"""Bucket policies: what is refused, and what the accepted ones say."""

import contextlib
import json
import time

import pytest
from hypothesis import given
from hypothesis import strategies as st

from rucket.model.errors import MalformedPolicy
from rucket.policy.bucket_policy import Effect, check_policy, read_policy
from rucket.policy.requester import ANONYMOUS, Requester

ALICE = Requester("a" * 64, "alice", "Alice", account_id="111111111111")
BOB = Requester("b" * 64, "bob", "Bob", account_id="222222222222")
ALL = "arn:aws:s3:::bucket/*"


class Known:
    """What is known of a request, by lower-case keys."""

    def __init__(self, **values):
        self._values = {
            name.replace("_", ":", 1).replace("_", "-"): v for name, v in values.items()
        }

    def values(self, key):
        found = self._values.get(key.lower())
        return (found,) if isinstance(found, str) else found


def document(**changes):
    """A policy of one statement; None takes an element away."""
    statement = {"Effect": "Allow", "Principal": "*", "Action": "s3:GetObject", "Resource": ALL}
    statement = {name: v for name, v in {**statement, **changes}.items() if v is not None}
    return json.dumps({"Version": "2012-10-17", "Statement": [statement]}).encode()


def effect(policy, requester=ALICE, action="s3:GetObject", resource="bucket/key", **known):
    """What a policy says; None for nothing."""
    statement, _ = read_policy(policy).evaluate_for(requester, action, resource, Known(**known))
    return None if statement is None else statement.effect


@pytest.mark.parametrize(
    "principal",
    [
        "*",
        {"AWS": "*"},
        {"AWS": ["111111111111", "333333333333"]},
        {"AWS": "arn:aws:iam::111111111111:root"},
        {"AWS": "arn:aws:iam::111111111111:user/alice"},
        {"CanonicalUser": "a" * 64},
    ],
)
def test_principals_have_many_names(principal):
    """Each of them means Alice; those that aren't for everybody don't mean others."""
    policy = document(Principal=principal)

    assert effect(policy) is Effect.ALLOW
    others = Effect.ALLOW if principal in ("*", {"AWS": "*"}) else None
    assert effect(policy, BOB) is effect(policy, ANONYMOUS) is others


def test_a_denial_wins_wherever_it_stands():
    """And those excepted from it are left alone."""
    statements = [
        {"Effect": "Allow", "Principal": "*", "Action": "s3:*", "Resource": ALL},
        {
            "Effect": "Deny",
            "NotPrincipal": {"AWS": "111111111111"},
            "NotAction": "s3:GetObject",
            "NotResource": "arn:aws:s3:::bucket/open/*",
        },
    ]
    policy = json.dumps({"Version": "2012-10-17", "Statement": statements}).encode()

    assert effect(policy, BOB, "s3:PutObject") is Effect.DENY
    assert effect(policy, BOB, "s3:PutObject", "bucket/open/x") is Effect.ALLOW
    assert effect(policy, BOB, "s3:GetObject") is Effect.ALLOW
    assert effect(policy, ALICE, "s3:PutObject") is Effect.ALLOW


TAGGED = {"StringEquals": {"s3:ExistingObjectTag/keep": "yes"}}
_CONDITIONS = [
    # operator, key, value of the policy, what is known, whether it holds
    ("StringEquals", "s3:prefix", ["a", "b"], {"s3_prefix": "b"}, True),
    ("StringEquals", "s3:prefix", "a*", {"s3_prefix": "ab"}, False),
    ("StringEquals", "s3:prefix", "${aws:username}", {"s3_prefix": "x", "aws_username": "x"}, True),
    ("StringEquals", "s3:prefix", "a", {}, False),
    ("StringEqualsIfExists", "s3:prefix", "a", {}, True),
    ("StringEqualsIgnoreCase", "s3:prefix", "Ab", {"s3_prefix": "aB"}, True),
    ("StringNotEquals", "s3:prefix", ["a", "b"], {"s3_prefix": "b"}, False),
    ("StringNotEquals", "s3:prefix", "a", {}, True),
    ("StringLike", "s3:prefix", "a?c*", {"s3_prefix": "abcd"}, True),
    ("StringNotLike", "s3:prefix", "a*", {"s3_prefix": "abcd"}, False),
    ("Null", "s3:prefix", "true", {}, True),
    ("Null", "s3:prefix", "false", {}, False),
    ("Null", "s3:prefix", False, {"s3_prefix": ""}, True),
    ("Bool", "aws:SecureTransport", "false", {"aws_securetransport": "false"}, True),
    ("NumericLessThanEquals", "s3:max-keys", "10", {"s3_max_keys": "10"}, True),
    ("NumericLessThan", "s3:max-keys", 10, {"s3_max_keys": "many"}, False),
    (
        "DateGreaterThan",
        "aws:CurrentTime",
        "2020-01-01T00:00:00Z",
        {"aws_currenttime": "1e9"},
        False,
    ),
    (
        "DateGreaterThan",
        "aws:CurrentTime",
        "2020-01-01T00:00:00Z",
        {"aws_currenttime": "2021-01-01T00:00:00+01:00"},
        True,
    ),
    ("IpAddress", "aws:SourceIp", "10.0.0.0/8", {"aws_sourceip": "10.2.3.4"}, True),
    ("NotIpAddress", "aws:SourceIp", ["10.0.0.0/8", "::1"], {"aws_sourceip": "::1"}, False),
    ("ArnLike", "aws:SourceArn", "arn:aws:s3:::*", {"aws_sourcearn": "arn:aws:s3:::x"}, True),
    ("ArnLike", "aws:SourceArn", "arn:aws:s3*", {"aws_sourcearn": "arn:aws:s3:::x"}, False),
    ("ForAllValues:StringLike", "s3:x", ["a*", "b"], {"s3_x": ("ab", "b")}, True),
    ("ForAllValues:StringLike", "s3:x", "a*", {"s3_x": ("ab", "b")}, False),
    ("ForAllValues:StringLike", "s3:x", "a*", {}, True),
    ("ForAnyValue:StringLike", "s3:x", "a*", {"s3_x": ("ab", "b")}, True),
    ("ForAnyValue:StringLike", "s3:x", "a*", {}, False),
    ("ForAnyValue:StringNotLike", "s3:x", "a*", {}, False),
    ("ForAnyValue:StringNotLike", "s3:x", "a*", {"s3_x": ("ab", "b")}, True),
    ("ForAnyValue:StringLikeIfExists", "s3:x", "a*", {}, True),
    ("NumericLessThan", "s3:max-keys", 10, {"s3_max_keys": "nan"}, False),
    ("NumericNotEquals", "s3:max-keys", 10, {"s3_max_keys": "sNaN"}, True),
    ("DateLessThan", "aws:CurrentTime", "2027", {"aws_currenttime": "2026-12-31T23:59:59Z"}, True),
    ("DateLessThan", "aws:EpochTime", "2026-07", {"aws_epochtime": "1790000000"}, False),
    ("DateLessThan", "aws:EpochTime", "2026-07", {"aws_epochtime": "9" * 30}, False),
    ("IpAddress", "aws:SourceIp", "10.0.0.0/8", {"aws_sourceip": "::ffff:10.2.3.4"}, True),
    (
        "ArnLike",
        "aws:PrincipalArn",
        "arn:aws:iam::${aws:PrincipalAccount}:user/*",
        {"aws_principalarn": "arn:aws:iam::1:user/a", "aws_principalaccount": "1"},
        True,
    ),
    ("Bool", "aws:SecureTransport", "${s3:x}", {"aws_securetransport": "true", "s3_x": "true"}, 1),
]


@pytest.mark.parametrize(("operator", "key", "wanted", "known", "holds"), _CONDITIONS)
def test_conditions(operator, key, wanted, known, holds):
    """Each operator, with a key that is there and one that isn't."""
    policy = document(Condition={operator: {key: wanted}})

    assert effect(policy, **known) is (Effect.ALLOW if holds else None)


@pytest.mark.parametrize(
    ("policy", "what"),
    [
        (b"", "valid JSON"),
        (b"[]", "valid JSON"),
        (b"\xff", "valid JSON"),
        (b"[" * 9000, "valid JSON"),
        (b'{"Version": "2012-10-17", "Version": "2012-10-17"}', "twice"),
        (b'{"Version": "2011-10-17"}', "version"),
        (b'{"Version": "2012-10-17", "Statement": []}', "Statement"),
        (b'{"Statement": [1]}', "Statement"),
        (document(Effect="allow"), "effect"),
        (document(Principal=None), "Principal"),
        (document(NotPrincipal="*"), "Principal"),
        (document(Principal=None, NotPrincipal={"AWS": "1"}), "NotPrincipal"),
        (document(Principal={"AWS": "alice"}), "principal"),
        (document(Action=[]), "Action"),
        (document(Action="s3:GetObjet"), "s3:GetObjet"),
        (document(Resource="arn:aws:s3:::other/*"), "resource"),
        (document(Resource="bucket/*"), "resource"),
        (document(Condition={"StringLooks": {"s3:prefix": "a"}}), "StringLooks"),
        (document(Condition={"IpAddress": {"aws:SourceIp": "ten"}}), "ten"),
        (document(Condition={"StringEquals": {"prefix": "a"}}), "prefix"),
        (document(Condition={"StringEquals": {"s3:prefix": {}}}), "s3:prefix"),
        (document(Comment="hello"), "Comment"),
        (document(Sid="x" * 21_000), "20 KB"),
        (document(Principal={"AWS": "arn:aws:iam::111111111111:user/*"}), r"user/\*"),
        (document(Principal={"AWS": "1111"}), "1111"),
        (document(Principal={"Service": "*"}), "principal"),
        (document(Principal={"CanonicalUser": "*"}), "principal"),
        (document(Condition={"StringEquals": {"s3:prefixes": "a"}}), "s3:prefixes"),
        (document(Condition={"StringEquals": {"aws:SourceIP4": "a"}}), "aws:SourceIP4"),
        (document(Action="s3:DeleteObject", Condition=TAGGED), "do not apply"),
        (document(Action=["s3:PutObject", "s3:ListBucket"], Condition=TAGGED), "do not apply"),
        (document(Action="s3:GetObject", Condition={"StringLike": {"s3:prefix": "a*"}}), "prefix"),
        (document(Condition={"NullIfExists": {"s3:prefix": "true"}}), "NullIfExists"),
        (document(Condition={"DateLessThan": {"aws:CurrentTime": "9" * 30}}), "99999"),
        (document(Condition={"NumericEquals": {"s3:max-keys": "NaN"}}), "NaN"),
    ],
)
def test_what_is_no_policy_is_refused_with_the_reason(policy, what):
    """A policy that would protect nothing isn't taken for one that does."""
    with pytest.raises(MalformedPolicy, match=what):
        check_policy(policy, "bucket")


@pytest.mark.parametrize(
    "actions",
    [
        {"Action": "s3:*"},
        {"Action": ["s3:DeleteObject", "s3:GetObject"]},
        {"Action": None, "NotAction": "s3:DeleteObject"},
    ],
    ids=["all", "one of them", "all others"],
)
def test_a_condition_may_be_about_some_of_the_actions(actions):
    """It decides where a request has what it asks for."""
    check_policy(document(**actions, Condition=TAGGED), "bucket")


@pytest.mark.thorough
@given(
    st.recursive(
        st.none() | st.booleans() | st.integers() | st.text(),
        lambda inner: (
            st.lists(inner)
            | st.dictionaries(
                st.sampled_from(
                    [
                        "Version",
                        "Statement",
                        "Effect",
                        "Principal",
                        "AWS",
                        "Action",
                        "Resource",
                        "Condition",
                        "StringLike",
                        "s3:prefix",
                    ]
                ),
                inner,
            )
        ),
    )
)
def test_any_json_is_a_policy_or_refused(value):
    """Nothing else is raised."""
    with contextlib.suppress(MalformedPolicy):
        read_policy(json.dumps({"Version": "2012-10-17", "Statement": value}).encode())


@pytest.mark.parametrize(
    ("changes", "is_public"),
    [
        ({}, True),
        ({"Effect": "Deny"}, False),
        ({"Principal": {"AWS": "111111111111"}}, False),
        ({"Condition": {"IpAddress": {"aws:SourceIp": "10.0.0.0/32"}}}, False),
        ({"Condition": {"IpAddress": {"aws:SourceIp": "0.0.0.0/1"}}}, True),
        ({"Condition": {"StringLike": {"aws:SourceVpc": "vpc-*"}}}, True),
        ({"Condition": {"StringEquals": {"aws:SourceVpc": "vpc-1"}}}, False),
        ({"Condition": {"StringLike": {"s3:prefix": "a"}}}, True),
        ({"Condition": {"Null": {"aws:SourceVpc": "false"}}}, True),
        ({"Condition": {"ForAllValues:StringEquals": {"aws:SourceVpc": "vpc-1"}}}, True),
        ({"Condition": {"IpAddress": {"aws:SourceIp": "11.0.0.0/8"}}}, False),
        ({"Condition": {"IpAddress": {"aws:SourceIp": "2001::/16"}}}, True),
        ({"Condition": {"StringEquals": {"aws:PrincipalAccount": "111111111111"}}}, False),
    ],
)
def test_a_policy_is_public_where_nobody_has_to_be_named(changes, is_public):
    """As S3 has it: only some conditions name whom they let in."""
    assert read_policy(document(**changes)).is_public == is_public


def test_names_of_one_kind_are_no_names_of_another():
    """A canonical id that looks like somebody's account doesn't mean them."""
    for kind in ("CanonicalUser", "Service", "Federated"):
        assert effect(document(Principal={kind: "111111111111"})) is None


@pytest.mark.parametrize(
    "pattern",
    [
        "k{}/*",
        "k{}/${{aws:username}}/*",
        "a*" * 40 + "b{}",
        "*" + "?" * 480 + "b*b{}",
        "a?" * 40 + "b*{}",
    ],
    ids=["plain", "variable", "stars", "question marks", "both"],
)
def test_the_largest_policy_takes_no_longer_than_its_length_says(pattern):
    """Milliseconds for the longest key, whatever its patterns are; it is read once."""
    statements = []
    while len(policy := json.dumps({"Statement": statements}).encode()) < 19_000:
        resource = f"arn:aws:s3:::bucket/{pattern.format(len(statements))}"
        statements.append(
            {"Effect": "Deny", "Principal": "*", "Action": "s3:GetObject", "Resource": resource}
        )
    assert read_policy(policy) is read_policy(bytes(bytearray(policy)))

    took_s = []
    for _ in range(5):
        started_s = time.process_time()
        assert effect(policy, resource="bucket/" + "a" * 1024, aws_username="a") is None
        took_s.append(time.process_time() - started_s)
    assert min(took_s) < 0.015
