"""Binds the grants of earlier releases to IDs (`rucket.state.iam.legacy_grants`).

Every step is derived from the rows and can be repeated, so a crash needs no recovery.
"""

from __future__ import annotations

import logging
from typing import TYPE_CHECKING, Final

from rucket.model.errors import ServiceUnavailable
from rucket.model.feature_versions import BOUND_GRANTS_VERSION
from rucket.policy.principal_tags import FORMER, NOBODY, rewrite_principals, upgraded
from rucket.service.commits import committed, new_commit_id
from rucket.service.identity.stored_grants import START, read_policies, tagged_principals
from rucket.service.node_versions import require_version
from rucket.service.region_support import PEER_VERSION, REGION_STREAM_PREFIX
from rucket.state.cluster_version import cluster_version
from rucket.state.commands import BindGrants, BoundPolicy
from rucket.state.iam.legacy_grants import grantee_of, legacy_until_hlc
from rucket.state.regions.serving import CLOSURE, Reason
from rucket.state.rules.bucket_merging import joined_region_name

if TYPE_CHECKING:
    from collections.abc import Sequence

    from rucket.ports.index import Snapshot
    from rucket.service.context import ServiceContext, ServiceSettings
    from rucket.service.identity.stored_grants import Position, StoredPolicy

POLICIES_PER_COMMAND: Final = 10
"""Keeps a command below about 0.5 MB, because it has both texts of each policy."""

_logger = logging.getLogger(__name__)


def may_bind_grants(settings: ServiceSettings, snapshot: Snapshot) -> bool:
    """Returns whether all nodes and regions that receive the bound policies understand them."""
    if CLOSURE.exists(snapshot):
        return False  # The store has to catch up, and may lack the holders of some names.
    regions = settings.other_regions if joined_region_name(snapshot) else ()
    versions = [PEER_VERSION.read(snapshot, REGION_STREAM_PREFIX + name) for name in regions]
    return min([cluster_version(snapshot), *versions]) >= BOUND_GRANTS_VERSION


async def bind_legacy_grants(context: ServiceContext) -> int:
    """Binds all legacy grants in batches, and returns the number of policies that had any.

    Raises:
        InvalidRequest: There are such grants, but the upgrade has not been finalized.
        ServiceUnavailable: A restore is running, which may not have reached the holders yet.
    """
    if context.cluster is not None:
        await context.cluster.read_barrier()  # A holder that is missing here would lose its grants.
    with context.index.snapshot() as snapshot:
        is_raised = cluster_version(snapshot) >= BOUND_GRANTS_VERSION
        is_unrecorded = is_raised and legacy_until_hlc(snapshot) is None
    if is_unrecorded:
        await _commit(context, ())
    count = 0
    position: Position | None = START
    while position is not None:
        with context.index.snapshot() as snapshot:
            if (closure := CLOSURE.read(snapshot)) and closure.reason == Reason.RESTORING:
                raise ServiceUnavailable("A backup is being restored. Try again afterwards.")
            policies, position = read_policies(snapshot, position)
            bound = [it for each in policies if (it := _bind(context.settings, snapshot, each))]
        for start in range(0, len(bound), POLICIES_PER_COMMAND):
            await _commit(context, bound[start : start + POLICIES_PER_COMMAND])
        count += len(bound)
        await context.tasks.sleep(0)
    return count


def _bind(
    settings: ServiceSettings, snapshot: Snapshot, policy: StoredPolicy
) -> BoundPolicy | None:
    principals = tagged_principals(settings.users, snapshot, policy)
    grantees = {each: grantee_of(snapshot, each) for each in principals if not each.holder_id}
    if not grantees:
        return None
    require_version(snapshot, BOUND_GRANTS_VERSION)
    for principal, grantee in grantees.items():
        if grantee in (NOBODY, FORMER):
            _logger.warning(
                "The policy of the %s %s has a grant to %s that names nobody. No later holder of "
                "that name gets the grant. Remove the grant, or create the %s and store the "
                "policy again.",
                "role" if policy.is_role else "bucket",
                policy.owner,
                principal.arn,
                principal.name.type,
            )
    bound = rewrite_principals(
        policy.document, lambda it: upgraded(it, grantees[it]) if it in grantees else it.text
    )
    return BoundPolicy(policy.owner, policy.is_role, policy.document, bound)


async def _commit(context: ServiceContext, policies: Sequence[BoundPolicy]) -> None:
    committed(await context.commits.commit(BindGrants(new_commit_id(context), tuple(policies))))
