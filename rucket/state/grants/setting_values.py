"""Reads the current value of any setting, together with the requests that apply to it. No I/O."""

from __future__ import annotations

from typing import TYPE_CHECKING, NamedTuple

from msgspec.structs import replace

from rucket.model.buckets.configurations import POLICY
from rucket.model.feature_versions import BOUND_GRANTS_VERSION
from rucket.policy.principal_tags import before_upgrade
from rucket.state.cluster_version import cluster_version
from rucket.state.iam.kinds import TRUST_POLICY
from rucket.state.regions.entities import find_entity
from rucket.state.regions.setting_requests import (
    ALL_NAMES,
    BUCKET_SETTING,
    VERSIONING,
    digest_of,
    requests_for,
)
from rucket.state.rules.bucket_merging import bucket_state

if TYPE_CHECKING:
    from rucket.ports.index import Snapshot
    from rucket.state.regions.setting_requests import Request, Setting


class SettingValue(NamedTuple):
    """The state of a setting in this region.

    Attributes:
        hlc: The timestamp of the last change, or 0 if the setting was never written.
        owner_id: The owner of the bucket. Empty for an identity.
    """

    value: bytes | None
    hlc: int
    requests: list[Request]
    owner_id: str = ""


def forms_of(snapshot: Snapshot, setting: Setting, value: bytes | None) -> set[bytes | None]:
    """Returns a setting's value, and the form that it had before an upgrade bound its grants."""
    is_trust = setting.kind == TRUST_POLICY.number
    is_policy = is_trust or (setting.kind, setting.name) == (BUCKET_SETTING, POLICY)
    if value is None or not is_policy or cluster_version(snapshot) < BOUND_GRANTS_VERSION:
        return {value}
    if not is_trust:
        return {value, before_upgrade(value)}
    trust = TRUST_POLICY.codec.decode(value)
    earlier = replace(trust, document=before_upgrade(trust.document))
    return {value, TRUST_POLICY.codec.encode(earlier)}


def setting_value(snapshot: Snapshot, setting: Setting) -> SettingValue:
    """Returns the state of a bucket's setting or of an entity."""
    requests = requests_for(snapshot, setting)
    if setting.kind != BUCKET_SETTING:
        if setting.name not in ("", ALL_NAMES):
            requests += requests_for(snapshot, setting._replace(name=ALL_NAMES))
        if (entity := find_entity(snapshot, setting.entity_key)) is None:
            return SettingValue(None, 0, requests)
        return SettingValue(entity.value, entity.newest_hlc, requests)
    state = bucket_state(snapshot, setting.owner)
    if state is None or (bucket := state.bucket) is None:
        return SettingValue(None, 0, [])
    if setting.name == VERSIONING:
        value, hlc = bucket.versioning.encode() or None, state.versioning_hlc
    else:
        value, hlc = bucket.configurations.get(setting.name), state.changed.get(setting.name, 0)
    requests = [
        each
        for each in requests
        if each.content.owner_id == bucket.owner_id and each.hlc >= bucket.created_hlc
    ]
    changes = [each for each in requests if not each.is_repetition]
    last = max(changes, key=lambda each: each.hlc, default=None)
    if last is not None and last.content.value in map(
        digest_of, forms_of(snapshot, setting, value)
    ):
        hlc = last.hlc  # Restoring a deleted bucket gives all its documents a new timestamp.
    return SettingValue(value, hlc, requests, bucket.owner_id)
