"""Evaluates bucket policies. A result of None means that AWS leaves the outcome open."""

from __future__ import annotations

import re
from datetime import datetime
from fnmatch import fnmatchcase
from operator import eq, ge, gt, le, lt
from typing import TYPE_CHECKING, Any, NamedTuple

if TYPE_CHECKING:
    from collections.abc import Callable, Iterable, Mapping

# No client has an address in this network, which is reserved for documentation.
NOWHERE = "192.0.2.0/24"
EVERYWHERE = ["0.0.0.0/0", "::/0"]
# A request that reaches Amazon S3 through a VPC endpoint has no aws:SourceIp.
PERHAPS_PRIVATE = "an address or none"
# The caller's ARN is unknown, so this pattern, which matches every ARN, also stands in for it.
ANY_PRINCIPAL_ARN = "arn:*:*::*:*"
_VARIABLE = re.compile(r"\$\{([^}]+)\}")

type Value = str | tuple[str, ...] | None


class Query(NamedTuple):
    """One permission that a request needs.

    Attributes:
        principal: The canonical ID of the caller's account. It is empty for an anonymous caller.
        context: The value of each condition key, or None if the request lacks the key. A key that
            is missing here has an unknown value.
    """

    action: str
    resource: str
    principal: str
    context: Mapping[str, Value]


def _parsed(
    parse: Callable[[str], Any], compare: Callable[[Any, Any], bool]
) -> Callable[[str, str], bool]:
    return lambda value, wanted: compare(parse(value), parse(wanted))


_ORDERS = {
    "Equals": eq,
    "LessThan": lt,
    "LessThanEquals": le,
    "GreaterThan": gt,
    "GreaterThanEquals": ge,
}
_COMPARISONS: dict[str, Callable[[str, str], bool]] = {
    "StringEquals": lambda value, wanted: value == wanted,
    "StringEqualsIgnoreCase": lambda value, wanted: value.lower() == wanted.lower(),
    "StringLike": fnmatchcase,
    "Bool": lambda value, wanted: value == wanted,
    "IpAddress": lambda _, wanted: wanted in EVERYWHERE,
    "BinaryEquals": eq,
    "ArnEquals": fnmatchcase,
    "ArnLike": fnmatchcase,
    **{f"Numeric{name}": _parsed(int, order) for name, order in _ORDERS.items()},
    **{f"Date{name}": _parsed(datetime.fromisoformat, order) for name, order in _ORDERS.items()},
}


def _listed(value: Any) -> list[Any]:
    return value if isinstance(value, list) else [value]


def _all(results: Iterable[bool | None]) -> bool | None:
    found = set(results)
    return False if False in found else None if None in found else True


def _expanded(patterns: list[str], query: Query) -> list[str]:
    """Replace the variables. A pattern matches nothing if one of its variables has no value."""
    return [
        _VARIABLE.sub(lambda match: str(query.context[match[1]]), pattern)
        for pattern in patterns
        if all(query.context.get(name) is not None for name in _VARIABLE.findall(pattern))
    ]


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
    quantifier, _, name = operator.removesuffix("IfExists").replace("Not", "").rpartition(":")
    matches = (
        any(_COMPARISONS[name](one, pattern) for pattern in _expanded(wanted, query)) != is_negated
        for one in (value if isinstance(value, tuple) else [value])
    )
    return all(matches) if quantifier == "ForAllValues" else any(matches)


def _names(statement: dict[str, Any], element: str, value: str, query: Query) -> bool:
    is_negated = element not in statement
    patterns = _expanded(_listed(statement["Not" * is_negated + element]), query)
    if element == "Action":
        value, patterns = value.lower(), [pattern.lower() for pattern in patterns]
    return any(fnmatchcase(value, pattern) for pattern in patterns) != is_negated


def _names_principal(statement: dict[str, Any], principal: str) -> bool | None:
    is_negated = "NotPrincipal" in statement
    named = statement["Not" * is_negated + "Principal"]
    if named == {"CanonicalUser": principal}:
        # NotPrincipal exempts the root user of an account, but perhaps not its other users.
        return None if is_negated else True
    return (named in ("*", {"AWS": "*"}, {"AWS": ["*"]})) != is_negated


def covers(statement: dict[str, Any], query: Query) -> bool | None:
    """Return whether a statement names the caller, action and resource."""
    return (
        _names(statement, "Action", query.action, query)
        and _names(statement, "Resource", query.resource, query)
        and _names_principal(statement, query.principal)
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
        if one["Effect"] == "Allow" and _names_principal(one, "")
    }
    return True if False in limits else None if limits else False
