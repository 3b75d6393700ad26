"""Decides whether the bucket's policy and ACLs permit a request.

The caller is the bucket's owner, an anonymous client or a second account. A request needs certain
permissions, and AWS may demand further permissions that it does not document for that request.
"""

from __future__ import annotations

from typing import TYPE_CHECKING, NamedTuple
from urllib.parse import parse_qsl

from rucket_platform.s3model.model import acls, policies
from rucket_platform.s3model.model.state import Protection

if TYPE_CHECKING:
    from collections.abc import Iterator

    from rucket_platform.s3model.model.exchange import Exchange
    from rucket_platform.s3model.model.state import Bucket, Version

# The other operations have an action of the same name.
_ACTIONS = {
    **dict.fromkeys(("HeadObject", "GetObjectAttributes"), "GetObject"),
    **dict.fromkeys(("HeadBucket", "ListObjects", "ListObjectsV2"), "ListBucket"),
    **dict.fromkeys(("CopyObject", "CreateMultipartUpload", "UploadPart"), "PutObject"),
    **dict.fromkeys(("UploadPartCopy", "CompleteMultipartUpload"), "PutObject"),
    "ListObjectVersions": "ListBucketVersions",
    "ListMultipartUploads": "ListBucketMultipartUploads",
    "ListParts": "ListMultipartUploadParts",
    "GetObjectLockConfiguration": "GetBucketObjectLockConfiguration",
    "PutObjectLockConfiguration": "PutBucketObjectLockConfiguration",
    "GetPublicAccessBlock": "GetBucketPublicAccessBlock",
    "PutPublicAccessBlock": "PutBucketPublicAccessBlock",
    "DeletePublicAccessBlock": "PutBucketPublicAccessBlock",
    "GetBucketEncryption": "GetEncryptionConfiguration",
    "PutBucketEncryption": "PutEncryptionConfiguration",
    "DeleteBucketEncryption": "PutEncryptionConfiguration",
    "DeleteBucketCors": "PutBucketCORS",
    "DeleteBucketOwnershipControls": "PutBucketOwnershipControls",
}
_OBJECT_GRANTS = {
    **dict.fromkeys(("GetObject", "GetObjectVersion"), "READ"),
    **dict.fromkeys(("GetObjectAcl", "GetObjectVersionAcl"), "READ_ACP"),
    **dict.fromkeys(("PutObjectAcl", "PutObjectVersionAcl"), "WRITE_ACP"),
}
_BUCKET_GRANTS = {
    **dict.fromkeys(("ListBucket", "ListBucketVersions", "ListBucketMultipartUploads"), "READ"),
    **dict.fromkeys(("PutObject", "DeleteObject"), "WRITE"),
    **dict.fromkeys(("ListMultipartUploadParts", "AbortMultipartUpload"), "WRITE"),
    "GetBucketAcl": "READ_ACP",
    "PutBucketAcl": "WRITE_ACP",
}
# The further actions that a write needs for its optional parameters.
_EXTRAS = {
    "Tagging": "PutObjectTagging",
    "ObjectLockMode": "PutObjectRetention",
    "ObjectLockLegalHoldStatus": "PutObjectLegalHold",
    **dict.fromkeys(acls.PARAMETERS, "PutObjectAcl"),
}
_HEADER_KEYS = {
    "s3:x-amz-acl": "ACL",
    "s3:x-amz-server-side-encryption": "ServerSideEncryption",
    "s3:x-amz-storage-class": "StorageClass",
}
_LISTING_KEYS = {"s3:prefix": "Prefix", "s3:delimiter": "Delimiter", "s3:max-keys": "MaxKeys"}
# AWS refuses some operations without a signature whatever is granted, such as PutObjectAcl, copies
# and multipart uploads. It publishes no list, so only these operations must work.
_ANONYMOUS_OPERATIONS = frozenset(
    "GetObject HeadObject PutObject DeleteObject HeadBucket ListObjects ListObjectsV2 "
    "ListObjectVersions".split()
)
TAG = "class"
"""The only tag that the conditions of policies use."""


class _Need(NamedTuple):
    """An action on a bucket, or on a key and the version that the request would find.

    Attributes:
        is_certain: Whether AWS is known to require the action.
        is_attribute: Whether a writer whom the bucket's ACL admits may not need the action.
    """

    action: str
    bucket: Bucket
    key: str = ""
    version: Version | None = None
    is_certain: bool = True
    is_source: bool = False
    is_attribute: bool = False


class Decision(NamedTuple):
    """Whether a permission is granted, or None if that is open, and the rule behind a denial."""

    is_allowed: bool | None
    rule: str = ""


_ALLOWED, _OPEN = Decision(is_allowed=True), Decision(is_allowed=None)


def _denied(rule: str) -> Decision:
    return Decision(is_allowed=False, rule=rule)


def _versioned(action: str, version_id: str | None) -> str:
    has_variant = action.endswith(("Object", "ObjectAcl", "ObjectTagging"))
    return action.replace("Object", "ObjectVersion") if version_id and has_variant else action


def _needs(bucket: Bucket, exchange: Exchange) -> Iterator[_Need]:
    given, operation = exchange.given, exchange.call.operation
    key, version_id = given.get("Key", ""), given.get("VersionId")
    action, version = _ACTIONS.get(operation, operation), bucket.find(key, version_id)
    main = _Need(_versioned(action, version_id), bucket, key, version)
    yield main
    optional = main._replace(is_certain=False)
    if operation == "GetObjectAttributes":
        yield optional._replace(action=f"{main.action}Attributes")
    if action == "PutObject":
        is_plain = operation == "PutObject" and exchange.call.via != "form"
        for name in filter(given.__contains__, _EXTRAS):
            is_harmless = name == "ACL" and not acls.requested(bucket, given)
            is_certain, is_attribute = is_plain and not is_harmless, "Lock" not in name
            yield _Need(
                _EXTRAS[name], bucket, key, is_certain=is_certain, is_attribute=is_attribute
            )
        if "IfMatch" in given:
            yield optional._replace(action="GetObject")
    if named := given.get("CopySource"):
        origin, version_id = bucket.named(named), named.get("VersionId")
        source = origin.find(named["Key"], version_id)
        read = _Need(_versioned("GetObject", version_id), origin, named["Key"], source)
        yield read._replace(is_source=True)
        if source and source.properties.tags:
            yield read._replace(action=f"{read.action}Tagging", is_certain=False)
            yield optional._replace(action="PutObjectTagging")


def _context(need: _Need, exchange: Exchange) -> dict[str, policies.Value]:
    call, given = exchange.call, exchange.given
    context: dict[str, policies.Value] = {
        "aws:SecureTransport": str(need.bucket.site.has_tls).lower(),
        "aws:SourceIp": "the client's address",
        "aws:SourceArn": None,
        "aws:Referer": given.get("Referer"),
        "aws:UserAgent": given.get("UserAgent", "another client"),
    }
    if exchange.found("Headers", "server") == "AmazonS3":
        context["aws:SourceIp"] = policies.PERHAPS_PRIVATE
    if time := exchange.response.server_time:
        context["aws:CurrentTime"] = time.isoformat()
    if call.caller != "anonymous":
        context["aws:PrincipalArn"] = policies.ANY_PRINCIPAL_ARN
        kinds = {"presigned": "REST-QUERY-STRING", "form": "POST"}
        context["s3:authType"] = kinds.get(call.via, "REST-HEADER")
    if call.via == "presigned" and call.caller != "anonymous":
        context["s3:signatureAge"] = "1200000" if call.flaw == "aged" else "0"
    if need.action in {"ListBucket", "ListBucketVersions"} and call.operation != "HeadBucket":
        context |= {key: str(given[name]) for key, name in _LISTING_KEYS.items() if name in given}
        if "Prefix" not in given and "Key" not in given:
            context["s3:prefix"] = None
    if need.action.startswith("GetObject") and need.version and not need.version.is_marker:
        context[f"s3:ExistingObjectTag/{TAG}"] = need.version.properties.tags.get(TAG)
    if need.action == "PutObject" and "UploadId" not in given:
        context |= {key: given.get(name) for key, name in _HEADER_KEYS.items()}
        if call.operation == "PutObject" and call.via != "form":
            tags = dict(parse_qsl(given.get("Tagging", "")))
            context[f"s3:RequestObjectTag/{TAG}"] = tags.get(TAG)
            context["s3:RequestObjectTagKeys"] = tuple(tags)
    return context


def _by_acl(need: _Need, exchange: Exchange) -> Decision:
    bucket, settings = need.bucket, need.bucket.settings
    protection = need.version.protection if need.version else Protection()
    grantees = {acls.EVERYONE}
    if exchange.call.caller == "second":
        grantees |= {acls.AUTHENTICATED, bucket.site.second_id}
    grants, wanted = settings.grants, _BUCKET_GRANTS.get(need.action)
    if need.action in _OBJECT_GRANTS:
        grants, wanted = protection.grants, _OBJECT_GRANTS[need.action]
    found = {name for name, one in grants if wanted and one in {wanted, "FULL_CONTROL"}} & grantees
    if not found:
        return _denied("acl-scope" if settings.grants or protection.grants else "")
    if not settings.has_acls:
        return _denied("acls-disabled")
    if "IgnorePublicAcls" in settings.blocks and bucket.site.second_id not in found:
        return _denied("ignore-public-acls")
    # AWS documents WRITE only for new objects, unless the caller owns the existing object.
    is_open = wanted == "WRITE" and (need.version or need.action != "PutObject")
    return _OPEN if is_open or need.action == "ListBucketVersions" else _ALLOWED


def _decide(need: _Need, exchange: Exchange) -> Decision:
    bucket, caller, settings = need.bucket, exchange.call.caller, need.bucket.settings
    query = policies.Query(
        f"s3:{need.action}",
        f"arn:aws:s3:::{bucket.name}{'/' * bool(need.key)}{need.key}",
        {"": bucket.site.owner_id, "second": bucket.site.second_id}.get(caller, ""),
        _context(need, exchange) if settings.statements else {},
    )
    results: dict[str, set[bool | None]] = {"Allow": set(), "Deny": set()}
    for statement in settings.statements:
        if policies.covers(statement, query) is not False:
            results[statement["Effect"]].add(result := policies.applies(statement, query))
            if result and statement["Effect"] == "Deny":
                is_conditional = "Condition" in statement
                return _denied(_condition_rule(exchange) if is_conditional else "policy-deny")
    # The writer of an object may own it, and then controls who else has access.
    is_foreign = need.version and need.version.protection.owner and settings.has_acls
    if is_foreign and need.action not in {"PutObject", "DeleteObject", "DeleteObjectVersion"}:
        return _OPEN
    decision = _by_grants(need, exchange, results["Allow"]) if caller else _ALLOWED
    is_waived = need.is_attribute and (
        _by_acl(need._replace(action="PutObject"), exchange).is_allowed is not False
    )
    is_unsure = None in results["Deny"] if decision.is_allowed else is_waived
    return _OPEN if is_unsure else decision


def _condition_rule(exchange: Exchange) -> str:
    return "forwarded-address" if "ForwardedFor" in exchange.given else "policy-condition"


def _by_grants(need: _Need, exchange: Exchange, allows: set[bool | None]) -> Decision:
    """Decide for a caller other than the owner, given the results of the Allow statements."""
    settings, by_acl = need.bucket.settings, _by_acl(need, exchange)
    is_restricted = "RestrictPublicBuckets" in settings.blocks and policies.is_public(
        settings.statements
    )
    if by_acl.is_allowed or (True in allows and is_restricted is False):
        return _OPEN if is_restricted else _ALLOWED
    is_granted = bool(allows - {False})
    if by_acl.is_allowed is None or (is_granted and not is_restricted):
        return _OPEN
    if allows:
        return _denied("restrict-public-buckets" if is_granted else _condition_rule(exchange))
    has_allow = any(one["Effect"] == "Allow" for one in settings.statements)
    default = "anonymous" if exchange.call.caller == "anonymous" else "other-account"
    return _denied(by_acl.rule or ("policy-scope" if has_allow else default))


def may_bypass(bucket: Bucket, exchange: Exchange) -> bool | None:
    """Return whether a request overrides governance retention."""
    if not exchange.given.get("BypassGovernanceRetention"):
        return False
    need = _Need("BypassGovernanceRetention", bucket, exchange.given["Key"])
    return _decide(need, exchange).is_allowed


def check(bucket: Bucket, exchange: Exchange) -> None:
    """Add the reasons to deny a request."""
    call, given = exchange.call, exchange.given
    for need in _needs(bucket, exchange):
        is_allowed, rule = _decide(need, exchange)
        is_missing = need.action.startswith("GetObject") and (
            need.version is None or need.version.is_marker
        )
        if is_missing and (call.caller or need.bucket.settings.statements):
            # A caller that may list the bucket may also learn that a key is missing.
            may_list = _decide(_Need("ListBucket", need.bucket), exchange).is_allowed is not False
            is_allowed = None if may_list or is_allowed else is_allowed
        if is_allowed is False and need.is_certain:
            if need.is_source:
                exchange.variant = "-".join(filter(None, (exchange.variant, "source")))
            exchange.must_refuse(rule, 403, "AccessDenied")
            # A store may validate the request before it checks the permissions.
            exchange.may_refuse(400)
            exchange.is_unauthorized = True
            return
        if not is_allowed:
            exchange.may_refuse(403)
    needs_signature = call.caller == "anonymous" and call.operation not in _ANONYMOUS_OPERATIONS
    # AWS reserves an upload for its initiator.
    if needs_signature or (call.caller and given.keys() & {"UploadId", "CopySource"}):
        exchange.may_refuse(403)
    if call.caller == "anonymous" and any(name.startswith("Response") for name in given):
        exchange.may_refuse((400, 403))
