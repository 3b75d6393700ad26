"""Parses and validates the trust policy of a role."""

from __future__ import annotations

from typing import Any, Final

from rucket.model.errors import MalformedPolicy
from rucket.model.invalid_field import InvalidField
from rucket.policy.bucket_policy import (
    BucketPolicy,
    Statement,
    check_unicode,
    conditions_of,
    effect_of,
    element_or_negation,
    invalid_condition_key,
    parse_statements,
    parse_string_list,
    principals_of,
    read_statements,
)
from rucket.policy.condition_keys import is_identity_policy_key
from rucket.policy.identity_policy import DOCUMENT_SIZE_BYTES_MAX, ActionPatterns
from rucket.policy.shared_issuers import find_unrestricted_issuer

_ELEMENTS: Final = frozenset("Sid Effect Principal Action NotAction Condition".split())


def check_trust_policy(document: bytes) -> BucketPolicy:
    """Parses and validates a trust policy before it is stored.

    Raises:
        MalformedPolicy: The document is invalid. The message gives the reason.
    """
    if len(document) > DOCUMENT_SIZE_BYTES_MAX:
        raise MalformedPolicy(f"A policy must not exceed {DOCUMENT_SIZE_BYTES_MAX} bytes.")
    policy = parse_trust_policy(document)
    check_unicode(document)
    for statement in policy.statements:
        assert isinstance(statement.actions, ActionPatterns)
        for text in statement.actions.texts:
            if not text.lower().startswith(("sts:", "*")):
                raise MalformedPolicy(
                    f"A trust policy may only contain STS actions, not {text}."
                ) from InvalidField(
                    f"{statement.path}.Action",
                    f"{text!r} is not an STS action. Use a value such as sts:AssumeRole",
                    text,
                )
        for condition in statement.conditions:
            if not is_identity_policy_key(condition.key):
                raise MalformedPolicy(
                    f"Policy has an invalid condition key: {condition.key}"
                ) from invalid_condition_key(statement, condition)
    if issuer := find_unrestricted_issuer(policy):
        raise MalformedPolicy(
            f"The trust policy admits tokens that anyone can get from {issuer.host}. In each Allow "
            f"statement for this provider, test {issuer.host}:sub with StringEquals or StringLike. "
            f"Name the owner before any wildcard, as in {issuer.example_subject}"
        )
    return policy


def parse_trust_policy(document: bytes) -> BucketPolicy:
    """Parses a stored trust policy."""
    items, has_variables = read_statements(document)
    return BucketPolicy(parse_statements(items, _statement, has_variables=has_variables))


def _statement(number: int, item: dict[str, Any], *, has_variables: bool) -> Statement:
    if unknown := item.keys() - _ELEMENTS:
        raise MalformedPolicy(f"A trust policy cannot contain {min(unknown)}.") from InvalidField(
            min(unknown), "this field is not allowed in a trust policy. Remove it."
        )
    if "Principal" not in item:
        raise MalformedPolicy(
            "Every statement of a trust policy must contain a Principal."
        ) from InvalidField("Principal", "the value must be a mapping of principals")
    actions, excludes_actions = element_or_negation(item, "Action")
    return Statement(
        number,
        item.get("Sid") or "",
        effect_of(item),
        principals_of(item["Principal"]),
        excludes_principals=False,
        actions=ActionPatterns(parse_string_list(actions, "Action"), grants=False),
        excludes_actions=excludes_actions,
        # The statement always covers its role, which equals an empty NotResource.
        resources=(),
        excludes_resources=True,
        conditions=conditions_of(item, has_variables=has_variables),
    )
