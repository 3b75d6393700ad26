"""Evaluates the conditions of policy statements against the context of a request.

If the request lacks a condition key, the condition is false, unless the operator is negated or ends
in ``IfExists``. Multiple values for a key are alternatives. Multiple keys and operators must all
match.

Source: IAM User Guide, "IAM JSON policy elements: Condition operators" and "Multivalued context
keys".
"""

from __future__ import annotations

import ipaddress
import operator
import re
from collections.abc import Callable, Mapping, Sequence
from decimal import Decimal
from functools import lru_cache
from typing import Any, NamedTuple, Protocol

from rucket.model.encoding.client_address import Address, Network, client_address
from rucket.model.encoding.dates import parse_iso8601
from rucket.policy.wildcards import Pattern

Values = Sequence[str]

FOR_ALL_VALUES, FOR_ANY_VALUE = "forallvalues", "foranyvalue"
_CACHED_VALUES_MAX = 1024
_NUMBER = re.compile(r"[+-]?[0-9]{1,30}(\.[0-9]{1,30})?")
_SECONDS = re.compile(r"[0-9]{5,12}")
_YEAR_OR_MONTH = re.compile(r"[0-9]{4}(-[0-9]{2})?")


class UnknownValueError(Exception):
    """The value of a condition key has been lost, so the key is neither present nor absent."""


class ConditionContext(Protocol):
    """The request context, which provides the values of condition keys."""

    def values(self, key: str) -> Values | None:
        """Returns the values of a key, or None if the request lacks the key.

        Key names are case-insensitive, but a tag key after the ``/`` is case-sensitive.

        Raises:
            UnknownValueError: The key is a tag of a version whose tags are unknown.
        """
        ...


@lru_cache(maxsize=_CACHED_VALUES_MAX)
def _number(text: str) -> Decimal:
    if _NUMBER.fullmatch(text.strip()) is None:
        raise ValueError(text)
    return Decimal(text.strip())


@lru_cache(maxsize=_CACHED_VALUES_MAX)
def _parse_time_ms(text: str) -> int:
    """Parses a W3C date or a Unix time in seconds into milliseconds since the epoch."""
    text = text.strip()
    if _SECONDS.fullmatch(text):
        return int(text) * 1000
    if _YEAR_OR_MONTH.fullmatch(text):
        text = f"{text}-01-01"[:10]
    time_ms = parse_iso8601(text)
    if time_ms is None:
        raise ValueError(text)
    return time_ms


_address = lru_cache(maxsize=_CACHED_VALUES_MAX)(client_address)


def _network(text: str) -> Network:
    return ipaddress.ip_network(text, strict=False)


def _is_in_network(address: Address, network: Network) -> bool:
    return address in network


def _is_true(text: str) -> bool:
    if text.lower() not in ("true", "false"):
        raise ValueError(text)
    return text.lower() == "true"


class _Comparison(NamedTuple):
    """A comparison of non-string values. The parsers raise ValueError for invalid input."""

    parse_value: Callable[[str], Any]
    parse_expected: Callable[[str], Any]
    compare: Callable[[Any, Any], bool]


_ORDERS = {
    "equals": operator.eq,
    "lessthan": operator.lt,
    "lessthanequals": operator.le,
    "greaterthan": operator.gt,
    "greaterthanequals": operator.ge,
}
_COMPARISONS = {
    "bool": _Comparison(_is_true, _is_true, operator.eq),
    "binaryequals": _Comparison(str, str, operator.eq),
    "ipaddress": _Comparison(_address, _network, _is_in_network),
    **{
        f"numeric{name}": _Comparison(_number, _number, compare)
        for name, compare in _ORDERS.items()
    },
    **{
        f"date{name}": _Comparison(_parse_time_ms, _parse_time_ms, compare)
        for name, compare in _ORDERS.items()
    },
}
_NEGATED = {
    "stringnotequals": "stringequals",
    "stringnotequalsignorecase": "stringequalsignorecase",
    "stringnotlike": "stringlike",
    "numericnotequals": "numericequals",
    "datenotequals": "dateequals",
    "notipaddress": "ipaddress",
    "arnnotequals": "arnlike",
    "arnnotlike": "arnlike",
}
TEXT_OPERATORS = frozenset(
    {"stringequals", "stringequalsignorecase", "stringlike", "arnlike", "arnequals"}
)
ROOT_NAME = "root:username"
"""An internal key that supplies ``${aws:username}`` for a root user.

The ``aws:username`` condition key is not set for a root user, so the variable falls back to this
internal key. Conditions cannot refer to the internal key directly.
"""

_NULL = "null"
_IF_EXISTS = "ifexists"
_ARN_PART_COUNT = 6
_ARN_COLON = re.compile(r":(?![^{}]*\})")  # Skips colons inside variables.


class ContextWithValues:
    """Extends a request context with several keys, whose names are case-insensitive.

    Args:
        values: The value or values of each key. None or an empty sequence makes the key absent.
    """

    def __init__(
        self, context: ConditionContext, values: Mapping[str, str | Values | None]
    ) -> None:
        self._context = context
        self._values = {
            key.lower(): (value,) if isinstance(value, str) else value or None
            for key, value in values.items()
        }

    def values(self, key: str) -> Values | None:
        """See `ConditionContext`."""
        name = key.lower()
        return self._values[name] if name in self._values else self._context.values(key)


class Condition(NamedTuple):
    """A single condition, consisting of an operator and a key.

    Attributes:
        quantifier: The set operator for multivalued keys, or an empty string.
        operator: The lowercase operator name, without negation.
        tests: One predicate per policy value. Each compares its value with a value in the request.
    """

    quantifier: str
    operator: str
    is_negated: bool
    holds_if_missing: bool
    key: str
    policy_values: tuple[str, ...]
    tests: tuple[Callable[[str, ConditionContext], bool], ...]

    def holds(self, context: ConditionContext) -> bool:
        """Returns whether the request satisfies the condition."""
        values = context.values(self.key)
        if self.operator == _NULL:
            return any(_is_true(wanted) == (values is None) for wanted in self.policy_values)
        if values is None:
            if self.quantifier and not self.holds_if_missing:
                return self.quantifier == FOR_ALL_VALUES
            return self.holds_if_missing or self.is_negated
        if len(values) == 1:
            for test in self.tests:
                if test(values[0], context):
                    return not self.is_negated
            return self.is_negated
        matches = [
            any(test(value, context) for test in self.tests) != self.is_negated for value in values
        ]
        if self.quantifier == FOR_ANY_VALUE or not (self.quantifier or self.is_negated):
            return any(matches)
        return all(matches)


class UnknownOperatorError(ValueError):
    """A condition has an operator that does not exist."""


def parse_condition(
    name: str, key: str, wanted: Sequence[str], *, has_variables: bool
) -> Condition:
    """Parses a single key of a statement's ``Condition`` element.

    Raises:
        ValueError: The operator is unknown or a value is invalid. The message specifies which.
    """
    quantifier, colon, kind = name.lower().rpartition(":")
    if colon and quantifier not in (FOR_ALL_VALUES, FOR_ANY_VALUE):
        raise UnknownOperatorError(f"Invalid Condition type : {name}")
    holds_if_missing = kind.endswith(_IF_EXISTS)
    kind = kind.removesuffix(_IF_EXISTS)
    if kind == _NULL and (holds_if_missing or quantifier):
        raise UnknownOperatorError(f"Invalid Condition type : {name}")
    is_negated = kind in _NEGATED
    kind = _NEGATED.get(kind, kind)
    if kind == _NULL:
        for text in wanted:
            _is_true(text)
        return Condition("", kind, False, False, key, tuple(wanted), ())  # noqa: FBT003
    if kind not in TEXT_OPERATORS and kind not in _COMPARISONS:
        raise UnknownOperatorError(f"Invalid Condition type : {name}")
    tests = tuple(_test(kind, text, has_variables=has_variables) for text in wanted)
    return Condition(quantifier, kind, is_negated, holds_if_missing, key, tuple(wanted), tests)


def _test(
    kind: str, wanted: str, *, has_variables: bool
) -> Callable[[str, ConditionContext], bool]:
    if kind in TEXT_OPERATORS:
        return _text_test(kind, wanted, has_variables=has_variables)
    if kind == "bool" and has_variables and wanted.startswith("${"):
        return _text_test("stringequalsignorecase", wanted, has_variables=True)
    parse_value, parse_expected, compare = _COMPARISONS[kind]
    try:
        expected = parse_expected(wanted)
    except ValueError as error:
        raise ValueError(f"Invalid value for the condition operator {kind}: {wanted}") from error

    def matches(value: str, context: ConditionContext) -> bool:
        del context
        try:
            return compare(parse_value(value), expected)
        except ValueError:
            return False

    return matches


def _text_test(
    kind: str, wanted: str, *, has_variables: bool
) -> Callable[[str, ConditionContext], bool]:
    if kind in ("arnlike", "arnequals"):
        # Wildcards do not match across the colons that separate the parts of an ARN.
        patterns = [
            Pattern(part, has_variables=has_variables)
            for part in _ARN_COLON.split(wanted, _ARN_PART_COUNT - 1)
        ]

        def matches_arn(value: str, context: ConditionContext) -> bool:
            parts = value.split(":", _ARN_PART_COUNT - 1)
            return len(parts) == len(patterns) and all(
                pattern.matches(part, lookup(context))
                for pattern, part in zip(patterns, parts, strict=True)
            )

        return matches_arn
    pattern = Pattern(
        wanted,
        has_variables=has_variables,
        has_wildcards=kind == "stringlike",
        ignores_case=kind == "stringequalsignorecase",
    )
    return lambda value, context: pattern.matches(value, lookup(context))


def lookup(context: ConditionContext) -> Callable[[str], str | None]:
    """Returns a function that resolves policy variables. Only single-valued keys have a value."""

    def find(name: str) -> str | None:
        values = context.values(name)
        if values is None and name.lower() == "aws:username":
            values = context.values(ROOT_NAME)
        return values[0] if values is not None and len(values) == 1 else None

    return find
