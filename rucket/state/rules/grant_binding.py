"""Applies the command that binds legacy grants to IDs (`rucket.state.iam.legacy_grants`). No I/O.

A bound policy keeps its timestamp, so it cannot undo a change that has yet to arrive from another
region. It wins only against its own earlier text (`rucket.policy.principal_tags`).
"""

from __future__ import annotations

from typing import TYPE_CHECKING

from msgspec.structs import replace

from rucket.model.buckets.configurations import POLICY
from rucket.model.feature_versions import BOUND_GRANTS_VERSION
from rucket.ports.index import Table
from rucket.state.buckets.incarnations import store_incarnations, stored_incarnations
from rucket.state.buckets.last_access_settings import LAST_ACCESS_SETTING
from rucket.state.cluster_version import cluster_version
from rucket.state.iam.kinds import TRUST_POLICY
from rucket.state.iam.legacy_grants import record_upgraded_regions
from rucket.state.outcomes import Committed
from rucket.state.regions.entities import find_entity, put_entity
from rucket.state.rows import BUCKET, find_bucket
from rucket.state.rules.entity_rules import UNSTORABLE

if TYPE_CHECKING:
    from rucket.ports.index import Transaction
    from rucket.state.commands import BindGrants, BoundPolicy
    from rucket.state.outcomes import Outcome


def bind_grants(command: BindGrants, hlc: int, transaction: Transaction) -> Outcome:
    """Replaces each policy that has not changed since the command was prepared."""
    if cluster_version(transaction) < BOUND_GRANTS_VERSION:
        return UNSTORABLE
    record_upgraded_regions(hlc, transaction)
    for policy in command.policies:
        (_bind_trust_policy if policy.is_role else _bind_bucket_policy)(policy, transaction)
    return Committed(hlc)


def _bind_trust_policy(policy: BoundPolicy, transaction: Transaction) -> None:
    entity = find_entity(transaction, TRUST_POLICY.key(policy.owner))
    trust = TRUST_POLICY.get(transaction, policy.owner)
    if entity is not None and trust is not None and trust.document == policy.expected:
        value = TRUST_POLICY.codec.encode(replace(trust, document=policy.bound))
        put_entity(transaction, replace(entity, value=value))


def _bind_bucket_policy(policy: BoundPolicy, transaction: Transaction) -> None:
    bucket = find_bucket(transaction, policy.owner)
    if bucket is None or bucket.configurations.get(POLICY) != policy.expected:
        return
    bound = replace(bucket, configurations={**bucket.configurations, POLICY: policy.bound})
    transaction.put(Table.BUCKETS, bucket.name.encode(), BUCKET.encode(bound))
    # A merge would bring the earlier text back from these copies.
    incarnations = []
    for each in stored_incarnations(transaction, bucket.name):
        changed_hlc, document = each.settings.get(POLICY, (0, None))
        changes = {POLICY: (changed_hlc, policy.bound)} if document == policy.expected else {}
        incarnations.append(replace(each, settings={**each.settings, **changes}))
    store_incarnations(transaction, bucket.name, tuple(incarnations))
    codec = LAST_ACCESS_SETTING.codec
    last = find_entity(
        transaction, LAST_ACCESS_SETTING.key(bucket.name, f"{bucket.owner_id}/{POLICY}")
    )
    if last is not None and last.value == codec.encode(policy.expected):
        put_entity(transaction, replace(last, value=codec.encode(policy.bound)))
