"""Builds the values of a topology from the stack models of the same names."""

from __future__ import annotations

from dataclasses import fields
from typing import TYPE_CHECKING, Any

if TYPE_CHECKING:
    from _typeshed import DataclassInstance

    from rucket_platform.settings_file.stack_values import Section


def converted[T: DataclassInstance](kind: type[T], section: Section, /, **values: Any) -> T:
    """Build a value from the fields that it shares with `section`, except for those in `values`."""
    names = {field.name for field in fields(kind)}
    shared = {key: tuple(it) if isinstance(it, list) else it for key, it in section if key in names}
    return kind(**{**shared, **values})
