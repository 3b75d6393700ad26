"""Signs requests with AWS Signature Version 4.

The chart's scripts use only the standard library, because they must work with every version of the
Rucket image.
"""

from __future__ import annotations

import hashlib
import hmac
import time
import urllib.parse
from typing import NamedTuple


class Credentials(NamedTuple):
    """An access key and its secret key."""

    access_key: str
    secret_key: str


def signed_headers(
    method: str, url: str, body: bytes, credentials: Credentials, region: str
) -> dict[str, str]:
    """Returns the headers of a signed request. The query of `url` must be sorted and encoded."""
    parts = urllib.parse.urlsplit(url)
    timestamp = time.strftime("%Y%m%dT%H%M%SZ", time.gmtime())
    checksum = hashlib.sha256(body).hexdigest()
    scope = f"{timestamp[:8]}/{region}/s3/aws4_request"
    headers = {
        "host": parts.netloc.removesuffix(":80" if parts.scheme == "http" else ":443"),
        "x-amz-content-sha256": checksum,
        "x-amz-date": timestamp,
    }
    names = ";".join(headers)
    header_lines = [f"{name}:{value}" for name, value in headers.items()]
    canonical = "\n".join([method, parts.path, parts.query, *header_lines, "", names, checksum])
    key = b"AWS4" + credentials.secret_key.encode()
    for part in scope.split("/"):
        key = hmac.digest(key, part.encode(), "sha256")
    digest = hashlib.sha256(canonical.encode()).hexdigest()
    text = f"AWS4-HMAC-SHA256\n{timestamp}\n{scope}\n{digest}"
    signature = hmac.digest(key, text.encode(), "sha256").hex()
    headers["authorization"] = (
        f"AWS4-HMAC-SHA256 Credential={credentials.access_key}/{scope}, "
        f"SignedHeaders={names}, Signature={signature}"
    )
    return headers
