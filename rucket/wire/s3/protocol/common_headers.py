"""The headers that almost every request has.

A request with only these headers uses no optional feature, so a single subset test replaces a check
for each feature. Operations must therefore handle these headers in the same way, regardless of the
result of that test.
"""

from __future__ import annotations

from typing import Final

COMMON_HEADERS: Final = frozenset(
    {
        "accept",
        "accept-encoding",
        "amz-sdk-invocation-id",
        "amz-sdk-request",
        "authorization",
        "connection",
        "content-encoding",
        "content-length",
        "content-md5",
        "content-type",
        "expect",
        "host",
        "range",
        "transfer-encoding",
        "user-agent",
        "x-amz-checksum-crc32",
        "x-amz-checksum-mode",
        "x-amz-content-sha256",
        "x-amz-date",
        "x-amz-decoded-content-length",
        "x-amz-sdk-checksum-algorithm",
        "x-amz-trailer",
    }
)
