"""The validated declarations, and the result of comparing a declaration with the stored state."""

from __future__ import annotations

from dataclasses import dataclass, field
from typing import TYPE_CHECKING, Any

from rucket.model.buckets.configurations import ACL, OWNERSHIP, POLICY
from rucket.model.buckets.declared_items import DeclaredGrants, DeclaredItems
from rucket.policy.bucket_policy import Effect, read_policy

if TYPE_CHECKING:
    from collections.abc import Awaitable, Callable, Mapping

    from rucket.policy.access_control_list import AccessControlList
    from rucket.service.context import ServiceContext
    from rucket.service.identity.user_administration import NewAccessKey
    from rucket.state.regions.entities import EntityKind

type DeclaredLimits = Mapping[EntityKind[Any], object]
"""The values of some of the `LIMIT_KINDS`."""


@dataclass(frozen=True, slots=True)
class DeclaredBucket:
    """A declared bucket, owned by the root user.

    Attributes:
        documents: The configurations in their stored form, keyed as in `BucketInfo.configurations`.
        is_public: Whether the declared policy grants access to everyone.
        acl: The grants that a new bucket gets in addition to the owner's full control.
        is_private: Whether the declaration says that the bucket has no policy.
    """

    name: str
    is_versioned: bool = False
    documents: Mapping[str, bytes] = field(default_factory=dict)
    is_public: bool = False
    acl: AccessControlList | None = None
    is_private: bool = False

    @property
    def has_grants(self) -> bool:
        """Whether the declared ACL is anything other than private."""
        return self.acl is not None and bool(self.acl.grants)

    @property
    def chooses_acl_mode(self) -> bool:
        """Whether the declaration decides if ACLs apply, instead of the server's defaults."""
        return self.has_grants or OWNERSHIP in self.documents

    @property
    def accepts_anonymous_uploads(self) -> bool:
        """Whether the declared policy allows everyone to upload, possibly with conditions."""
        policy = self.documents.get(POLICY)
        return policy is not None and any(
            statement.effect is Effect.ALLOW
            and statement.principals.is_wildcard
            and statement.applies_to("s3:PutObject")
            for statement in read_policy(policy).statements
        )


@dataclass(frozen=True, slots=True)
class DeclaredPolicy:
    """A managed policy in the root user's account."""

    name: str
    document: bytes


@dataclass(frozen=True, slots=True)
class DeclaredGroup:
    """An IAM group in the root user's account, with the names of its policies."""

    name: str
    policies: tuple[str, ...] = ()


@dataclass(frozen=True, slots=True)
class DeclaredUser:
    """An IAM user in the root user's account, with the names of the user's policies and groups."""

    name: str
    key: NewAccessKey | None = None
    policies: tuple[str, ...] = ()
    groups: tuple[str, ...] = ()
    limits: DeclaredLimits = field(default_factory=dict)


@dataclass(frozen=True, slots=True)
class DeclaredAccount:
    """The limits of an account from the configuration."""

    name: str
    canonical_id: str
    limits: DeclaredLimits


@dataclass(frozen=True, slots=True)
class Declarations:
    """All declarations in a server's settings. `revision` is the setting of that name."""

    buckets: tuple[DeclaredBucket, ...] = ()
    policies: tuple[DeclaredPolicy, ...] = ()
    groups: tuple[DeclaredGroup, ...] = ()
    users: tuple[DeclaredUser, ...] = ()
    accounts: tuple[DeclaredAccount, ...] = ()
    revision: int = 0

    @property
    def is_empty(self) -> bool:
        """Whether there is nothing to apply."""
        return self == Declarations()

    def by_name(self) -> DeclaredItems:
        """Returns the declarations in the form that requests are checked against."""
        return DeclaredItems(
            {
                each.name: frozenset([*each.documents, ACL] if each.has_grants else each.documents)
                for each in self.buckets
            },
            {each.name.lower(): each.document for each in self.policies},
            {each.name.lower(): DeclaredGrants(each.policies) for each in self.groups},
            {
                each.name.lower(): DeclaredGrants(
                    each.policies, each.groups, each.key.access_key_id if each.key else ""
                )
                for each in self.users
            },
            frozenset(
                {(kind.number, f"/{it.name.lower()}") for it in self.users for kind in it.limits}
                | {(kind.number, it.name) for it in self.accounts for kind in it.limits}
            ),
        )


@dataclass(frozen=True, slots=True)
class Step:
    """A change that creates a missing part of a declared item.

    Attributes:
        subject: What the change adds, such as ``the bucket``.
    """

    subject: str
    commit: Callable[[], Awaitable[object]]


@dataclass(slots=True)
class Review:
    """The result of comparing a declaration with the stored state.

    Attributes:
        steps: The changes to commit, in order. A step may depend on the steps before it.
        differences: Sentences that describe how the stored state contradicts the declaration. That
            state is left unchanged.
    """

    steps: list[Step] = field(default_factory=list)
    differences: list[str] = field(default_factory=list)


def generated_rule_id(number: int) -> str:
    """Returns the ID for a declared lifecycle rule that has none. All nodes derive the same ID."""
    return f"declared-{number}"


async def catch_up(context: ServiceContext) -> None:
    """Waits until the local index contains every write that the cluster has acknowledged."""
    if context.cluster is not None:
        await context.cluster.read_barrier()
