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

These rules determine whether the requester's account has access. `apply_requester_policies` then
evaluates the identity-based policies, the permissions boundary and the session policies. It does
the same for trust policies and for actions that have no resource-based policy.

While a grant from another region is pending, a request must also pass the permissions that the
grant replaced (`rucket.state.grants.ordering`). A bucket that has met another bucket with the same
name restricts requests too (`rucket.state.access.suspended_settings`), and so does a declaration
that differs from the stored settings (`rucket.service.declarations.access`).

Source: S3 User Guide, "How Amazon S3 authorizes a request", "Controlling ownership of objects" and
"Blocking public access", and IAM User Guide, "Policy evaluation logic".
"""

from __future__ import annotations

import enum
from dataclasses import replace
from typing import TYPE_CHECKING, NamedTuple, Self

import msgspec

from rucket.model.buckets.compatibility import COMPATIBILITY
from rucket.model.buckets.configurations import (
    ACL,
    OWNERSHIP,
    POLICY,
    PUBLIC_ACCESS_BLOCK,
    OwnershipControls,
    PublicAccessBlock,
    abac_status,
    bucket_tagging,
    find_configuration,
)
from rucket.model.buckets.declared_limits import DECLARED_LIMITS, states_with_declared
from rucket.model.buckets.suspensions import FORMER_NAMES, SUSPENSION, former_names
from rucket.model.errors import AccessDenied
from rucket.model.grant_order import EARLIER_ACCESS
from rucket.model.names import BUCKET_ARN_PREFIX
from rucket.policy.access_control_list import stored_acl
from rucket.policy.actions import (
    BUCKET_PERMISSIONS,
    OBJECT_PERMISSIONS,
)
from rucket.policy.bucket_policy import Effect, PrincipalMatch, read_policy
from rucket.policy.condition_keys import BUCKET_TAGS, EXISTING_TAG
from rucket.policy.identity_policy import (
    decide_by_policies,
    is_unconditionally_allowed,
)
from rucket.policy.policy_conditions import ContextWithValues, UnknownValueError
from rucket.policy.requester import Requester, SessionKind
from rucket.service.authorization.earlier_states import (
    EarlierPrincipal,
    may_have_policy,
    states_of_bucket,
    states_of_incarnations,
)
from rucket.service.authorization.key_spellings import restricted_spellings
from rucket.state.regions.causality import UNKNOWN_TAGS, change_timestamps

if TYPE_CHECKING:
    from collections.abc import Callable, Iterable, Mapping, Sequence

    from rucket.model.records import BucketInfo, ObjectMetadata
    from rucket.policy.access_control_list import Grant
    from rucket.policy.bucket_policy import Statement
    from rucket.policy.policy_conditions import ConditionContext
    from rucket.policy.requester import NamedPolicy

OWNER_ENFORCED = "BucketOwnerEnforced"
OWNER_PREFERRED = "BucketOwnerPreferred"
OBJECT_WRITER = "ObjectWriter"
BUCKET_POLICY = "bucket-policy"
"""The label for the bucket policy in authorization decisions."""

KEYS_PER_RECORD_MAX = 1000
"""The number of extracted or streamed keys in one audit record."""

_RESOURCE_ACCOUNT = frozenset({"aws:resourceaccount", "s3:resourceaccount"})
_POLICY_ACTIONS = frozenset({"s3:PutBucketPolicy", "s3:GetBucketPolicy", "s3:DeleteBucketPolicy"})
_ROLE_SESSIONS = (SessionKind.ASSUMED_ROLE, SessionKind.WEB_IDENTITY)
_ANY_AUTHENTICATED = Requester("", "", "")
"""A placeholder requester who matches only the ACL grants that cover every authenticated user."""


class Reason(enum.Enum):
    """The reason for an authorization decision."""

    POLICY_DENIES = "a statement of the bucket policy denies it"
    BUCKET_OWNER = "the requester owns the bucket"
    OBJECT_OWNER = "the requester owns the object"
    POLICY_ALLOWS = "a statement of the bucket policy allows it"
    PUBLIC_POLICY_RESTRICTED = (
        "the bucket policy is public, and the public access block (RestrictPublicBuckets) limits "
        "access to the bucket's owner"
    )
    BUCKET_ACL = "the bucket's ACL grants it"
    OBJECT_ACL = "the object's ACL grants it"
    NOT_THE_BUCKETS = (
        "the bucket policy does not apply to an object of another account, and the object's ACL "
        "does not allow it"
    )
    USER_POLICY_DENIES = "a statement of the user's own policies denies it"
    USER_POLICY_ALLOWS = (
        "a statement of the user's own policies allows it, and the resource belongs to the "
        "user's account"
    )
    USER_HAS_NO_POLICY = (
        "no policy of the user allows it, and no bucket policy or ACL is enough on its own"
    )
    POLICY_IS_OWNERS = "only the bucket's owner can manage the bucket policy"
    NOTHING = "the requester is not the owner, and neither the bucket policy nor an ACL allows it"
    UPLOAD_INITIATOR = "the requester's account created the upload"
    ACCOUNT_ROOT = "the requester is the root user of the account"
    NO_IDENTITY_POLICY = "no identity-based policy allows it"
    BOUNDARY_DENIES = "a statement of the permissions boundary denies it"
    OUTSIDE_BOUNDARY = "the permissions boundary does not allow it"
    SESSION_POLICY_DENIES = "a statement of a session policy or a service key's policy denies it"
    OUTSIDE_SESSION_POLICY = "the session policy or the service key's policy does not allow it"
    TRUST_POLICY_ALLOWS = "a statement of the role's trust policy allows it"
    TRUST_POLICY_DENIES = "a statement of the role's trust policy denies it"
    NOT_TRUSTED = "no statement of the role's trust policy allows it"
    OWN_SERVICE_KEYS = "the service keys belong to the requester or to a user in its account"
    NOT_IN_ROOT_ACCOUNT = "admin actions apply only in the root user's account"
    OUTSIDE_ADMIN_NETWORKS = "admin actions are allowed only from server.admin_networks"


class Decision(msgspec.Struct, frozen=True):
    """Whether a request is allowed, and why.

    Attributes:
        statement: The deciding statement, if any.
        policy: The name of the deciding policy, if any. See `NamedPolicy.source`.
    """

    is_allowed: bool
    reason: Reason
    statement: Statement | None = None
    grant: Grant | None = None
    policy: str = ""

    @property
    def is_explicit_deny(self) -> bool:
        """Whether the request was refused by a Deny statement."""
        return self.statement is not None and self.statement.effect is Effect.DENY

    @property
    def statement_name(self) -> str:
        """The deciding statement's Sid, or its 1-based position if it has no Sid.

        The result is empty if no statement determined the outcome.
        """
        return "" if self.statement is None else self.statement.sid or str(self.statement.number)


class DecisionSummary(NamedTuple):
    """An authorization decision, summarized for the audit log.

    Attributes:
        reason: The name of the `Reason`, in lowercase.
        statement: The Sid of the deciding statement, or else its 1-based position.
    """

    action: str
    resource: str
    is_allowed: bool
    reason: str
    policy: str
    statement: str


class ChangedKey(NamedTuple):
    """One change in a batch, for the audit log.

    Attributes:
        error: The error code, if the change failed.
    """

    action: str
    key: str
    version_id: str = ""
    error: str = ""


class DecisionTrail:
    """Keeps the authorization decision that best explains a request.

    This is the first denial, or the first decision if nothing was denied.

    Attributes:
        extracted: The keys that the request was allowed to store from an archive.
        changed: The keys that a restore or an import has changed, or has failed to change.
        streamed: The first keys whose events a listener has received.
        on_allowed: Receives each access to a bucket that is allowed.
    """

    __slots__ = (
        "_is_foreign",
        "_recorded",
        "changed",
        "extracted",
        "on_allowed",
        "streamed",
        "streamed_count",
    )

    def __init__(self) -> None:
        self._recorded: tuple[str, str, Decision] | None = None
        self._is_foreign = False
        self.extracted: Sequence[str] = ()
        self.changed: list[ChangedKey] = []
        self.streamed: list[str] = []
        self.streamed_count = 0
        self.on_allowed: Callable[[Access, BucketInfo], None] | None = None

    def record_streamed(self, keys: Sequence[str]) -> None:
        """Records the keys of events that a listener receives."""
        self.streamed += keys[: KEYS_PER_RECORD_MAX - len(self.streamed)]
        self.streamed_count += len(keys)

    def record(
        self, action: str, resource: str, decision: Decision, *, is_foreign: bool = False
    ) -> None:
        """Records a decision about an action on a resource, which is given by its ARN.

        Args:
            is_foreign: Whether the resource is outside the requester's account.
        """
        if self._recorded is None or (self._recorded[2].is_allowed and not decision.is_allowed):
            self._recorded = action, resource, decision
            self._is_foreign = is_foreign

    def clear(self) -> None:
        """Discards the recorded decision, because the request is about to be authorized again."""
        self._recorded = None

    def summary(self) -> DecisionSummary | None:
        """Returns the recorded decision, or None if the request was never authorized."""
        if self._recorded is None:
            return None
        action, resource, decision = self._recorded
        reason, name = decision.reason.name.lower(), decision.statement_name
        return DecisionSummary(action, resource, decision.is_allowed, reason, decision.policy, name)

    def denial_in_own_account(self) -> DecisionSummary | None:
        """Returns the recorded decision if it is a denial that the requester may see.

        Denials on another account's resources are withheld. Even the name of the denied action can
        reveal something about that account, such as whether an object exists.
        """
        summary = self.summary()
        return None if summary is None or summary.is_allowed or self._is_foreign else summary


class Access(msgspec.Struct, frozen=True):
    """A request for access.

    Attributes:
        action: The action name, as used in policies.
        key: The object key, or None for bucket actions.
        trail: Receives the decisions that are enforced.
        owner_accounts: Maps a bucket owner's canonical ID to its account ID, for buckets in other
            accounts. All checks of a request share this mapping, and `resolve_owner_account` fills
            it.
    """

    requester: Requester
    action: str
    key: str | None
    known: ConditionContext
    trail: DecisionTrail | None = None
    owner_accounts: dict[str, str] | None = None

    def with_key(self, key: str) -> Self:
        """Returns a copy for another object key."""
        return msgspec.structs.replace(self, key=key)

    def with_values(self, values: Mapping[str, str | Sequence[str] | None]) -> Self:
        """Returns a copy with additional condition keys. A value of None makes a key absent."""
        return msgspec.structs.replace(self, known=ContextWithValues(self.known, values))


class ResourceVerdict(msgspec.Struct, frozen=True):
    """The decision based on a resource's policy, owner and ACL.

    The requester's own policies are applied afterwards.

    Attributes:
        account: The decision for the requester's account.
        is_own_account: Whether the resource belongs to that account.
        grant: The resource's grant of access, if any, which can replace an identity-based policy.
        reach: How directly `grant` names the requester.
    """

    account: Decision
    is_own_account: bool
    grant: Decision | None = None
    reach: PrincipalMatch = PrincipalMatch.NONE


_AS_BUCKET_OWNER = Decision(is_allowed=True, reason=Reason.BUCKET_OWNER)
_IN_OWN_BUCKET = ResourceVerdict(_AS_BUCKET_OWNER, is_own_account=True)
_IN_OWN_ACCOUNT = ResourceVerdict(
    Decision(is_allowed=True, reason=Reason.ACCOUNT_ROOT), is_own_account=True
)
# Reading a member of an enum is slow enough to matter on every request.
_DENY, _USER_POLICY_ALLOWS = Effect.DENY, Reason.USER_POLICY_ALLOWS
_BY_OWNERSHIP = (Reason.BUCKET_OWNER, Reason.OBJECT_OWNER, Reason.ACCOUNT_ROOT)


class EmptyContext:
    """A request context that provides no condition keys."""

    def values(self, key: str) -> Sequence[str] | None:
        """Always returns None."""
        del key
        return None


EMPTY_CONTEXT = EmptyContext()


class _ResourceContext(msgspec.Struct):
    """A request context that also provides the condition keys for the bucket and the object."""

    access: Access
    bucket: BucketInfo
    metadata: ObjectMetadata | None

    def values(self, key: str) -> Sequence[str] | None:
        name = key.lower()
        if name.startswith(EXISTING_TAG) and self.metadata is not None:
            if UNKNOWN_TAGS in change_timestamps(self.metadata):
                raise UnknownValueError(key)
            value = self.metadata.tags.get(key[len(EXISTING_TAG) :])
        elif name in _RESOURCE_ACCOUNT:
            value = self._owner_account()
        elif name.startswith(BUCKET_TAGS):
            is_hidden = abac_status(self.bucket) == "Disabled"
            tags = () if is_hidden else bucket_tagging(self.bucket).tag_set.tag
            wanted = name.partition("/")[2]
            return [tag.value for tag in tags if tag.key.lower() == wanted] or None
        else:
            return self.access.known.values(key)
        return None if value is None else (value,)

    def _owner_account(self) -> str | None:
        requester, owner_id = self.access.requester, self.bucket.owner_id
        if requester.canonical_id == owner_id:
            return requester.account_id or None
        return (self.access.owner_accounts or {}).get(owner_id)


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
        is_for_account: Evaluate only the account's permission, ignoring the requester's own
            policies.
    """
    if access.requester.earlier or EARLIER_ACCESS in bucket.configurations:
        return strictest(
            decide(each, state, metadata, is_for_account=is_for_account)
            for each in states_of_access(access)
            for state in states_of_bucket(bucket, each.requester.since_hlc)
        )
    if SUSPENSION in bucket.configurations:
        return strictest(
            decide(access, state, metadata, is_for_account=is_for_account)
            for state in states_of_incarnations(bucket)
        )
    if DECLARED_LIMITS in bucket.configurations:
        return strictest(
            decide(access, state, metadata, is_for_account=is_for_account)
            for state in states_with_declared(bucket)
        )
    if FORMER_NAMES in bucket.configurations:
        return _decide_under_all_names(access, bucket, metadata, is_for_account=is_for_account)
    if COMPATIBILITY in bucket.configurations and (others := restricted_spellings(access, bucket)):
        documents = {
            name: it for name, it in bucket.configurations.items() if name != COMPATIBILITY
        }
        bucket = msgspec.structs.replace(bucket, configurations=documents)
        for other, needs_allow in others:
            decision = decide(other, bucket, metadata, is_for_account=is_for_account)
            if decision.is_explicit_deny or (needs_allow and not decision.is_allowed):
                own = decide(access, bucket, metadata, is_for_account=is_for_account)
                return strictest((own, decision))
    context = _ResourceContext(access, bucket, metadata)
    resource = bucket.name if access.key is None else f"{bucket.name}/{access.key}"
    verdict = _decide_by_bucket(access, bucket, metadata, resource, context)
    if is_for_account or access.requester.is_unrestricted:
        return verdict.account
    return apply_requester_policies(access, BUCKET_ARN_PREFIX + resource, context, verdict)


def _decide_under_all_names(
    access: Access, bucket: BucketInfo, metadata: ObjectMetadata | None, *, is_for_account: bool
) -> Decision:
    """Decides a request to a renamed bucket. Its former names only restrict the request."""
    documents = {name: it for name, it in bucket.configurations.items() if name != FORMER_NAMES}
    states = (
        msgspec.structs.replace(bucket, name=name, configurations=documents)
        for name in (bucket.name, *former_names(bucket))
    )
    own, *former = (decide(access, it, metadata, is_for_account=is_for_account) for it in states)
    # An Allow with NotResource may have been written to exclude the bucket by its former name.
    needs_allow = own.statement is not None and own.statement.excludes_resources
    return strictest((own, *(each for each in former if needs_allow or each.is_explicit_deny)))


def states_of_access(access: Access) -> list[Access]:
    """Returns a request as made by the current requester, and then by each earlier requester."""
    current = access.requester
    if not current.earlier:
        return [access]
    return [
        msgspec.structs.replace(
            access, requester=each, known=EarlierPrincipal(access.known, current, each)
        )
        for each in (replace(current, earlier=()), *current.earlier)
    ]


def strictest(decisions: Iterable[Decision]) -> Decision:
    """Combines the decisions for the current and the earlier states, which must all allow it.

    Some callers waive a missing Allow, so a refusal for any other reason takes precedence.
    """
    return min(
        decisions,
        key=lambda each: (
            each.is_allowed,
            not each.is_explicit_deny,
            each.reason is Reason.NOTHING,
        ),
    )


def apply_requester_policies(
    access: Access,
    resource: str,
    context: ConditionContext,
    verdict: ResourceVerdict,
    implicit_deny_reason: Reason = Reason.USER_HAS_NO_POLICY,
) -> Decision:
    """Combines the resource's verdict with the identity, boundary and session policies.

    A Deny in any policy refuses the request. Otherwise, the account needs the permission, and the
    identity-based policies, the boundary and every layer of session policies must each allow it.

    Within one account, a resource-based grant waives some of these requirements:

    - If the grant is to the role, the identity-based policies do not have to allow the request.
    - If the grant is to the user, the role session or everyone, the same also goes for the boundary
      and an assumed role's session policies. The policies that restrict a service key or a session
      without a role are never waived.

    Args:
        resource: The ARN of the resource.
        implicit_deny_reason: The reason to report if an identity-based Allow is missing.
    """
    requester, action, identity = access.requester, access.action, access.requester.identity
    identity_match = outside_boundary = outside_session = None
    if identity is not None:
        identity_match = decide_by_policies(
            identity.policies, action, resource, context, identity.statements
        )
        if identity_match is not None and identity_match.statement.effect is _DENY:
            return Decision(
                False,  # noqa: FBT003
                Reason.USER_POLICY_DENIES,
                identity_match.statement,
                None,
                identity_match.policy,
            )
        if identity.boundary is not None:
            outside_boundary = _check_policy_layer(
                (identity.boundary,), action, resource, context, _BOUNDARY
            )
            if outside_boundary is not None and outside_boundary.is_explicit_deny:
                return outside_boundary
    for layer in requester.limits:
        refusal = _check_policy_layer(layer, action, resource, context, _SESSION)
        if refusal is not None and refusal.is_explicit_deny:
            return refusal
        outside_session = outside_session or refusal
    account = verdict.account
    lacks_policy = identity is not None and identity_match is None
    refusal = outside_boundary or outside_session
    if not account.is_allowed:
        if account.is_explicit_deny or (lacks_policy and verdict.is_own_account):
            return account
        # Callers may waive a missing grant of the resource, but never the requester's own limits.
        return Decision(False, implicit_deny_reason) if lacks_policy else refusal or account  # noqa: FBT003
    if refusal is None and not lacks_policy:
        if identity_match is None or account.reason not in _BY_OWNERSHIP:
            return account
        return Decision(
            True,  # noqa: FBT003
            _USER_POLICY_ALLOWS,
            identity_match.statement,
            None,
            identity_match.policy,
        )
    if verdict.grant is None or not verdict.is_own_account or verdict.reach < PrincipalMatch.ROLE:
        return refusal if refusal and not lacks_policy else Decision(False, implicit_deny_reason)  # noqa: FBT003
    if verdict.reach is PrincipalMatch.DIRECT:
        is_role_session = requester.session is not None and requester.session.kind in _ROLE_SESSIONS
        refusal = None if is_role_session and requester.has_stored_role else outside_session
    return refusal or verdict.grant


_BOUNDARY = Reason.BOUNDARY_DENIES, Reason.OUTSIDE_BOUNDARY
_SESSION = Reason.SESSION_POLICY_DENIES, Reason.OUTSIDE_SESSION_POLICY


def _check_policy_layer(
    layer: Sequence[NamedPolicy],
    action: str,
    resource: str,
    context: ConditionContext,
    reasons: tuple[Reason, Reason],
) -> Decision | None:
    """Checks a request against a permissions boundary or a layer of session policies.

    Returns the denial, or None if the policies allow the request.

    Args:
        reasons: The reasons for an explicit and for an implicit deny.
    """
    found = decide_by_policies(layer, action, resource, context)
    if found is None:
        return Decision(False, reasons[1], policy=layer[0].source if layer else "")  # noqa: FBT003
    if found.statement.effect is Effect.DENY:
        return Decision(False, reasons[0], found.statement, None, found.policy)  # noqa: FBT003
    return None


def _decide_by_bucket(
    access: Access,
    bucket: BucketInfo,
    metadata: ObjectMetadata | None,
    resource: str,
    context: ConditionContext,
) -> ResourceVerdict:
    """Applies the bucket policy, ownership and ACLs."""
    requester, action = access.requester, access.action
    owns_bucket = requester.canonical_id == bucket.owner_id and not requester.is_anonymous
    if owns_bucket and requester.identity is None and action in _POLICY_ACTIONS:
        return _IN_OWN_BUCKET
    document = bucket.configurations.get(POLICY)
    owns_all = owns_bucket and (metadata is None or metadata.owner_id == bucket.owner_id)
    has_acl = ACL in bucket.configurations or (metadata is not None and metadata.acl is not None)
    if owns_all and document is None and not has_acl:
        return _IN_OWN_BUCKET
    grant, reach = None, PrincipalMatch.NONE
    if document is not None:
        statement, reach = read_policy(document).evaluate_for(
            requester, action, resource, context, is_bound=True
        )
        if statement is not None and statement.effect is Effect.DENY:
            denial = Decision(False, Reason.POLICY_DENIES, statement, None, BUCKET_POLICY)  # noqa: FBT003
            return ResourceVerdict(denial, owns_bucket)
        if statement is not None:
            grant = Decision(True, Reason.POLICY_ALLOWS, statement, None, BUCKET_POLICY)  # noqa: FBT003
    account = _AS_BUCKET_OWNER if owns_all else _decide_for_account(access, bucket, metadata, grant)
    if owns_bucket and has_acl and reach < PrincipalMatch.DIRECT and requester.identity is not None:
        public = _grant_to_everyone(access, bucket, metadata)
        if public is not None:
            grant, reach = public, PrincipalMatch.DIRECT
    return ResourceVerdict(account, owns_bucket, grant, reach)


def _decide_for_account(
    access: Access, bucket: BucketInfo, metadata: ObjectMetadata | None, grant: Decision | None
) -> Decision:
    """Decides a request that the bucket policy does not deny.

    Args:
        grant: The bucket policy's decision to allow the request, if any.
    """
    requester, action = access.requester, access.action
    owns_bucket = requester.canonical_id == bucket.owner_id and not requester.is_anonymous
    if action in _POLICY_ACTIONS and not owns_bucket:
        return Decision(False, Reason.POLICY_IS_OWNERS)  # noqa: FBT003
    block = find_configuration(bucket, PUBLIC_ACCESS_BLOCK, PublicAccessBlock)
    if not owns_bucket and not requester.service and is_restricted_to_owner(bucket, block):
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
        return _AS_BUCKET_OWNER
    elif grant is not None:
        return grant
    else:
        reason = Reason.NOTHING
    granted = _decide_by_acl(access, bucket, metadata, block)
    return Decision(False, reason) if granted is None else granted  # noqa: FBT003


def is_restricted_to_owner(bucket: BucketInfo, block: PublicAccessBlock | None) -> bool:
    """Returns whether the public access block closes a bucket because its policy is public."""
    if block is None or not block.restrict_public_buckets:
        return False
    document = bucket.configurations.get(POLICY)
    return document is not None and read_policy(document).is_public


def _grant_to_everyone(
    access: Access, bucket: BucketInfo, metadata: ObjectMetadata | None
) -> Decision | None:
    """Allows the access if an ACL grants it to all authenticated users. Otherwise returns None."""
    block = find_configuration(bucket, PUBLIC_ACCESS_BLOCK, PublicAccessBlock)
    any_authenticated = msgspec.structs.replace(access, requester=_ANY_AUTHENTICATED)
    return _decide_by_acl(any_authenticated, bucket, metadata, block)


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
    """Checks that a request is allowed.

    There are fast paths for buckets that belong to the requester's account and have no policy.

    Raises:
        AccessDenied: The request is not allowed.
    """
    requester, identity = access.requester, access.requester.identity
    is_own_resource = (
        requester.canonical_id == bucket.owner_id
        and not requester.is_anonymous
        and not requester.limits
        and not requester.earlier
        and not may_have_policy(bucket)
        and (metadata is None or metadata.owner_id == bucket.owner_id)
    )
    if (
        is_own_resource
        and identity is not None
        and identity.boundary is None
        and access.trail is None
        and COMPATIBILITY not in bucket.configurations
    ):
        key, name = access.key, bucket.name
        arn = f"{BUCKET_ARN_PREFIX}{name}" if key is None else f"{BUCKET_ARN_PREFIX}{name}/{key}"
        if is_unconditionally_allowed(identity, access.action, arn):
            return
    is_owner = is_own_resource and identity is None
    decision = _AS_BUCKET_OWNER if is_owner else decide(access, bucket, metadata)
    if access.trail is not None:
        record(access, bucket, decision)
    if not decision.is_allowed:
        raise AccessDenied


def record(access: Access, bucket: BucketInfo, decision: Decision) -> None:
    """Records an enforced decision about a bucket or an object in the request's `DecisionTrail`."""
    if access.trail is not None:
        resource = bucket.name if access.key is None else f"{bucket.name}/{access.key}"
        is_foreign = access.requester.canonical_id != bucket.owner_id
        arn = BUCKET_ARN_PREFIX + resource
        access.trail.record(access.action, arn, decision, is_foreign=is_foreign)
        if decision.is_allowed and access.trail.on_allowed is not None:
            access.trail.on_allowed(access, bucket)


def authorize_account(access: Access, resource: str) -> None:
    """Like `authorize_action`, but with S3's error message.

    This function is used for listing buckets (``s3:ListAllMyBuckets``), for creating a bucket, and
    for ``iam:PassRole``, which lets Rucket act on behalf of the account.

    Raises:
        AccessDenied: The action is not allowed.
    """
    decision = decide_action(access, resource)
    if access.trail is not None:
        access.trail.record(access.action, resource, decision)
    if not decision.is_allowed:
        raise AccessDenied


def decide_action(access: Access, resource: str) -> Decision:
    """Decides whether an action is allowed on a resource that has no resource-based policy.

    The resource belongs to the requester's own account.

    Args:
        resource: The ARN of the resource.
    """
    if access.requester.is_anonymous:
        return Decision(False, Reason.NO_IDENTITY_POLICY)  # noqa: FBT003
    if access.requester.earlier:
        return strictest(decide_action(each, resource) for each in states_of_access(access))
    return apply_requester_policies(
        access, resource, access.known, _IN_OWN_ACCOUNT, Reason.NO_IDENTITY_POLICY
    )


def authorize_action(access: Access, resource: str) -> None:
    """Checks that an action is allowed. See `decide_action`.

    Raises:
        AccessDenied: The action is not allowed.
    """
    enforce(access, resource, decide_action(access, resource))


def enforce(access: Access, resource: str, decision: Decision) -> None:
    """Records an authorization decision about a resource, and raises an error if access is denied.

    Raises:
        AccessDenied: The decision is a refusal. The message has the same form as in IAM.
    """
    if access.trail is not None:
        account_id = access.requester.account_id
        own_prefixes = ("*", BUCKET_ARN_PREFIX, f"arn:aws:iam::{account_id}:", "arn:aws:iam::aws:")
        is_foreign = access.requester.is_anonymous or not resource.startswith(own_prefixes)
        access.trail.record(access.action, resource, decision, is_foreign=is_foreign)
    if decision.is_allowed:
        return
    if access.requester.is_anonymous:
        raise AccessDenied(f"Not authorized to perform {access.action}")
    raise AccessDenied(
        f"User: {access.requester.caller_arn} is not authorized to perform: {access.action} on "
        f"resource: {resource}"
    )
