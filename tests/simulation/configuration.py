"""Builds the `Settings` of a simulated server, whose sizes may be below the product's minimums."""

from __future__ import annotations

from collections.abc import Mapping
from functools import reduce
from typing import Any

from pydantic import BaseModel, ValidationError

from rucket.config.settings import Settings


def merged(base: Mapping[str, Any], changes: Mapping[str, Any]) -> dict[str, Any]:
    """Merges nested tables. Any other value, including a list, replaces the earlier value."""
    result = dict(base)
    for key, value in changes.items():
        result[key] = merged(base.get(key, {}), value) if isinstance(value, Mapping) else value
    return result


def scaled_settings(values: Mapping[str, Any]) -> Settings:
    """Validates values in the shape of ``rucket.toml``, but accepts numbers below their minimum."""
    try:
        return Settings(**values)
    except ValidationError as error:
        too_low = [each for each in error.errors() if each["type"] == "greater_than_equal"]
    for each in too_low:
        minimum = reduce(lambda value, key: {key: value}, reversed(each["loc"]), each["ctx"]["ge"])
        values = merged(values, minimum)
    settings = Settings(**values)
    for each in too_low:
        settings = _with_value(settings, each["loc"], each["input"])
    return settings


def _with_value(model: BaseModel, path: tuple[str, ...], value: float) -> Any:
    name = path[0]
    inner = _with_value(getattr(model, name), path[1:], value) if path[1:] else value
    return model.model_copy(update={name: inner})
