"""The authenticated identity behind a request."""

from __future__ import annotations

import enum
from dataclasses import dataclass, field, replace
from functools import cached_property
from typing import TYPE_CHECKING, Any, NamedTuple

from rucket.policy.principal_tags import NOBODY, with_tag

if TYPE_CHECKING:
    from rucket.model.buckets.delegation import Revocable


class NamedPolicy(NamedTuple):
    """A JSON policy document and the name that identifies it in authorization decisions.

    Attributes:
        source: The ARN of a managed policy, or a name such as ``group/developers/read-logs``.
    """

    source: str
    document: bytes


@dataclass(frozen=True, slots=True)
class Identity:
    """An IAM user or role, whose permissions come from policies.

    Attributes:
        user_id: A unique ID that is never reused.
        path: The IAM path, which starts and ends with a slash.
        policies: The identity-based policies, including those of a user's groups.
        boundary: The permissions boundary, which limits what `policies` can allow.
        policy_ids, group_ids: The sources of `policies`. Set only for a temporary role.
        legacy_digest: The tag with which a grant that has no ID applies, or None if no such grant
            applies (`rucket.state.iam.legacy_grants`).
        lost_name: The name that a user has lost to a namesake from another region.
        statements: The evaluator's cache of the statements in `policies`.
    """

    user_id: str
    path: str
    policies: tuple[NamedPolicy, ...]
    boundary: NamedPolicy | None = None
    is_role: bool = False
    policy_ids: tuple[str, ...] = ()
    group_ids: tuple[str, ...] = ()
    statements: dict[str, Any] = field(default_factory=dict, init=False, compare=False, repr=False)
    legacy_digest: str | None = ""
    lost_name: str = ""


class SessionKind(enum.Enum):
    """How derived credentials were obtained."""

    SESSION_TOKEN = "GetSessionToken"  # noqa: S105 - the name of an operation
    ASSUMED_ROLE = "AssumeRole"
    WEB_IDENTITY = "AssumeRoleWithWebIdentity"
    NARROWED = "AssumeRoleWithoutRole"
    SERVICE_KEY = "ServiceKey"
    SIGN_IN = "GetSignInToken"


@dataclass(frozen=True, slots=True)
class WebIdentity:
    """The verified contents of an OpenID Connect token.

    Attributes:
        provider: The issuer URL without its scheme. It is the prefix of the claims' condition keys.
        provider_arn: The ARN of the account's OpenID Connect provider.
        claims: The name and the values of each claim that policies may test.
    """

    provider: str
    provider_arn: str
    claims: tuple[tuple[str, tuple[str, ...]], ...] = ()

    @property
    def provider_arns(self) -> tuple[str, ...]:
        """The provider's ARN. If it ends in a slash, policies may also omit the slash."""
        return tuple(dict.fromkeys((self.provider_arn, self.provider_arn.rstrip("/"))))


class SessionOrigin(NamedTuple):
    """The person or workload that started a chain of sessions. It grants no permissions.

    Attributes:
        name: The user name. A token without one supplies its email address or its subject.
        arn, id, access_key_id: Set if the chain began with a long-term key.
        issuer, subject, email: Set if the chain began with an OpenID Connect token.
    """

    name: str
    arn: str = ""
    id: str = ""
    access_key_id: str = ""
    issuer: str = ""
    subject: str = ""
    email: str = ""


@dataclass(frozen=True, slots=True)
class Session:
    """Temporary credentials or a service key.

    Attributes:
        name: The role session name, or the name of the service key.
        stands_for_key: Whether this is a sign-in with a user's own access key.
        revocations: The revocations that would end the session.
    """

    kind: SessionKind
    name: str = ""
    issued_ms: int = 0
    source_identity: str = ""
    web_identity: WebIdentity | None = None
    stands_for_key: bool = False
    origin: SessionOrigin | None = None
    is_share_link: bool = False
    revocations: tuple[Revocable, ...] = ()


@dataclass(frozen=True)
class Requester:
    """The user or service that makes a request.

    Attributes:
        canonical_id: The account's canonical ID, by which ownership is recorded.
        name: The user or role name. Empty for anonymous requests.
        display_name: The name shown with the canonical ID in S3 documents.
        is_root: Whether the requester is the server's root user, with unrestricted credentials.
        account_id: The 12-digit account ID.
        service: The service principal of an internal S3 service. Empty for users.
        identity: The IAM user or role, or None for the account's root user.
        limits: Layers that narrow the permissions, such as session policies. In every layer, at
            least one policy must allow a request.
        tags: The principal tags, as pairs of key and value.
        earlier: The same requester before each pending grant from another region. A
            request must also be allowed for each of these.
        since_hlc: If there are earlier states, the time at which this state began. It is 0 for the
            oldest state.
    """

    canonical_id: str
    name: str
    display_name: str
    is_root: bool = False
    is_anonymous: bool = False
    account_id: str = ""
    service: str = ""
    identity: Identity | None = None
    limits: tuple[tuple[NamedPolicy, ...], ...] = ()
    session: Session | None = None
    tags: tuple[tuple[str, str], ...] = ()
    earlier: tuple[Requester, ...] = ()
    since_hlc: int = field(default=0, compare=False)

    def narrowed(self, *policies: NamedPolicy) -> Requester:
        """Returns a copy that is restricted to the actions allowed by any of `policies`."""
        return replace(self, is_root=False, limits=(*self.limits, policies))

    @property
    def is_unrestricted(self) -> bool:
        """Whether the requester is unrestricted by identity-based policies and session policies."""
        return self.identity is None and not self.limits and not self.earlier

    @property
    def has_derived_credentials(self) -> bool:
        """Whether the request uses a service key or a session.

        Such credentials may not manage the user's keys. A session does not count if the user
        started it by signing in with their own access key.
        """
        return self.session is not None and not self.session.stands_for_key

    @cached_property
    def arn(self) -> str:
        """The ARN by which policies refer to the user or role."""
        identity = self.identity
        if identity is None:
            return f"arn:aws:iam::{self.account_id}:user/{self.name}"
        kind = "role" if identity.is_role else "user"
        return f"arn:aws:iam::{self.account_id}:{kind}{identity.path}{self.name}"

    @property
    def role_arn(self) -> str:
        """The ARN of the assumed role, or an empty string."""
        return self.arn if self.identity is not None and self.identity.is_role else ""

    @property
    def has_stored_role(self) -> bool:
        """Whether the identity is an IAM role.

        A single sign-on session without a role has a temporary role, whose name contains a colon.
        """
        return bool(self.role_arn) and ":" not in self.name

    @cached_property
    def caller_arn(self) -> str:
        """The ARN that GetCallerIdentity returns."""
        if self.identity is None:
            return f"arn:aws:iam::{self.account_id}:root"
        if self.identity.is_role and self.session is not None:
            return f"arn:aws:sts::{self.account_id}:assumed-role/{self.name}/{self.session.name}"
        return self.arn

    @property
    def user_id(self) -> str:
        """A unique ID that distinguishes the user from any earlier user with the same name."""
        if self.identity is None:
            return self.account_id
        if self.identity.is_role and self.session is not None:
            return f"{self.identity.user_id}:{self.session.name}"
        return self.identity.user_id

    @cached_property
    def logged_name(self) -> str:
        """The requester's name in access logs; empty for anonymous requests."""
        if self.is_anonymous:
            return ""
        return self.canonical_id if self.identity is None else self.caller_arn

    @cached_property
    def share_name(self) -> str:
        """The user whose share of a contended limit this requester uses.

        A service key counts as its owner, and a session counts as its creator. All anonymous
        requests count as one user.
        """
        origin = None if self.session is None else self.session.origin
        if origin is not None and origin.issuer:
            return f"{origin.issuer} {origin.subject}"
        if origin is not None and origin.id:
            return origin.id
        if self.identity is not None:
            return self.identity.user_id
        return self.account_id or self.canonical_id

    @cached_property
    def under_lost_name(self) -> Requester | None:
        """The same user with `Identity.lost_name`, or None if the user has lost no name."""
        if self.identity is None or not self.identity.lost_name:
            return None
        identity = replace(self.identity, lost_name="")
        return replace(self, name=self.identity.lost_name, identity=identity)

    @cached_property
    def bound_arns(self) -> tuple[frozenset[str], frozenset[str]]:
        """The forms of `caller_arn` and of `arn` by which a stored Allow names the requester."""
        identity = self.identity
        # The account ID identifies a root user, who is never the holder of an IAM name.
        tags = ("", NOBODY) if identity is None else (identity.user_id, identity.legacy_digest)
        callers = {with_tag(self.caller_arn, tag) for tag in tags if tag is not None}
        if identity is not None and self.under_lost_name is not None:
            callers.add(with_tag(self.under_lost_name.arn, identity.user_id))
        arns = {with_tag(self.arn, tag) for tag in tags if tag is not None}
        return frozenset(callers), frozenset(arns)

    @cached_property
    def principal_names(self) -> frozenset[str]:
        """All names by which a policy may refer to the requester."""
        if self.is_anonymous:
            return frozenset()
        if self.service:
            return frozenset({principal_name("Service", self.service)})
        return self.account_names | {self.arn, self.caller_arn}

    @cached_property
    def account_names(self) -> frozenset[str]:
        """All names by which a policy may refer to the requester's account."""
        root = f"arn:aws:iam::{self.account_id}:root"
        canonical = principal_name("CanonicalUser", self.canonical_id)
        return frozenset({canonical, self.account_id, root})


def principal_name(kind: str, name: str) -> str:
    """Prefixes a non-``AWS`` principal with its type, so that it cannot match an account."""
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
