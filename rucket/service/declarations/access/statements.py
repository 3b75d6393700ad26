"""Compares policies by the text of their statements. An empty document stands for no policy.

Statements that are worded differently count as different, so every result errs toward refusing.
"""

from __future__ import annotations

import json
from itertools import product
from typing import Any, Final

_SPLIT_ELEMENTS: Final = ("Action", "Resource")


def is_same_policy(first: bytes, second: bytes) -> bool:
    """Returns whether two policies have the same statements, in any order and grouping."""
    return _parts(first) == _parts(second)


def is_narrower_policy(policy: bytes, other: bytes) -> bool:
    """Returns whether `policy` has no further Allow than `other`, and lacks none of its Denies."""
    return is_same_policy(policy, common_policy(policy, other))


def common_policy(first: bytes, second: bytes) -> bytes:
    """Returns the Allow statements that both policies have, and the Deny statements of either."""
    ours, theirs = _parts(first), _parts(second)
    return _document((ours & theirs) | {each for each in ours | theirs if _denies(each)})


def denials(policy: bytes) -> bytes:
    """Returns a policy without its Allow statements."""
    parsed = json.loads(policy or b"{}")
    kept = [each for each in _as_list(parsed.get("Statement", [])) if each["Effect"] == "Deny"]
    return _encode({**parsed, "Statement": kept}) if kept else b""


def _parts(policy: bytes) -> set[bytes]:
    """Splits the statements, so that each has a single action and a single resource."""
    parts = set()
    for statement in _as_list(json.loads(policy or b"{}").get("Statement", [])):
        names = [name for name in _SPLIT_ELEMENTS if name in statement]
        statement.pop("Sid", None)
        for values in product(*(_as_list(statement[name]) for name in names)):
            parts.add(_encode(statement | dict(zip(names, values, strict=True))))
    return parts


def _document(parts: set[bytes]) -> bytes:
    statements = [json.loads(each) for each in sorted(parts)]
    return _encode({"Version": "2012-10-17", "Statement": statements}) if parts else b""


def _denies(part: bytes) -> bool:
    return bool(json.loads(part)["Effect"] == "Deny")


def _as_list(value: Any) -> list[Any]:
    return value if isinstance(value, list) else [value]


def _encode(value: object) -> bytes:
    return json.dumps(value, separators=(",", ":"), sort_keys=True).encode()
