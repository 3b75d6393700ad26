"""Reads, writes and removes bucket settings by name.

A value is either a string or an S3 API document in boto3's format, with dates as strings.
"""

from __future__ import annotations

import json
import time
from collections.abc import Callable, Mapping
from dataclasses import dataclass
from datetime import UTC, datetime
from http import HTTPStatus
from typing import Any

from botocore.exceptions import ClientError

from rucket.validation.equivalence import is_empty, is_equivalent
from rucket_platform.topology.model import BUCKET_SETTINGS, ROUTING_SETTINGS

type Client = Any
"""A boto3 S3 client."""

_GROUPS = "http://acs.amazonaws.com/groups/global/"
_ALL_USERS, _AUTHENTICATED_USERS = f"{_GROUPS}AllUsers", f"{_GROUPS}AuthenticatedUsers"
_FULL_CONTROL = "FULL_CONTROL"
_Grants = set[tuple[str, str]]
_CANNED_ACLS: dict[str, _Grants] = {
    "private": set(),
    "public-read": {(_ALL_USERS, "READ")},
    "public-read-write": {(_ALL_USERS, "READ"), (_ALL_USERS, "WRITE")},
    "authenticated-read": {(_AUTHENTICATED_USERS, "READ")},
}
# Errors that are ignored when a setting is removed. Object lock cannot be disabled, nor can
# versioning on a locked bucket, and a bucket with ACLs disabled has no ACL to reset.
_IGNORED_REMOVAL_ERRORS = frozenset({"InvalidBucketState", "AccessControlListNotSupported"})
_PRINCIPAL_WAIT_S = 60


@dataclass(frozen=True, slots=True)
class _Setting:
    """The operations on a single bucket setting.

    Attributes:
        read: Returns the current value.
        write: Replaces the value.
        remove: Resets the setting to the default for a new bucket, as far as S3 allows.
    """

    read: Callable[[Client, str], Any]
    write: Callable[[Client, str, Any], object]
    remove: Callable[[Client, str], object]


def read_setting(client: Client, bucket: str, name: str, declared: object) -> object:
    """Return a setting's current value, or the declared value if the two are equivalent.

    Returns None if the setting is absent. If the bucket policy denies the read, returns a
    description of the error, which shows up as drift.
    """
    try:
        found = _SETTINGS[name].read(client, bucket)
    except ClientError as error:
        code = error.response.get("Error", {}).get("Code", "")
        if code == "AccessDenied":
            return f"can't be read: {code}"
        status = error.response["ResponseMetadata"]["HTTPStatusCode"]
        if status != HTTPStatus.NOT_FOUND or code == "NoSuchBucket":
            raise
        found = None
    if name == "acl":
        same = _grants_of(found) == _declared_grants(declared, found["Owner"]["ID"])
        return declared if same else _acl_document(_grants_of(found))
    found = _plain(found)
    if name == "encryption" and found is not None:
        found = _without_blocked_types(found)
    # Policies and tags have user-defined keys and meaningful empty values, so compare exactly.
    same = declared == found if name in ("policy", "tags") else is_equivalent(declared, found)
    if name == "logging" and declared:
        same = declared == found  # An empty element selects the key format.
    return declared if same else found


def write_setting(client: Client, bucket: str, name: str, value: object) -> None:
    """Write a bucket setting. None or an empty value removes the setting."""
    if not is_empty(value):
        _SETTINGS[name].write(client, bucket, value)
        return
    try:
        _SETTINGS[name].remove(client, bucket)
    except ClientError as error:
        if error.response.get("Error", {}).get("Code") not in _IGNORED_REMOVAL_ERRORS:
            raise


def application_order(changes: Mapping[str, object]) -> list[str]:
    """Sort the changed settings into an order that S3 accepts, with removals first."""
    order = (*BUCKET_SETTINGS, *ROUTING_SETTINGS)
    return sorted(changes, key=lambda name: (not is_empty(changes[name]), order.index(name)))


def _without_blocked_types(encryption: Mapping[str, Any]) -> dict[str, Any] | None:
    """Remove `BlockedEncryptionTypes` from an encryption configuration.

    The `server.aws_bucket_defaults` setting makes the server add this field to block SSE-C. Stack
    files do not declare the field.
    """
    rules = [
        {key: value for key, value in rule.items() if key != "BlockedEncryptionTypes"}
        for rule in encryption["Rules"]
        if "ApplyServerSideEncryptionByDefault" in rule
    ]
    return {"Rules": rules} if rules else None


def _plain(value: Any) -> Any:
    """Convert a boto3 response to a plain document with dates as strings."""
    if isinstance(value, Mapping):
        return {key: _plain(item) for key, item in value.items() if key != "ResponseMetadata"}
    if isinstance(value, list):
        return [_plain(item) for item in value]
    if isinstance(value, datetime):
        return value.astimezone(UTC).strftime("%Y-%m-%dT%H:%M:%SZ")
    return value


def _write_acl(client: Client, bucket: str, acl: Any) -> None:
    if isinstance(acl, str):
        client.put_bucket_acl(Bucket=bucket, ACL=acl)
        return
    owner = client.get_bucket_acl(Bucket=bucket)["Owner"]
    owner_grant = {
        "Grantee": {"Type": "CanonicalUser", "ID": owner["ID"]},
        "Permission": _FULL_CONTROL,
    }
    grants = [owner_grant, *(grant for grant in acl["Grants"] if grant != owner_grant)]
    client.put_bucket_acl(
        Bucket=bucket, AccessControlPolicy={"Owner": {"ID": owner["ID"]}, "Grants": grants}
    )


def _grants_of(acl: Mapping[str, Any], owner_id: str = "") -> _Grants:
    """Return an ACL's grants, excluding the owner's full control."""
    grants = {
        (grant["Grantee"].get("ID") or grant["Grantee"]["URI"], grant["Permission"])
        for grant in acl.get("Grants", [])
    }
    return grants - {(owner_id or acl["Owner"]["ID"], _FULL_CONTROL)}


def _declared_grants(declared: Any, owner_id: str) -> _Grants:
    if isinstance(declared, Mapping):
        return _grants_of(declared, owner_id)
    return _CANNED_ACLS[declared or "private"]


def _acl_document(grants: _Grants) -> Any:
    for name, canned in _CANNED_ACLS.items():
        if grants == canned:
            return name
    return {
        "Grants": [
            {
                "Grantee": {"Type": "Group", "URI": grantee}
                if grantee.startswith(_GROUPS)
                else {"Type": "CanonicalUser", "ID": grantee},
                "Permission": permission,
            }
            for grantee, permission in sorted(grants)
        ]
    }


def _document_setting(
    read: str, write: str, remove: str, parameter: str, *, is_wrapped: bool = False
) -> _Setting:
    """Define a setting that S3 stores as a document, given the names of its boto3 methods.

    `parameter` is the keyword argument used to pass the document to the write method. If
    `is_wrapped` is true, the read method returns the document under a key with the same name.
    Otherwise the whole response is the document.
    """

    def read_document(client: Client, bucket: str) -> Any:
        response = getattr(client, read)(Bucket=bucket)
        return response[parameter] if is_wrapped else response

    return _Setting(
        read_document,
        lambda client, bucket, value: getattr(client, write)(Bucket=bucket, **{parameter: value}),
        lambda client, bucket: getattr(client, remove)(Bucket=bucket),
    )


def _put_policy(client: Client, bucket: str, value: Any) -> None:
    """Store a policy, and wait for any user or role that the deployment is still creating."""
    for remaining_s in range(_PRINCIPAL_WAIT_S, -1, -1):
        try:
            client.put_bucket_policy(Bucket=bucket, Policy=json.dumps(value))
        except ClientError as error:
            if not remaining_s or "before you store the policy" not in str(error):
                raise
            time.sleep(1)
        else:
            return


def _put_versioning(client: Client, bucket: str, status: str) -> None:
    client.put_bucket_versioning(Bucket=bucket, VersioningConfiguration={"Status": status})


def _put_object_lock(client: Client, bucket: str, lock: Any) -> None:
    _put_versioning(client, bucket, "Enabled")  # Object lock requires versioning.
    client.put_object_lock_configuration(Bucket=bucket, ObjectLockConfiguration=lock)


def _put_notifications(client: Client, bucket: str, rules: Any) -> None:
    client.put_bucket_notification_configuration(Bucket=bucket, NotificationConfiguration=rules)


def _remove_default_retention(client: Client, bucket: str) -> None:
    lock = {"ObjectLockEnabled": "Enabled"}
    client.put_object_lock_configuration(Bucket=bucket, ObjectLockConfiguration=lock)


_SETTINGS: Mapping[str, _Setting] = {
    "public_access_block": _document_setting(
        "get_public_access_block",
        "put_public_access_block",
        "delete_public_access_block",
        "PublicAccessBlockConfiguration",
        is_wrapped=True,
    ),
    "ownership": _Setting(
        lambda client, bucket: client.get_bucket_ownership_controls(Bucket=bucket)[
            "OwnershipControls"
        ]["Rules"][0]["ObjectOwnership"],
        lambda client, bucket, value: client.put_bucket_ownership_controls(
            Bucket=bucket, OwnershipControls={"Rules": [{"ObjectOwnership": value}]}
        ),
        lambda client, bucket: client.delete_bucket_ownership_controls(Bucket=bucket),
    ),
    "acl": _Setting(
        lambda client, bucket: client.get_bucket_acl(Bucket=bucket),
        _write_acl,
        lambda client, bucket: client.put_bucket_acl(Bucket=bucket, ACL="private"),
    ),
    "policy": _Setting(
        lambda client, bucket: json.loads(client.get_bucket_policy(Bucket=bucket)["Policy"]),
        _put_policy,
        lambda client, bucket: client.delete_bucket_policy(Bucket=bucket),
    ),
    "versioning": _Setting(
        lambda client, bucket: client.get_bucket_versioning(Bucket=bucket).get("Status"),
        _put_versioning,
        lambda client, bucket: _put_versioning(client, bucket, "Suspended"),
    ),
    "object_lock": _Setting(
        lambda client, bucket: client.get_object_lock_configuration(Bucket=bucket)[
            "ObjectLockConfiguration"
        ],
        _put_object_lock,
        _remove_default_retention,
    ),
    "encryption": _document_setting(
        "get_bucket_encryption",
        "put_bucket_encryption",
        "delete_bucket_encryption",
        "ServerSideEncryptionConfiguration",
        is_wrapped=True,
    ),
    "lifecycle": _Setting(
        # Keep only the rules, because S3 also returns a default that stack files do not declare.
        lambda client, bucket: {
            "Rules": client.get_bucket_lifecycle_configuration(Bucket=bucket)["Rules"]
        },
        lambda client, bucket, value: client.put_bucket_lifecycle_configuration(
            Bucket=bucket, LifecycleConfiguration=value
        ),
        lambda client, bucket: client.delete_bucket_lifecycle(Bucket=bucket),
    ),
    "cors": _document_setting(
        "get_bucket_cors", "put_bucket_cors", "delete_bucket_cors", "CORSConfiguration"
    ),
    "website": _document_setting(
        "get_bucket_website",
        "put_bucket_website",
        "delete_bucket_website",
        "WebsiteConfiguration",
    ),
    "notifications": _Setting(
        lambda client, bucket: client.get_bucket_notification_configuration(Bucket=bucket),
        _put_notifications,
        lambda client, bucket: _put_notifications(client, bucket, {}),
    ),
    "replication": _document_setting(
        "get_bucket_replication",
        "put_bucket_replication",
        "delete_bucket_replication",
        "ReplicationConfiguration",
        is_wrapped=True,
    ),
    "logging": _Setting(
        lambda client, bucket: client.get_bucket_logging(Bucket=bucket).get("LoggingEnabled"),
        lambda client, bucket, value: client.put_bucket_logging(
            Bucket=bucket, BucketLoggingStatus={"LoggingEnabled": value}
        ),
        lambda client, bucket: client.put_bucket_logging(Bucket=bucket, BucketLoggingStatus={}),
    ),
    "tags": _Setting(
        lambda client, bucket: {
            tag["Key"]: tag["Value"] for tag in client.get_bucket_tagging(Bucket=bucket)["TagSet"]
        },
        lambda client, bucket, value: client.put_bucket_tagging(
            Bucket=bucket,
            Tagging={"TagSet": [{"Key": key, "Value": text} for key, text in value.items()]},
        ),
        lambda client, bucket: client.delete_bucket_tagging(Bucket=bucket),
    ),
}
