"""Commits IAM changes that require cluster version 5."""

from __future__ import annotations

import base64
from typing import TYPE_CHECKING, Final

from rucket.model.errors import InvalidRequest, NoSuchEntity, NoSuchUser, OperationAborted
from rucket.model.feature_versions import IAM_VERSION
from rucket.policy.principal_tags import NOBODY
from rucket.service.commits import committed, new_commit_id
from rucket.service.identity.policy_principals import has_legacy_readers
from rucket.service.node_versions import require_version
from rucket.service.region_support import regions_behind, regions_without_iam_records
from rucket.service.repeated_requests import writes_to_commit
from rucket.state.cluster_version import cluster_version
from rucket.state.commands import PutEntities
from rucket.state.iam import user_facts
from rucket.state.iam.holders import find_holder
from rucket.state.iam.legacy_grants import FORMER_HOLDER, key_of_name
from rucket.state.outcomes import Conflicted
from rucket.state.rows import find_user, find_user_name

if TYPE_CHECKING:
    from collections.abc import Sequence

    from rucket.model.entities import EntityWrite
    from rucket.policy.principal_tags import Name
    from rucket.ports.index import Snapshot
    from rucket.service.context import ServiceContext

_ID_RANDOM_BYTES: Final = 10
_RESTRICTING_KINDS: Final = frozenset(
    kind.number
    for kind in (
        user_facts.USER_NAME,
        user_facts.USER_BOUNDARY,
        user_facts.USER_TAG,
        user_facts.USER_ATTACHMENT,
        user_facts.MEMBERSHIP,
    )
)
"""The attributes that can restrict a user but are ignored by regions on older versions."""


def new_id(context: ServiceContext, prefix: str) -> str:
    """Generates the ID of a user or record."""
    return prefix + base64.b32encode(context.random.token_bytes(_ID_RANDOM_BYTES)).decode()


def root_created_hlc_of(snapshot: Snapshot, root_id: str) -> int:
    """Returns the creation time of a stored root user, or 0 for a user from the configuration."""
    name = find_user_name(snapshot, "canonical_id", root_id)
    root = None if name is None else find_user(snapshot, name)
    return 0 if root is None else root.created_hlc


def require_support(context: ServiceContext, writes: Sequence[EntityWrite]) -> None:
    """Checks that this cluster can store the writes and that all regions would enforce them.

    Raises:
        InvalidRequest: An upgrade has not been finalized.
    """
    with context.index.snapshot() as snapshot:
        require_version(snapshot, IAM_VERSION)
        outdated_regions = regions_without_iam_records(snapshot, context.settings.other_regions)
    if outdated_regions and any(
        each.key.kind in _RESTRICTING_KINDS and each.value is not None for each in writes
    ):
        raise InvalidRequest(
            f"This change was refused, because region {outdated_regions[0]} cannot enforce this "
            "kind of access restriction yet. Upgrade that region to this release, finalize the "
            "upgrade, and try again."
        )


async def record_holder(context: ServiceContext, name: Name, holder_id: str) -> None:
    """Records a user or role before it gives up its name, so that no successor gets its grants.

    Only a rolling upgrade needs the record (`rucket.state.iam.legacy_grants`). The record is
    harmless if the deletion or renaming then fails.
    """
    version = FORMER_HOLDER.since_version
    with context.index.snapshot() as snapshot:
        if (
            not has_legacy_readers(context.settings, snapshot)
            or cluster_version(snapshot) < version
            or regions_behind(snapshot, context.settings.other_regions, version)
            or FORMER_HOLDER.get(snapshot, key_of_name(name), holder_id)
        ):
            return
    write = FORMER_HOLDER.write(key_of_name(name), value=True, name=holder_id)
    committed(await context.commits.commit(PutEntities(new_commit_id(context), (write,))))


async def record_vacancy(context: ServiceContext, name: Name) -> None:
    """Keeps the legacy grants to a name that has no holder from the user or role that takes it."""
    if context.index.read(lambda snapshot: find_holder(snapshot, name)) is None:
        await record_holder(context, name, NOBODY)


async def commit_writes(
    context: ServiceContext, *writes: EntityWrite, seen: tuple[EntityWrite, ...] = ()
) -> None:
    """Commits writes atomically. A write that changes nothing may only be recorded.

    Raises:
        S3Error: A precondition has failed (`rucket.state.iam.preconditions`).
        OperationAborted: An entity no longer has its value in `seen`. See `PutEntities`.
    """
    require_support(context, writes)
    with context.index.snapshot() as snapshot:
        writes = writes_to_commit(context.settings, snapshot, writes)
    if not writes:
        return
    try:
        outcome = await context.commits.commit(
            PutEntities(new_commit_id(context), writes, seen=seen)
        )
        if isinstance(outcome, Conflicted):
            raise OperationAborted
        committed(outcome)
    except NoSuchUser as error:
        raise NoSuchEntity("The user was deleted while the request was in progress.") from error
