"""Validates the `ADMIN_SETTINGS` for the admin API, ``[declare]`` and stack files.

All functions raise `InvalidField`. They return None instead of a document in which nothing is set.
"""

from __future__ import annotations

from typing import TYPE_CHECKING, Any

from rucket.model.bucket_settings import ADMIN_SETTINGS
from rucket.model.invalid_field import InvalidField
from rucket.validation.units import parse_quantity, syntax_hint

if TYPE_CHECKING:
    from collections.abc import Mapping

    from rucket.model.buckets.admin_setting import AdminSetting, SettingField
    from rucket.model.buckets.configurations import Configuration


def read_changes[T: Configuration](
    setting: AdminSetting[T], stored: T | None, changes: Mapping[str, object]
) -> T | None:
    """Applies changes by field name to a stored document. None resets a field.

    A field that is not changed is reset too if the changes remove what it requires.
    """
    values = {**setting.values_of(stored), **changes}
    for field in setting.fields:
        if field.name not in changes and not _has_requirement(field, values):
            values[field.name] = None
    return _read(setting, values, {field.name: field.name for field in setting.fields})


def read_declared[T: Configuration](setting: AdminSetting[T], entry: Mapping[str, Any]) -> T | None:
    """Reads a setting from the keys of a declared bucket, user or account."""
    table = dict(entry.get(setting.table) or {}) if setting.table else entry
    prefix = f"{setting.table}." if setting.table else ""
    values = {field.name: table.get(field.key) for field in setting.fields}
    return _read(setting, values, {field.name: prefix + field.key for field in setting.fields})


def normalize_declared(entry: Mapping[str, Any]) -> dict[str, Any]:
    """Returns the keys of an entry that belong to admin settings, with sizes as numbers."""
    normalized: dict[str, Any] = {}
    for setting in ADMIN_SETTINGS:
        values = setting.values_of(read_declared(setting, entry))
        by_key = {field.key: values[field.name] for field in setting.fields}
        if not setting.table:
            normalized |= {key: it for key, it in by_key.items() if entry.get(key) is not None}
        elif entry.get(setting.table) is not None:
            normalized[setting.table] = {
                key: it for key, it in by_key.items() if it is not None and it is not False
            }
    return normalized


def _read[T: Configuration](
    setting: AdminSetting[T], values: Mapping[str, object], paths: Mapping[str, str]
) -> T | None:
    given: dict[str, Any] = {}
    for field in setting.fields:
        value, path = values[field.name], paths[field.name]
        if value is None or value is field.absent:
            continue
        if field.requires is not None and not _has_requirement(field, values):
            name, needed = field.requires
            key = next(each.key for each in setting.fields if each.name == name)
            raise InvalidField(path, f"this option requires the {key} {needed}")
        given[field.name] = _read_value(field, value, path)
    if not given:
        return None
    for field in setting.fields:
        if not field.option and field.name not in given:
            raise InvalidField(paths[field.name], f"the {setting.noun} needs this value")
    return setting.document(**given)


def _has_requirement(field: SettingField, values: Mapping[str, object]) -> bool:
    return field.requires is None or values[field.requires[0]] == field.requires[1]


def _read_value(field: SettingField, value: object, path: str) -> object:
    if isinstance(field.values, range):
        return _read_limit(field.name, field.values, value, path)
    if value is True if field.kind is bool else value in field.values:
        return value
    expected = " or ".join(field.values or ("true", "false"))
    raise InvalidField(path, f"the value must be {expected}, not {value!r}")


def _read_limit(name: str, valid: range, value: object, path: str) -> int:
    limit = parse_quantity(name, value)
    if isinstance(limit, bool) or not isinstance(limit, int | float) or limit % 1:
        expected = syntax_hint(name) or "expected a whole number"
        raise InvalidField(path, f"{expected}, not {value!r}")
    if int(limit) not in valid:
        raise InvalidField(
            path,
            f"the value must be {valid[0]} to {valid[-1]}, not {value}. For no limit, remove the "
            "value",
        )
    return int(limit)
