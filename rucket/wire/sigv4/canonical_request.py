"""Builds the canonical request for Signature Version 4, following S3's rules.

::

    method
    canonical URI
    canonical query
    header:value               one line for each signed header, then an empty one
    signed headers
    payload hash

Unlike other AWS services, S3 decodes and encodes the URI exactly once and keeps ``//`` and ``..``.
All strings are latin-1, with one character per request byte, and are encoded only once. Source: S3
API Reference, "Signature Calculations for the Authorization Header: Transferring Payload in a
Single Chunk".
"""

from __future__ import annotations

import hashlib
import re
from functools import lru_cache
from typing import TYPE_CHECKING

import msgspec

from rucket.model.encoding.percent_escapes import unescape
from rucket.wire.http.percent_encoding import uri_encode

if TYPE_CHECKING:
    from collections.abc import Mapping


_CACHED_PARAMETERS_MAX = 1024
_CACHED_PARAMETER_LENGTH_MAX = 256
_CANONICAL_PATH = re.compile(
    rb"(?:[A-Za-z0-9._~/-]++|%(?:[0189A-F][0-9A-F]|2[0-9A-C]|3[A-F]|[46]0|5[B-E]|7[BCDF]))++"
)
"""Matches a path that is already in canonical form: only the reserved bytes are escaped, using
uppercase hexadecimal digits. SDKs send such paths.
"""
_REMOVED_BY_PROXIES = {"expect": "100-continue", "transfer-encoding": "chunked"}
"""The headers that a proxy may remove. Each is mapped to the only value that clients send for
it.
"""


class SignedRequest(msgspec.Struct, frozen=True):
    """The signable parts of a request, exactly as received.

    Args:
        method: the method in upper case.
        raw_path: the percent-encoded path from the request line, without the query.
        raw_query: the query from the request line, without the question mark.
        headers: the latin-1 values by lowercase name. Repeated headers are joined with ``,``.
        remote: the host and port of the client that sent the request, which are not signed.
    """

    method: str
    raw_path: bytes
    raw_query: bytes
    headers: Mapping[str, str]
    remote: str = ""


def canonical_uri(raw_path: bytes) -> str:
    """Decodes and re-encodes the path. An empty path becomes ``/``."""
    if _CANONICAL_PATH.fullmatch(raw_path):
        return raw_path.decode("ascii")
    return uri_encode(unescape(raw_path), keep_slash=True) or "/"


def canonical_query(raw_query: bytes) -> str:
    """Re-encodes the query parameters and sorts them by encoded name and value.

    Clients sign a space as ``%20`` but may send it as ``+``. A literal plus sign is ``%2B``.

    Args:
        raw_query: the query from the request line, without ``X-Amz-Signature``.
    """
    if not raw_query:
        return ""
    pairs = []
    for parameter in raw_query.split(b"&"):
        # Clients control the cache keys, so long parameters are not cached.
        read = (
            _canonical_parameter
            if len(parameter) > _CACHED_PARAMETER_LENGTH_MAX
            else _cached_parameter
        )
        if parameter:
            pairs.append(read(parameter))
    pairs.sort()
    return "&".join(map("=".join, pairs))


def minio_canonical_query(raw_query: bytes) -> str:
    """Returns the query as mc signs it. Unlike AWS's clients, mc does not sort the values of a
    repeated parameter.
    """
    pairs = [canonical_query(parameter) for parameter in raw_query.split(b"&") if parameter]
    return "&".join(sorted(pairs, key=lambda pair: pair.partition("=")[0]))


def _canonical_parameter(parameter: bytes) -> tuple[str, str]:
    name, _, value = parameter.replace(b"+", b" ").partition(b"=")
    if b"%" in parameter:
        name, value = unescape(name), unescape(value)
    return uri_encode(name), uri_encode(value)


_cached_parameter = lru_cache(maxsize=_CACHED_PARAMETERS_MAX)(_canonical_parameter)


def canonical_headers(headers: Mapping[str, str], signed_headers: tuple[str, ...]) -> str:
    """Formats ``name:value`` lines in the given order, with whitespace trimmed and collapsed.

    A signed header that is missing from the request is treated as empty. If it is a header that
    proxies remove, its usual value is used instead.
    """
    lines = ""
    for name in signed_headers:
        value = headers.get(name)
        if value is None:
            value = _REMOVED_BY_PROXIES.get(name, "")
        elif " " in value or "\t" in value:
            value = " ".join([word for word in value.replace("\t", " ").split(" ") if word])
        lines += f"{name}:{value}\n"
    return lines


def canonical_request(
    request: SignedRequest,
    signed_headers: tuple[str, ...],
    payload_hash: str,
    query: str | None = None,
) -> str:
    """Builds the canonical request as a latin-1 string.

    Args:
        signed_headers: the lowercase header names, in the client's order.
        payload_hash: the declared hexadecimal SHA-256, or a keyword such as UNSIGNED-PAYLOAD.
        query: the canonical query, if it has already been computed.
    """
    if query is None:
        query = canonical_query(request.raw_query) if request.raw_query else ""
    return (
        f"{request.method}\n"
        f"{canonical_uri(request.raw_path)}\n"
        f"{query}\n"
        f"{canonical_headers(request.headers, signed_headers)}\n"
        f"{';'.join(signed_headers)}\n"
        f"{payload_hash}"
    )


def string_to_sign(canonical: str, timestamp: str, scope: str) -> str:
    """Builds the string whose HMAC is the signature."""
    digest = hashlib.sha256(canonical.encode("latin-1", "replace")).hexdigest()
    return f"AWS4-HMAC-SHA256\n{timestamp}\n{scope}\n{digest}"
