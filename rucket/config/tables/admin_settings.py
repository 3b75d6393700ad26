"""Derives the keys of the ``[declare]`` tables from the declarations of admin settings."""

from __future__ import annotations

from functools import cache
from typing import TYPE_CHECKING, Any, Literal

from pydantic import Field, create_model

from rucket.config.tables.section import Section

if TYPE_CHECKING:
    from collections.abc import Callable

    from rucket.model.buckets.admin_setting import AdminSetting, SettingField


def with_settings[T: Section](*settings: AdminSetting[Any]) -> Callable[[type[T]], type[T]]:
    """Returns a class decorator that adds the keys of these settings to a table."""
    keys: dict[str, Any] = {}
    for setting in settings:
        if setting.table:
            keys[setting.table] = _table(setting), Field(default_factory=_table(setting))
        else:
            keys |= _keys(setting)

    def extend(table: type[T]) -> type[T]:
        return create_model(
            table.__name__,
            __base__=table,
            __doc__=table.__doc__,
            __module__=table.__module__,
            **keys,
        )

    return extend


@cache
def _table(setting: AdminSetting[Any]) -> type[Section]:
    return create_model(
        f"{setting.document.__name__}Declaration", __base__=Section, **_keys(setting)
    )


def _keys(setting: AdminSetting[Any]) -> dict[str, Any]:
    return {field.key: _key(field) for field in setting.fields}


def _key(field: SettingField) -> tuple[Any, Any]:
    values, text = field.values, field.description
    if isinstance(values, range):
        return int | None, Field(default=None, ge=values[0], le=values[-1], description=text)
    kind: Any = bool if field.kind is bool else Literal[values] | None
    return kind, Field(default=field.absent, description=text)
