"""Converts resource properties between Pulumi's representation and plain Python values.

Inside the provider, a property is a str, float, int, bool, None, list or dict. A value that is not
yet known during a preview is `UNKNOWN`, Pulumi's sentinel string.
"""

from __future__ import annotations

import json
from collections.abc import Mapping, Sequence
from typing import Any

from pulumi.provider.experimental.property_value import PropertyValue

Properties = dict[str, Any]

# During a preview, the engine sends this string in place of an unknown value. It is part of the
# protocol, and is spelled out so that `rucketctl status` need not import the SDK.
UNKNOWN = "04da6b54-80e4-46f7-96ec-b56ff0331ba9"


def from_engine(values: Mapping[str, PropertyValue]) -> Properties:
    """Convert engine properties to plain values, discarding their secret flags."""
    return {key: _plain(value) for key, value in values.items()}


def to_engine(values: Mapping[str, Any], secrets: frozenset[str]) -> dict[str, PropertyValue]:
    """Convert plain values to engine properties.

    A value is marked for encryption if its key is in `secrets`, however deeply it is nested.
    """
    return {
        key: _wrapped(value, secrets, is_secret=key in secrets)
        for key, value in values.items()
        if value is not None
    }


def packed(document: Mapping[str, Any]) -> str:
    """Turn a large record that no user reads into one property.

    The engine copies and logs each nested property several times in every run.
    """
    return json.dumps(document, sort_keys=True, separators=(",", ":"))


def unpacked(value: str | Mapping[str, Any] | None) -> Properties:
    """Invert `packed`. The record may also be missing, or be an ordinary property."""
    return dict(json.loads(value) if isinstance(value, str) else value or {})


def is_unknown(value: object) -> bool:
    """Return whether a value, or any part of it, is unknown during a preview."""
    if isinstance(value, str):
        return value == UNKNOWN
    if isinstance(value, Mapping):
        return any(is_unknown(item) for item in value.values())
    if isinstance(value, Sequence):
        return any(is_unknown(item) for item in value)
    return False


def _plain(value: PropertyValue) -> Any:
    inner: Any = value.value
    if isinstance(inner, str | bool) or inner is None:
        return inner
    if isinstance(inner, float):
        return int(inner) if inner.is_integer() else inner
    if isinstance(inner, Mapping):
        return from_engine(inner)
    if isinstance(inner, Sequence):
        return [_plain(item) for item in inner]
    raise TypeError(f"properties of type {type(inner).__name__} are not supported")


def _wrapped(value: Any, secrets: frozenset[str], *, is_secret: bool = False) -> PropertyValue:
    if isinstance(value, bool | str) or value is None:
        return PropertyValue(value, is_secret)
    if isinstance(value, int | float):
        return PropertyValue(float(value), is_secret)
    if isinstance(value, Mapping):
        fields = {
            str(key): _wrapped(item, secrets, is_secret=key in secrets)
            for key, item in value.items()
        }
        return PropertyValue(fields, is_secret)
    return PropertyValue([_wrapped(item, secrets) for item in value], is_secret)
