"""The condition keys that policies may use.

Rucket accepts all global and S3 condition keys that AWS defines. Some of them never have a value.
Any other key with the prefix ``aws:`` or ``s3:`` is rejected as a typo, because a Deny statement
with a misspelled key would not protect anything.

Source: Service Authorization Reference, "Condition keys for Amazon S3", and IAM User Guide, "AWS
global condition context keys".
"""

from __future__ import annotations

from typing import Final

from rucket.policy.actions import ACTIONS_WITHOUT_VERSION, OBJECT_ACTIONS


def _keys(prefix: str, names: str) -> frozenset[str]:
    return frozenset(f"{prefix}:{name}" for name in names.split())


PROVIDED_KEYS: Final = _keys(
    "aws",
    """
    currenttime epochtime federatedprovider multifactorauthpresent principalaccount principalarn
    principalisawsservice principalservicename principalservicenameslist principaltype referer
    requestedregion resourceaccount securetransport sourceaccount sourcearn sourceidentity sourceip
    tagkeys tokenissuetime useragent userid username viaawsservice
    """,
) | _keys(
    "s3",
    """
    authtype delimiter if-match if-none-match locationconstraint max-keys object-lock-legal-hold
    object-lock-mode object-lock-remaining-retention-days object-lock-retain-until-date
    objectcreationoperation prefix requestobjecttagkeys resourceaccount signatureage
    signatureversion tlsversion versionid x-amz-acl x-amz-content-sha256 x-amz-copy-source
    x-amz-grant-full-control x-amz-grant-read x-amz-grant-read-acp x-amz-grant-write
    x-amz-grant-write-acp x-amz-metadata-directive x-amz-object-ownership
    x-amz-server-side-encryption x-amz-server-side-encryption-aws-kms-key-id
    x-amz-server-side-encryption-customer-algorithm x-amz-storage-class
    x-amz-bucket-namespace x-amz-website-redirect-location
    """,
)
"""The supported condition keys, in lowercase. Rucket sets them in the same situations as AWS."""

ABSENT_KEYS: Final = _keys(
    "aws",
    """
    assumedroot calledvia calledviaawsmcp calledviafirst calledvialast chatbotsourcearn
    ec2instancesourceprivateipv4 ec2instancesourcevpc ismcpserviceaction multifactorauthage
    principalorgid principalorgpaths resourceorgid resourceorgpaths signinsessionarn sourceorgid
    sourceorgpaths sourceowner sourcevpc sourcevpcarn sourcevpce viaawsmcpservice vpceaccount
    vpceorgid vpceorgpaths vpcsourceip
    """,
) | _keys(
    "s3",
    """
    accessgrantscope accessgrantsinstancearn accessgrantslocationscope accesspointnetworkorigin
    annotation-prefix dataaccesspointaccount dataaccesspointarn deliverysourcearn destinationregion
    existingjoboperation existingjobpriority inventoryaccessibleoptionalfields
    isreplicationpauserequest jobsuspendedcause logtype max-annotation-results
    object-lock-event-hold object-lock-event-hold-duration-days requestjoboperation
    requestjobpriority resourcearnbeingauthorized
    x-amz-object-annotation-directive x-amz-object-if-match
    """,
)
"""Keys that are always absent, because they refer to features of AWS that Rucket does not have."""

EXISTING_TAG: Final = "s3:existingobjecttag/"
BUCKET_TAGS: Final = ("aws:resourcetag/", "s3:buckettag/")
TAG_KEYS: Final = (
    EXISTING_TAG,
    *BUCKET_TAGS,
    "aws:principaltag/",
    "aws:requesttag/",
    "s3:requestobjecttag/",
)
"""The supported condition key prefixes that are followed by a tag key."""

ABSENT_TAG_KEYS: Final = ("s3:accesspointtag/",)

IAM_KEYS: Final = _keys(
    "iam",
    """
    accountpropertynamespaces associatedresourcearn awsservicename delegationduration
    delegationrequestowner fido-certification fido-fips-140-2-certification
    fido-fips-140-3-certification notificationchannel organizationspolicyid passedtoservice
    permissionsboundary policyarn registersecuritykey roletemplatearn
    servicespecificcredentialagedays servicespecificcredentialservicename templatearn
    """,
)
"""Additional keys that identity policies may use. ``iam:ResourceTag/`` keys are also allowed.

Requests provide only ``iam:PassedToService``, ``iam:PermissionsBoundary`` and ``iam:PolicyARN``.
"""


_OWN_PREFIXES: Final = ("aws:", "iam:", "s3:")
LISTING_KEYS: Final = frozenset({"s3:delimiter", "s3:max-keys", "s3:prefix"})
LISTING_ACTIONS: Final = frozenset(
    {"s3:ListBucket", "s3:ListBucketMultipartUploads", "s3:ListBucketVersions"}
)
_ACTIONS_ON_VERSIONS: Final = OBJECT_ACTIONS - ACTIONS_WITHOUT_VERSION


def may_be_provided(name: str, actions: frozenset[str]) -> bool:
    """Returns whether a request for any of these actions can provide a condition key.

    Only listings have a prefix, delimiter and limit. An object's existing tags are available only
    to actions on an existing version. They are not available to overwrites or deletes.
    """
    lowered = name.lower()
    if lowered in LISTING_KEYS:
        return not LISTING_ACTIONS.isdisjoint(actions)
    if lowered.startswith(EXISTING_TAG):
        return not _ACTIONS_ON_VERSIONS.isdisjoint(actions)
    return True


def is_condition_key(name: str) -> bool:
    """Returns whether a name is a global or S3 condition key, even one that Rucket never sets."""
    lowered = name.lower()
    return (
        lowered in PROVIDED_KEYS
        or lowered in ABSENT_KEYS
        or lowered.startswith((*TAG_KEYS, *ABSENT_TAG_KEYS))
    )


def is_bucket_policy_key(name: str) -> bool:
    """Returns whether a bucket policy may use a condition key.

    An identity provider's claim is recognized by the dot or the port in the issuer's host name.
    """
    issuer = name.rpartition(":")[0]
    is_claim = not name.lower().startswith(_OWN_PREFIXES) and ("." in issuer or ":" in issuer)
    return is_claim or is_condition_key(name)


def is_identity_policy_key(name: str) -> bool:
    """Returns whether an identity policy or a trust policy may use a condition key.

    The keys of other services and of identity providers are not checked.
    """
    lowered = name.lower()
    return (
        not lowered.startswith(_OWN_PREFIXES)
        or lowered in IAM_KEYS
        or lowered.startswith("iam:resourcetag/")
        or is_condition_key(lowered)
    )
