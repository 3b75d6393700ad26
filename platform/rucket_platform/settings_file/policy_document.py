"""Reads the policies in a stack file, and validates them with the server's own parser."""

from __future__ import annotations

import json
from collections.abc import Iterator, Mapping
from contextlib import contextmanager
from typing import Any

from rucket.validation import declared_policies
from rucket_platform.errors import TopologyError
from rucket_platform.settings_file.s3_documents import checking, without_zone
from rucket_platform.topology import CanonicalIdOf
from rucket_platform.topology.iam_model import with_principal_arns

# These stand in for IDs that exist only after the deployment.
_ACCOUNT_ID = "0" * 12
_CANONICAL_ID = "0" * 64


def read_policy(value: Mapping[str, Any], path: str, bucket: str | None) -> dict[str, Any]:
    """Validate and return a bucket policy, or an identity policy if `bucket` is None.

    Raises:
        TopologyError: The policy is invalid. The error names the first invalid field.
    """
    policy = _normalized(value)
    if bucket is None:
        with checking(path):
            declared_policies.read_identity_policy(_encoded(policy))
        return policy
    policy = dict(_with_user_references(policy))
    with _checking_principals(path, "For a user in this region, write `CanonicalUser: user/NAME`."):
        declared_policies.read_bucket_policy(_encoded(policy), bucket)
    return policy


def read_trust_policy(value: Mapping[str, Any], path: str) -> dict[str, Any]:
    """Validate and return the trust policy of a role.

    Raises:
        TopologyError: The policy is invalid. The error names the first invalid field.
    """
    policy = _normalized(value)
    statements = policy.get("Statement")
    is_list = isinstance(statements, list)
    for position, statement in enumerate(policy["Statement"] if is_list else [statements]):
        if isinstance(statement, dict) and not isinstance(statement.get("Principal", {}), dict):
            raise TopologyError(
                f"{path}.Statement{f'[{position}]' if is_list else ''}.Principal",
                "the value must be a mapping, such as {AWS: user/NAME}",
            )
    with _checking_principals(path, "You can also use root, user/NAME or role/NAME."):
        declared_policies.read_trust_policy(_encoded(with_principal_arns(policy, _ACCOUNT_ID)))
    return policy


def read_canonical_id(text: str) -> str | CanonicalIdOf:
    """Convert `user/NAME` to a user reference. A literal canonical ID is returned unchanged."""
    name = text.removeprefix("user/")
    return text if name == text else CanonicalIdOf(name)


def is_public(policy: Mapping[str, Any], bucket: str) -> bool:
    """Return whether the server considers a valid bucket policy public."""
    return declared_policies.read_bucket_policy(_encoded(policy), bucket).is_public


@contextmanager
def _checking_principals(path: str, advice: str) -> Iterator[None]:
    try:
        with checking(path):
            yield
    except TopologyError as error:
        if "Principal.AWS" in error.path:
            raise TopologyError(error.path, f"{error.reason} {advice}") from None
        raise


def _normalized(value: Mapping[str, Any]) -> dict[str, Any]:
    policy: dict[str, Any] = _plain(value)
    if "Version" in policy:
        policy["Version"] = without_zone(str(policy["Version"])).removesuffix(" 00:00:00")
    return policy


def _plain(value: Any) -> Any:
    """Copy a document, and restore the integers that Pulumi passes as floats."""
    if isinstance(value, Mapping):
        return {str(key): _plain(item) for key, item in value.items()}
    if isinstance(value, list):
        return [_plain(item) for item in value]
    return int(value) if isinstance(value, float) and value.is_integer() else value


def _with_user_references(value: Any, key: str = "") -> Any:
    if isinstance(value, dict):
        return {name: _with_user_references(item, name) for name, item in value.items()}
    if isinstance(value, list):
        return [_with_user_references(item, key) for item in value]
    return read_canonical_id(value) if key == "CanonicalUser" and isinstance(value, str) else value


def _encoded(policy: Mapping[str, Any]) -> bytes:
    """Return the document as the provider will send it."""
    return json.dumps(
        policy,
        default=lambda value: _CANONICAL_ID if isinstance(value, CanonicalIdOf) else str(value),
    ).encode()
