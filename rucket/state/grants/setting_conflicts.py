"""Derives the conflicts between the requests that regions have received for one setting. No I/O.

::

    META   "setting-conflict/", setting   SettingConflict

The last change to a setting wins. A change that it had not seen is *overwritten*. A later request
that changed nothing in its own region, and had not seen the last change, is *disputed*: requests
must pass its value too. Any request that has seen both sides ends the conflict.
"""

from __future__ import annotations

import sys
from typing import TYPE_CHECKING, Final

from rucket.model.records import Hlc, Record
from rucket.ports.index import Table
from rucket.state.access.authorization_epoch import SETTING_CONFLICT_PREFIX
from rucket.state.access.repetitions import COMBINED_DOCUMENTS, is_same_value
from rucket.state.credentials.service_keys import SERVICE_KEY
from rucket.state.entity_kinds import KINDS
from rucket.state.grants.request_recording import RECORDED_KINDS
from rucket.state.grants.setting_values import forms_of, setting_value
from rucket.state.iam.kinds import DEFAULT_VERSION
from rucket.state.regions.entities import key_of_entity_row
from rucket.state.regions.setting_requests import (
    ALL_NAMES,
    BUCKET_SETTING,
    FIRST_KEY,
    SETTING_REQUEST,
    Setting,
    digest_of,
    requested_settings,
)
from rucket.state.rows import Codec, prefix_end

if TYPE_CHECKING:
    from collections.abc import Iterable, Iterator

    from rucket.ports.index import Snapshot, Transaction
    from rucket.state.grants.setting_values import SettingValue
    from rucket.state.regions.setting_requests import Request


class LosingRequest(Record, frozen=True):
    """A request whose value the setting does not show. `value` is set only if it still applies."""

    region: str
    hlc: Hlc
    value: bytes | None = None


class SettingConflict(Record, frozen=True):
    """The requests that conflict with the current value of a setting."""

    disputed: tuple[LosingRequest, ...] = ()
    overwritten: tuple[LosingRequest, ...] = ()


NO_CONFLICT: Final = SettingConflict()
SETTING_CONFLICT: Final = Codec(SettingConflict)


def find_setting_conflict(snapshot: Snapshot, setting: Setting) -> SettingConflict:
    """Returns the conflict of a setting, which is usually `NO_CONFLICT`."""
    value = snapshot.get(Table.META, _row_key(setting))
    return NO_CONFLICT if value is None else SETTING_CONFLICT.decode(value)


def setting_conflicts(
    snapshot: Snapshot, limit: int = sys.maxsize
) -> dict[Setting, SettingConflict]:
    """Returns the settings that have a conflict."""
    prefix = SETTING_CONFLICT_PREFIX
    return {
        Setting.decode(key[len(prefix) :].decode()): SETTING_CONFLICT.decode(value)
        for key, value in snapshot.scan(Table.META, prefix, prefix_end(prefix), limit)
    }


def disputed_documents(snapshot: Snapshot, bucket: str) -> dict[str, list[bytes | None]]:
    """Returns the other values that apply to each disputed document of a bucket."""
    conflicts = {
        name: find_setting_conflict(snapshot, Setting(BUCKET_SETTING, bucket, name))
        for name in COMBINED_DOCUMENTS
    }
    return {
        name: [each.value for each in conflict.disputed]
        for name, conflict in conflicts.items()
        if conflict.disputed
    }


def update_conflicts(
    written: Iterable[tuple[Table, bytes]], transaction: Transaction
) -> dict[Setting, list[LosingRequest]]:
    """Updates the conflicts of the settings in some rows.

    Returns each setting whose conflict has changed, with the disputed requests that have ended.
    """
    ended = {}
    for setting in sorted(set(_affected_settings(written, transaction))):
        before, after = find_setting_conflict(transaction, setting), _derive(transaction, setting)
        if after == before:
            continue
        if after == NO_CONFLICT:
            transaction.delete(Table.META, _row_key(setting))
        else:
            transaction.put(Table.META, _row_key(setting), SETTING_CONFLICT.encode(after))
        ended[setting] = [each for each in before.disputed if each not in after.disputed]
    return ended


def _row_key(setting: Setting) -> bytes:
    return SETTING_CONFLICT_PREFIX + setting.encode().encode()


def _affected_settings(
    written: Iterable[tuple[Table, bytes]], snapshot: Snapshot
) -> Iterator[Setting]:
    for table, row_key in written:
        if table is Table.BUCKETS:
            yield from requested_settings(snapshot, BUCKET_SETTING, row_key.decode())
        elif table is Table.ENTITIES:
            key = key_of_entity_row(row_key)
            if key.kind in RECORDED_KINDS:
                yield Setting.of_entity(key)
            elif key.kind == SETTING_REQUEST.number:
                yield from _settings_of_request(Setting.decode(key.owner), snapshot)


def _settings_of_request(setting: Setting, snapshot: Snapshot) -> Iterator[Setting]:
    if setting.name == ALL_NAMES and setting.kind in KINDS:
        for entity in KINDS[setting.kind].entities_of(snapshot, setting.owner):
            yield Setting.of_entity(entity.key)
    elif setting.kind != FIRST_KEY:
        yield setting


def _derive(snapshot: Snapshot, setting: Setting) -> SettingConflict:
    current = setting_value(snapshot, setting)
    if not current.hlc:
        return NO_CONFLICT
    winners = [each for each in current.requests if each.hlc == current.hlc]
    repeated_hlc = max((each.content.repeated_hlc for each in winners), default=0)
    is_combined = setting.kind != BUCKET_SETTING or setting.name in COMBINED_DOCUMENTS
    disputed, overwritten = [], []
    for request in current.requests:
        is_superseded = any(other.has_seen(request) for other in current.requests)
        if is_superseded or not _has_lost(snapshot, request, setting, current):
            continue
        # The winner can be a repetition too, if it had to be written.
        if is_combined and (request.is_repetition or 0 < repeated_hlc < request.hlc):
            disputed.append(LosingRequest(request.region, request.hlc, request.content.value))
        # A change without a request comes from an earlier release. It may have seen every earlier
        # request.
        elif winners or request.is_repetition:
            overwritten.append(LosingRequest(request.region, request.hlc))
    return SettingConflict(tuple(disputed), tuple(overwritten))


def _has_lost(
    snapshot: Snapshot, request: Request, setting: Setting, current: SettingValue
) -> bool:
    """Returns whether a request that no other request has seen asked for another value."""
    content, forms = request.content, forms_of(snapshot, setting, current.value)
    if request.is_repetition:
        has_missed = content.repeated_hlc < current.hlc <= request.hlc
        return has_missed and content.value not in forms and setting.name not in content.kept
    if request.hlc > current.hlc:
        return False  # A request can arrive before its row.
    if setting.kind == DEFAULT_VERSION.number:
        return not is_same_value(DEFAULT_VERSION, content.value, current.value)
    if setting.kind == SERVICE_KEY.number and request.hlc == current.hlc:
        return False  # Each region seals the secret differently, so the digests differ.
    return content.value not in map(digest_of, forms)
