"""Computes the CORS headers that allow cross-origin requests from browsers.

The first rule that matches the origin, method and headers applies. A browser sends an unsigned
preflight before a potentially unsafe request. It also checks the CORS headers of all other
responses, including errors. The server's default applies if a bucket has no rules.

Source: S3 User Guide, "Using cross-origin resource sharing (CORS)", and
Fetch Standard, "HTTP CORS protocol".
"""

from __future__ import annotations

from typing import TYPE_CHECKING

from rucket.model.buckets.configurations import CORS, CorsConfiguration, find_configuration
from rucket.policy.wildcards import Pattern
from rucket.state.rows import find_bucket

if TYPE_CHECKING:
    from collections.abc import Mapping, Sequence

    from rucket.model.buckets.configurations import CorsRule
    from rucket.service.context import ServiceContext

Headers = list[tuple[str, str]]

_ANY = "*"
_REQUESTED_METHOD = "access-control-request-method"
_REQUESTED_HEADERS = "access-control-request-headers"
_VARY = ("vary", "Origin, Access-Control-Request-Headers, Access-Control-Request-Method")
_EXPOSED_BY_DEFAULT = (
    "Accept-Ranges, Content-Disposition, Content-Encoding, Content-Range, Date, ETag, Location, "
    "x-amz-bucket-region, x-amz-delete-marker, x-amz-request-id, x-amz-version-id, *"
)
"""The response headers that are exposed by default.

The important headers are listed explicitly, because browsers ignore ``*`` if a request has
credentials.
"""


def cors_headers(
    context: ServiceContext, bucket_name: str | None, method: str, headers: Mapping[str, str]
) -> Headers:
    """Returns the CORS headers for a response, or an empty list if no rule matches.

    Args:
        method: the request's method. A preflight is matched by the method that it announces.
    """
    origin = headers.get("origin")
    if origin is None:
        return []
    cors = find_cors(context, bucket_name)
    requested_method = headers.get(_REQUESTED_METHOD, method)
    requested_headers = [
        name.strip().lower()
        for name in headers.get(_REQUESTED_HEADERS, "").split(",")
        if name.strip()
    ]
    if cors is None:
        return _default_headers(context.settings.cors_origins, origin, requested_headers)
    for rule in cors.cors_rule:
        if _matches(rule, origin, requested_method, requested_headers):
            return _rule_headers(rule, origin, requested_headers)
    return []


def find_cors(context: ServiceContext, bucket_name: str | None) -> CorsConfiguration | None:
    """Returns the CORS rules of a bucket, or None if there is no bucket or it has no rules."""
    if bucket_name is None:
        return None
    with context.index.snapshot() as snapshot:
        bucket = find_bucket(snapshot, bucket_name)
    return None if bucket is None else find_configuration(bucket, CORS, CorsConfiguration)


def _default_headers(allowed_origins: Sequence[str], origin: str, headers: list[str]) -> Headers:
    """Allows all methods and headers for the origins in ``server.cors_origins``.

    As in MinIO, the response echoes the origin and allows credentials. Rucket's APIs ignore
    cookies, so this is safe: a web page must still sign its requests to act as a user.
    """
    if not any(Pattern(each, has_variables=False).matches(origin) for each in allowed_origins):
        return [_VARY] if allowed_origins else []
    response = [
        ("access-control-allow-origin", origin),
        ("access-control-allow-methods", "GET, HEAD, PUT, POST, DELETE"),
        ("access-control-expose-headers", _EXPOSED_BY_DEFAULT),
        ("access-control-allow-credentials", "true"),
        _VARY,
    ]
    if headers:
        response.append(("access-control-allow-headers", ", ".join(headers)))
    return response


def _matches(rule: CorsRule, origin: str, method: str, headers: list[str]) -> bool:
    return (
        method in rule.allowed_method
        and any(
            Pattern(allowed, has_variables=False).matches(origin) for allowed in rule.allowed_origin
        )
        and all(
            any(
                Pattern(allowed.lower(), has_variables=False).matches(name)
                for allowed in rule.allowed_header
            )
            for name in headers
        )
    )


def _rule_headers(rule: CorsRule, origin: str, headers: list[str]) -> Headers:
    allows_any_origin = _ANY in rule.allowed_origin
    response = [
        ("access-control-allow-origin", _ANY if allows_any_origin else origin),
        ("access-control-allow-methods", ", ".join(rule.allowed_method)),
    ]
    if headers:
        response.append(("access-control-allow-headers", ", ".join(headers)))
    if rule.expose_header:
        response.append(("access-control-expose-headers", ", ".join(rule.expose_header)))
    if rule.max_age_seconds is not None:
        response.append(("access-control-max-age", str(rule.max_age_seconds)))
    if not allows_any_origin:
        response.append(("access-control-allow-credentials", "true"))
    response.append(_VARY)
    return response
