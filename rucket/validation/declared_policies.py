"""Validates a policy from a file with the server's parser, and locates errors in the document.

All functions raise `InvalidField`.
"""

from __future__ import annotations

import json
import re
from functools import partial
from typing import TYPE_CHECKING, Final

from rucket.model.errors import MalformedPolicy
from rucket.model.invalid_field import InvalidField, invalid_field_of
from rucket.policy.actions import IDENTITY_ACTIONS
from rucket.policy.bucket_policy import POLICY_SIZE_BYTES_MAX, BucketPolicy, check_policy
from rucket.policy.identity_policy import ActionPatterns, check_identity_policy
from rucket.policy.trust_document import check_trust_policy

if TYPE_CHECKING:
    from collections.abc import Callable

_ELEMENT: Final = re.compile(r"Statement\[(\d+)\]\.(\w+)(?:\.(\w+)|\[(\d+)\])?")


def read_bucket_policy(document: bytes, bucket: str) -> BucketPolicy:
    """Validates a bucket policy."""
    return _read(document, partial(check_policy, bucket=bucket))


def read_trust_policy(document: bytes) -> BucketPolicy:
    """Validates the trust policy of a role."""
    return _read(document, check_trust_policy)


def read_identity_policy(document: bytes) -> BucketPolicy:
    """Validates an identity policy. Unlike IAM, this also rejects misspelled S3 actions."""
    policy = _read(document, check_identity_policy)
    for statement in policy.statements:
        assert isinstance(statement.actions, ActionPatterns)
        for text in statement.actions.texts:
            pattern = ActionPatterns([text], grants=False)
            if text.lower().startswith("s3:") and not any(
                each in pattern for each in IDENTITY_ACTIONS
            ):
                reason = f"{text!r} is not a known action. Use a value such as s3:GetObject"
                raise _located(InvalidField(f"{statement.path}.Action", reason, text), document)
    return policy


def _read(document: bytes, check: Callable[[bytes], BucketPolicy]) -> BucketPolicy:
    if len(document) > POLICY_SIZE_BYTES_MAX:
        raise InvalidField(
            "",
            f"this policy is {len(document)} bytes long, but S3 allows at most "
            f"{POLICY_SIZE_BYTES_MAX} bytes",
        )
    try:
        return check(document)
    except MalformedPolicy as error:
        raise _located(invalid_field_of(error), document) from None


def _located(field: InvalidField, document: bytes) -> InvalidField:
    """Adapts a path to the document, which may negate an element or omit a list of one entry."""
    statements, path = json.loads(document).get("Statement"), field.path
    is_single = isinstance(statements, dict)
    if found := _ELEMENT.fullmatch(path):
        number, element, key, position = found.groups()
        statement = statements if is_single else statements[int(number)]
        if element not in statement and f"Not{element}" in statement:
            element = f"Not{element}"
        path, value = f"Statement[{number}].{element}", statement.get(element)
        if key:
            path, value = f"{path}.{key}", value.get(key) if isinstance(value, dict) else None
        if isinstance(value, list) and (position or (field.item and field.item in value)):
            path += f"[{position or value.index(field.item)}]"
        elif element == "Condition" and field.item:
            operator = next((name for name, keys in value.items() if field.item in keys), "*")
            path += f".{operator}.{field.item}"
    return InvalidField(
        path.replace("Statement[0]", "Statement", 1) if is_single else path, field.reason
    )
