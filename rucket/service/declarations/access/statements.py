"""Compares policies by the text of their statements. An empty document stands for no policy.

Only a final ``*`` in an action or resource covers another text. Statements that differ in any other
way count as different, so every result errs toward refusing.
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
    ours, theirs = _parts(policy), _parts(other)
    allows = {each for each in ours if not _denies(each)}
    return _covered(allows, theirs) == allows and set(filter(_denies, theirs)) <= ours


def common_policy(first: bytes, second: bytes) -> bytes:
    """Returns the Allow statements that both policies cover, and the Deny statements of either."""
    ours, theirs = _parts(first), _parts(second)
    allows = _covered(ours, theirs) | _covered(theirs, ours)
    return _document(allows | set(filter(_denies, ours | theirs)))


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
        if statement.get("Principal") in ("*", {"AWS": "*"}):
            statement["Principal"] = {"AWS": ["*"]}
        for values in product(*(_as_list(statement[name]) for name in names)):
            parts.add(_encode(statement | dict(zip(names, values, strict=True))))
    return parts


def _covered(parts: set[bytes], others: set[bytes]) -> set[bytes]:
    """Returns the parts for which one of `others` has the same effect on all their requests."""
    statements = [json.loads(each) for each in others]
    wildcards = {
        name: {it for each in statements if (it := each.get(name, "")).endswith("*")}
        for name in _SPLIT_ELEMENTS
    }

    def is_covered(part: bytes) -> bool:
        statement = json.loads(part)
        names = [name for name in _SPLIT_ELEMENTS if name in statement]
        choices = (_covering(statement[name], wildcards[name]) for name in names)
        return any(
            _encode(statement | dict(zip(names, values, strict=True))) in others
            for values in product(*choices)
        )

    return {each for each in parts if each in others or is_covered(each)}


def _covering(text: str, wildcards: set[str]) -> list[str]:
    # After a dollar sign, the text could continue with a policy variable.
    return [text, *(it for it in wildcards if text.startswith(it[:-1]) and not it.endswith("$*"))]


def _document(parts: set[bytes]) -> bytes:
    statements = [json.loads(each) for each in sorted(parts)]
    return _encode({"Version": "2012-10-17", "Statement": statements}) if parts else b""


def _denies(part: bytes) -> bool:
    return bool(json.loads(part)["Effect"] == "Deny")


def _as_list(value: Any) -> list[Any]:
    return value if isinstance(value, list) else [value]


def _encode(value: object) -> bytes:
    return json.dumps(value, separators=(",", ":"), sort_keys=True).encode()
