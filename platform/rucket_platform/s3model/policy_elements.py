"""For each element of the policy language, a policy and requests whose outcome depends on it.

Every case starts from a policy under which its statements would change an outcome. Otherwise, a
store that accepts a policy and keeps the previous one could pass.
"""

from __future__ import annotations

from dataclasses import replace
from typing import TYPE_CHECKING, Any, NamedTuple

from rucket_platform.s3model.guards import ANONYMOUS, OWNER_ID, sent, set_policy, statement
from rucket_platform.s3model.model.policies import ANY_PRINCIPAL_ARN, EVERYWHERE, NOWHERE
from rucket_platform.s3model.steps import Step, step
from rucket_platform.s3model.ways import get, put

if TYPE_CHECKING:
    from collections.abc import Iterator, Sequence

SCOPES = ("Action", "NotAction", "Resource", "NotResource")
_ORDERS = "Equals NotEquals LessThan LessThanEquals GreaterThan GreaterThanEquals".split()
_NO_ACCOUNT = {"AWS": "arn:aws:iam::000000000000:root"}
_REFERER = "aws:Referer"


class _Case(NamedTuple):
    """Statements, and requests on both sides of their limits.

    Attributes:
        owner_requests: Further requests, which the bucket's owner sends.
        is_refusable: Whether Amazon S3 may refuse the policy as invalid.
    """

    statements: Sequence[dict[str, Any]]
    requests: Sequence[Step]
    owner_requests: Sequence[Step] = ()
    is_refusable: bool = False


def _scopes(effect: str) -> Iterator[tuple[str, _Case]]:
    # Writes have keys of their own, because an anonymous writer may own its object.
    actions = [get("k0"), put("k0-new"), step("DeleteObject", "k0-gone")]
    resources = [get("k0"), get("k1"), get("k2"), put("k0-new"), put("k2-new")]
    for prefix, sign in (("", ""), ("Not", "!")):
        by_action = statement(effect, f"{sign}GetObject DeleteObject", "k0*")
        by_resource = statement(effect, "GetObject PutObject", f"{sign}k0* k1")
        yield f"{prefix}Resource", _Case([by_resource], resources)
        yield f"{prefix}Action", _Case([by_action], actions)


def _principals(effect: str) -> Iterator[tuple[str, _Case]]:
    reads = [get("k0"), get("k1")]
    for element in ("Principal", "NotPrincipal"):
        owner, nobody, everyone = (
            statement(effect, "GetObject", key, **{element: principal})
            for key, principal in (
                ("k0", {"CanonicalUser": OWNER_ID}),
                ("k0", _NO_ACCOUNT),
                ("k1", {"AWS": "*"}),
            )
        )
        # AWS supports NotPrincipal only with Deny.
        if (effect, element) != ("Allow", "NotPrincipal"):
            yield element, _Case([owner], reads, reads)
        yield element, _Case([nobody, everyone], reads, is_refusable=True)


def _conditional_reads(
    effect: str, conditions: Sequence[tuple[str, str, Any]], referers: Sequence[str] = ("",)
) -> _Case:
    """Give each operator, condition key and value an object, and read it with each referrer."""
    statements = [
        statement(effect, "GetObject", f"k{number}", Condition={operator: {key: value}})
        for number, (operator, key, value) in enumerate(conditions)
    ]
    keys = [f"k{number}" for number in range(len(conditions))]
    return _Case(statements, [get(key, Referer=one or None) for key in keys for one in referers])


def _conditions(effect: str) -> Iterator[tuple[str, _Case]]:
    strings = [
        (f"String{sign}{name}", _REFERER, ["unused", value])
        for name, value in (("Equals", "app"), ("EqualsIgnoreCase", "app"), ("Like", "a?p*"))
        for sign in ("", "Not")
    ]
    yield "String", _conditional_reads(effect, strings, ("app", "APP", "apps"))
    for year in (2001, 2201):
        dates = [(f"Date{name}", "aws:CurrentTime", f"{year}-01-01T00:00:00Z") for name in _ORDERS]
        yield "Date", _conditional_reads(effect, dates)
    flags = ("true", "false")
    transports = [("Bool", "aws:SecureTransport", flag) for flag in flags]
    yield "Bool", _conditional_reads(effect, transports)
    nulls = [("Null", _REFERER, flag) for flag in flags]
    yield "Null", _conditional_reads(effect, nulls, ("", "app"))
    if_exists = [("StringEqualsIfExists", _REFERER, "app")]
    yield "IfExists", _conditional_reads(effect, if_exists, ("", "app", "other"))
    addresses = [
        (name, "aws:SourceIp", networks)
        for name in ("IpAddress", "NotIpAddress")
        for networks in (NOWHERE, EVERYWHERE)
    ]
    yield "IpAddress", _conditional_reads(effect, addresses)
    binary = _conditional_reads(effect, [("BinaryEquals", _REFERER, "YXBw")], ("b3RoZXI=",))
    yield "Binary", binary._replace(is_refusable=True)
    arns = [(name, "aws:PrincipalArn", ANY_PRINCIPAL_ARN) for name in ("ArnLike", "ArnNotLike")]
    arns += [(name, "aws:SourceArn", _NO_ACCOUNT["AWS"]) for name in ("ArnEquals", "ArnNotEquals")]
    statements, requests, *_ = _conditional_reads(effect, arns)
    yield "Arn", _Case(statements, requests[2:], requests[:2])


def _numbers(effect: str) -> _Case:
    conditions = (
        {"StringEquals": {"s3:prefix": name}, f"Numeric{name}": {"s3:max-keys": "10"}}
        for name in _ORDERS
    )
    return _Case(
        [statement(effect, "ListBucket", ".", Condition=one) for one in conditions],
        [
            step("ListObjectsV2", Prefix=one, MaxKeys=size)
            for one in _ORDERS
            for size in (9, 10, 11)
        ],
    )


def _sets(effect: str, quantifier: str) -> _Case:
    condition = {f"{quantifier}:StringEquals": {"s3:RequestObjectTagKeys": ["a", "b"]}}
    limited = statement(effect, "PutObject", "tagged", Condition=condition)
    return _Case(
        [limited, statement("Allow", "PutObjectTagging", "tagged")],
        [put("tagged", Tagging=tags) for tags in ("a=1", "a=1&c=1", "c=1")],
    )


def _variables(effect: str) -> Iterator[_Case]:
    # Unlike a user's name, this key has a value that the client knows in every store.
    variable = "${aws:Referer}"
    reads = [get("k0", Referer=value, UserAgent="0") for value in ("0", "1", None)]
    yield _Case([statement(effect, "GetObject", f"k{variable}")], reads)
    condition = {"StringEquals": {"aws:UserAgent": variable}}
    yield _Case([statement(effect, "GetObject", "k0", Condition=condition)], reads)


def _cases(effect: str) -> Iterator[tuple[str, _Case]]:
    yield from (*_scopes(effect), *_principals(effect), *_conditions(effect))
    yield "Numeric", _numbers(effect)
    yield from ((name, _sets(effect, name)) for name in ("ForAnyValue", "ForAllValues"))
    yield from (("Variables", case) for case in _variables(effect))


def groups() -> list[Sequence[str]]:
    """Divide the elements among programs, because a server error ends a program."""
    return [SCOPES, [name for name in dict(_cases("Deny")) if name not in SCOPES]]


def trials(effect: str, names: Sequence[str], *, is_anonymous: bool = True) -> Iterator[Step]:
    """Try the named elements in statements with an effect."""
    grants = []
    if effect == "Deny" and is_anonymous:
        on_objects = statement("Allow", "GetObject PutObject DeleteObject", "*")
        grants = [on_objects, statement("Allow", "ListBucket", ".")]
    yield from (put(f"k{number}") for number in range(len(_ORDERS)))
    # After these requests have worked, a refusal cannot be due to the permissions of the key.
    yield from (get("k0"), step("DeleteObject", "k0-gone"))
    for name, case in _cases(effect):
        if name in names:
            yield set_policy(*grants) if grants else step("DeleteBucketPolicy")
            policy = set_policy(*grants, *case.statements)
            yield replace(policy, tolerance="invalid") if case.is_refusable else policy
            yield from sent(case.requests, **(ANONYMOUS if is_anonymous else {}))
            yield from case.owner_requests
