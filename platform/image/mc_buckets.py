"""`mc mb` and `mc anonymous set` for the image's `mc`."""

from __future__ import annotations

import html
import json
from typing import TYPE_CHECKING, Any

from mc_client import McError

if TYPE_CHECKING:
    from argparse import Namespace

    from mc_client import Remote

_READ = ["s3:GetObject"]
_WRITE = [
    "s3:AbortMultipartUpload",
    "s3:DeleteObject",
    "s3:ListMultipartUploadParts",
    "s3:PutObject",
]
_LEVELS = {"none": [], "private": [], "download": _READ, "upload": _WRITE, "public": _READ + _WRITE}
_LOCATE, _LIST, _LIST_UPLOADS = (
    "s3:GetBucketLocation",
    "s3:ListBucket",
    "s3:ListBucketMultipartUploads",
)
_VERSIONING = b"<VersioningConfiguration><Status>Enabled</Status></VersioningConfiguration>"

Statement = dict[str, Any]


def create_bucket(target: Remote, options: Namespace) -> None:
    """Creates a bucket, and also a folder if the target has a key."""
    client, bucket, folder = target
    headers = {"x-amz-bucket-object-lock-enabled": "true"} if options.with_lock else {}
    body = ""
    if options.region and options.region != "us-east-1":
        constraint = f"<LocationConstraint>{html.escape(options.region)}</LocationConstraint>"
        body = f"<CreateBucketConfiguration>{constraint}</CreateBucketConfiguration>"
    try:
        client.send("PUT", bucket, headers=headers, body=body.encode())
    except McError as error:
        if error.code != "BucketAlreadyOwnedByYou" or not (options.ignore_existing or folder):
            raise
    if options.with_versioning:
        client.send("PUT", bucket, {"versioning": ""}, body=_VERSIONING)
    if folder:
        client.send("PUT", f"{bucket}/{folder.removesuffix('/')}/")


def set_anonymous(target: Remote, level: str) -> None:
    """Sets the anonymous access to a bucket or a prefix, and keeps the rest of the policy."""
    if level not in _LEVELS:
        raise McError(f"{level} is not an access level. Use one of {', '.join(_LEVELS)}")
    client, bucket, prefix = target
    try:
        policy = json.loads(client.send("GET", bucket, {"policy": ""}))
    except McError as error:
        if error.code != "NoSuchBucketPolicy":
            raise
        policy = {"Version": "2012-10-17", "Statement": []}
    statements, arn = _as_list(policy["Statement"]), f"arn:aws:s3:::{bucket}"
    policy["Statement"] = _with_level(statements, arn, prefix.removesuffix("*"), _LEVELS[level])
    if not policy["Statement"]:
        client.send("DELETE", bucket, {"policy": ""})
        return
    document = json.dumps(policy).encode()
    try:
        client.send("PUT", bucket, {"policy": ""}, body=document)
    except McError as error:
        if not _LEVELS[level] or "BlockPublicPolicy" not in str(error):
            raise
        _allow_public_policy(target)
        client.send("PUT", bucket, {"policy": ""}, body=document)


def _allow_public_policy(target: Remote) -> None:
    """Turns off the two options of the public access block that concern policies."""
    client, bucket, _ = target
    block = client.send("GET", bucket, {"publicAccessBlock": ""})
    for option in (b"<BlockPublicPolicy>", b"<RestrictPublicBuckets>"):
        block = block.replace(option + b"true", option + b"false")
    client.send("PUT", bucket, {"publicAccessBlock": ""}, body=block)


def _with_level(old: list[Statement], arn: str, prefix: str, actions: list[str]) -> list[Statement]:
    statements = [rest for each in old for rest in _without_prefix(each, arn, prefix)]
    if actions:
        statements.append(_allow(actions, f"{arn}/{prefix}*"))
    unconditional = (
        each for each in statements if _is_anonymous(each) and not each.get("Condition")
    )
    granted = {action for each in unconditional for action in each["Action"]}
    bucket_actions = [_LOCATE] if granted else []
    if "s3:PutObject" in granted:
        bucket_actions.append(_LIST_UPLOADS)
    if "s3:GetObject" in actions and prefix:
        statements.append(_allow([_LIST], arn) | {"Condition": _only_prefixes([prefix])})
    elif "s3:GetObject" in actions:
        bucket_actions.append(_LIST)
    return [_allow(bucket_actions, arn), *statements] if bucket_actions else statements


def _without_prefix(statement: Statement, arn: str, prefix: str) -> list[Statement]:
    """Returns what remains of a statement without its anonymous access to exactly this prefix."""
    if not _is_anonymous(statement):
        return [statement]
    actions, resources = _as_list(statement["Action"]), _as_list(statement["Resource"])
    if condition := statement.get("Condition"):
        prefixes = condition.get("StringEquals", {}).get("s3:prefix")
        if condition != _only_prefixes(prefixes):
            return [statement]
        others = [each for each in _as_list(prefixes) if each != prefix]
        return [statement | {"Condition": _only_prefixes(others)}] if others else []
    removed = {f"{arn}/{prefix}*"} if prefix else {arn, f"{arn}/*", f"{arn}*"}
    resources = [each for each in resources if each not in removed]
    if resources == [arn]:  # The caller adds these two again if any access needs them.
        actions = [
            each for each in actions if each not in (_LOCATE, _LIST_UPLOADS, *_READ, *_WRITE)
        ]
    return [statement | {"Action": actions, "Resource": resources}] if actions and resources else []


def _is_anonymous(statement: Statement) -> bool:
    return (
        statement["Effect"] == "Allow"
        and statement.get("Principal") in ("*", {"AWS": "*"}, {"AWS": ["*"]})
        and statement.keys() >= {"Action", "Resource"}
    )


def _allow(actions: list[str], arn: str) -> Statement:
    return {"Effect": "Allow", "Principal": {"AWS": ["*"]}, "Action": actions, "Resource": [arn]}


def _only_prefixes(prefixes: object) -> dict[str, object]:
    return {"StringEquals": {"s3:prefix": prefixes}}


def _as_list(value: Any) -> list[Any]:
    return value if isinstance(value, list) else [value]
