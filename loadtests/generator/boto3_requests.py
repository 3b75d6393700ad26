"""Gives requests the headers, checksums and framing of boto3 with its default settings.

A test compares the requests with those of the installed boto3.
"""

from __future__ import annotations

import uuid
import zlib
from base64 import b64encode
from typing import TYPE_CHECKING

if TYPE_CHECKING:
    from loadtests.generator.signing import Signer

type Pieces = list[bytes | memoryview]

_CHECKSUM = "x-amz-checksum-crc32"
_USER_AGENT = (
    "Boto3/1.45.15 md/Botocore#1.45.15 md/awscrt#0.38.3 ua/2.1 os/linux md/arch#x86_64 "
    "lang/python#3.15 md/pyimpl#CPython cfg/retry-mode#standard Botocore/1.45.15 rucket-load"
)


def boto3_request(
    signer: Signer,
    method: str,
    path: str,
    *,
    query: dict[str, str] | None,
    headers: dict[str, str],
    pieces: Pieces,
    sha256: str,
    is_tls: bool,
) -> tuple[bytes, Pieces]:
    """Return the head and the body. A PUT must wait for `100 Continue` before it sends the body."""
    size_bytes = sum(map(len, pieces)) if method not in ("GET", "HEAD") else None
    unsigned = (
        f"accept-encoding: identity\r\nuser-agent: {_USER_AGENT}\r\n"
        f"amz-sdk-invocation-id: {uuid.uuid4()}\r\namz-sdk-request: attempt=1; max=3\r\n"
    )
    if method == "GET" and set(query or ()) <= {"versionId"}:
        headers = headers | {"x-amz-checksum-mode": "ENABLED"}
    elif method == "PUT":
        unsigned += "expect: 100-continue\r\n"
        headers, checksum = headers | {"x-amz-sdk-checksum-algorithm": "CRC32"}, _crc32(pieces)
        if is_tls:
            unsigned += "transfer-encoding: chunked\r\n"
            headers["content-encoding"], headers["x-amz-trailer"] = "aws-chunked", _CHECKSUM
            headers["x-amz-decoded-content-length"] = str(size_bytes)
            sha256, size_bytes = "STREAMING-UNSIGNED-PAYLOAD-TRAILER", None
            pieces = _framed(pieces, checksum)
        else:
            headers[_CHECKSUM] = checksum
    head = signer.head(
        method,
        path,
        query=query,
        headers=headers,
        body_sha256=sha256,
        body_size=size_bytes,
        unsigned_lines=unsigned,
    )
    return head, pieces


def _crc32(pieces: Pieces) -> str:
    checksum = 0
    for piece in pieces:
        checksum = zlib.crc32(piece, checksum)
    return b64encode(checksum.to_bytes(4)).decode()


def _framed(pieces: Pieces, checksum: str) -> Pieces:
    """Apply the `aws-chunked` encoding, and then HTTP's chunked transfer coding."""
    frames = [_chunk(piece) for piece in pieces if piece] or [b""]
    frames[-1] += f"0\r\n{_CHECKSUM}:{checksum}\r\n\r\n".encode()
    return [*map(_chunk, frames[:-1]), _chunk(frames[-1]) + _chunk(b"")]


def _chunk(data: bytes | memoryview) -> bytes:
    return b"".join((b"%x\r\n" % len(data), data, b"\r\n"))
