"""The IAM actions that each S3 operation requires, depending on the request headers.

Every permission check for an S3 request takes its action from `OPERATIONS`. An operation that reads
or deletes a second object, such as the source of a copy, uses the GetObject or DeleteObject entry
for that object.

Source: S3 User Guide, "Required permissions for Amazon S3 API operations", "Conditional writes" and
"Conditional deletes", and the Permissions section of each operation in the S3 API Reference.
"""

from __future__ import annotations

import enum
from typing import TYPE_CHECKING, Final, NamedTuple

if TYPE_CHECKING:
    from collections.abc import Callable, Iterator, Mapping

TAGS_IN_BODY: Final = "Tags"
OWNERS_IN_LISTING: Final = "Owner"
"""Elements of a request or response body, which `OPERATIONS` treats like headers."""


class Enforcement(enum.Enum):
    """What happens if the requester lacks the permission required by a `HeaderRule`."""

    REQUIRED = enum.auto()
    """The request is refused."""
    ATTRIBUTE = enum.auto()
    """The request is refused, with two exceptions in which the bucket need not grant the action.

    One is a requester whom the bucket's ACL lets write, because no ACL can grant such an action.
    The other is a grant that names only the bucket's owner.
    """
    READS_TARGET = enum.auto()
    """The request is refused. The action is checked on the object that the request replaces or
    deletes, because the response reveals something about that object.
    """
    BYPASS = enum.auto()
    """The header has no effect."""
    RESPONSE = enum.auto()
    """The request is allowed, but the header is left out of the response."""


class HeaderRule(NamedTuple):
    """An additional action that a header requires.

    Attributes:
        applies: Returns whether a given header value requires the action.
        version_action: Replaces `action` if the request has a version ID.
    """

    header: str
    action: str
    enforcement: Enforcement = Enforcement.REQUIRED
    applies: Callable[[str], bool] = lambda _: True
    version_action: str = ""


class Requirement(NamedTuple):
    """The IAM actions that an operation requires.

    Attributes:
        version_action: Replaces `action` if the request has a version ID.
    """

    action: str
    version_action: str = ""
    rules: tuple[HeaderRule, ...] = ()


def _grants_third_party_access(canned_acl: str) -> bool:
    return canned_acl not in ("", "private", "bucket-owner-read", "bucket-owner-full-control")


def _is_specific_etag(value: str) -> bool:
    return value.strip() != "*"


def _is_true(value: str) -> bool:
    return value.lower() == "true"


def _acl_rules(action: str, enforcement: Enforcement) -> tuple[HeaderRule, ...]:
    grants = ("full-control", "read", "read-acp", "write", "write-acp")
    return (
        HeaderRule("x-amz-acl", action, enforcement, _grants_third_party_access),
        *(HeaderRule(f"x-amz-grant-{name}", action, enforcement) for name in grants),
    )


def _read_rule(header: str, applies: Callable[[str], bool] = lambda _: True) -> HeaderRule:
    return HeaderRule(header, "s3:GetObject", Enforcement.READS_TARGET, applies)


def _replica_rule(action: str) -> HeaderRule:
    return HeaderRule(
        "x-amz-replication-status", action, applies=lambda value: value.upper() == "REPLICA"
    )


_TAGS: Final = HeaderRule("x-amz-tagging", "s3:PutObjectTagging", Enforcement.ATTRIBUTE, bool)
_NEW_OBJECT: Final = (
    _TAGS,
    *_acl_rules("s3:PutObjectAcl", Enforcement.ATTRIBUTE),
    HeaderRule("x-amz-object-lock-mode", "s3:PutObjectRetention"),
    HeaderRule("x-amz-object-lock-legal-hold", "s3:PutObjectLegalHold"),
    _replica_rule("s3:ReplicateObject"),
)
_CONDITIONAL_WRITE: Final = (_read_rule("if-match"),)
_BYPASS: Final = HeaderRule(
    "x-amz-bypass-governance-retention",
    "s3:BypassGovernanceRetention",
    Enforcement.BYPASS,
    _is_true,
)
_DELETION: Final = (
    _read_rule("if-match", _is_specific_etag),
    _read_rule("x-amz-if-match-size"),
    _read_rule("x-amz-if-match-last-modified-time"),
    _BYPASS,
)
_OBJECT_RESPONSE: Final = (
    HeaderRule(
        "x-amz-tagging-count",
        "s3:GetObjectTagging",
        Enforcement.RESPONSE,
        version_action="s3:GetObjectVersionTagging",
    ),
    HeaderRule("x-amz-object-lock-mode", "s3:GetObjectRetention", Enforcement.RESPONSE),
    HeaderRule(
        "x-amz-object-lock-retain-until-date", "s3:GetObjectRetention", Enforcement.RESPONSE
    ),
    HeaderRule("x-amz-object-lock-legal-hold", "s3:GetObjectLegalHold", Enforcement.RESPONSE),
)

_HEADER_RULES: Final[dict[str, tuple[HeaderRule, ...]]] = {
    "CompleteMultipartUpload": _CONDITIONAL_WRITE,
    "CopyObject": (*_NEW_OBJECT, *_CONDITIONAL_WRITE),
    "CreateBucket": (
        *_acl_rules("s3:PutBucketAcl", Enforcement.REQUIRED),
        HeaderRule("x-amz-object-ownership", "s3:PutBucketOwnershipControls", applies=bool),
        *(
            HeaderRule("x-amz-bucket-object-lock-enabled", action, applies=_is_true)
            for action in ("s3:PutBucketObjectLockConfiguration", "s3:PutBucketVersioning")
        ),
        HeaderRule(TAGS_IN_BODY, "s3:TagResource"),
    ),
    "CreateMultipartUpload": _NEW_OBJECT,
    "DeleteObject": (*_DELETION, _replica_rule("s3:ReplicateDelete")),
    "DeleteObjects": _DELETION,
    "GetObject": _OBJECT_RESPONSE,
    "HeadObject": _OBJECT_RESPONSE,
    "ListObjectsV2": (HeaderRule(OWNERS_IN_LISTING, "s3:GetObjectAcl", Enforcement.RESPONSE),),
    "PostObject": (*_NEW_OBJECT, *_CONDITIONAL_WRITE),
    "PutObject": (*_NEW_OBJECT, *_CONDITIONAL_WRITE),
    "PutObjectLegalHold": (_replica_rule("s3:ReplicateObject"),),
    "PutObjectRetention": (_BYPASS, _replica_rule("s3:ReplicateObject")),
    "PutObjectTagging": (_replica_rule("s3:ReplicateTags"),),
    "RenameObject": (
        _TAGS,
        *_CONDITIONAL_WRITE,
        _read_rule("if-none-match", _is_specific_etag),
        _read_rule("if-modified-since"),
        _read_rule("if-unmodified-since"),
    ),
}

# Each line has an operation, its action, and the action for a request with a version ID.
_ACTIONS: Final = """
    AbortMultipartUpload                AbortMultipartUpload
    CompleteMultipartUpload             PutObject
    CopyObject                          PutObject
    CreateBucket                        CreateBucket
    CreateMultipartUpload               PutObject
    DeleteBucket                        DeleteBucket
    DeleteBucketCors                    PutBucketCORS
    DeleteBucketEncryption              PutEncryptionConfiguration
    DeleteBucketLifecycle               PutLifecycleConfiguration
    DeleteBucketOwnershipControls       PutBucketOwnershipControls
    DeleteBucketPolicy                  DeleteBucketPolicy
    DeleteBucketReplication             PutReplicationConfiguration
    DeleteBucketTagging                 PutBucketTagging
    DeleteBucketWebsite                 DeleteBucketWebsite
    DeleteObject                        DeleteObject            DeleteObjectVersion
    DeleteObjects                       DeleteObject            DeleteObjectVersion
    DeleteObjectTagging                 DeleteObjectTagging     DeleteObjectVersionTagging
    DeletePublicAccessBlock             PutBucketPublicAccessBlock
    GetBucketAccelerateConfiguration    GetAccelerateConfiguration
    GetBucketAbac                       GetBucketAbac
    GetBucketAcl                        GetBucketAcl
    GetBucketCors                       GetBucketCORS
    GetBucketEncryption                 GetEncryptionConfiguration
    GetBucketLifecycleConfiguration     GetLifecycleConfiguration
    GetBucketLocation                   GetBucketLocation
    GetBucketLogging                    GetBucketLogging
    GetBucketNotificationConfiguration  GetBucketNotification
    GetBucketOwnershipControls          GetBucketOwnershipControls
    GetBucketPolicy                     GetBucketPolicy
    GetBucketPolicyStatus               GetBucketPolicyStatus
    GetBucketReplication                GetReplicationConfiguration
    GetBucketRequestPayment             GetBucketRequestPayment
    GetBucketTagging                    GetBucketTagging
    GetBucketVersioning                 GetBucketVersioning
    GetBucketWebsite                    GetBucketWebsite
    GetObject                           GetObject               GetObjectVersion
    GetObjectAcl                        GetObjectAcl            GetObjectVersionAcl
    GetObjectAttributes                 GetObjectAttributes     GetObjectVersionAttributes
    GetObjectLegalHold                  GetObjectLegalHold
    GetObjectLockConfiguration          GetBucketObjectLockConfiguration
    GetObjectRetention                  GetObjectRetention
    GetObjectTagging                    GetObjectTagging        GetObjectVersionTagging
    GetPublicAccessBlock                GetBucketPublicAccessBlock
    HeadBucket                          ListBucket
    HeadObject                          GetObject               GetObjectVersion
    ListBuckets                         ListAllMyBuckets
    ListMultipartUploads                ListBucketMultipartUploads
    ListNotificationTargets             GetBucketNotification
    ListObjectAnnotations               ListObjectAnnotations
    ListObjects                         ListBucket
    ListObjectsV2                       ListBucket
    ListObjectVersions                  ListBucketVersions
    ListParts                           ListMultipartUploadParts
    ListTagsForResource                 ListTagsForResource
    PostObject                          PutObject
    PutBucketAbac                       PutBucketAbac
    PutBucketAccelerateConfiguration    PutAccelerateConfiguration
    PutBucketAcl                        PutBucketAcl
    PutBucketCors                       PutBucketCORS
    PutBucketEncryption                 PutEncryptionConfiguration
    PutBucketLifecycleConfiguration     PutLifecycleConfiguration
    PutBucketLogging                    PutBucketLogging
    PutBucketNotificationConfiguration  PutBucketNotification
    PutBucketOwnershipControls          PutBucketOwnershipControls
    PutBucketPolicy                     PutBucketPolicy
    PutBucketReplication                PutReplicationConfiguration
    PutBucketRequestPayment             PutBucketRequestPayment
    PutBucketTagging                    PutBucketTagging
    PutBucketVersioning                 PutBucketVersioning
    PutBucketWebsite                    PutBucketWebsite
    PutObject                           PutObject
    PutObjectAcl                        PutObjectAcl            PutObjectVersionAcl
    PutObjectLegalHold                  PutObjectLegalHold
    PutObjectLockConfiguration          PutBucketObjectLockConfiguration
    PutObjectRetention                  PutObjectRetention
    PutObjectTagging                    PutObjectTagging        PutObjectVersionTagging
    PutPublicAccessBlock                PutBucketPublicAccessBlock
    RenameObject                        PutObject
    RestoreObject                       RestoreObject
    TagResource                         TagResource
    UntagResource                       UntagResource
    UploadPart                          PutObject
    UploadPartCopy                      PutObject
""" + "".join(
    f"""
    DeleteBucket{report}Configuration   Put{report}Configuration
    GetBucket{report}Configuration      Get{report}Configuration
    ListBucket{report}Configurations    Get{report}Configuration
    """
    for report in ("Analytics", "IntelligentTiering", "Inventory", "Metrics")
)

OPERATIONS: Final = {
    words[0]: Requirement(f"s3:{words[1]}", f"s3:{words[-1]}", _HEADER_RULES.get(words[0], ()))
    for words in map(str.split, _ACTIONS.splitlines())
    if words
}
"""The required actions for each operation, keyed by S3 API operation name."""


def action_of(operation: str, *, has_version: bool = False) -> str:
    """Returns the action that an operation always requires."""
    requirement = OPERATIONS[operation]
    return requirement.version_action if has_version else requirement.action


def rules_for(operation: str, headers: Mapping[str, str]) -> Iterator[HeaderRule]:
    """Yields the rules that apply to a request's headers, excluding rules about the response."""
    for rule in OPERATIONS[operation].rules:
        value = headers.get(rule.header)
        if (
            value is not None
            and rule.enforcement is not Enforcement.RESPONSE
            and rule.applies(value)
        ):
            yield rule


def response_rules(operation: str) -> Iterator[HeaderRule]:
    """Yields the rules for the parts of a response that require an additional action."""
    return (
        rule for rule in OPERATIONS[operation].rules if rule.enforcement is Enforcement.RESPONSE
    )
