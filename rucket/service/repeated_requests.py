"""Turns a request for the value that a setting already has into a record of that request.

See `rucket.state.access.repetitions`. A store that has not joined other regions records nothing. It
writes or drops a repetition (`without_repeated_grants`).
"""

from __future__ import annotations

from typing import TYPE_CHECKING

from rucket.model.buckets.configurations import POLICY
from rucket.model.entities import Entity
from rucket.model.setting_requests import SettingRequest
from rucket.service.commits import committed, new_commit_id
from rucket.service.region_support import has_joined_peers
from rucket.state.access.repetitions import (
    is_same_policy,
    is_same_value,
    rewrites_document,
    rewrites_entity,
)
from rucket.state.commands import PutEntities
from rucket.state.entity_kinds import KINDS, without_repeated_grants
from rucket.state.grants.setting_values import setting_value
from rucket.state.iam.kinds import DEFAULT_VERSION
from rucket.state.regions.entities import find_entity
from rucket.state.regions.setting_requests import ALL_NAMES, BUCKET_SETTING, Setting

if TYPE_CHECKING:
    from collections.abc import Iterable, Sequence
    from typing import Any

    from rucket.model.entities import EntityWrite
    from rucket.model.records import BucketInfo
    from rucket.ports.index import Snapshot
    from rucket.service.context import ServiceContext, ServiceSettings
    from rucket.state.regions.entities import EntityKind


def writes_to_commit(
    settings: ServiceSettings, snapshot: Snapshot, writes: Sequence[EntityWrite]
) -> tuple[EntityWrite, ...]:
    """Returns the writes of a request, in which records replace the repetitions."""
    if not has_joined_peers(snapshot, settings.other_regions):
        return without_repeated_grants(snapshot, writes)
    last_writes = {write.key: write for write in writes}.values()
    return tuple(_write_or_record(settings, snapshot, write) for write in last_writes)


def _write_or_record(
    settings: ServiceSettings, snapshot: Snapshot, write: EntityWrite
) -> EntityWrite:
    kind, stored = KINDS[write.key.kind], find_entity(snapshot, write.key)
    # A new default version must be written even if it has the same document.
    is_reformatted = kind is not DEFAULT_VERSION and is_same_value(
        kind, None if stored is None else stored.value, write.value
    )
    if not is_reformatted and not kind.is_unchanged(snapshot, write):
        return write
    if rewrites_entity(Entity(write.key, write.value, 0)):
        return write
    return _record(settings, snapshot, Setting.of_entity(write.key))


def record_of_document(
    settings: ServiceSettings,
    snapshot: Snapshot,
    bucket: BucketInfo,
    name: str,
    document: bytes | None,
) -> EntityWrite | None:
    """Returns the record that replaces a repeated document, or None if it must be written."""
    stored = bucket.configurations.get(name)
    is_same = is_same_policy(stored, document) if name == POLICY else stored == document
    if not is_same or rewrites_document(bucket, name):
        return None
    return _record(settings, snapshot, Setting(BUCKET_SETTING, bucket.name, name))


def _record(settings: ServiceSettings, snapshot: Snapshot, setting: Setting) -> EntityWrite:
    current = setting_value(snapshot, setting)
    request = SettingRequest(current.value, current.hlc, current.owner_id)
    return setting.repetition(settings.region, request)


async def record_repetitions(context: ServiceContext, *writes: EntityWrite) -> None:
    """Records writes that a request has skipped because they would change nothing here."""
    with context.index.snapshot() as snapshot:
        if not has_joined_peers(snapshot, context.settings.other_regions):
            return
        records = [
            _record(context.settings, snapshot, Setting.of_entity(write.key))
            for write in writes
            if KINDS[write.key.kind].is_unchanged(snapshot, write)
        ]
    await _commit(context, records)


async def record_replacement(
    context: ServiceContext, kinds: Iterable[EntityKind[Any]], owner: str
) -> None:
    """Records that a request has asked for exactly the attachments that a holder has now."""
    with context.index.snapshot() as snapshot:
        if not has_joined_peers(snapshot, context.settings.other_regions):
            return
        records = []
        for kind in kinds:
            attached = (each for each in kind.entities_of(snapshot, owner) if each.value)
            request = SettingRequest(None, kept=tuple(each.key.name for each in attached))
            setting = Setting(kind.number, owner, ALL_NAMES)
            records.append(setting.repetition(context.settings.region, request))
    await _commit(context, records)


async def _commit(context: ServiceContext, records: Sequence[EntityWrite]) -> None:
    if records:
        committed(await context.commits.commit(PutEntities(new_commit_id(context), (*records,))))
