"""Finds the rate limits that apply to a requester."""

from __future__ import annotations

from typing import TYPE_CHECKING, NamedTuple

from rucket.service.identity.users import derived_account_id
from rucket.state.iam.user_facts import ACCOUNT_RATE_LIMITS, USER_RATE_LIMITS
from rucket.state.rows import find_user, find_user_name

if TYPE_CHECKING:
    from rucket.model.buckets.rate_limits import RateLimits
    from rucket.policy.requester import Requester
    from rucket.ports.index import Snapshot
    from rucket.service.context import ServiceContext, ServiceSettings


class TenantLimits(NamedTuple):
    """The rate limits of a requester's user and account. The IDs are canonical IDs."""

    user_id: str
    user: RateLimits | None
    account_id: str
    account: RateLimits | None


def tenant_limits(
    context: ServiceContext, snapshot: Snapshot, requester: Requester
) -> TenantLimits:
    """Returns a requester's limits, which are cached until the authorization epoch changes.

    A service key counts as its owner, and a session counts as its creator. The account is the
    account in which the requester acts.
    """

    def find(rows: Snapshot) -> TenantLimits:
        user_id, root_id = _user_id(context.settings, rows, requester), requester.canonical_id
        user, account = USER_RATE_LIMITS.get(rows, user_id), ACCOUNT_RATE_LIMITS.get(rows, root_id)
        return TenantLimits(user_id, user, root_id, account)

    key = "rate-limits", requester.share_name, requester.canonical_id
    return context.identities.get(snapshot, key, find)


def _user_id(settings: ServiceSettings, snapshot: Snapshot, requester: Requester) -> str:
    """Resolves `Requester.share_name`, which is the account ID for an account's root user."""
    name = requester.share_name
    if name == requester.account_id:
        return requester.canonical_id
    for configured in settings.users:
        if derived_account_id(configured.canonical_id) == name:
            return configured.canonical_id
    root_name = find_user_name(snapshot, "account_id", name)
    root = None if root_name is None else find_user(snapshot, root_name)
    return name if root is None else root.canonical_id
