"""Checks the users and roles to which a bucket policy or trust policy grants access."""

from __future__ import annotations

from typing import TYPE_CHECKING

from rucket.model.errors import MalformedPolicy
from rucket.model.feature_versions import GUARANTEES_VERSION
from rucket.service.identity.users import find_requester, is_known_account
from rucket.service.node_versions import await_startup_version
from rucket.service.region_support import regions_behind
from rucket.state.cluster_version import OLDEST_CLUSTER_VERSION, cluster_version
from rucket.state.iam.generations import unheld_names
from rucket.state.new_stores import first_cluster_version

if TYPE_CHECKING:
    from rucket.model.errors import S3Error
    from rucket.ports.index import Snapshot
    from rucket.service.context import ServiceContext


def binds_to_ids(context: ServiceContext, snapshot: Snapshot) -> bool:
    """Returns whether a new grant must name an ID, because another region may use the same name.

    An upgraded store keeps the text of a policy, which may already have the maximum size.
    """
    regions = context.settings.other_regions
    return (
        bool(regions)
        and first_cluster_version(snapshot) >= GUARANTEES_VERSION
        and not regions_behind(snapshot, regions, GUARANTEES_VERSION)
    )


async def require_principals(
    context: ServiceContext,
    document: bytes,
    replaced: bytes | None,
    error_type: type[S3Error] = MalformedPolicy,
) -> None:
    """Checks that a valid policy adds no grant for whoever takes a name next.

    The clients of an upgraded store may depend on such grants, so only new stores refuse them.

    Raises:
        S3Error: An Allow statement names a missing user or role of an existing account. The error
            has the type `error_type`.
    """
    with context.index.snapshot() as snapshot:
        kept = {} if replaced is None else unheld_names(snapshot, replaced)
        unheld = {
            arn: name
            for arn, name in unheld_names(snapshot, document).items()
            if arn not in kept and is_known_account(context.settings, snapshot, name.account_id)
        }
    for arn, name in unheld.items():
        root = find_requester(context, name.name)
        if root is not None and root.arn == arn:
            continue
        if context.index.read(cluster_version) == OLDEST_CLUSTER_VERSION:
            await await_startup_version(context)
        if context.index.read(first_cluster_version) >= GUARANTEES_VERSION:
            raise error_type(
                f"Invalid principal in policy: {arn} does not exist. Correct the name, or create "
                f"the {name.type} before you store the policy."
            )
