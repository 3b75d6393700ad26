"""Parses the bucket settings in a stack file.

The server's own validators check the settings, so that `up` fails before it changes anything.
"""

from __future__ import annotations

from collections.abc import Callable, Collection, Mapping
from typing import Any

from rucket.validation import declared_buckets
from rucket.validation.admin_settings import normalize_declared
from rucket_platform.errors import TopologyError
from rucket_platform.settings_file.policy_document import is_public, read_canonical_id, read_policy
from rucket_platform.settings_file.s3_documents import checking, read_document
from rucket_platform.topology import BUCKET_SETTINGS

_CHOICES = {
    "versioning": ("Enabled", "Suspended"),
    "ownership": ("BucketOwnerEnforced", "BucketOwnerPreferred", "ObjectWriter"),
}
_MAY_BE_EMPTY = frozenset({"policy", "tags", "lifecycle", "cors", "website", "public_access_block"})
_DOCUMENTS = {
    "acl": ("PutBucketAcl", "AccessControlPolicy"),
    "object_lock": ("PutObjectLockConfiguration", "ObjectLockConfiguration"),
    "encryption": ("PutBucketEncryption", "ServerSideEncryptionConfiguration"),
    "lifecycle": ("PutBucketLifecycleConfiguration", "LifecycleConfiguration"),
    "cors": ("PutBucketCors", "CORSConfiguration"),
    "website": ("PutBucketWebsite", "WebsiteConfiguration"),
    "public_access_block": ("PutPublicAccessBlock", "PublicAccessBlockConfiguration"),
}
_VALIDATORS: Mapping[str, Callable[[Document], object]] = {
    "object_lock": declared_buckets.read_object_lock,
    "cors": declared_buckets.read_cors,
    "website": declared_buckets.read_website,
}

Document = dict[str, Any]


def read_bucket_settings(
    values: Mapping[str, Any],
    path: str,
    bucket: str,
    *,
    targets: Collection[str] = (),
    device_classes: Collection[str] = (),
) -> dict[str, Any]:
    """Validate the declared settings of a bucket and return them by name.

    Args:
        values: The bucket's mapping in the stack file. Keys that are not settings are ignored.
        path: The path of that mapping, for error messages.
        bucket: The bucket's name.
        targets: The region's notification targets, as `NAME:TYPE`.
        device_classes: The storage classes that the region's devices list.

    Raises:
        TopologyError: The server would reject a setting. The error names the first invalid field.
    """
    with checking(f"{path}.name"):
        declared_buckets.read_name(bucket)
    classes = declared_buckets.storage_classes(device_classes)
    settings = read_admin_settings(values, path)
    for name in BUCKET_SETTINGS:
        if name in settings or (value := values.get(name)) is None:
            continue
        with checking(f"{path}.{name}"):
            if name == "notifications":
                settings[name] = _read_notifications(value, targets)
            else:
                settings[name] = _read(name, value, f"{path}.{name}", bucket, classes)
    _check_access(settings, path, bucket)
    if "object_lock" in settings and settings.get("versioning") == "Suspended":
        raise TopologyError(
            f"{path}.versioning", "versioning can't be suspended on a bucket with object_lock"
        )
    return settings


def read_admin_settings(values: Mapping[str, Any], path: str) -> dict[str, Any]:
    """Validate the admin settings among a bucket's or a user's fields. Sizes become numbers."""
    with checking(path):
        return normalize_declared(values)


def _read(name: str, value: object, path: str, bucket: str, classes: tuple[str, ...]) -> Any:
    if name in _CHOICES:
        return _read_choice(value, _CHOICES[name], path)
    if name == "acl" and not isinstance(value, Mapping):
        return value
    if not isinstance(value, Mapping):
        raise TopologyError(path, "the value must be a mapping")
    if not value and name in _MAY_BE_EMPTY:
        return {}
    if name == "tags":
        return _read_tags(value, path)
    if name == "policy":
        return read_policy(value, path, bucket)
    document = read_document(*_DOCUMENTS[name], value, path)
    if name == "lifecycle":
        _check_lifecycle(document, path, classes)
    elif name == "encryption":
        _check_encryption(document, path)
    elif name in _VALIDATORS:
        _VALIDATORS[name](document)
    return document


def _read_tags(tags: Mapping[str, Any], path: str) -> Document:
    for key, value in tags.items():
        if not isinstance(value, str):
            raise TopologyError(
                f"{path}.{key}", f"the value must be a string (in quotes), not {value!r}"
            )
    declared_buckets.read_tags(tags)
    return dict(tags)


def _read_notifications(rules: Collection[Any], targets: Collection[str]) -> Document:
    """Convert the rules to the `NotificationConfiguration` document of the S3 API."""
    queues = []
    for rule in declared_buckets.read_notifications([dict(each) for each in rules], targets).rules:
        queue: Document = {
            "Id": rule.id,
            "QueueArn": f"arn:minio:sqs::{rule.target}",
            "Events": list(rule.events),
        }
        affixes = (("prefix", rule.prefix), ("suffix", rule.suffix))
        if filters := [{"Name": name, "Value": value} for name, value in affixes if value]:
            queue["Filter"] = {"Key": {"FilterRules": filters}}
        queues.append(queue)
    return {"QueueConfigurations": queues} if queues else {}


def _check_access(settings: Mapping[str, Any], path: str, bucket: str) -> None:
    """Validate the access settings together, and resolve the ACL's `user/NAME` grantees."""
    acl, policy = settings.get("acl"), settings.get("policy", {})
    with checking(f"{path}.acl"):
        grants = None if acl is None else declared_buckets.read_acl(acl)
    with checking(path):
        declared_buckets.check_access_conflicts(
            grants,
            settings.get("ownership"),
            declared_buckets.read_public_access_block(settings.get("public_access_block", {})),
            is_policy_public=bool(policy) and is_public(policy, bucket),
        )
    for grant in acl["Grants"] if isinstance(acl, Mapping) else ():
        if grant["Grantee"]["Type"] == "CanonicalUser":
            grant["Grantee"]["ID"] = read_canonical_id(grant["Grantee"]["ID"])


def _check_lifecycle(lifecycle: Document, path: str, classes: tuple[str, ...]) -> None:
    for position, rule in enumerate(lifecycle["Rules"]):
        if "Prefix" not in rule:
            rule.setdefault("Filter", {})  # S3 requires an empty filter to match all objects.
        if len(rule.get("Filter", {})) > 1:
            raise TopologyError(
                f"{path}.Rules[{position}].Filter",
                "this filter has several conditions. Wrap them in an `And` element.",
            )
        for action in ("Transitions", "NoncurrentVersionTransitions"):
            for number, transition in enumerate(rule.get(action, [])):
                field_path = f"{path}.Rules[{position}].{action}[{number}].StorageClass"
                _read_choice(transition.get("StorageClass"), classes, field_path)
    declared_buckets.read_lifecycle(lifecycle, classes)


def _read_choice(value: object, allowed: tuple[str, ...], path: str) -> str:
    if isinstance(value, str) and value in allowed:
        return value
    raise TopologyError(path, f"the value must be one of {', '.join(allowed)}, not {value!r}")


def _check_encryption(encryption: Document, path: str) -> None:
    rules = encryption["Rules"]
    if len(rules) != 1:
        raise TopologyError(f"{path}.Rules", "S3 requires exactly one rule")
    default = rules[0].get("ApplyServerSideEncryptionByDefault")
    field_path = f"{path}.Rules[0].ApplyServerSideEncryptionByDefault"
    if default is None:
        raise TopologyError(field_path, "this field is missing")
    if default["SSEAlgorithm"] not in ("AES256", "aws:kms"):
        raise TopologyError(f"{field_path}.SSEAlgorithm", "the value must be AES256 or aws:kms")
    if "KMSMasterKeyID" in default and default["SSEAlgorithm"] == "AES256":
        raise TopologyError(
            f"{field_path}.KMSMasterKeyID", "this field requires `SSEAlgorithm: aws:kms`"
        )
