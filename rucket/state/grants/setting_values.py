"""Reads the current value of any setting, together with the requests that apply to it. No I/O."""

from __future__ import annotations

from typing import TYPE_CHECKING, NamedTuple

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
    if last is not None and last.content.value == digest_of(value):
        hlc = last.hlc  # Restoring a deleted bucket gives all its documents a new timestamp.
    return SettingValue(value, hlc, requests, bucket.owner_id)
