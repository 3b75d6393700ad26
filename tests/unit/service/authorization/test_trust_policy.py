"""Who may assume a role. Source: IAM User Guide, "Cross-account policy evaluation logic"."""

from __future__ import annotations

import json
from typing import Any

import pytest

from rucket.model.errors import MalformedPolicy
from rucket.policy.requester import (
    ANONYMOUS,
    Identity,
    NamedPolicy,
    Requester,
    WebIdentity,
)
from rucket.policy.trust_document import check_trust_policy
from rucket.service.authorization.decision import EMPTY_CONTEXT, Access
from rucket.service.authorization.trust_policy import decide_assume_role, decide_web_identity

_HOME, _OTHER = "1" * 12, "2" * 12
_ROLE = f"arn:aws:iam::{_HOME}:role/reader"
_PROVIDER = f"arn:aws:iam::{_HOME}:oidc-provider/id.example.com"
_TOKEN = WebIdentity("id.example.com", _PROVIDER, (("sub", ("carol",)), ("aud", ("a", "b"))))


def _document(*statements: dict[str, Any]) -> bytes:
    complete = [{"Effect": "Allow", "Action": "sts:Assume*", **each} for each in statements]
    return json.dumps({"Version": "2012-10-17", "Statement": complete}).encode()


def _asking(account_id: str, own: str) -> Access:
    policies = (NamedPolicy("own", _document({"Effect": own, "Resource": _ROLE})),) if own else ()
    user = Requester("c", "u", "", account_id=account_id, identity=Identity("AIDA", "/", policies))
    return Access(user, "sts:AssumeRole", None, EMPTY_CONTEXT)


@pytest.mark.parametrize("own", ["", "Allow", "Deny"])
@pytest.mark.parametrize("trusted", ["nobody", "account", "user", "everyone"])
@pytest.mark.parametrize("account_id", [_HOME, _OTHER])
def test_a_role_needs_trust_and_usually_an_identity_policy(
    account_id: str, trusted: str, own: str
) -> None:
    principal = {
        "nobody": "9" * 12,
        "account": f"arn:aws:iam::{account_id}:root",
        "user": f"arn:aws:iam::{account_id}:user/u",
        "everyone": "*",
    }[trusted]
    trust = _document({"Principal": {"AWS": principal}})

    decision = decide_assume_role(_asking(account_id, own), _ROLE, trust)

    trust_suffices = account_id == _HOME and trusted != "account" and own != "Deny"
    assert decision.is_allowed == (trusted != "nobody" and (own == "Allow" or trust_suffices))


@pytest.mark.parametrize("external_id", ["right", "wrong", None])
def test_a_trust_policy_can_require_an_external_id(external_id: str | None) -> None:
    condition = {"StringEquals": {"sts:ExternalId": "right"}}
    trust = _document({"Principal": {"AWS": _OTHER}, "Condition": condition})
    access = _asking(_OTHER, "Allow").with_values({"sts:externalid": external_id})

    assert decide_assume_role(access, _ROLE, trust).is_allowed == (external_id == "right")


def test_an_anonymous_requester_cannot_assume_a_role_that_trusts_everyone() -> None:
    access = Access(ANONYMOUS, "sts:AssumeRole", None, EMPTY_CONTEXT)

    assert not decide_assume_role(access, _ROLE, _document({"Principal": "*"})).is_allowed


_FEDERATED = {"Principal": {"Federated": _PROVIDER}}


@pytest.mark.parametrize(
    ("statements", "is_allowed"),
    [
        ([_FEDERATED], True),
        ([{**_FEDERATED, "Condition": {"StringEquals": {"id.example.com:sub": "carol"}}}], True),
        ([{**_FEDERATED, "Condition": {"StringEquals": {"id.example.com:sub": "dave"}}}], False),
        ([{**_FEDERATED, "Condition": {"StringEquals": {"id.example.com:aud": "b"}}}], True),
        ([{**_FEDERATED, "Condition": {"StringEquals": {"other.example:sub": "carol"}}}], False),
        ([{**_FEDERATED, "Action": "sts:AssumeRole"}], False),
        ([{"Principal": {"Federated": f"{_PROVIDER}/other"}}], False),
        ([{"Principal": {"AWS": "*"}}], False),
        ([_FEDERATED, {"Effect": "Deny", "Principal": "*"}], False),
    ],
)
def test_a_token_needs_a_statement_that_names_its_provider(
    statements: list[dict[str, Any]], *, is_allowed: bool
) -> None:
    access = Access(ANONYMOUS, "sts:AssumeRoleWithWebIdentity", None, EMPTY_CONTEXT)

    decision = decide_web_identity(access, _TOKEN, _ROLE, _document(*statements))

    assert decision.is_allowed == is_allowed


@pytest.mark.parametrize(
    "statement",
    [
        {},
        {"NotPrincipal": "*"},
        {"Principal": "*", "Resource": "*"},
        {"Principal": "*", "Action": "s3:GetObject"},
        {"Principal": {"AWS": "arn:aws:iam::*:root"}},
        {"Principal": "*", "Condition": {"StringEquals": {"aws:Typo": "x"}}},
        {"Principal": "*", "Sid": "x" * 200_000},
    ],
    ids=["no principal", "NotPrincipal", "resource", "action", "wildcard", "key", "oversized"],
)
def test_an_invalid_trust_policy_is_rejected(statement: dict[str, Any]) -> None:
    with pytest.raises(MalformedPolicy):
        check_trust_policy(_document(statement))
