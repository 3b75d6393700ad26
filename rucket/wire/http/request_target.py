"""Resolves the bucket, key and query parameters of a request.

::

    Host: s3.example.com            /bucket/some/key   path style
    Host: bucket.s3.example.com     /some/key          virtual-host style
    Host: www.example.org           /some/key          virtual-host style, for a custom domain
    Host: 127.0.0.1:9000            /bucket/some/key   path style, as for any IP address

The path is split before it is decoded, so an encoded slash belongs to the key. Paths are not
normalized, so ``//`` and ``..`` are ordinary parts of a key. Source: S3 User Guide, "Virtual
hosting of general purpose buckets".
"""

from __future__ import annotations

from functools import lru_cache
from typing import TYPE_CHECKING, NamedTuple

import msgspec

from rucket.model.errors import InvalidArgument
from rucket.model.names import check_object_key
from rucket.wire.http.percent_encoding import invalid_uri, percent_decode

if TYPE_CHECKING:
    from rucket.model.names import ObjectKey
    from rucket.service.context import HostNames

PARAMETERS_MAX = 256
_CACHED_HOSTS_MAX = 256
_CACHED_HOST_LENGTH_MAX = 256
_CACHED_PARAMETERS_MAX = 1024
_CACHED_PARAMETER_LENGTH_MAX = 256


class RequestTarget(msgspec.Struct, frozen=True):
    """The target of a request. This class is a `msgspec.Struct` for speed, because every request
    creates an instance.

    Args:
        bucket: the unvalidated bucket name, or None for a service-level request.
        key: the object key, or None for a bucket-level request.
        is_virtual_host: whether the bucket came from the Host header.
        is_control: whether the request is for the S3 Control API.
    """

    bucket: str | None
    key: ObjectKey | None
    is_virtual_host: bool = False
    is_control: bool = False


class HostBucket(NamedTuple):
    """The bucket that a host name addresses, through either the S3 API or its website."""

    name: str
    is_website: bool


class QueryParameters(dict[str, str]):
    """Maps query parameter names to values.

    A name without a value maps to an empty string. For a repeated name, the mapping holds the first
    value and ``single`` raises an error.

    Attributes:
        pairs: all names and values in their original order.
    """

    __slots__ = ("pairs",)

    def __init__(self, pairs: tuple[tuple[str, str], ...]) -> None:
        super().__init__(reversed(pairs))
        self.pairs = pairs

    def get_all(self, name: str) -> list[str]:
        """Returns every value of ``name`` in order."""
        return [value for candidate, value in self.pairs if candidate == name]

    def single(self, name: str) -> str | None:
        """Returns the only value of ``name``, or None if the parameter is absent.

        Raises:
            InvalidArgument: the parameter is repeated.
        """
        if len(self) == len(self.pairs) or name not in self:
            return self.get(name)
        values = self.get_all(name)
        if len(values) > 1:
            raise InvalidArgument(
                f"The parameter {name} was specified more than once.",
                ArgumentName=name,
                ArgumentValue=values[1],
            )
        return values[0]


NO_PARAMETERS = QueryParameters(())


def resolve_target(host: str, raw_path: bytes, names: HostNames) -> RequestTarget:
    """Resolves the bucket and key of a request.

    Args:
        host: the ``Host`` header, with or without a port.
        raw_path: the percent-encoded path from the request line.

    Raises:
        InvalidURI: the path is malformed or is not percent-encoded UTF-8.
        KeyTooLongError: the key is longer than 1,024 bytes.
    """
    return resolve_path(raw_path, bucket_of_host(host, names))


def resolve_path(raw_path: bytes, host_bucket: HostBucket | None) -> RequestTarget:
    """Like `resolve_target`, for a Host header that has already been resolved."""
    if raw_path[:1] != b"/":
        raise invalid_uri(raw_path)
    if host_bucket is not None:
        return RequestTarget(host_bucket.name, _key(raw_path[1:]), is_virtual_host=True)
    raw_bucket, _, raw_key = raw_path[1:].partition(b"/")
    if not raw_bucket:
        if raw_key:
            raise invalid_uri(raw_path)
        return RequestTarget(None, None)
    return RequestTarget(percent_decode(raw_bucket), _key(raw_key))


def parse_query(raw_query: bytes) -> QueryParameters:
    """Parses a query string. Unlike in a path, ``+`` decodes to a space.

    Raises:
        InvalidURI: a name or value is not percent-encoded UTF-8, or there are too many parameters.
    """
    if not raw_query:
        return NO_PARAMETERS
    parameters = raw_query.split(b"&", PARAMETERS_MAX)
    if len(parameters) > PARAMETERS_MAX:
        raise invalid_uri(raw_query)
    return QueryParameters(
        tuple(
            [
                _parameter(parameter)
                if len(parameter) > _CACHED_PARAMETER_LENGTH_MAX
                else _cached_parameter(parameter)
                for parameter in parameters
                if parameter
            ]
        )
    )


def _parameter(parameter: bytes) -> tuple[str, str]:
    name, _, value = parameter.replace(b"+", b" ").partition(b"=")
    return percent_decode(name), percent_decode(value)


_cached_parameter = lru_cache(maxsize=_CACHED_PARAMETERS_MAX)(_parameter)


def _key(raw_key: bytes) -> ObjectKey | None:
    return check_object_key(percent_decode(raw_key)) if raw_key else None


def bucket_of_host(host: str, names: HostNames) -> HostBucket | None:
    """Returns the bucket that a ``Host`` header addresses, or None for a path-style request."""
    # Clients control the cache keys, so long values are not cached.
    if len(host) > _CACHED_HOST_LENGTH_MAX:
        return _find_bucket_of_host(host, names)
    return _cached_bucket_of_host(host, names)


def _find_bucket_of_host(host: str, names: HostNames) -> HostBucket | None:
    """Matches a host against the configured domains.

    If the host is a custom domain, the whole host name is the bucket name. Otherwise, the longest
    matching domain suffix applies, and the part before it is the bucket name.
    """
    name = host.lower()
    if name[-1:] != "]":
        before, colon, port = name.rpartition(":")
        if colon and not port.strip("0123456789"):
            name = before
    name = name.removesuffix(".")
    if name in names.custom_domains:
        return HostBucket(name, is_website=False)
    if name in names.custom_website_domains or name in names.website_domains:
        return HostBucket(name, is_website=True)
    if name in names.domains:
        return None
    domains = (*names.domains, *names.website_domains)
    best = max((each for each in domains if name.endswith(f".{each}")), key=len, default="")
    bucket = name[: -len(best) - 1] if best else ""
    return HostBucket(bucket, is_website=best in names.website_domains) if bucket else None


_cached_bucket_of_host = lru_cache(maxsize=_CACHED_HOSTS_MAX)(_find_bucket_of_host)
