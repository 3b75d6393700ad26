"""Binds the Allow statements of a policy to the IDs of users and roles. No I/O.

A later holder of a name therefore gets none of its grants, and neither does a namesake from another
region. Deny statements match by name. `rucket.policy.principal_tags` describes the stored form.

Source: IAM User Guide, "AWS JSON policy elements: Principal".
"""

from __future__ import annotations

import json
from typing import TYPE_CHECKING, Final

from rucket.policy.principal_tags import NOBODY, allowed_principals, rewrite_principals, with_tag
from rucket.state.cluster_version import cluster_version
from rucket.state.iam.holders import arn_of_user, find_holder, find_iam_user_by_id
from rucket.state.iam.indexing import requested_user_name
from rucket.state.iam.kinds import RecordType
from rucket.state.iam.legacy_grants import grantee_of
from rucket.state.replay_versions import GUARANTEES_VERSION

if TYPE_CHECKING:
    from collections.abc import Container

    from rucket.model.records import User
    from rucket.policy.principal_tags import TaggedPrincipal
    from rucket.ports.index import Snapshot

DELETED_PREFIX: Final = "arn:aws:iam::aws:deleted/"
"""Starts an ARN that matches no principal."""


def bind_policy(
    snapshot: Snapshot,
    document: bytes,
    replaced: bytes | None,
    untagged: Container[str],
    *,
    keeps_holders: bool = False,
) -> bytes:
    """Returns the stored form of a valid policy. A name without a holder is bound to nobody.

    Args:
        replaced: The stored policy that the result will replace.
        untagged: The ARNs that are bound in another way.
        keeps_holders: Whether the ARNs of `replaced` stay bound as they are.
    """
    # The version of an unfinalized upgrade may have no tags. Its grants are bound later.
    has_tags = cluster_version(snapshot) >= GUARANTEES_VERSION
    earlier = {it.arn: it for it in allowed_principals(replaced)} if replaced else {}

    def grantee(principal: TaggedPrincipal) -> str:
        if keeps_holders and principal.arn in earlier:
            return grantee_of(snapshot, earlier[principal.arn])
        holder = find_holder(snapshot, principal.name)
        return NOBODY if holder is None else holder.holder_id

    def bind(principal: TaggedPrincipal) -> str:
        is_tagged = has_tags and principal.arn not in untagged
        return with_tag(principal.arn, grantee(principal) if is_tagged else "")

    def repeat(principal: TaggedPrincipal) -> str:
        old = earlier.get(principal.arn)
        is_same = old is not None and grantee_of(snapshot, old) == grantee(principal)
        return old.text if old is not None and is_same else bind(principal)

    # A repeated policy keeps its tags, because a write could undo a revocation in another region.
    if replaced and earlier:
        repeated = rewrite_principals(document, repeat)
        if json.loads(repeated) == json.loads(replaced):
            return repeated
    return rewrite_principals(document, bind)


def shown_policy(snapshot: Snapshot, stored: bytes, skipped: Container[str] = ()) -> bytes:
    """Returns the text that the client stored, except for ARNs that would now mislead it.

    A client that edits the result and stores it again must not pass a grant to a later holder.
    """

    def show(principal: TaggedPrincipal) -> str:
        if principal.text in skipped:
            return principal.text
        holder, grantee = find_holder(snapshot, principal.name), grantee_of(snapshot, principal)
        if grantee == (NOBODY if holder is None else holder.holder_id):
            return principal.arn
        if displaced := _displaced_user(snapshot, principal, grantee):
            return arn_of_user(displaced)
        return DELETED_PREFIX + "/".join(principal.name)

    return rewrite_principals(stored, show)


def _displaced_user(snapshot: Snapshot, principal: TaggedPrincipal, user_id: str) -> User | None:
    """Returns the grantee if it has lost the principal's name to a user of another region."""
    if principal.name.type == RecordType.ROLE:
        return None
    user = find_iam_user_by_id(snapshot, user_id)
    if user is None or requested_user_name(snapshot, user)[0] != principal.name.name:
        return None
    return user
