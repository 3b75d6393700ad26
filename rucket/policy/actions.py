"""The actions that S3 policies support, and the ACL permissions that correspond to them.

Any other action in a bucket policy is rejected as a typo, because a Deny statement with a
misspelled action would not protect anything.

Source: Service Authorization Reference, "Actions, resources, and condition keys for Amazon S3", and
S3 User Guide, "Access control list (ACL) overview" and "Mapping of ACL permissions and access
policy permissions".
"""

from __future__ import annotations

OBJECT_ACTIONS = frozenset(
    f"s3:{name}"
    for name in """
    AbortMultipartUpload BypassGovernanceRetention DeleteObject DeleteObjectAnnotation
    DeleteObjectTagging DeleteObjectVersion DeleteObjectVersionAnnotation DeleteObjectVersionTagging
    GetObject GetObjectAcl GetObjectAnnotation GetObjectAttributes GetObjectLegalHold
    GetObjectRetention GetObjectTagging GetObjectTorrent GetObjectVersion GetObjectVersionAcl
    GetObjectVersionAnnotation GetObjectVersionAttributes GetObjectVersionForReplication
    GetObjectVersionTagging GetObjectVersionTorrent InitiateReplication ListMultipartUploadParts
    ObjectOwnerOverrideToBucketOwner PutObject PutObjectAcl PutObjectAnnotation PutObjectLegalHold
    PutObjectRetention PutObjectTagging PutObjectVersionAcl PutObjectVersionAnnotation
    PutObjectVersionTagging ReplicateDelete ReplicateObject ReplicateTags RestoreObject
    ListObjectAnnotations UpdateObjectEncryption
    """.split()
)
"""Actions on ``bucket/key``."""

ACTIONS_WITHOUT_VERSION = frozenset(
    f"s3:{name}"
    for name in """
    AbortMultipartUpload BypassGovernanceRetention DeleteObject DeleteObjectVersion
    ListMultipartUploadParts PutObject
    """.split()
)
"""Object actions whose authorization depends only on the bucket, and not on the object's owner."""

BUCKET_ACTIONS = frozenset(
    f"s3:{name}"
    for name in """
    CreateBucket CreateBucketMetadataTableConfiguration DeleteBucket
    DeleteBucketMetadataTableConfiguration DeleteBucketPolicy DeleteBucketWebsite
    GetAccelerateConfiguration GetAnalyticsConfiguration GetBucketAbac GetBucketAcl GetBucketCORS
    GetBucketLocation GetBucketLogging GetBucketMetadataTableConfiguration GetBucketNotification
    GetBucketObjectLockConfiguration GetBucketOwnershipControls GetBucketPolicy
    GetBucketPolicyStatus GetBucketPublicAccessBlock GetBucketRequestPayment GetBucketTagging
    GetBucketVersioning GetBucketWebsite GetEncryptionConfiguration
    GetIntelligentTieringConfiguration GetInventoryConfiguration GetLifecycleConfiguration
    GetMetricsConfiguration GetReplicationConfiguration ListBucket ListBucketMultipartUploads
    ListBucketVersions ListTagsForResource PutAccelerateConfiguration PutAnalyticsConfiguration
    PutBucketAbac PutBucketAcl PutBucketCORS PutBucketLogging PutBucketNotification
    PutBucketObjectLockConfiguration PutBucketOwnershipControls PutBucketPolicy
    PutBucketPublicAccessBlock PutBucketRequestPayment PutBucketTagging PutBucketVersioning
    PutBucketWebsite PutEncryptionConfiguration PutIntelligentTieringConfiguration
    PutInventoryConfiguration PutLifecycleConfiguration PutMetricsConfiguration
    PutReplicationConfiguration TagResource UntagResource
    UpdateBucketMetadataInventoryTableConfiguration UpdateBucketMetadataJournalTableConfiguration
    """.split()
)
"""Actions on ``bucket``."""

ACTIONS = OBJECT_ACTIONS | BUCKET_ACTIONS

LISTEN_TO_BUCKET = "s3:ListenBucketNotification"
LISTEN_TO_ACCOUNT = "s3:ListenNotification"
IDENTITY_ACTIONS = ACTIONS | {"s3:ListAllMyBuckets", LISTEN_TO_BUCKET, LISTEN_TO_ACCOUNT}
"""The S3 actions of identity policies, which include some that a bucket policy cannot name."""

ADMIN_PREFIX = "admin:"

READ, WRITE, READ_ACP, WRITE_ACP = "READ", "WRITE", "READ_ACP", "WRITE_ACP"
FULL_CONTROL = "FULL_CONTROL"

BUCKET_PERMISSIONS = {
    "s3:ListBucket": READ,
    "s3:ListBucketVersions": READ,
    "s3:ListBucketMultipartUploads": READ,
    "s3:PutObject": WRITE,
    "s3:DeleteObject": WRITE,
    "s3:GetBucketAcl": READ_ACP,
    "s3:PutBucketAcl": WRITE_ACP,
}
"""The bucket ACL permission that each action requires. ACLs cannot grant other bucket actions.

WRITE includes deleting objects, but not permanently deleting versions.
"""

OBJECT_PERMISSIONS = {
    "s3:GetObject": READ,
    "s3:GetObjectVersion": READ,
    "s3:GetObjectAttributes": READ,
    "s3:GetObjectVersionAttributes": READ,
    "s3:GetObjectAcl": READ_ACP,
    "s3:GetObjectVersionAcl": READ_ACP,
    "s3:PutObjectAcl": WRITE_ACP,
    "s3:PutObjectVersionAcl": WRITE_ACP,
}
"""The object ACL permission that each action requires."""


def is_admin_action(action: str) -> bool:
    """Returns whether an action or an action pattern explicitly refers to the admin API."""
    return action[: len(ADMIN_PREFIX)].lower() == ADMIN_PREFIX
