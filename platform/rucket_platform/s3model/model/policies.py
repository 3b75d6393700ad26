"""Evaluates bucket policies. A result of None means that AWS leaves the outcome open."""

from __future__ import annotations

from datetime import datetime
from fnmatch import fnmatchcase
from typing import TYPE_CHECKING, Any, NamedTuple

if TYPE_CHECKING:
    from collections.abc import Callable, Iterable, Mapping

# No client has an address in this network, which is reserved for documentation.
NOWHERE = "192.0.2.0/24"
EVERYWHERE = ["0.0.0.0/0", "::/0"]
# A request that reaches Amazon S3 through a VPC endpoint has no aws:SourceIp.
PERHAPS_PRIVATE = "an address or none"


class Query(NamedTuple):
    """One permission that a request needs.

    Attributes:
        principal: The caller's canonical ID, if it is the second account.
        context: The value of each condition key, or None if the request lacks the key. A key that
            is missing here has an unknown value.
    """

    action: str
    resource: str
    principal: str
    context: Mapping[str, str | None]


_date = datetime.fromisoformat
_COMPARISONS: dict[str, Callable[[str, str], bool]] = {
    "StringEquals": lambda value, wanted: value == wanted,
    "StringEqualsIgnoreCase": lambda value, wanted: value.lower() == wanted.lower(),
    "StringLike": fnmatchcase,
    "Bool": lambda value, wanted: value == wanted,
    "IpAddress": lambda _, wanted: wanted in EVERYWHERE,
    "NumericLessThanEquals": lambda value, wanted: int(value) <= int(wanted),
    "NumericGreaterThan": lambda value, wanted: int(value) > int(wanted),
    "DateLessThan": lambda value, wanted: _date(value) < _date(wanted),
    "DateGreaterThan": lambda value, wanted: _date(value) > _date(wanted),
}


def _listed(value: Any) -> list[Any]:
    return value if isinstance(value, list) else [value]


def _all(results: Iterable[bool | None]) -> bool | None:
    found = set(results)
    return False if False in found else None if None in found else True


def _holds(operator: str, key: str, wanted: list[str], query: Query) -> bool | None:
    if key not in query.context:
        return None
    value, is_negated = query.context[key], "Not" in operator
    if value == PERHAPS_PRIVATE and set(wanted) & set(EVERYWHERE):
        return None
    if operator == "Null":
        return (value is None) == (wanted == ["true"])
    if value is None:
        return is_negated or operator.endswith("IfExists")
    compare = _COMPARISONS[operator.removesuffix("IfExists").replace("Not", "")]
    return any(compare(value, one) for one in wanted) != is_negated


def _names(statement: dict[str, Any], element: str, value: str) -> bool:
    is_negated = element not in statement
    patterns = _listed(statement["Not" * is_negated + element])
    if element == "Action":
        value, patterns = value.lower(), [pattern.lower() for pattern in patterns]
    return any(fnmatchcase(value, pattern) for pattern in patterns) != is_negated


def _is_for_everyone(statement: dict[str, Any]) -> bool:
    return statement["Principal"] in ("*", {"AWS": "*"}, {"AWS": ["*"]})


def covers(statement: dict[str, Any], query: Query) -> bool:
    """Return whether a statement names the caller, action and resource."""
    return (
        (
            _is_for_everyone(statement)
            or statement["Principal"] == {"CanonicalUser": query.principal}
        )
        and _names(statement, "Action", query.action)
        and _names(statement, "Resource", query.resource)
    )


def applies(statement: dict[str, Any], query: Query) -> bool | None:
    """Return whether a statement covers a query, and all its conditions hold."""
    return covers(statement, query) and _all(
        _holds(operator, key, _listed(wanted), query)
        for operator, keys in statement.get("Condition", {}).items()
        for key, wanted in keys.items()
    )


def is_public(statements: Iterable[dict[str, Any]]) -> bool | None:
    """Return whether a policy is public. Of the modeled conditions, only addresses can limit it."""
    limits = {
        "aws:SourceIp" in one.get("Condition", {}).get("IpAddress", {})
        for one in statements
        if one["Effect"] == "Allow" and _is_for_everyone(one)
    }
    return True if False in limits else None if limits else False
