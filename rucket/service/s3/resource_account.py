"""Looks up the account of a bucket's owner, for the condition key ``aws:ResourceAccount``.

The evaluator cannot do this itself, because it runs both inside and outside index snapshots, and
snapshots cannot be nested.
"""

from __future__ import annotations

from typing import TYPE_CHECKING

from rucket.model.buckets.configurations import POLICY
from rucket.policy.bucket_policy import read_policy
from rucket.service.authorization.earlier_states import has_other_states
from rucket.service.identity.users import derived_account_id
from rucket.state.rows import find_user, find_user_name

if TYPE_CHECKING:
    from rucket.model.records import BucketInfo
    from rucket.ports.index import Snapshot
    from rucket.service.authorization.decision import Access


def resolve_owner_account(snapshot: Snapshot, access: Access, bucket: BucketInfo) -> None:
    """Records the bucket owner's account ID for a cross-account request, if a policy may need
    it.
    """
    requester, accounts = access.requester, access.owner_accounts
    if requester.canonical_id == bucket.owner_id or accounts is None:
        return
    if requester.is_unrestricted and not has_other_states(bucket):
        document = bucket.configurations.get(POLICY)
        if document is None or not read_policy(document).needs_owner_account:
            return
    name = find_user_name(snapshot, "canonical_id", bucket.owner_id)
    owner = None if name is None else find_user(snapshot, name)
    stored = "" if owner is None else owner.account_id
    accounts[bucket.owner_id] = stored or derived_account_id(bucket.owner_id)
