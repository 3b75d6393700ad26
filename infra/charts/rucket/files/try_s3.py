"""The `helm test` check: creates a bucket, writes and reads an object, and deletes both.

Each connection may be routed to a different node.
"""

from __future__ import annotations

import os
import secrets
import sys
import urllib.error
import urllib.request

from signing import Credentials, signed_headers


def main() -> int:
    """Returns 0 if the object was read back unchanged."""
    bucket, body = f"helm-test-{secrets.token_hex(8)}", secrets.token_bytes(2 << 20)
    request("PUT", f"/{bucket}")
    try:
        request("PUT", f"/{bucket}/object", body)
        for _ in range(5):
            if request("GET", f"/{bucket}/object") != body:
                sys.exit("the downloaded object differs from the uploaded object")
        request("DELETE", f"/{bucket}/object")
    finally:
        request("DELETE", f"/{bucket}")
    print("the test object was written, read five times, and deleted successfully")
    return 0


def request(method: str, path: str, body: bytes = b"") -> bytes:
    """Sends a signed request, and returns the body of the response."""
    url = os.environ["URL"] + path
    credentials = Credentials(os.environ["RUCKET_ACCESS_KEY"], os.environ["RUCKET_SECRET_KEY"])
    headers = signed_headers(method, url, body, credentials, os.environ["REGION"])
    headers["content-type"] = "application/octet-stream"
    http_request = urllib.request.Request(url, body or None, headers, method=method)
    try:
        with urllib.request.urlopen(http_request, timeout=60) as response:
            return bytes(response.read())
    except urllib.error.HTTPError as error:
        sys.exit(f"{method} {path}: {error.code} {error.read().decode(errors='replace')}")


if __name__ == "__main__":
    sys.exit(main())
