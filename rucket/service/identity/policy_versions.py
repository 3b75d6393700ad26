"""Versioning for managed policies."""

from __future__ import annotations

from typing import TYPE_CHECKING, Final

from rucket.model.errors import ConcurrentModification
from rucket.ports.index import Table
from rucket.service.authorization.managed_policies import MANAGED_POLICIES
from rucket.service.identity.iam_commits import commit_writes
from rucket.state.iam.kinds import (
    DEFAULT_VERSION,
    POLICY_VERSION,
    PolicyVersion,
    is_built_in,
    values_of,
)
from rucket.state.iam.preconditions import newest_version_number
from rucket.state.regions.entities import entity_row_key, key_of_entity_row
from rucket.state.rows import prefix_end

if TYPE_CHECKING:
    from rucket.model.entities import EntityWrite
    from rucket.ports.index import Snapshot
    from rucket.service.context import ServiceContext

_NONCE_BYTES: Final = 4
_ATTEMPTS_MAX: Final = 10


def default_version_of(snapshot: Snapshot, policy_id: str) -> PolicyVersion | None:
    """Returns the default version of a policy. A built-in policy has a single version."""
    if is_built_in(policy_id):
        return PolicyVersion(1, "", MANAGED_POLICIES[policy_id], 0)
    return DEFAULT_VERSION.get(snapshot, policy_id)


def versions_of(snapshot: Snapshot, policy_id: str) -> dict[str, PolicyVersion]:
    """Returns the versions of a policy by version ID, newest first."""
    versions = {*values_of(snapshot, POLICY_VERSION, policy_id).values()}
    if (default := default_version_of(snapshot, policy_id)) is not None:
        versions.add(default)
    ordered = sorted(versions, key=lambda each: (each.number, each.nonce), reverse=True)
    return {version_id_of(snapshot, policy_id, version): version for version in ordered}


def version_id_of(snapshot: Snapshot, policy_id: str, version: PolicyVersion) -> str:
    """Returns an ID such as ``v2``, with a suffix if another region has used the same number."""
    prefix = entity_row_key(POLICY_VERSION.key(policy_id, f"{version.number}."))
    rows = snapshot.scan(Table.ENTITIES, prefix, prefix_end(prefix), 1)
    is_first = not rows or key_of_entity_row(rows[0][0]).name >= version.name
    return f"v{version.number}" if is_first else f"v{version.name}"


def new_version(context: ServiceContext, number: int, document: bytes) -> PolicyVersion:
    """Builds a policy version with a random nonce and the current time."""
    nonce = context.random.token_bytes(_NONCE_BYTES).hex()
    return PolicyVersion(number, nonce, document, context.clock.wall_ms())


def version_writes(
    policy_id: str, version: PolicyVersion, *, is_default: bool
) -> list[EntityWrite]:
    """Returns the writes that add a version."""
    writes = [POLICY_VERSION.write(policy_id, version, version.name)]
    return [*writes, DEFAULT_VERSION.write(policy_id, version)] if is_default else writes


async def add_version(
    context: ServiceContext, policy_id: str, document: bytes, *, is_default: bool
) -> PolicyVersion:
    """Adds a version with the next number.

    Raises:
        LimitExceeded: The policy has the maximum number of versions.
        ConcurrentModification: On every attempt, a concurrent request used the next version number
            first.
    """
    for _ in range(_ATTEMPTS_MAX):
        with context.index.snapshot() as snapshot:
            version = new_version(context, newest_version_number(snapshot, policy_id) + 1, document)
        try:
            await commit_writes(context, *version_writes(policy_id, version, is_default=is_default))
        except ConcurrentModification:
            continue
        return version
    raise ConcurrentModification
