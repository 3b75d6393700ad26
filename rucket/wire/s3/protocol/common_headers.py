"""The headers that almost every request has.

A request with only these headers does not use any optional feature, so operations can skip their
feature checks after a single subset test. The headers listed here must be handled the same way
whether or not an operation takes that shortcut.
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
