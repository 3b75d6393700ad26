"""Scans the users and roles that all bucket policies and trust policies allow."""

from __future__ import annotations

from types import MappingProxyType
from typing import TYPE_CHECKING, Final, NamedTuple

from rucket.model.buckets.configurations import POLICY
from rucket.policy.principal_tags import FORMER, NOBODY, allowed_principals
from rucket.ports.index import Table
from rucket.service.identity.policy_principals import is_root_user
from rucket.state.iam.kinds import TRUST_POLICY
from rucket.state.iam.legacy_grants import grantee_of
from rucket.state.iam.lookups import find_record
from rucket.state.regions.entities import ENTITY, kind_prefix
from rucket.state.rows import BUCKET, prefix_end

if TYPE_CHECKING:
    from collections.abc import Iterator, Mapping, Sequence

    from rucket.policy.principal_tags import TaggedPrincipal
    from rucket.ports.index import Snapshot
    from rucket.service.context import ConfiguredUser

ROWS_PER_PAGE: Final = 100

Position = tuple[Table, bytes]
"""The first row of a page."""

START: Final[Position] = Table.BUCKETS, b""

_ROLES: Final = kind_prefix(TRUST_POLICY.number)


class StoredPolicy(NamedTuple):
    """A policy in its stored form.

    Attributes:
        owner: The name of a bucket, or the ID of a role.
        principal_ids: See `TrustPolicy`. Empty for a bucket policy.
    """

    owner: str
    document: bytes
    principal_ids: Mapping[str, str] = MappingProxyType({})
    is_role: bool = False


class VacantGrant(NamedTuple):
    """An Allow statement's principal that names nobody. `resource` is a bucket or a role ARN."""

    resource: str
    principal: str


def read_policies(
    snapshot: Snapshot, start: Position
) -> tuple[list[StoredPolicy], Position | None]:
    """Returns one page of policies, and the position of the next page if there is one."""
    table, key = start
    if table is Table.BUCKETS:
        rows = snapshot.scan(table, key, None, ROWS_PER_PAGE)
        policies = [
            StoredPolicy(bucket.name, bucket.configurations[POLICY])
            for bucket in (BUCKET.decode(value) for _, value in rows)
            if POLICY in bucket.configurations
        ]
    else:
        rows = snapshot.scan(table, key, prefix_end(_ROLES), ROWS_PER_PAGE)
        policies = []
        for entity in (ENTITY.decode(value) for _, value in rows):
            if entity.value is not None:
                trust, role_id = TRUST_POLICY.codec.decode(entity.value), entity.key.owner
                policies.append(
                    StoredPolicy(role_id, trust.document, trust.principal_ids, is_role=True)
                )
    if len(rows) == ROWS_PER_PAGE:
        return policies, (table, rows[-1][0] + b"\0")
    return policies, (Table.ENTITIES, _ROLES) if table is Table.BUCKETS else None


def tagged_principals(
    users: Sequence[ConfiguredUser], snapshot: Snapshot, policy: StoredPolicy
) -> list[TaggedPrincipal]:
    """Returns the principals of a policy that only a tag can bind to an ID."""
    return [
        each
        for each in allowed_principals(policy.document)
        if each.text not in policy.principal_ids and not is_root_user(users, snapshot, each)
    ]


def find_vacant_grants(
    users: Sequence[ConfiguredUser], snapshot: Snapshot
) -> Iterator[VacantGrant]:
    """Yields the grants that are bound to nobody, but not those whose holder was deleted later.

    The cost is proportional to the number of buckets and roles.
    """
    position: Position | None = START
    while position is not None:
        policies, position = read_policies(snapshot, position)
        for policy in policies:
            tagged = tagged_principals(users, snapshot, policy)
            arns = {each.arn for each in tagged if grantee_of(snapshot, each) in (NOBODY, FORMER)}
            if arns and not policy.is_role:
                yield from (VacantGrant(policy.owner, arn) for arn in sorted(arns))
            elif arns and (role := find_record(snapshot, policy.owner)) is not None:
                yield from (VacantGrant(role.arn, arn) for arn in sorted(arns))
