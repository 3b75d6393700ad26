import json
from typing import Any

import pytest

from rucket.model.errors import MalformedPolicy
from rucket.policy.bucket_policy import Effect
from rucket.policy.identity_policy import decide_by_policies
from rucket.policy.requester import NamedPolicy
from rucket.service.authorization.decision import EmptyContext
from rucket.service.minio.policy_translation import is_empty_policy, original_of, translate_policy

_S3 = "arn:aws:s3:::"
_USER = "arn:aws:iam::500000000001:user/x"


def _allow(action: str | list[str], resource: str = f"{_S3}*", **more: Any) -> dict[str, Any]:
    actions = [action] if isinstance(action, str) else action
    return {"Effect": "Allow", "Action": actions, "Resource": [resource], **more}


def _deny(action: str | list[str], resource: str = f"{_S3}*", **more: Any) -> dict[str, Any]:
    return _allow(action, resource, **more) | {"Effect": "Deny"}


def _policy(*statements: dict[str, Any]) -> bytes:
    return json.dumps({"Version": "2012-10-17", "Statement": statements}).encode()


_ADMIN = {"Effect": "Allow", "Action": ["admin:*"]}
_NOT_GET = {"Effect": "Allow", "NotAction": ["s3:GetObject"], "Resource": ["*"]}
_BY_GROUP = {"Condition": {"StringEquals": {"jwt:groups": ["staff"]}}}
_CASES = [
    ([_allow("*", "*")], "s3:GetObject", f"{_S3}b/k", True),
    ([_allow("*", "*")], "iam:CreateUser", _USER, False),
    ([_allow("*", "*")], "sts:AssumeRole", _USER, False),
    ([_NOT_GET], "iam:CreateUser", _USER, False),
    ([_NOT_GET], "s3:GetObjectVersion", f"{_S3}b/k", False),
    ([_NOT_GET], "s3:PutObject", f"{_S3}b/k", True),
    ([_ADMIN], "iam:CreateUser", _USER, True),
    ([_ADMIN], "s3:GetObject", f"{_S3}b/k", False),
    ([_allow("admin:CreateUser")], "iam:CreateUser", _USER, True),
    ([_allow("admin:CreateUser")], "admin:CreateUser", f"{_S3}*", False),
    ([_allow("admin:Create*")], "admin:CreateAccessKey", f"{_S3}*", False),
    ([_allow("admin:ServerTrace")], "admin:GetServerInfo", f"{_S3}*", False),
    ([_ADMIN, _deny("admin:CreateUser", f"{_S3}b")], "iam:CreateUser", _USER, False),
    ([_ADMIN, _deny("admin:CreateUser")], "admin:CreateUser", f"{_S3}*", False),
    ([_ADMIN, _deny("admin:CreatePolicy")], "iam:PutUserPolicy", _USER, False),
    ([_ADMIN, _deny("*", f"{_S3}b")], "iam:CreateUser", _USER, False),
    ([_allow("s3:ListBucket", f"{_S3}b/*")], "s3:ListBucket", f"{_S3}b", True),
    ([_allow("s3:*", f"{_S3}*-logs/*")], "s3:GetObject", f"{_S3}other/app-logs", False),
    ([_allow("s3:*", f"{_S3}b/home/*")], "s3:PutObjectAcl", f"{_S3}b/home/k", False),
    ([_allow("s3:*", f"{_S3}b/home/*")], "s3:PutObject", f"{_S3}b/home/k", True),
    ([_allow("s3:PutObjectAcl", f"{_S3}b/home/*")], "s3:PutObjectAcl", f"{_S3}b/home/k", True),
    ([_allow("s3:*"), _deny("s3:DeleteObject")], "s3:DeleteObjectVersion", f"{_S3}b/k", False),
    ([_allow("s3:*"), _deny("s3:PutBucketPolicy")], "s3:PutBucketAcl", f"{_S3}b", False),
    ([_allow("s3:*")], "s3:PutBucketAbac", f"{_S3}b", True),
    ([_allow("s3:Get*")], "s3:GetObjectAcl", f"{_S3}b/k", True),
    ([_allow("s3:GetObject*")], "s3:GetObjectAcl", f"{_S3}b/k", False),
    ([_allow("s3:*", f"{_S3}b/home/*")], "s3:GetObjectAcl", f"{_S3}b/home/k", False),
    ([_allow("s3:*"), _deny("s3:GetBucketPolicy")], "s3:GetBucketAcl", f"{_S3}b", False),
    (
        [_allow("s3:*"), _deny("s3:GetBucketPolicy", f"{_S3}b")],
        "s3:GetObjectAcl",
        f"{_S3}b/k",
        False,
    ),
    ([_allow("s3:*"), _deny("s3:DeleteBucketCors")], "s3:PutBucketCORS", f"{_S3}b", False),
    ([_allow("s3:PutBucketA*", f"{_S3}b")], "s3:PutBucketAbac", f"{_S3}b", False),
    ([_allow("s3:*"), _deny("s3:PutBucketPolicy")], "s3:PutBucketAbac", f"{_S3}b", False),
    ([_allow("s3:*"), _deny("s3:PutBucketTagging")], "s3:PutBucketAbac", f"{_S3}b", False),
    ([_allow("s3:*", **_BY_GROUP)], "s3:GetObject", f"{_S3}b/k", False),
    ([_allow("s3:*"), _deny("s3:*", **_BY_GROUP)], "s3:GetObject", f"{_S3}b/k", False),
    ([_allow("s3:*"), _deny("s3:*", f"{_S3}b/${{jwt:sub}}")], "s3:GetObject", f"{_S3}b/k", False),
    ([_allow("s3:*", Sid="a"), _deny("s3:PutObject", Sid="a")], "s3:GetObject", f"{_S3}b/k", True),
    ([_allow("s3:*"), _deny("s3:*", f"{_S3}b/dir")], "s3:DeleteObject", f"{_S3}b/dir/", False),
    ([{"Effect": "Allow", "Action": ["kms:*"]}], "s3:GetObject", f"{_S3}b/k", False),
]


@pytest.mark.parametrize(("statements", "action", "resource", "is_allowed"), _CASES)
def test_a_translation_keeps_the_meaning_and_is_stable(
    statements: list[dict[str, Any]], action: str, resource: str, *, is_allowed: bool
) -> None:
    document = translate_policy(_policy(*statements)).document
    match = decide_by_policies([NamedPolicy("p", document)], action, resource, EmptyContext())
    assert (match is not None and match.effect is Effect.ALLOW) == is_allowed
    assert json.loads(translate_policy(document).document) == json.loads(document)


def test_a_policy_without_a_version_gets_the_version_that_has_variables() -> None:
    statement = _allow("s3:PutObject", f"{_S3}b/${{aws:userid}}/*")
    translated = translate_policy(json.dumps({"statement": [statement]}).encode())
    expected = _policy(_allow("s3:PutObject", f"{_S3}b/${{aws:username}}/*"))
    assert json.loads(translated.document) == json.loads(expected)


def test_what_has_no_equivalent_is_reported() -> None:
    translated = translate_policy(_policy(_allow("admin:Heal"), _deny("s3:*", **_BY_GROUP)))
    assert translated.notes == ("Statement 1: admin:Heal has no equivalent in Rucket.",)
    assert translated.losses[0].startswith("Statement 2 uses")
    assert "StringEquals jwt:groups" in translated.losses[0]


def test_a_claim_is_kept_only_where_its_absence_prevents_a_grant() -> None:
    home = _allow("s3:PutObject", f"{_S3}b/${{jwt:sub}}/*", **_BY_GROUP)
    kept = translate_policy(_policy(home))
    assert (json.loads(kept.document), kept.losses) == (json.loads(_policy(home)), ())
    negated = _allow("s3:PutObject", Condition={"StringNotEquals": {"jwt:groups": "guests"}})
    dropped = translate_policy(_policy(negated))
    assert dropped.losses
    assert b"s3:PutObject" not in dropped.document


@pytest.mark.parametrize(
    ("operator", "key", "value", "unsafe_effects"),
    [
        ("StringEquals", "aws:Referer", "", "Deny"),
        ("StringNotEquals", "aws:Referer", "", "Allow"),
        ("StringLike", "aws:UserAgent", "*", "Deny"),
        ("StringNotLike", "aws:Referer", "https://example.com/*", ""),
        ("Null", "aws:Referer", True, "Allow"),
        ("Null", "aws:Referer", "false", "Deny"),
        ("Null", "aws:username", "true", "Allow"),
        ("StringEquals", "s3:authType", "Anonymous", "Deny"),
        ("StringEquals", "aws:principaltype", "User", "Allow Deny"),
        ("StringEquals", "aws:principaltype", "Anonymous", ""),
        ("ForAllValues:StringNotEquals", "s3:RequestObjectTagKeys", "k", "Allow Deny"),
        ("ForAnyValue:StringNotLike", "s3:RequestObjectTagKeys", "k", "Allow Deny"),
        # MinIO also tests the tags of an object that is read.
        ("ForAllValues:StringEquals", "s3:RequestObjectTagKeys", "k", "Allow"),
        ("BinaryEquals", "aws:Referer", "dg==", "Allow Deny"),
        ("NumericLessThan", "s3:signatureAge", 1000, "Allow"),
        ("StringLike", "s3:prefix", "home/*", "Allow"),
        ("StringNotLike", "s3:prefix", "home/*", "Deny"),
        ("StringEquals", "aws:Referer", "${s3:prefix}", "Allow Deny"),
    ],
)
def test_a_condition_that_would_allow_more_than_on_minio_is_reported(
    operator: str, key: str, value: object, unsafe_effects: str
) -> None:
    for effect in ("Allow", "Deny"):
        statement = _allow("s3:*", Condition={operator: {key: [value]}}, Effect=effect)
        assert bool(translate_policy(_policy(statement)).losses) == (effect in unsafe_effects)


def test_a_prefix_condition_is_kept_if_the_statement_covers_no_objects() -> None:
    home = {"Condition": {"StringLike": {"s3:prefix": ["${aws:username}/*"]}}}
    policy = _policy(_allow("s3:ListBucket", **home), _allow("s3:*", f"{_S3}b", **home))
    assert translate_policy(policy).losses == ()


def test_a_copy_source_is_compared_without_its_leading_slash() -> None:
    denial = _deny("s3:PutObject", Condition={"StringLike": {"s3:x-amz-copy-source": ["/b/*"]}})
    (statement,) = json.loads(translate_policy(_policy(denial)).document)["Statement"]
    assert statement["Condition"] == {"StringLike": {"s3:x-amz-copy-source": ["b/*"]}}


def test_the_original_is_shown_only_if_it_translates_to_the_stored_policy() -> None:
    original = _policy(_allow(["s3:GetObject", "s3:ListBucket"], f"{_S3}b/*"))
    stored = translate_policy(original).document
    assert json.loads(original_of(stored)) == json.loads(original) != json.loads(stored)
    edited = stored.replace(b"s3:GetObjectVersion", b"s3:DeleteObject")
    assert original_of(edited) == edited


@pytest.mark.parametrize(
    "document",
    [
        b"",
        b"[]",
        b"[" * 10_000,
        b'{"Statement": null}',
        b'{"Statement": [1]}',
        b'{"Version": "2008-10-17", "Statement": []}',
        _policy({"Effect": "Allow", "Action": "s3:*"}),
        _policy({"Effect": "Allow", "Action": [1], "Resource": "*"}),
        _policy(_allow("s3:*", Conditions={})),
        _policy(_allow("s3:*", Condition={"StringEquals": 1})),
        _policy(_allow("s3:*", effect="Deny")),
    ],
    ids=lambda document: str(len(document)),
)
def test_an_invalid_policy_is_refused(document: bytes) -> None:
    with pytest.raises(MalformedPolicy):
        translate_policy(document)


def test_the_policy_of_an_unrestricted_service_account_is_empty() -> None:
    assert is_empty_policy(b'{"Version": "", "Statement": null}')
    assert not is_empty_policy(_policy(_ADMIN))


@pytest.mark.parametrize(
    ("effect", "action", "operator", "key", "is_refused"),
    [
        (_allow, "GetObject", "StringEquals", "ExistingObjectTag/a", False),
        (_allow, "PutObjectTagging", "StringEquals", "ExistingObjectTag/a", True),
        (_allow, "PutObjectRetention", "StringEquals", "ExistingObjectTag/a", True),
        (_deny, "PutObject", "StringEquals", "ExistingObjectTag/a", True),
        (_allow, "PutObject", "StringEquals", "RequestObjectTag/a", False),
        (_deny, "GetObject", "StringEquals", "RequestObjectTag/a", True),
        (_allow, "GetObject", "StringNotEquals", "RequestObjectTag/a", True),
        (_allow, "PutObjectRetention", "StringEquals", "object-lock-mode", False),
        (_allow, "PutObjectLegalHold", "StringEquals", "object-lock-legal-hold", True),
        (_deny, "PutObjectLegalHold", "StringEquals", "object-lock-legal-hold", False),
        (_deny, "PutObjectLegalHold", "StringNotEquals", "object-lock-legal-hold", True),
    ],
)
def test_a_tag_or_lock_condition_is_refused_where_it_could_allow_more_than_on_minio(
    effect, action, operator, key, is_refused
):
    statement = effect(f"s3:{action}", Condition={operator: {f"s3:{key}": "x"}})

    assert bool(translate_policy(_policy(statement)).losses) == is_refused
