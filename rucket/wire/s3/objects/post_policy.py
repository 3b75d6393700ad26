"""Verifies the signed policy that restricts a browser form upload.

The signature covers only the base64-encoded policy, so every form field must match a policy
condition. Field names are case-insensitive. Source: S3 API Reference, "Creating a POST policy" and
"Authenticating requests: browser-based uploads using POST".
"""

from __future__ import annotations

import base64
import hmac
import json
import re
from typing import TYPE_CHECKING, Any

from rucket.model.encoding.dates import parse_iso8601
from rucket.model.errors import (
    AccessDenied,
    InvalidArgument,
    InvalidPolicyDocument,
    SignatureDoesNotMatch,
)
from rucket.policy.requester import ANONYMOUS
from rucket.service.context import signing_regions
from rucket.service.identity.key_use import record_authenticated
from rucket.wire.s3.authentication import client_credentials
from rucket.wire.sigv2.signature import sign as sign_by_version_2
from rucket.wire.sigv4.canonical_request import SignedRequest
from rucket.wire.sigv4.signature import MalformedAuthFieldError, parse_credential, sign, signing_key

if TYPE_CHECKING:
    from collections.abc import Mapping

    from rucket.policy.requester import Requester
    from rucket.service.context import ServiceContext
    from rucket.wire.s3.protocol.operation import S3Request

_POLICY = "policy"
_SIGNATURE_FIELDS = frozenset(
    {"awsaccesskeyid", "signature", "x-amz-algorithm", "x-amz-credential", "x-amz-signature"}
)
_UNCHECKED = frozenset(
    {"awsaccesskeyid", "file", _POLICY, "signature", "submit", "x-amz-signature"}
)
# A checksum field needs no condition, because it can only cause an upload to be rejected.
_UNCHECKED_PREFIXES = ("x-ignore-", "x-amz-checksum-")
_OPERAND_COUNT = 2
_ESCAPED = re.compile(r"\\(.)", re.DOTALL)
_NON_JSON_ESCAPES = {"$": "$", "v": r"\u000b"}
"""The escape sequences that S3 accepts in POST policies in addition to JSON's."""


def authenticate_form(
    context: ServiceContext, request: S3Request, fields: Mapping[str, str]
) -> Requester:
    """Returns the requester who signed a form's policy. A form without a policy is anonymous.

    Raises:
        AccessDenied: the policy is not signed.
        InvalidArgument: a signature field is missing.
        InvalidAccessKeyId, SignatureDoesNotMatch: the signature is wrong.
        InvalidToken, ExpiredToken: the session token is invalid, or its session has ended.
    """
    policy = fields.get(_POLICY)
    is_version_4 = "x-amz-credential" in fields
    if policy is None:
        return ANONYMOUS
    if _SIGNATURE_FIELDS.isdisjoint(fields):
        raise AccessDenied
    names = ("x-amz-signature", "x-amz-date") if is_version_4 else ("signature", "awsaccesskeyid")
    for name in names:
        if name not in fields:
            message = f"Bucket POST must contain a field named '{name}'."
            raise InvalidArgument(message, ArgumentName=name, ArgumentValue="")
    access_key_id = fields.get("awsaccesskeyid", "")
    scope = None
    if is_version_4:
        try:
            scope = parse_credential(fields["x-amz-credential"], signing_regions(context.settings))
        except MalformedAuthFieldError as error:
            raise InvalidArgument(str(error), ArgumentName="x-amz-credential") from error
        access_key_id = scope.access_key_id
    # HTML templates often contain the field with an empty value when the key is permanent.
    token = fields.get("x-amz-security-token") or None
    sender = SignedRequest(request.method, b"/", b"", request.headers, request.remote)
    credentials = client_credentials(context, sender, access_key_id, token, context.clock.wall_ms())
    secret = credentials.secret_access_key
    if scope is None:
        expected = sign_by_version_2(secret, policy)
    else:
        expected = sign(signing_key(secret, scope.day, scope.region, scope.service), policy)
    if not hmac.compare_digest(expected.encode(), fields[names[0]].encode()):
        raise SignatureDoesNotMatch(AWSAccessKeyId=access_key_id)
    record_authenticated(context, credentials.requester, access_key_id)
    return credentials.requester


def check_form_policy(
    fields: Mapping[str, str], bucket: str, now_ms: int, size_bytes_max: int
) -> tuple[int, int]:
    """Checks the form's fields against its policy, and returns the minimum and maximum file size.

    Args:
        fields: the fields by lowercase name, with the final object key.
        size_bytes_max: the size limit to use if the policy has none.

    Raises:
        InvalidPolicyDocument: the policy is malformed.
        AccessDenied: the policy has expired, or a field violates it.
    """
    text = fields.get(_POLICY)
    if text is None:
        return 0, size_bytes_max
    try:
        policy = json.loads(_ESCAPED.sub(_as_json, base64.b64decode(text, validate=True).decode()))
    except (ValueError, RecursionError) as error:
        raise InvalidPolicyDocument("Invalid Policy: Invalid JSON.") from error
    if not isinstance(policy, dict):
        raise InvalidPolicyDocument("Invalid Policy: Invalid JSON.")
    expiration, conditions = policy.get("expiration"), policy.get("conditions")
    expires_ms = parse_iso8601(expiration) if isinstance(expiration, str) else None
    if expires_ms is None:
        raise InvalidPolicyDocument("Invalid Policy: Invalid 'expiration' value.")
    if not isinstance(conditions, list) or not conditions:
        raise InvalidPolicyDocument("Invalid Policy: missing or invalid 'conditions'.")
    if expires_ms <= now_ms:
        raise AccessDenied("Invalid according to Policy: Policy expired.")
    all_fields = {**fields, "bucket": bucket}
    covered: set[str] = set()
    size_range = 0, size_bytes_max
    for condition in conditions:
        if isinstance(condition, list) and len(condition) == 1 + _OPERAND_COUNT:
            operator, first, second = condition
            if str(operator).lower() == "content-length-range":
                size_range = _size_range(first, second, size_bytes_max)
                continue
            covered.add(_check(all_fields, str(operator).lower(), first, second))
        elif isinstance(condition, dict) and condition:
            for name, value in condition.items():
                covered.add(_check(all_fields, "eq", f"${name}", value))
        else:
            raise InvalidPolicyDocument("Invalid Policy: Invalid Simple-Condition.")
    for name in all_fields:
        if name not in covered | _UNCHECKED and not name.startswith(_UNCHECKED_PREFIXES):
            raise AccessDenied(f"Invalid according to Policy: Extra input fields: {name}")
    return size_range


def _as_json(escape: re.Match[str]) -> str:
    return _NON_JSON_ESCAPES.get(escape[1], escape[0])


def _check(fields: Mapping[str, str], operator: str, name: Any, value: Any) -> str:
    """Checks a policy condition and returns the name of the field that it covers."""
    if not isinstance(name, str) or not name.startswith("$") or not isinstance(value, str):
        raise InvalidPolicyDocument("Invalid Policy: Invalid Simple-Condition.")
    field = name[1:].lower()
    actual = fields.get(field, "")
    if operator not in ("eq", "starts-with"):
        raise InvalidPolicyDocument(f"Invalid Policy: Unknown condition '{operator}'.")
    # Content-Type may be a list, in which every item must have the prefix.
    items = re.split(r",\s*", actual) if field == "content-type" else [actual]
    has_prefix = all(item.startswith(value) for item in items)
    if not (actual == value if operator == "eq" else has_prefix):
        condition_json = json.dumps([operator, name, value])
        raise AccessDenied(
            f"Invalid according to Policy: Policy Condition failed: {condition_json}"
        )
    return field


def _size_range(first: Any, second: Any, size_bytes_max: int) -> tuple[int, int]:
    try:
        minimum, maximum = int(first), int(second)
    except (TypeError, ValueError, OverflowError) as error:
        raise InvalidPolicyDocument("Invalid Policy: Invalid content-length-range.") from error
    if not 0 <= minimum <= maximum:
        raise InvalidPolicyDocument("Invalid Policy: Invalid content-length-range.")
    return minimum, min(maximum, size_bytes_max)
