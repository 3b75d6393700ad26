"""The model of CORS. A browser relies on the headers, so the status of a refusal is left open."""

from __future__ import annotations

from fnmatch import fnmatchcase
from http import HTTPStatus
from typing import TYPE_CHECKING, Any

if TYPE_CHECKING:
    from rucket_platform.s3model.model.exchange import Exchange
    from rucket_platform.s3model.model.state import Bucket

_ORIGIN = ("Headers", "access-control-allow-origin")


def _method(exchange: Exchange) -> str:
    call = exchange.call
    if call.via == "form" or call.operation in {"CreateMultipartUpload", "DeleteObjects"}:
        return "POST"
    verbs = {"Hea": "HEAD", "Get": "GET", "Lis": "GET", "Del": "DELETE"}
    return str(exchange.given.get("RequestMethod") or verbs.get(call.operation[:3], "PUT"))


def _names(text: str | None) -> set[str]:
    return {name.strip().lower() for name in (text or "").split(",")} - {""}


def _matching_rule(bucket: Bucket, exchange: Exchange) -> dict[str, Any] | None:
    for rule in bucket.settings.cors_rules:
        patterns = [pattern.lower() for pattern in rule.get("AllowedHeaders", ())]
        if (
            any(fnmatchcase(exchange.given["Origin"], one) for one in rule["AllowedOrigins"])
            and _method(exchange) in rule["AllowedMethods"]
            and all(
                any(fnmatchcase(name, pattern) for pattern in patterns)
                for name in _names(exchange.given.get("RequestHeaders"))
            )
        ):
            return rule
    return None


def _require_names(exchange: Exchange, header: str, wanted: set[str], *, is_exact: bool) -> None:
    found = _names(exchange.found("Headers", f"access-control-{header}"))
    if not (found == wanted if is_exact else found >= wanted):
        problem = f"access-control-{header} names {sorted(found)} instead of {sorted(wanted)}"
        exchange.report("cors-headers", problem)


def check_headers(bucket: Bucket, exchange: Exchange) -> None:
    """Check the response to any request with an Origin header."""
    rule, is_preflight = _matching_rule(bucket, exchange), "RequestMethod" in exchange.given
    if rule is None:
        exchange.expect("cors-refusal", _ORIGIN, None)
        return
    if exchange.response.status >= HTTPStatus.MULTIPLE_CHOICES and not is_preflight:
        return
    is_wildcard = "*" in rule["AllowedOrigins"]
    if not exchange.expect("cors-headers", _ORIGIN, exchange.given["Origin"], *["*"] * is_wildcard):
        return
    vary = _names(exchange.found("Headers", "vary"))
    if exchange.found(*_ORIGIN) != "*" and not vary & {"origin", "*"}:
        exchange.report("cors-headers", "Vary does not name Origin, so a cache may mix up origins")
    if is_wildcard:
        path = ("Headers", "access-control-allow-credentials")
        exchange.expect("cors-headers", path, None, "false")
    if not is_preflight:
        exposed = _names(",".join(rule.get("ExposeHeaders", ())))
        _require_names(exchange, "expose-headers", exposed, is_exact=True)
        return
    exchange.expect("cors-headers", "HTTPStatusCode", 200, 204)
    _require_names(exchange, "allow-methods", {_method(exchange).lower()}, is_exact=False)
    methods = _names(exchange.found("Headers", "access-control-allow-methods"))
    if surplus := methods - _names(",".join(rule["AllowedMethods"])):
        exchange.report("cors-refusal", f"the methods {sorted(surplus)} are allowed too")
    requested = _names(exchange.given.get("RequestHeaders"))
    _require_names(exchange, "allow-headers", requested, is_exact=False)
    if "MaxAgeSeconds" in rule:
        path = ("Headers", "access-control-max-age")
        exchange.expect("cors-headers", path, str(rule["MaxAgeSeconds"]))
