"""Converts a bucket policy to the form in which it is stored (`rucket.state.iam.generations`)."""

from __future__ import annotations

from typing import TYPE_CHECKING

from rucket.model.errors import MalformedPolicy
from rucket.model.feature_versions import GUARANTEES_VERSION
from rucket.policy.bucket_policy import POLICY_SIZE_BYTES_MAX
from rucket.service.identity.users import find_requester, is_known_account
from rucket.service.node_versions import await_startup_version
from rucket.state.cluster_version import OLDEST_CLUSTER_VERSION, cluster_version
from rucket.state.iam.generations import bind_generations, find_abandoned_grant, unheld_names
from rucket.state.new_stores import first_cluster_version

if TYPE_CHECKING:
    from rucket.ports.index import Snapshot
    from rucket.service.context import ServiceContext


def bind_bucket_policy(snapshot: Snapshot, document: bytes, replaced: bytes | None = None) -> bytes:
    """Returns the stored form of a valid bucket policy.

    Args:
        replaced: The bucket's current policy, in its stored form.

    Raises:
        MalformedPolicy: The result is too large, or the policy repeats a grant to a deleted user
            or role. Tools repeat a policy whenever the stored text differs, which would leave the
            grant to whoever takes the name next.
    """
    if replaced is not None and (arn := find_abandoned_grant(snapshot, replaced, document)):
        raise MalformedPolicy(
            f"Invalid principal in policy: {arn} has been deleted or renamed. Remove it from the "
            "policy, or create it before you store the policy."
        )
    stored = bind_generations(snapshot, document)
    if len(stored) > POLICY_SIZE_BYTES_MAX:
        raise MalformedPolicy(
            "Normalized policy document exceeds the maximum allowed size of 20 KB."
        )
    return stored


async def require_principals(
    context: ServiceContext, document: bytes, replaced: bytes | None
) -> None:
    """Checks that a valid bucket policy adds no grant for whoever takes a name next.

    The clients of an upgraded store may depend on such grants, so only new stores refuse them.

    Raises:
        MalformedPolicy: An Allow statement names a missing user or role of an existing account.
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
            raise MalformedPolicy(
                f"Invalid principal in policy: {arn} does not exist. Correct the name, or create "
                f"the {name.type} before you store the policy."
            )
