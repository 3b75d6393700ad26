"""Compares policy documents by their statements."""

from __future__ import annotations

import json
from typing import Any, Final

from rucket.model.errors import MalformedPolicy

_DEPTH_MAX: Final = 10


def are_equal(first: dict[str, Any] | None, second: dict[str, Any] | None) -> bool:
    """Compares two policies, ignoring statement IDs and the order of all lists."""
    return _statement_set(first) == _statement_set(second)


def encode(document: object) -> bytes:
    """Encodes a policy without whitespace."""
    return json.dumps(document, separators=(",", ":")).encode()


def as_list(value: object) -> list[Any]:
    """Returns the values of a policy element, which may be absent or a single value."""
    if value is None:
        return []
    return value if isinstance(value, list) else [value]


def _statement_set(document: dict[str, Any] | None) -> frozenset[object] | None:
    if document is None:
        return None
    return frozenset(
        _unordered({**each, "Sid": ""} if isinstance(each, dict) else each, 0)
        for each in as_list(document.get("Statement"))
    )


def _unordered(value: object, depth: int) -> object:
    """Converts parsed JSON to nested sets, so that comparisons ignore order.

    A single value is treated the same as a list that contains only that value.
    """
    if depth > _DEPTH_MAX:
        raise MalformedPolicy("The policy is nested too deeply.")
    if isinstance(value, dict):
        return frozenset((name, _unordered(each, depth + 1)) for name, each in value.items())
    return frozenset(
        _unordered(each, depth + 1) if isinstance(each, dict | list) else each
        for each in as_list(value)
    )
