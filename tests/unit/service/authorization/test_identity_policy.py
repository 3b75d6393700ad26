"""Validation applies to new policies, and never to the policies that are already stored."""

from __future__ import annotations

import json
from typing import Any

import pytest

from rucket.model.errors import MalformedPolicy
from rucket.policy.identity_policy import (
    DOCUMENT_SIZE_BYTES_MAX,
    check_identity_policy,
    decide_by_policies,
)
from rucket.policy.requester import NamedPolicy
from rucket.service.authorization.decision import EMPTY_CONTEXT

_READING = {"Effect": "Allow", "Action": "s3:GetObject", "Resource": "*"}
_TYPO = {"StringEquals": {"aws:NoSuchKey": "x"}}


def _document(*statements: dict[str, Any]) -> bytes:
    return json.dumps({"Version": "2012-10-17", "Statement": statements}).encode()


@pytest.mark.parametrize("action", ["iam:CreateRole", "sts:*", "admin:*", "ec2:Run*", "s3:Unknown"])
def test_a_stored_statement_about_a_formerly_unknown_action_may_have_any_key(action: str) -> None:
    stored = _document(
        {**_READING, "Effect": "Deny", "Action": action, "Condition": _TYPO}, _READING
    )

    found = decide_by_policies([NamedPolicy("p", stored)], "s3:GetObject", "arn:", EMPTY_CONTEXT)

    assert found is not None
    assert found.statement.number == 2


@pytest.mark.parametrize("action", ["*", "s3:Get*", "iam:CreateRole", "sts:AssumeRole", "admin:*"])
def test_a_new_statement_with_a_mistyped_key_is_rejected(action: str) -> None:
    with pytest.raises(MalformedPolicy, match="aws:NoSuchKey"):
        check_identity_policy(_document({**_READING, "Action": action, "Condition": _TYPO}))


def test_a_new_statement_about_another_service_may_have_any_key() -> None:
    document = _document({**_READING, "Action": "ec2:*", "Condition": _TYPO})

    assert len(check_identity_policy(document).statements) == 1


def test_an_oversized_policy_is_rejected_before_it_is_parsed() -> None:
    with pytest.raises(MalformedPolicy, match="must not exceed"):
        check_identity_policy(b"[" * (DOCUMENT_SIZE_BYTES_MAX + 1))
