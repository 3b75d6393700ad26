"""The target of a request: bucket, key, and the parameters of its query.

::

    Host: s3.example.com            /bucket/some/key   path style
    Host: bucket.s3.example.com     /some/key          virtual-host style
    Host: www.example.org           /some/key          the same, where settings name this host
    Host: 127.0.0.1:9000            /bucket/some/key   path style: an address has no buckets

The path is split before it is decoded: an encoded slash belongs to the key. Nothing is normalised,
``//`` and ``..`` are parts of a key like any other. Source: S3 User Guide, "Virtual hosting of
general purpose buckets".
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
    from rucket.service.gateway import HostNames

PARAMETERS_MAX = 256
_REMEMBERED_HOSTS_MAX = 256
_REMEMBERED_HOST_LENGTH_MAX = 256
_REMEMBERED_PARAMETERS_MAX = 1024
_REMEMBERED_PARAMETER_LENGTH_MAX = 256


class RequestTarget(msgspec.Struct, frozen=True):
    """The target of a request. A Struct, because one is made for every request.

    Args:
        bucket: as given, not checked for being a possible name; None for the service itself.
        key: None for the bucket itself.
        is_virtual_host: the bucket came from the host.
        is_control: the request is one of the S3 Control API.
    """

    bucket: str | None
    key: ObjectKey | None
    is_virtual_host: bool = False
    is_control: bool = False


class NamedBucket(NamedTuple):
    """The bucket that a host names: that of S3, or its website."""

    name: str
    is_website: bool


class QueryParameters(dict[str, str]):
    """The query: names to values. A name without a value has an empty one; of a repeated name the
    first value counts, and ``single`` refuses.

    Attributes:
        pairs: all names and values in their order.
    """

    __slots__ = ("pairs",)

    def __init__(self, pairs: tuple[tuple[str, str], ...]) -> None:
        super().__init__(reversed(pairs))
        self.pairs = pairs

    def get_all(self, name: str) -> list[str]:
        """Every value of ``name`` in order."""
        return [value for candidate, value in self.pairs if candidate == name]

    def single(self, name: str) -> str | None:
        """The only value of ``name``, None when it isn't there.

        Raises:
            InvalidArgument: it is given more than once, and so ambiguous.
        """
        if name not in self:
            return None
        values = self.get_all(name)
        if len(values) > 1:
            raise InvalidArgument(
                f"The parameter {name} was given more than once.",
                ArgumentName=name,
                ArgumentValue=values[1],
            )
        return values[0]


NO_PARAMETERS = QueryParameters(())


def resolve_target(host: str, raw_path: bytes, names: HostNames) -> RequestTarget:
    """Find bucket and key.

    Args:
        host: the ``Host`` header, with or without a port.
        raw_path: as on the request line, percent-encoded.

    Raises:
        InvalidURI: the path isn't one, or its bytes aren't percent-encoded UTF-8.
        KeyTooLongError: the key has more than 1,024 bytes.
    """
    return resolve_path(raw_path, bucket_of_host(host, names))


def resolve_path(raw_path: bytes, named: NamedBucket | None) -> RequestTarget:
    """The same where it is known which bucket the host names, if it does."""
    if raw_path[:1] != b"/":
        raise invalid_uri(raw_path)
    if named is not None:
        return RequestTarget(named.name, _key(raw_path[1:]), is_virtual_host=True)
    raw_bucket, _, raw_key = raw_path[1:].partition(b"/")
    if not raw_bucket:
        if raw_key:
            raise invalid_uri(raw_path)
        return RequestTarget(None, None)
    return RequestTarget(percent_decode(raw_bucket), _key(raw_key))


def parse_query(raw_query: bytes) -> QueryParameters:
    """Read a query. ``+`` is a space there, as in forms; in a path it stands for itself.

    Raises:
        InvalidURI: a name or value isn't percent-encoded UTF-8, or there are too many of them.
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
                if len(parameter) > _REMEMBERED_PARAMETER_LENGTH_MAX
                else _remembered_parameter(parameter)
                for parameter in parameters
                if parameter
            ]
        )
    )


def _parameter(parameter: bytes) -> tuple[str, str]:
    name, _, value = parameter.replace(b"+", b" ").partition(b"=")
    return percent_decode(name), percent_decode(value)


_remembered_parameter = lru_cache(maxsize=_REMEMBERED_PARAMETERS_MAX)(_parameter)


def _key(raw_key: bytes) -> ObjectKey | None:
    return check_object_key(percent_decode(raw_key)) if raw_key else None


def bucket_of_host(host: str, names: HostNames) -> NamedBucket | None:
    """The bucket that a ``Host`` header names; None where the path does."""
    # Any client can have texts remembered, so long ones aren't.
    if len(host) > _REMEMBERED_HOST_LENGTH_MAX:
        return _find_bucket_of_host(host, names)
    return _remembered_bucket_of_host(host, names)


def _find_bucket_of_host(host: str, names: HostNames) -> NamedBucket | None:
    """A host that settings name as a whole names its bucket; else the longest domain above it
    counts, and the bucket is the part in front.
    """
    name = host.lower()
    if name[-1:] != "]":
        before, colon, port = name.rpartition(":")
        if colon and not port.strip("0123456789"):
            name = before
    name = name.removesuffix(".")
    if name in names.custom_domains:
        return NamedBucket(name, is_website=False)
    if name in names.custom_website_domains or name in names.website_domains:
        return NamedBucket(name, is_website=True)
    if name in names.domains:
        return None
    domains = (*names.domains, *names.website_domains)
    best = max((each for each in domains if name.endswith(f".{each}")), key=len, default="")
    bucket = name[: -len(best) - 1] if best else ""
    return NamedBucket(bucket, is_website=best in names.website_domains) if bucket else None


_remembered_bucket_of_host = lru_cache(maxsize=_REMEMBERED_HOSTS_MAX)(_find_bucket_of_host)
