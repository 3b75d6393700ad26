"""Authorizes every request in a single decision, based on policies, ownership and ACLs.

The first rule that applies decides:

1. Only the bucket owner may read or change the bucket policy.
2. If the policy denies the request, it is refused, even for the owner.
3. If the policy is public and the public access block restricts public buckets, only the owner and
  S3 services may continue.
4. If the bucket owner does not own the object, only the object's owner and its ACL grantees are
  allowed.
5. The request is allowed if it comes from the bucket owner, the policy allows it, or an ACL grants
  it.
6. Otherwise, the request is refused.

With ``BucketOwnerEnforced``, the bucket owner owns all objects and ACLs grant nothing. The bucket
owner can always fix the policy. No other user can, even if the policy allows everything. Rucket's
root user is an ordinary owner who may also use the admin API.

An IAM user needs both the account's permission and an Allow in the user's own policies. In the
account's own buckets, it is sufficient that the bucket grants access to that user by name or to
everyone.

Source: S3 User Guide, "How Amazon S3 authorizes a request", "Controlling ownership of objects" and
"Blocking public access", and IAM User Guide, "Policy evaluation logic".
"""

from __future__ import annotations

import enum
from typing import TYPE_CHECKING, NamedTuple

import msgspec

from rucket.model.configurations import (
    ACL,
    OWNERSHIP,
    POLICY,
    PUBLIC_ACCESS_BLOCK,
    OwnershipControls,
    PublicAccessBlock,
    find_configuration,
)
from rucket.model.errors import AccessDenied
from rucket.model.names import BUCKET_ARN_PREFIX
from rucket.service.authorization.access_control_list import stored_acl
from rucket.service.authorization.actions import (
    BUCKET_PERMISSIONS,
    OBJECT_PERMISSIONS,
)
from rucket.service.authorization.bucket_policy import Effect, read_policy
from rucket.service.authorization.identity_policy import decide_by_policies
from rucket.service.authorization.requester import Requester

if TYPE_CHECKING:
    from collections.abc import Sequence

    from rucket.model.records import BucketInfo, ObjectMetadata
    from rucket.service.authorization.access_control_list import Grant
    from rucket.service.authorization.bucket_policy import Statement
    from rucket.service.authorization.policy_conditions import ConditionContext
    from rucket.service.authorization.requester import Identity

OWNER_ENFORCED = "BucketOwnerEnforced"
OWNER_PREFERRED = "BucketOwnerPreferred"
OBJECT_WRITER = "ObjectWriter"

_EXISTING_TAG = "s3:existingobjecttag/"
_POLICY_ACTIONS = frozenset({"s3:PutBucketPolicy", "s3:GetBucketPolicy", "s3:DeleteBucketPolicy"})
_SOMEBODY = Requester("", "", "")
"""An authenticated requester who belongs to no other group."""


class Reason(enum.Enum):
    """The reason for an authorization decision."""

    POLICY_DENIES = "a statement of the bucket policy denies it"
    BUCKET_OWNER = "the bucket is the requester's"
    OBJECT_OWNER = "the object is the requester's"
    POLICY_ALLOWS = "a statement of the bucket policy allows it"
    PUBLIC_POLICY_RESTRICTED = (
        "the bucket policy is public, and the public access block (RestrictPublicBuckets) leaves "
        "such a bucket to its owner"
    )
    BUCKET_ACL = "the bucket's ACL grants it"
    OBJECT_ACL = "the object's ACL grants it"
    NOT_THE_BUCKETS = (
        "the object isn't the bucket owner's, so that the bucket policy can't allow it, and its "
        "own ACL doesn't"
    )
    USER_POLICY_DENIES = "a statement of the user's own policies denies it"
    USER_POLICY_ALLOWS = "a statement of the user's own policies allows it, and it is the account's"
    USER_HAS_NO_POLICY = (
        "no policy of the user allows it, and the bucket is another account's, or lets in neither "
        "them by name nor everybody"
    )
    POLICY_IS_OWNERS = "the bucket policy is for the bucket's owner alone, whatever it says"
    NOTHING = "no statement of a bucket policy, no ownership and no ACL allows it"


class Decision(NamedTuple):
    """Whether a request is allowed, and why.

    Attributes:
        statement: The deciding statement of the bucket policy or a user policy, if any.
    """

    is_allowed: bool
    reason: Reason
    statement: Statement | None = None
    grant: Grant | None = None


class Access(msgspec.Struct, frozen=True):
    """A request for access.

    Attributes:
        action: The action name, as used in policies.
        key: The object key, or None for bucket actions.
    """

    requester: Requester
    action: str
    key: str | None
    known: ConditionContext


class EmptyContext:
    """A request context that provides no condition keys."""

    def values(self, key: str) -> Sequence[str] | None:
        """Always returns None."""
        del key
        return None


NOTHING_KNOWN = EmptyContext()


class _KnownObject:
    """A request context that also provides the tags of the object."""

    def __init__(self, known: ConditionContext, tags: dict[str, str]) -> None:
        self._known = known
        self._tags = tags

    def values(self, key: str) -> Sequence[str] | None:
        if key[: len(_EXISTING_TAG)].lower() != _EXISTING_TAG:
            return self._known.values(key)
        value = self._tags.get(key[len(_EXISTING_TAG) :])
        return None if value is None else (value,)


def object_ownership(bucket: BucketInfo) -> str:
    """Returns a bucket's Object Ownership setting, which defaults to `OBJECT_WRITER`."""
    controls = find_configuration(bucket, OWNERSHIP, OwnershipControls)
    return OBJECT_WRITER if controls is None else controls.rule[0].object_ownership


def decide(
    access: Access,
    bucket: BucketInfo,
    metadata: ObjectMetadata | None = None,
    *,
    is_for_account: bool = False,
) -> Decision:
    """Decides whether a request to a bucket is allowed.

    Args:
        metadata: The version that the request refers to, if any.
        is_for_account: Evaluate only the account's permission, ignoring the IAM user's own
            policies.
    """
    requester, action = access.requester, access.action
    if requester.identity is not None and not is_for_account:
        return _decide_for_user(access, requester.identity, bucket, metadata)
    owns_bucket = requester.canonical_id == bucket.owner_id and not requester.is_anonymous
    if action in _POLICY_ACTIONS:
        if not owns_bucket:
            return Decision(False, Reason.POLICY_IS_OWNERS)  # noqa: FBT003
        if requester.identity is None:
            return Decision(True, Reason.BUCKET_OWNER)  # noqa: FBT003
    document = bucket.configurations.get(POLICY)
    statement = None
    if document is not None:
        known = access.known if metadata is None else _KnownObject(access.known, metadata.tags)
        resource = bucket.name if access.key is None else f"{bucket.name}/{access.key}"
        names = requester.principal_names
        statement = read_policy(document).evaluate(names, action, resource, known)
        if statement is not None and statement.effect is Effect.DENY:
            return Decision(False, Reason.POLICY_DENIES, statement)  # noqa: FBT003
    block = find_configuration(bucket, PUBLIC_ACCESS_BLOCK, PublicAccessBlock)
    if (
        not owns_bucket
        and not requester.service
        and document is not None
        and block is not None
        and block.restrict_public_buckets
        and read_policy(document).is_public
    ):
        return Decision(False, Reason.PUBLIC_POLICY_RESTRICTED)  # noqa: FBT003
    if (
        metadata is not None
        and action in OBJECT_PERMISSIONS
        and metadata.owner_id != bucket.owner_id
        and object_ownership(bucket) != OWNER_ENFORCED
    ):
        if metadata.owner_id == requester.canonical_id and not requester.is_anonymous:
            return Decision(True, Reason.OBJECT_OWNER)  # noqa: FBT003
        reason = Reason.NOT_THE_BUCKETS
    elif owns_bucket:
        return Decision(True, Reason.BUCKET_OWNER)  # noqa: FBT003
    elif statement is not None:
        return Decision(True, Reason.POLICY_ALLOWS, statement)  # noqa: FBT003
    else:
        reason = Reason.NOTHING
    granted = _decide_by_acl(access, bucket, metadata, block)
    return Decision(False, reason) if granted is None else granted  # noqa: FBT003


def _decide_for_user(
    access: Access, identity: Identity, bucket: BucketInfo, metadata: ObjectMetadata | None
) -> Decision:
    """Decides a request from an IAM user."""
    known = access.known if metadata is None else _KnownObject(access.known, metadata.tags)
    resource = bucket.name if access.key is None else f"{bucket.name}/{access.key}"
    own = decide_by_policies(identity.policies, access.action, BUCKET_ARN_PREFIX + resource, known)
    if own is not None and own.effect is Effect.DENY:
        return Decision(False, Reason.USER_POLICY_DENIES, own)  # noqa: FBT003
    document, by_name = bucket.configurations.get(POLICY), None
    if document is not None:
        # NotPrincipal must list the user too. Listing only the user's account is not enough.
        alone = frozenset({access.requester.arn})
        by_name = read_policy(document).evaluate(alone, access.action, resource, known)
        if by_name is not None and by_name.effect is Effect.DENY:
            return Decision(False, Reason.POLICY_DENIES, by_name)  # noqa: FBT003
    if own is None and access.requester.canonical_id != bucket.owner_id:
        return Decision(False, Reason.USER_HAS_NO_POLICY)  # noqa: FBT003
    decision = decide(access, bucket, metadata, is_for_account=True)
    if not decision.is_allowed:
        return decision
    if own is not None:
        is_at_home = decision.reason in (Reason.BUCKET_OWNER, Reason.OBJECT_OWNER)
        return Decision(True, Reason.USER_POLICY_ALLOWS, own) if is_at_home else decision  # noqa: FBT003
    if by_name is not None:
        return Decision(True, Reason.POLICY_ALLOWS, by_name)  # noqa: FBT003
    block = find_configuration(bucket, PUBLIC_ACCESS_BLOCK, PublicAccessBlock)
    anybody = msgspec.structs.replace(access, requester=_SOMEBODY)
    granted = _decide_by_acl(anybody, bucket, metadata, block)
    return granted or Decision(False, Reason.USER_HAS_NO_POLICY)  # noqa: FBT003


def _decide_by_acl(
    access: Access,
    bucket: BucketInfo,
    metadata: ObjectMetadata | None,
    block: PublicAccessBlock | None,
) -> Decision | None:
    """Returns the decision if an ACL grants access, otherwise None."""
    if object_ownership(bucket) == OWNER_ENFORCED:
        return None
    if metadata is not None and access.action in OBJECT_PERMISSIONS:
        reason, permission = Reason.OBJECT_ACL, OBJECT_PERMISSIONS[access.action]
        acl = stored_acl(metadata.acl, metadata.owner_id)
    elif access.action in BUCKET_PERMISSIONS:
        reason, permission = Reason.BUCKET_ACL, BUCKET_PERMISSIONS[access.action]
        acl = stored_acl(bucket.configurations.get(ACL), bucket.owner_id)
    else:
        return None
    ignores_public = block is not None and block.ignore_public_acls
    grant = acl.grant_to(access.requester, permission, ignores_public=ignores_public)
    return None if grant is None else Decision(True, reason, grant=grant)  # noqa: FBT003


def authorize(access: Access, bucket: BucketInfo, metadata: ObjectMetadata | None = None) -> None:
    """Checks that a request is allowed, with a fast path for the owner of a bucket without a
    policy.

    Raises:
        AccessDenied: The request is not allowed.
    """
    requester = access.requester
    if (
        requester.canonical_id == bucket.owner_id
        and not requester.is_anonymous
        and requester.identity is None
        and POLICY not in bucket.configurations
        and (metadata is None or metadata.owner_id == bucket.owner_id)
    ):
        return
    if not decide(access, bucket, metadata).is_allowed:
        raise AccessDenied


def may(access: Access, action: str, bucket: BucketInfo) -> bool:
    """Returns whether the same requester may also perform `action` on the bucket."""
    return decide(msgspec.structs.replace(access, action=action, key=None), bucket).is_allowed


def authorize_account(
    requester: Requester,
    action: str,
    resource: str = f"{BUCKET_ARN_PREFIX}*",
    known: ConditionContext = NOTHING_KNOWN,
) -> None:
    """Checks that `requester` may perform an action that does not refer to an existing bucket.

    Such actions are ``s3:ListAllMyBuckets``, the actions that create a bucket, and
    ``iam:PassRole``, which lets Rucket act on behalf of the account.

    Raises:
        AccessDenied: The action is not allowed.
    """
    if requester.is_anonymous:
        raise AccessDenied
    if requester.identity is not None:
        own = decide_by_policies(requester.identity.policies, action, resource, known)
        if own is None or own.effect is Effect.DENY:
            raise AccessDenied
