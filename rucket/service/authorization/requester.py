"""The authenticated identity behind a request."""

from __future__ import annotations

from dataclasses import dataclass
from functools import lru_cache

_CACHED_REQUESTERS_MAX = 1024


@dataclass(frozen=True, slots=True)
class Identity:
    """An IAM user, whose permissions come from policies.

    Attributes:
        user_id: A unique ID that is never reused.
        path: The IAM path, which starts and ends with a slash.
        policies: The user's JSON policy documents.
    """

    user_id: str
    path: str
    policies: tuple[bytes, ...]


@dataclass(frozen=True, slots=True)
class Requester:
    """The user or service that makes a request.

    Attributes:
        canonical_id: The account's canonical ID, by which ownership is recorded.
        name: The user name. Empty for anonymous requests.
        display_name: The name shown with the canonical ID in S3 documents.
        is_root: Whether the requester may use the admin API.
        account_id: The 12-digit account ID.
        service: The service principal of an internal S3 service. Empty for users.
        identity: The IAM user, or None for the account's root user, who has all permissions in the
            account.
    """

    canonical_id: str
    name: str
    display_name: str
    is_root: bool = False
    is_anonymous: bool = False
    account_id: str = ""
    service: str = ""
    identity: Identity | None = None

    @property
    def arn(self) -> str:
        """The ARN of the requester in policies."""
        path = "/" if self.identity is None else self.identity.path
        return f"arn:aws:iam::{self.account_id}:user{path}{self.name}"

    @property
    def caller_arn(self) -> str:
        """The ARN that GetCallerIdentity returns."""
        if self.identity is None:
            return f"arn:aws:iam::{self.account_id}:root"
        return self.arn

    @property
    def user_id(self) -> str:
        """A unique ID that is not shared even with an earlier user of the same name."""
        return self.account_id if self.identity is None else self.identity.user_id

    @property
    def logged_name(self) -> str:
        """The requester's name in access logs; empty for anonymous requests."""
        if self.is_anonymous:
            return ""
        return self.canonical_id if self.identity is None else self.arn

    @property
    def principal_names(self) -> frozenset[str]:
        """All names by which a policy may refer to the requester."""
        return _principal_names(self)


@lru_cache(maxsize=_CACHED_REQUESTERS_MAX)
def _principal_names(requester: Requester) -> frozenset[str]:
    if requester.is_anonymous:
        return frozenset()
    if requester.service:
        return frozenset({principal_name("Service", requester.service)})
    root = f"arn:aws:iam::{requester.account_id}:root"
    canonical = principal_name("CanonicalUser", requester.canonical_id)
    return frozenset({canonical, requester.account_id, root, requester.arn})


def principal_name(kind: str, name: str) -> str:
    """Qualifies a non-``AWS`` principal with its kind, so that it cannot match an account."""
    return f"{kind} {name}"


ANONYMOUS = Requester(
    canonical_id="65a011a29cdf8ec533ec3d1ccaae921c",  # The ID that S3 uses for anonymous uploads.
    name="",
    display_name="",
    is_anonymous=True,
)

LOG_DELIVERY_SERVICE = Requester(
    canonical_id="3272ee65a908a7677109fedda345db8d9554ba26398b2ca10581de88777e2b61",  # Same as S3.
    name="",
    display_name="s3-log-service",
    service="logging.s3.amazonaws.com",
)
"""The requester that delivers access logs."""
