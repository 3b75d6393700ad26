"""Signs the requests of the load generator and of the benchmarks with Signature Version 4.

Source: Amazon S3 API reference, "Signature Calculations for the Authorization Header".
"""

import hashlib
import hmac
from datetime import datetime
from urllib.parse import quote

EMPTY_SHA256 = hashlib.sha256(b"").hexdigest()
UNSIGNED_PAYLOAD = "UNSIGNED-PAYLOAD"


class Signer:
    """Signs requests to a host with a fixed timestamp, which is valid for a few minutes."""

    def __init__(
        self, host: str, region: str, access_key: str, secret_key: str, now: datetime
    ) -> None:
        self._host, self._access_key = host, access_key
        self._time = now.strftime("%Y%m%dT%H%M%SZ")
        self._scope = f"{self._time[:8]}/{region}/s3/aws4_request"
        key = f"AWS4{secret_key}".encode()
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
        unsigned_lines: str = "",
    ) -> bytes:
        """Return the signed request line and headers.

        `path` must be unquoted, and header names must be in lower case.
        """
        quoted_path, quoted_query = quote(path), canonical_query(query) if query else ""
        signed = {
            "host": self._host,
            "x-amz-content-sha256": body_sha256,
            "x-amz-date": self._time,
            **(headers or {}),
        }
        names = ";".join(ordered := sorted(signed))
        lines = "".join(f"{name}:{signed[name]}\n" for name in ordered)
        canonical = f"{method}\n{quoted_path}\n{quoted_query}\n{lines}\n{names}\n{body_sha256}"
        digest = hashlib.sha256(canonical.encode()).hexdigest()
        to_sign = f"AWS4-HMAC-SHA256\n{self._time}\n{self._scope}\n{digest}"
        signature = hmac.digest(self._key, to_sign.encode(), "sha256").hex()
        signed["authorization"] = (
            f"AWS4-HMAC-SHA256 Credential={self._access_key}/{self._scope}, "
            f"SignedHeaders={names}, Signature={signature}"
        )
        if body_size is not None:
            signed["content-length"] = str(body_size)
        target = f"{quoted_path}?{quoted_query}" if quoted_query else quoted_path
        sent = "".join(f"{name}: {value}\r\n" for name, value in signed.items())
        return f"{method} {target} HTTP/1.1\r\n{sent}{unsigned_lines}\r\n".encode()


def canonical_query(query: dict[str, str]) -> str:
    """Return the canonical query string, with its parameters percent-encoded and sorted."""
    pairs = sorted((quote(name, safe="~"), quote(value, safe="~")) for name, value in query.items())
    return "&".join(f"{name}={value}" for name, value in pairs)
