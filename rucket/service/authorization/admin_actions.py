"""Authorizes the ``admin:`` actions, which control the whole server.

A policy can allow these actions only in the root user's account, and only with an Allow statement
that names them explicitly. A policy that was written for S3 and IAM, such as ``"Action": "*"``,
therefore allows none of them.

Every API that offers an admin action authorizes it here, so ``server.admin_networks`` and the
limits on buckets apply wherever the action is used.
"""

from __future__ import annotations

from typing import TYPE_CHECKING, Final, NamedTuple

import msgspec

from rucket.model.bucket_settings import ADMIN_SETTINGS
from rucket.model.encoding.client_address import is_within
from rucket.model.errors import AccessDenied
from rucket.model.names import BUCKET_ARN_PREFIX
from rucket.policy.actions import is_admin_action
from rucket.policy.bucket_policy import Effect
from rucket.policy.identity_policy import ActionPatterns, read_identity_policy
from rucket.service.authorization.decision import Decision, Reason, decide_action, enforce
from rucket.service.authorization.prefix_samples import prefix_samples

if TYPE_CHECKING:
    from collections.abc import Sequence

    from rucket.model.encoding.client_address import Network
    from rucket.policy.requester import Requester
    from rucket.service.authorization.decision import Access
    from rucket.service.context import ServiceSettings

GRANT_ADMIN_ACTIONS: Final = "admin:GrantAdminActions"
IMPERSONATE_USER: Final = "admin:ImpersonateUser"
"""The action that permits creating and changing service keys in other accounts."""

IMPORT_OBJECTS: Final = "admin:ImportObjects"
_NETWORK_ADVICE: Final = (
    "Connect from a network in server.admin_networks, or add this address to that setting."
)
PAUSE_AUDIT_LOG: Final = "admin:PauseAuditLog"
ADMIN_RESOURCE: Final = "arn:aws:s3:::*"
"""The resource ARN of the admin actions that concern no single bucket.

It matches both ``*`` and the resource ARN used in MinIO policies.
"""

BUCKET_ADMIN_ACTIONS: Final = frozenset(
    f"admin:{name}".lower()
    for name in """
    ChangeBucketOwner EraseConflicts GetBucketCompatibility GetBucketPlacement GetObjectLocation
    GetReplicationStatus IgnoreBucketAcls ImportObjects ListConflicts ResolveRegionGaps
    RestoreConflict RetryReplication SetBucketCompatibility SetBucketPlacement
    """.split()
) | {each.action(verb).lower() for each in ADMIN_SETTINGS for verb in ("Get", "Set")}
"""The actions whose resource is a bucket's ARN, in lowercase."""


def require_network(remote: str, networks: Sequence[Network]) -> None:
    """Rejects a client outside `networks`. An empty list allows all clients.

    The admin APIs also call this function before authentication. That closes their routes that need
    no admin action, and keeps clients on other networks from guessing keys.

    Args:
        remote: The client's host and port.

    Raises:
        AccessDenied: The client is outside the networks or has no IP address.
    """
    host = remote.rpartition(":")[0]
    if not _allows(networks, host):
        raise AccessDenied(f"The admin API does not accept requests from {host}. {_NETWORK_ADVICE}")


def _allows(networks: Sequence[Network], host: str) -> bool:
    return not networks or is_within(host, networks)


def _host_of(access: Access) -> str:
    return next(iter(access.known.values("aws:SourceIp") or ()), "")


def is_in_root_account(settings: ServiceSettings, requester: Requester) -> bool:
    """Returns whether a requester belongs to the account of the server's root user."""
    return not requester.is_anonymous and any(
        user.is_root and user.canonical_id == requester.canonical_id for user in settings.users
    )


def admin_resource(action: str, bucket: str) -> str:
    """Returns the resource ARN of an admin action. `bucket` is empty if the request names none."""
    is_for_bucket = bucket and action.lower() in BUCKET_ADMIN_ACTIONS
    return BUCKET_ARN_PREFIX + bucket if is_for_bucket else ADMIN_RESOURCE


def decide_admin_action(settings: ServiceSettings, access: Access, bucket: str = "") -> Decision:
    """Decides whether an ``admin:`` action is allowed, on the named bucket if it concerns one."""
    decision = decide_admin_policies(settings, access, bucket)
    if decision.is_allowed and not _allows(settings.admin_networks, _host_of(access)):
        return Decision(is_allowed=False, reason=Reason.OUTSIDE_ADMIN_NETWORKS)
    return decision


def decide_admin_policies(settings: ServiceSettings, access: Access, bucket: str) -> Decision:
    """Like `decide_admin_action`, for a simulated request that has no client address."""
    requester = access.requester
    if not is_in_root_account(settings, requester) or (
        requester.is_unrestricted and not requester.is_root
    ):
        return Decision(is_allowed=False, reason=Reason.NOT_IN_ROOT_ACCOUNT)
    resource = admin_resource(access.action, bucket)
    decision = decide_action(access, resource)
    if decision.is_allowed and bucket and access.action.lower() == IMPORT_OBJECTS.lower():
        # An import lists and blocks the whole bucket, so a Deny for any of its objects applies.
        for sample in prefix_samples(access, resource, None, ""):
            denial = decide_action(sample, f"{resource}/{sample.key}")
            statement = denial.statement
            if denial.is_explicit_deny and statement and not statement.excludes_resources:
                return denial
    return decision


def authorize_admin_action(settings: ServiceSettings, access: Access, bucket: str = "") -> None:
    """Checks that an ``admin:`` action is allowed. See `decide_admin_action`.

    Raises:
        AccessDenied: The action is not allowed.
    """
    decision = decide_admin_action(settings, access, bucket)
    resource = admin_resource(access.action, bucket)
    try:
        enforce(access, "*" if resource == ADMIN_RESOURCE else resource, decision)
    except AccessDenied:
        if decision.reason is not Reason.OUTSIDE_ADMIN_NETWORKS:
            raise
        raise AccessDenied(
            f"The action {access.action} is not allowed from {_host_of(access)}. {_NETWORK_ADVICE}"
        ) from None


def authorize_policy_grant(settings: ServiceSettings, access: Access, document: bytes) -> None:
    """Checks that the requester may store or attach a valid identity policy.

    Without this check, a user with ``iam:*`` in the root user's account could give itself every
    admin action.

    Raises:
        AccessDenied: The policy allows admin actions, and the requester may not grant them.
    """
    if is_in_root_account(settings, access.requester) and allows_admin_actions(document):
        authorize_admin_grant(settings, access)


def authorize_admin_grant(settings: ServiceSettings, access: Access) -> None:
    """Checks that the requester has the `GRANT_ADMIN_ACTIONS` permission.

    The check is skipped outside the root user's account, where admin actions have no effect.

    Raises:
        AccessDenied: The requester may not grant admin actions.
    """
    if is_in_root_account(settings, access.requester):
        granting = msgspec.structs.replace(access, action=GRANT_ADMIN_ACTIONS)
        authorize_admin_action(settings, granting)


def allows_admin_actions(document: bytes) -> bool:
    """Returns whether an Allow statement of a valid identity policy names an admin action."""
    return any(
        statement.effect is Effect.ALLOW
        and not statement.excludes_actions
        and isinstance(statement.actions, ActionPatterns)
        and any(map(is_admin_action, statement.actions.texts))
        for statement in read_identity_policy(document).statements
    )


class AdminDenials(NamedTuple):
    """Whether a policy's Deny statements can match admin actions by name or by wildcard.

    Attributes:
        by_name: An Action element names an admin action.
        by_wildcard: A statement has NotAction, or an action that covers all services.
    """

    by_name: bool
    by_wildcard: bool


def denied_admin_actions(document: bytes) -> AdminDenials:
    """Checks a valid identity policy for Deny statements that can match admin actions."""
    by_name = by_wildcard = False
    for statement in read_identity_policy(document).statements:
        if statement.effect is Effect.DENY and isinstance(statement.actions, ActionPatterns):
            texts = ("*",) if statement.excludes_actions else statement.actions.texts
            by_name = by_name or any(map(is_admin_action, texts))
            by_wildcard = by_wildcard or any(text.startswith("*") for text in texts)
    return AdminDenials(by_name, by_wildcard)
