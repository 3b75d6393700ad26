"""Finds the rate limits that apply to a bucket and to a requester."""

from __future__ import annotations

import hashlib
from typing import TYPE_CHECKING, Final, NamedTuple

import msgspec

from rucket.model.buckets.rate_limits import rate_limits_of
from rucket.service.identity.users import derived_account_id
from rucket.state.iam.user_facts import ACCOUNT_RATE_LIMITS, USER_RATE_LIMITS
from rucket.state.rows import find_user, find_user_name

if TYPE_CHECKING:
    from rucket.model.buckets.rate_limits import RateLimits
    from rucket.model.records import BucketInfo
    from rucket.policy.requester import Requester
    from rucket.ports.index import Snapshot
    from rucket.service.context import ServiceSettings

BUCKET: Final = "bucket"
USER: Final = "user"
ACCOUNT: Final = "account"

READ_REQUESTS: Final = "read_requests_per_s"
WRITE_REQUESTS: Final = "write_requests_per_s"
READ_BYTES: Final = "read_bytes_per_s"
WRITE_BYTES: Final = "write_bytes_per_s"


class Limit(NamedTuple):
    """One rate of one bucket, user or account.

    Attributes:
        scope: `BUCKET`, `USER` or `ACCOUNT`.
        name: The name of the bucket, the user or the account's root user.
        kind: The name of the field in `RateLimits`.
        key: Identifies the token bucket. It includes the rate, so a changed limit has no old debt.
        follows_bucket: Whether the limit applies because of the request's bucket. Only requests
            that are allowed in the bucket then count.
    """

    scope: str
    name: str
    kind: str
    rate: int
    key: int
    follows_bucket: bool = False


def applicable_limits(
    settings: ServiceSettings, snapshot: Snapshot, bucket: BucketInfo | None, requester: Requester
) -> tuple[Limit, ...]:
    """Returns the limits of a bucket, and of a requester's user and account.

    A service key counts as its owner, and a session counts as its creator. The account is the
    account in which the requester acts. An anonymous request counts toward the account that owns
    the bucket, or a tenant could escape its limits by making its buckets public.
    """
    limits = []
    if bucket is not None and (rates := rate_limits_of(bucket)) is not None:
        limits += _limits(BUCKET, bucket.name, bucket.name, rates, follows_bucket=True)
    if not requester.is_anonymous:
        subjects = [
            (USER, USER_RATE_LIMITS, _user_id(settings, snapshot, requester)),
            (ACCOUNT, ACCOUNT_RATE_LIMITS, requester.canonical_id),
        ]
    else:
        subjects = [] if bucket is None else [(ACCOUNT, ACCOUNT_RATE_LIMITS, bucket.owner_id)]
    for scope, kind, user_id in subjects:
        if (rates := kind.get(snapshot, user_id)) is not None:
            name = _user_name(settings, snapshot, user_id)
            limits += _limits(scope, user_id, name, rates, follows_bucket=requester.is_anonymous)
    return tuple(limits)


def _limits(
    scope: str, subject_id: str, name: str, rates: RateLimits, *, follows_bucket: bool
) -> list[Limit]:
    limits = []
    for kind, rate in msgspec.structs.asdict(rates).items():
        if rate is not None:
            text = f"{scope} {kind} {rate} {subject_id}"
            digest = hashlib.blake2b(text.encode(), digest_size=8).digest()
            key = int.from_bytes(digest) or 1
            limits.append(Limit(scope, name, kind, rate, key, follows_bucket))
    return limits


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


def _user_name(settings: ServiceSettings, snapshot: Snapshot, user_id: str) -> str:
    for configured in settings.users:
        if configured.canonical_id == user_id:
            return configured.name
    return find_user_name(snapshot, "canonical_id", user_id) or user_id
