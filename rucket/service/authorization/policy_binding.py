"""Converts a bucket policy to the form in which it is stored (`rucket.state.iam.generations`)."""

from __future__ import annotations

from typing import TYPE_CHECKING

from rucket.model.errors import MalformedPolicy
from rucket.policy.bucket_policy import POLICY_SIZE_BYTES_MAX
from rucket.state.access.repetitions import is_same_policy
from rucket.state.iam.generations import bind_generations, find_abandoned_grant

if TYPE_CHECKING:
    from rucket.ports.index import Snapshot


def bind_bucket_policy(
    snapshot: Snapshot, document: bytes, replaced: bytes | None = None, *, to_ids: bool = False
) -> bytes:
    """Returns the stored form of a valid bucket policy.

    Args:
        replaced: The bucket's current policy, in its stored form.
        to_ids: See `bind_generations`.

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
    # A repeated policy keeps its form, because a write could undo a revocation in another region.
    if to_ids and not is_same_policy(replaced, stored):
        stored = bind_generations(snapshot, document, to_ids=True)
    if len(stored) > POLICY_SIZE_BYTES_MAX:
        raise MalformedPolicy(
            "Normalized policy document exceeds the maximum allowed size of 20 KB."
        )
    return stored
