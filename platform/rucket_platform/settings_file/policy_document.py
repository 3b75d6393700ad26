"""Reads bucket policies, identity policies and trust policies from a stack file.

Source: IAM User Guide, "IAM JSON policy elements reference"; Service Authorization Reference,
"Actions, resources, and condition keys for Amazon S3".
"""

from __future__ import annotations

import json
import re
from collections.abc import Callable, Mapping
from fnmatch import fnmatchcase
from typing import Any

from rucket_platform.errors import TopologyError
from rucket_platform.settings_file.s3_documents import without_zone
from rucket_platform.topology import CanonicalIdOf

SIZE_BYTES_MAX = 20 * 1024
_VERSIONS = ("2012-10-17", "2008-10-17")
_ARN = "arn:aws:s3:::"
_WILDCARD = re.compile(r"[*?]|\$\{")
_OTHER_ACTION = re.compile(r"(?!s3:)[a-z0-9-]+:[a-z0-9*?]+", re.IGNORECASE)
_TRUSTED = re.compile(r"\*|root|[0-9]{12}|(user|role)/.+")
_CLAIM = re.compile(r"[^:]*[.:].*:[^:]+")
"""Matches a condition key for an OIDC claim. The issuer's host must include a dot or a port."""
_ELEMENTS = """
    Sid Effect Principal NotPrincipal Action NotAction Resource NotResource Condition
""".split()
_PRINCIPALS = ("AWS", "CanonicalUser", "Service", "Federated")
OPERATORS = """
    ArnEquals ArnLike ArnNotEquals ArnNotLike BinaryEquals Bool DateEquals DateGreaterThan
    DateGreaterThanEquals DateLessThan DateLessThanEquals DateNotEquals IpAddress NotIpAddress Null
    NumericEquals NumericGreaterThan NumericGreaterThanEquals NumericLessThan
    NumericLessThanEquals NumericNotEquals StringEquals StringEqualsIgnoreCase StringLike
    StringNotEquals StringNotEqualsIgnoreCase StringNotLike
""".split()
_OPERATOR = re.compile(
    rf"(ForAllValues:|ForAnyValue:)?({'|'.join(OPERATORS)})(IfExists)?", re.IGNORECASE
)
ACTIONS = """
    AbortMultipartUpload BypassGovernanceRetention CreateBucket
    CreateBucketMetadataTableConfiguration DeleteBucket DeleteBucketMetadataTableConfiguration
    DeleteBucketPolicy DeleteBucketWebsite DeleteObject DeleteObjectAnnotation DeleteObjectTagging
    DeleteObjectVersion DeleteObjectVersionAnnotation DeleteObjectVersionTagging
    GetAccelerateConfiguration GetAnalyticsConfiguration GetBucketAbac GetBucketAcl GetBucketCORS
    GetBucketLocation GetBucketLogging GetBucketMetadataTableConfiguration GetBucketNotification
    GetBucketObjectLockConfiguration GetBucketOwnershipControls GetBucketPolicy
    GetBucketPolicyStatus GetBucketPublicAccessBlock GetBucketRequestPayment GetBucketTagging
    GetBucketVersioning GetBucketWebsite GetEncryptionConfiguration
    GetIntelligentTieringConfiguration GetInventoryConfiguration GetLifecycleConfiguration
    GetMetricsConfiguration GetObject GetObjectAcl GetObjectAnnotation GetObjectAttributes
    GetObjectLegalHold GetObjectRetention GetObjectTagging GetObjectTorrent GetObjectVersion
    GetObjectVersionAcl GetObjectVersionAnnotation GetObjectVersionAttributes
    GetObjectVersionForReplication GetObjectVersionTagging GetObjectVersionTorrent
    GetReplicationConfiguration InitiateReplication ListBucket ListBucketMultipartUploads
    ListBucketVersions ListMultipartUploadParts ListTagsForResource ObjectOwnerOverrideToBucketOwner
    PutAccelerateConfiguration PutAnalyticsConfiguration PutBucketAbac PutBucketAcl PutBucketCORS
    PutBucketLogging PutBucketNotification PutBucketObjectLockConfiguration
    PutBucketOwnershipControls PutBucketPolicy PutBucketPublicAccessBlock PutBucketRequestPayment
    PutBucketTagging PutBucketVersioning PutBucketWebsite PutEncryptionConfiguration
    PutIntelligentTieringConfiguration PutInventoryConfiguration PutLifecycleConfiguration
    PutMetricsConfiguration PutObject PutObjectAcl PutObjectAnnotation PutObjectLegalHold
    PutObjectRetention PutObjectTagging PutObjectVersionAcl PutObjectVersionAnnotation
    PutObjectVersionTagging PutReplicationConfiguration ReplicateDelete ReplicateObject
    ReplicateTags RestoreObject TagResource UntagResource
    UpdateBucketMetadataInventoryTableConfiguration UpdateBucketMetadataJournalTableConfiguration
    UpdateObjectEncryption
""".split()


def read_policy(value: Mapping[str, Any], path: str, bucket: str | None) -> dict[str, Any]:
    """Validate and return a bucket policy, or an identity policy if `bucket` is None.

    Raises:
        TopologyError: The policy is invalid. The error names the first invalid field.
    """
    return _read_document(
        value, path, lambda one, field_path: _read_statement(one, field_path, bucket)
    )


def read_trust_policy(value: Mapping[str, Any], path: str) -> dict[str, Any]:
    """Validate and return the trust policy of a role.

    Raises:
        TopologyError: The policy is invalid. The error names the first invalid field.
    """
    return _read_document(value, path, _read_trust_statement)


def _read_document(
    value: Mapping[str, Any], path: str, read: Callable[[object, str], dict[str, Any]]
) -> dict[str, Any]:
    policy = dict(value)
    _refuse_unknown(policy, ("Version", "Id", "Statement"), path)
    version = without_zone(str(policy.get("Version", _VERSIONS[1]))).removesuffix(" 00:00:00")
    if version not in _VERSIONS:
        raise TopologyError(f"{path}.Version", f"the value must be {_VERSIONS[0]}, not {version!r}")
    if "Version" in policy:
        policy["Version"] = version
    field_path = f"{path}.Statement"
    statements = policy.get("Statement")
    if isinstance(statements, Mapping):
        policy["Statement"] = read(statements, field_path)
    elif isinstance(statements, list) and statements:
        policy["Statement"] = [
            read(statement, f"{field_path}[{position}]")
            for position, statement in enumerate(statements)
        ]
    else:
        raise TopologyError(field_path, "the value must be a non-empty list of statements")
    size_bytes = len(json.dumps(policy, default=str).encode())
    if size_bytes > SIZE_BYTES_MAX:
        raise TopologyError(
            path,
            f"this policy is {size_bytes} bytes long, but S3 allows at most {SIZE_BYTES_MAX} bytes",
        )
    return policy


def read_canonical_id(text: str) -> str | CanonicalIdOf:
    """Convert `user/NAME` to a user reference. A literal canonical ID is returned unchanged."""
    name = text.removeprefix("user/")
    return text if name == text else CanonicalIdOf(name)


def is_public(policy: Mapping[str, Any]) -> bool:
    """Return whether any statement grants unconditional access to everyone."""
    statements = policy["Statement"]
    return any(
        statement["Effect"] == "Allow"
        and statement.get("Principal") in ("*", {"AWS": "*"}, {"AWS": ["*"]})
        and not statement.get("Condition")
        for statement in (statements if isinstance(statements, list) else [statements])
    )


def _checked_statement(statement: object, path: str) -> Mapping[str, Any]:
    if not isinstance(statement, Mapping):
        raise TopologyError(path, "the value must be a mapping")
    _refuse_unknown(statement, _ELEMENTS, path)
    if statement.get("Effect") not in ("Allow", "Deny"):
        raise TopologyError(
            f"{path}.Effect", f"the value must be Allow or Deny, not {statement.get('Effect')!r}"
        )
    return statement


def _read_trust_statement(value: object, path: str) -> dict[str, Any]:
    statement = _checked_statement(value, path)
    for element in ("NotPrincipal", "Resource", "NotResource"):
        if element in statement:
            raise TopologyError(
                f"{path}.{element}", "this field is not allowed in a trust policy. Remove it."
            )
    principals, field_path = statement.get("Principal"), f"{path}.Principal"
    if not isinstance(principals, Mapping) or not principals:
        raise TopologyError(field_path, "the value must be a mapping, such as {AWS: user/NAME}")
    _refuse_unknown(principals, ("AWS", "Federated", "Service"), field_path)
    for kind, names in principals.items():
        for item_path, name in _strings(names, f"{field_path}.{kind}"):
            if kind == "AWS" and not _TRUSTED.fullmatch(name) and not _is_iam_arn(name):
                raise TopologyError(
                    item_path,
                    f"{name!r} is not a valid principal. Use root, user/NAME, role/NAME, an "
                    "account ID or an ARN",
                )
    action = _one_of(statement, "Action", path)
    for item_path, text in _strings(statement[action], f"{path}.{action}"):
        if text != "*" and not text.lower().startswith("sts:"):
            raise TopologyError(
                item_path, f"{text!r} is not an STS action. Use a value such as sts:AssumeRole"
            )
    return {**statement, "Principal": dict(principals)}


def _read_statement(value: object, path: str, bucket: str | None) -> dict[str, Any]:
    statement = _checked_statement(value, path)
    if bucket is None:
        return _read_user_statement(statement, path)
    principal = _one_of(statement, "Principal", path)
    if principal == "NotPrincipal" and statement["Effect"] == "Allow":
        raise TopologyError(f"{path}.NotPrincipal", "this field is allowed only with Effect: Deny")
    principals = _read_principals(statement[principal], f"{path}.{principal}")
    action = _one_of(statement, "Action", path)
    for field_path, text in _strings(statement[action], f"{path}.{action}"):
        if text != "*" and not _is_s3_action(text, ACTIONS):
            raise TopologyError(
                field_path, f"{text!r} is not an S3 action. Use a value such as s3:GetObject"
            )
    resource = _one_of(statement, "Resource", path)
    for field_path, text in _strings(statement[resource], f"{path}.{resource}"):
        if not _is_within(text, bucket):
            raise TopologyError(
                field_path,
                f"{text!r} does not refer to this bucket. Use {_ARN}{bucket} or {_ARN}{bucket}/*",
            )
    _check_conditions(statement.get("Condition") or {}, f"{path}.Condition")
    return {**statement, principal: principals}


def _read_user_statement(statement: Mapping[str, Any], path: str) -> dict[str, Any]:
    """Check a statement's structure. Leave IAM actions and condition keys to the server."""
    for element in ("Principal", "NotPrincipal"):
        if element in statement:
            raise TopologyError(
                f"{path}.{element}", "this field is not allowed in an identity policy. Remove it."
            )
    action = _one_of(statement, "Action", path)
    for field_path, text in _strings(statement[action], f"{path}.{action}"):
        is_other = text in ("*", "*:*") or _OTHER_ACTION.fullmatch(text)
        if not is_other and not _is_s3_action(text, [*ACTIONS, "ListAllMyBuckets"]):
            raise TopologyError(
                field_path, f"{text!r} is not a known action. Use a value such as s3:GetObject"
            )
    resource = _one_of(statement, "Resource", path)
    for field_path, text in _strings(statement[resource], f"{path}.{resource}"):
        if text != "*" and not text.startswith("arn:"):
            raise TopologyError(
                field_path, f"{text!r} is not an ARN. Use a value such as {_ARN}photos/*"
            )
    return dict(statement)


def _is_s3_action(text: str, actions: list[str]) -> bool:
    service, _, name = text.lower().partition(":")
    pattern = name.replace("[", "[[]")
    return service == "s3" and any(fnmatchcase(known.lower(), pattern) for known in actions)


def _read_principals(value: object, path: str) -> Any:
    if value == "*":
        return value
    if not isinstance(value, Mapping) or not value:
        raise TopologyError(
            path,
            f"the value must be '*' or a mapping. The valid keys are {', '.join(_PRINCIPALS)}",
        )
    _refuse_unknown(value, _PRINCIPALS, path)
    principals = {}
    for kind, names in value.items():
        texts = _strings(names, f"{path}.{kind}")
        for field_path, name in texts:
            is_account = name.isascii() and name.isdigit()
            if kind == "AWS" and name != "*" and not is_account and not _is_iam_arn(name):
                raise TopologyError(
                    field_path,
                    f"{name!r} is neither an account nor an ARN. To refer to a user in this "
                    "region, write `CanonicalUser: user/NAME`.",
                )
        found = [read_canonical_id(name) if kind == "CanonicalUser" else name for _, name in texts]
        principals[kind] = found[0] if isinstance(names, str) else found
    return principals


def _check_conditions(value: object, path: str) -> None:
    if not isinstance(value, Mapping):
        raise TopologyError(path, "the value must be a mapping")
    for operator, keys in value.items():
        if _OPERATOR.fullmatch(operator) is None:
            raise TopologyError(
                f"{path}.{operator}",
                "this is not a valid condition operator. Use an operator such as StringEquals",
            )
        if not isinstance(keys, Mapping) or not keys:
            raise TopologyError(f"{path}.{operator}", "the value must be a non-empty mapping")
        for key in keys:
            if not str(key).lower().startswith(("aws:", "s3:")) and not _CLAIM.fullmatch(str(key)):
                raise TopologyError(
                    f"{path}.{operator}.{key}",
                    "a condition key must begin with aws: or s3:, or name a token claim such as "
                    "login.example.com:sub",
                )


def _one_of(statement: Mapping[str, Any], name: str, path: str) -> str:
    given = [element for element in (name, f"Not{name}") if element in statement]
    if not given:
        raise TopologyError(f"{path}.{name}", "this field is missing")
    if len(given) > 1:
        raise TopologyError(
            f"{path}.{given[1]}",
            f"this field cannot be combined with {name}. Use only one of them.",
        )
    return given[0]


def _strings(value: object, path: str) -> list[tuple[str, str]]:
    """Return (path, string) pairs for a value that is a string or a list of strings."""
    if isinstance(value, str):
        return [(path, value)]
    if isinstance(value, list) and value and all(isinstance(item, str) for item in value):
        return [(f"{path}[{position}]", item) for position, item in enumerate(value)]
    raise TopologyError(path, "the value must be a non-empty string or a non-empty list of strings")


def _is_within(resource: str, bucket: str) -> bool:
    """Return whether a resource pattern can match the bucket or an object in it."""
    if resource == "*":
        return True
    literal, *rest = _WILDCARD.split(resource.removeprefix(_ARN), maxsplit=1)
    matches_bucket = bucket.startswith(literal) if rest else literal == bucket
    return resource.startswith(_ARN) and (matches_bucket or literal.startswith(f"{bucket}/"))


def _is_iam_arn(name: str) -> bool:
    parts = name.split(":")
    return parts[:2] == ["arn", "aws"] and parts[2:3] in (["iam"], ["sts"]) and len(parts) == 6


def _refuse_unknown(
    value: Mapping[str, Any], known: tuple[str, ...] | list[str], path: str
) -> None:
    for name in value:
        if name not in known:
            raise TopologyError(
                f"{path}.{name}", f"this is not a valid key. The valid keys are {', '.join(known)}"
            )
