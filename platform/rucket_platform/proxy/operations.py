"""Identifies the S3 operation, bucket and key of a request, using botocore's service model."""

from __future__ import annotations

from collections import defaultdict
from dataclasses import dataclass
from functools import cache
from typing import TYPE_CHECKING, NamedTuple
from urllib.parse import parse_qsl, unquote

from botocore.loaders import Loader

if TYPE_CHECKING:
    from collections.abc import Iterable, Mapping

UNKNOWN = "Unknown"
"""The operation of requests outside the S3 API, such as IAM calls and health checks."""

# The first three have the same requests as other operations. The last is for Lambda only.
_OMITTED = (
    "BucketLifecycle",
    "BucketNotification",
    "ListDirectoryBuckets",
    "WriteGetObjectResponse",
)
_OTHER_APIS = ("/_", "/minio/health/", "/minio/admin/")


@dataclass(frozen=True, slots=True)
class S3Call:
    """The meaning of a request. The key and the query are URL-decoded."""

    operation: str
    bucket: str
    key: str
    query: Mapping[str, str]


class _Route(NamedTuple):
    operation: str
    parameters: frozenset[str] = frozenset()
    headers: frozenset[str] = frozenset()


def identify(method: str, target: str, headers: Mapping[str, str], host_bucket: str) -> S3Call:
    """Classify a request.

    Args:
        target: The raw path and query.
        headers: The headers, with case-insensitive lookup.
        host_bucket: The bucket in the host name, or an empty string for a path-style request.
    """
    path, _, raw_query = target.encode(errors="replace").decode().partition("?")
    query = dict(parse_qsl(raw_query, keep_blank_values=True))
    if host_bucket:
        bucket, key = host_bucket, unquote(path[1:])
    elif path.startswith(_OTHER_APIS):
        return S3Call(UNKNOWN, "", "", query)
    else:
        bucket, _, key = unquote(path[1:]).partition("/")
    for route in _routes().get((method, bool(bucket), bool(key)), ()):
        if route.parameters <= query.keys() and all(name in headers for name in route.headers):
            return S3Call(route.operation, bucket, key, query)
    return S3Call(UNKNOWN, bucket, key, query)


def bucket_in_host(host: str, domains: Iterable[str]) -> str:
    """Return the bucket of a virtual-hosted request, or an empty string."""
    name = host.lower().partition(":")[0]
    matches = [domain for domain in domains if f".{name}".endswith(f".{domain}")]
    return name[: -max(map(len, matches)) - 1] if matches else ""


@cache
def operation_methods() -> dict[str, str]:
    """Return the HTTP method of every operation."""
    return {route.operation: shape[0] for shape, routes in _routes().items() for route in routes}


@cache
def _routes() -> dict[tuple[str, bool, bool], list[_Route]]:
    """Group the routes by (method, has bucket, has key), with the most specific route first."""
    loader = Loader([Loader.BUILTIN_DATA_PATH], include_default_search_paths=False)
    model = loader.load_data("s3/2006-03-01/service-2")
    routes = defaultdict(list, {("POST", True, False): [_Route("PostObject")]})
    for name, operation in model["operations"].items():
        if name.endswith(_OMITTED):
            continue
        path, _, query = operation["http"]["requestUri"].partition("?")
        required = defaultdict(set, querystring=set(dict(parse_qsl(query, keep_blank_values=True))))
        shape = model["shapes"][operation["input"]["shape"]]
        for member in map(shape["members"].get, shape.get("required", ())):
            required[member.get("location")].add(member.get("locationName"))
        routes[operation["http"]["method"], "{Bucket}" in path, "{Key+}" in path].append(
            _Route(name, frozenset(required["querystring"]), frozenset(required["header"]))
        )
    for candidates in routes.values():
        candidates.sort(key=lambda route: (-len(route.parameters), -len(route.headers)))
    return dict(routes)
