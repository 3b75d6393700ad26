"""Signs benchmark requests with Signature Version 4 before timing starts.

Like current SDKs over plain HTTP, the signer includes the body's SHA-256, which the store must
verify. Source: Amazon S3 API reference, "Signature Calculations for the Authorization Header".
"""

import hashlib
import hmac
from datetime import datetime
from urllib.parse import quote

from loadtests.bench.clients.endpoints import Endpoint

EMPTY_SHA256 = hashlib.sha256(b"").hexdigest()
UNSIGNED_PAYLOAD = "UNSIGNED-PAYLOAD"
CHUNK_BYTES = 64 * 1024

_SIGNED_CHUNKS = "STREAMING-AWS4-HMAC-SHA256-PAYLOAD"


class Signer:
    """Signs requests to an endpoint with a fixed timestamp, which is valid for a few minutes."""

    def __init__(self, endpoint: Endpoint, now: datetime) -> None:
        self._endpoint = endpoint
        self._time = now.strftime("%Y%m%dT%H%M%SZ")
        self._scope = f"{self._time[:8]}/{endpoint.region}/s3/aws4_request"
        key = f"AWS4{endpoint.secret_key}".encode()
        for part in self._scope.split("/"):
            key = hmac.digest(key, part.encode(), "sha256")
        self._key = key

    def head(
        self,
        method: str,
        path: str,
        *,
        query: dict[str, str] | None = None,
        headers: dict[str, str] | None = None,
        body_sha256: str = EMPTY_SHA256,
        body_size: int | None = None,
    ) -> bytes:
        """Return the signed request line and headers.

        `path` must be unquoted, and header names must be in lower case.
        """
        target, signed = self.signed(
            method, path, query=query, headers=headers, body_sha256=body_sha256
        )
        return _head(method, target, signed, body_size)

    def put_in_chunks(
        self, path: str, data: bytes, headers: dict[str, str] | None = None
    ) -> tuple[bytes, bytes]:
        """Return the headers and body of a PUT that signs each chunk, as minio-go does.

        Source: Amazon S3 API reference, "Transferring Payload in Multiple Chunks".
        """
        headers = {
            "content-encoding": "aws-chunked",
            "x-amz-decoded-content-length": str(len(data)),
            **(headers or {}),
        }
        target, signed = self.signed("PUT", path, headers=headers, body_sha256=_SIGNED_CHUNKS)
        signature = signed["authorization"].rpartition("=")[2]
        chunks = [data[start : start + CHUNK_BYTES] for start in range(0, len(data), CHUNK_BYTES)]
        framed = []
        for chunk in (*chunks, b""):
            hashes = f"{signature}\n{EMPTY_SHA256}\n{hashlib.sha256(chunk).hexdigest()}"
            signature = self._signature("AWS4-HMAC-SHA256-PAYLOAD", hashes)
            framed += [f"{len(chunk):x};chunk-signature={signature}\r\n".encode(), chunk, b"\r\n"]
        body = b"".join(framed)
        return _head("PUT", target, signed, len(body)), body

    def signed(
        self,
        method: str,
        path: str,
        *,
        query: dict[str, str] | None = None,
        headers: dict[str, str] | None = None,
        body_sha256: str = EMPTY_SHA256,
    ) -> tuple[str, dict[str, str]]:
        """Return the request target and the signed headers."""
        quoted_path = quote(path)
        quoted_query = canonical_query(query or {})
        signed = {
            "host": self._endpoint.authority,
            "x-amz-content-sha256": body_sha256,
            "x-amz-date": self._time,
            **(headers or {}),
        }
        names = ";".join(sorted(signed))
        lines = "".join(f"{name}:{signed[name]}\n" for name in sorted(signed))
        canonical = f"{method}\n{quoted_path}\n{quoted_query}\n{lines}\n{names}\n{body_sha256}"
        signature = self._sign(canonical)
        signed["authorization"] = (
            f"AWS4-HMAC-SHA256 Credential={self._endpoint.access_key}/{self._scope}, "
            f"SignedHeaders={names}, Signature={signature}"
        )
        return (f"{quoted_path}?{quoted_query}" if quoted_query else quoted_path), signed

    def presigned_target(self, method: str, path: str, expires_s: int = 3600) -> str:
        """Return the request target of a presigned URL. `path` is unquoted."""
        query = canonical_query(
            {
                "X-Amz-Algorithm": "AWS4-HMAC-SHA256",
                "X-Amz-Credential": f"{self._endpoint.access_key}/{self._scope}",
                "X-Amz-Date": self._time,
                "X-Amz-Expires": str(expires_s),
                "X-Amz-SignedHeaders": "host",
            }
        )
        quoted_path = quote(path)
        host = f"host:{self._endpoint.authority}\n"
        canonical = f"{method}\n{quoted_path}\n{query}\n{host}\nhost\nUNSIGNED-PAYLOAD"
        return f"{quoted_path}?{query}&X-Amz-Signature={self._sign(canonical)}"

    def _sign(self, canonical: str) -> str:
        return self._signature("AWS4-HMAC-SHA256", hashlib.sha256(canonical.encode()).hexdigest())

    def _signature(self, algorithm: str, hashes: str) -> str:
        to_sign = f"{algorithm}\n{self._time}\n{self._scope}\n{hashes}"
        return hmac.digest(self._key, to_sign.encode(), "sha256").hex()


def _head(method: str, target: str, headers: dict[str, str], body_size: int | None) -> bytes:
    length = "" if body_size is None else f"content-length: {body_size}\r\n"
    sent = "".join(f"{name}: {value}\r\n" for name, value in headers.items())
    return f"{method} {target} HTTP/1.1\r\n{sent}{length}\r\n".encode()


def canonical_query(query: dict[str, str]) -> str:
    """Return the canonical query string, with its parameters percent-encoded and sorted."""
    pairs = sorted((quote(name, safe="~"), quote(value, safe="~")) for name, value in query.items())
    return "&".join(f"{name}={value}" for name, value in pairs)
