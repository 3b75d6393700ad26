"""A minimal, low-overhead S3 client for greenlets, with a connection per user.

The client implements only the operations that the load tests need, and uses geventhttpclient for
HTTP. Source: Amazon S3 API reference.
"""

from __future__ import annotations

import hashlib
import re
import socket
import time
from datetime import UTC, datetime
from html import unescape
from http import HTTPStatus
from typing import TYPE_CHECKING
from urllib.parse import urlsplit

from geventhttpclient import HTTPClient
from geventhttpclient.response import HTTPConnectionClosed

from loadtests.bench.endpoints import Endpoint
from loadtests.bench.signing import EMPTY_SHA256, Signer
from rucket_platform.clients.ca_certificates import ca_file_for
from rucket_platform.clients.listings import IncompleteListingError, ListingProgress

if TYPE_CHECKING:
    from collections.abc import Iterable, Mapping

    from rucket_platform.clients.connection import Connection

_TIMEOUT_S = 60.0
_SIGNATURE_LIFE_S = 120.0
_ERROR_BODY_BYTES_MAX = 4096
_CODE = re.compile(rb"<Code>([^<]{1,100})</Code>")
_KEY = re.compile(rb"<Key>([^<]*)</Key>")
_TAG = re.compile(rb"<Tag><Key>([^<]*)</Key><Value>([^<]*)</Value></Tag>")
_TOKEN = re.compile(rb"<NextContinuationToken>([^<]*)</NextContinuationToken>")
_FOLDER = re.compile(rb"<CommonPrefixes>\s*<Prefix>([^<]*)</Prefix>")
_TRUNCATED = re.compile(rb"<IsTruncated>\s*(true|false)")
_UPLOAD_ID = re.compile(rb"<UploadId>([^<]*)</UploadId>")
_NO_RESPONSE = (OSError, socket.timeout, HTTPConnectionClosed)


class S3Error(Exception):
    """The store returned an error or did not respond.

    Attributes:
        code: The S3 error code, or the name of the network error.
    """

    def __init__(self, code: str, status: int = 0) -> None:
        super().__init__(code)
        self.code = code
        self.status = status


class S3Client:
    """A single user's client for a bucket."""

    def __init__(self, connection: Connection, bucket: str) -> None:
        url = urlsplit(connection.endpoint)
        is_secure = url.scheme == "https"
        self._host = url.hostname or ""
        self._port = url.port or (443 if is_secure else 80)
        self._endpoint = Endpoint(
            name="target",
            host=self._host,
            port=self._port,
            access_key=connection.access_key_id,
            secret_key=connection.secret_access_key,
            region=connection.s3_region,
        )
        self._bucket = bucket
        ca_path = ca_file_for(connection.authority)
        self._http = HTTPClient(
            self._host,
            self._port,
            ssl=is_secure,
            ssl_options={"ca_certs": ca_path} if is_secure and ca_path else None,
            concurrency=1,
            connection_timeout=_TIMEOUT_S,
            network_timeout=_TIMEOUT_S,
        )
        self._signer: Signer | None = None
        self._signed_s = 0.0

    def close(self) -> None:
        """Close the connection."""
        self._http.close()

    def create_bucket(self, *, has_object_lock: bool = False) -> None:
        """Create the bucket. Succeeds if this account already owns the bucket."""
        headers = {"x-amz-bucket-object-lock-enabled": "true"} if has_object_lock else {}
        try:
            self._send("PUT", f"/{self._bucket}", headers=headers)
        except S3Error as error:
            if error.code != "BucketAlreadyOwnedByYou":
                raise

    def delete_bucket(self) -> None:
        """Delete the bucket, which must be empty."""
        self._send("DELETE", f"/{self._bucket}")

    def put(self, key: str, body: bytes, headers: dict[str, str] | None = None) -> str:
        """Upload an object and return its version ID, which is empty in an unversioned bucket."""
        response_headers, _ = self._send("PUT", self._path(key), headers=headers, body=body)
        return response_headers.get("x-amz-version-id") or ""

    def get(self, key: str, version_id: str = "") -> bytes:
        """Download an object or a specific version."""
        query = {"versionId": version_id} if version_id else {}
        return self._send("GET", self._path(key), query=query)[1]

    def get_with_etag(self, key: str) -> tuple[bytes, str]:
        """Download an object and return its body and ETag."""
        headers, body = self._send("GET", self._path(key))
        return body, headers.get("etag") or ""

    def get_tags(self, key: str, version_id: str) -> dict[str, str]:
        """Return the tags of a version."""
        query = {"tagging": "", "versionId": version_id}
        _, body = self._send("GET", self._path(key), query=query)
        return {name.decode(): value.decode() for name, value in _TAG.findall(body)}

    def get_range(self, key: str, first: int, last: int) -> bytes:
        """Download the bytes from `first` to `last`, inclusive."""
        headers = {"range": f"bytes={first}-{last}"}
        return self._send("GET", self._path(key), headers=headers)[1]

    def head(self, key: str) -> None:
        """Send a HEAD request for an object."""
        self._send("HEAD", self._path(key))

    def delete(self, key: str, version_id: str = "", *, bypasses_governance: bool = False) -> None:
        """Delete an object or a specific version."""
        query = {"versionId": version_id} if version_id else {}
        headers = {"x-amz-bypass-governance-retention": "true"} if bypasses_governance else {}
        self._send("DELETE", self._path(key), query=query, headers=headers)

    def list_keys(self, prefix: str, *, delimiter: str = "", page_size: int = 1000) -> list[str]:
        """List all keys under a prefix, following continuation tokens."""
        query = {"list-type": "2", "prefix": prefix, "max-keys": str(page_size)}
        query |= {"delimiter": delimiter} if delimiter else {}
        progress = ListingProgress(f"the listing of {self._bucket}/{prefix}")
        keys: list[str] = []
        while True:
            _, body = self._send("GET", f"/{self._bucket}", query=query)
            page = [unescape(key.decode()) for key in _KEY.findall(body)]
            keys += page
            found, flag = _TOKEN.search(body), _TRUNCATED.search(body)
            token = unescape(found[1].decode()) if found else ""
            if not (flag[1] == b"true" if flag else token):
                return keys
            try:
                progress.advance((token,), page + _FOLDER.findall(body))
            except IncompleteListingError as error:
                raise S3Error(str(error)) from error
            query["continuation-token"] = token

    def enable_versioning(self) -> None:
        """Enable versioning on the bucket."""
        body = (
            b'<VersioningConfiguration xmlns="http://s3.amazonaws.com/doc/2006-03-01/">'
            b"<Status>Enabled</Status></VersioningConfiguration>"
        )
        self._send("PUT", f"/{self._bucket}", query={"versioning": ""}, body=body)

    def create_upload(self, key: str) -> str:
        """Start a multipart upload and return its ID."""
        _, body = self._send("POST", self._path(key), query={"uploads": ""})
        found = _UPLOAD_ID.search(body)
        if found is None:
            raise S3Error("NoUploadId")
        return found[1].decode()

    def upload_part(self, key: str, upload_id: str, number: int, body: bytes) -> str:
        """Upload a part and return its ETag."""
        query = {"partNumber": str(number), "uploadId": upload_id}
        headers, _ = self._send("PUT", self._path(key), query=query, body=body)
        return headers.get("etag") or ""

    def complete_upload(self, key: str, upload_id: str, etags: Iterable[str]) -> None:
        """Complete a multipart upload."""
        parts = "".join(
            f"<Part><PartNumber>{number}</PartNumber><ETag>{etag}</ETag></Part>"
            for number, etag in enumerate(etags, 1)
        )
        body = f"<CompleteMultipartUpload>{parts}</CompleteMultipartUpload>".encode()
        _, response = self._send("POST", self._path(key), query={"uploadId": upload_id}, body=body)
        # S3 may report an error in the body of a 200 response.
        if (code := _CODE.search(response)) is not None:
            raise S3Error(code[1].decode())

    def _path(self, key: str) -> str:
        return f"/{self._bucket}/{key}"

    def _send(
        self,
        method: str,
        path: str,
        *,
        query: dict[str, str] | None = None,
        headers: dict[str, str] | None = None,
        body: bytes = b"",
    ) -> tuple[Mapping[str, str], bytes]:
        sha256 = hashlib.sha256(body).hexdigest() if body else EMPTY_SHA256
        target, signed = self._current_signer().signed(
            method, path, query=query, headers=headers, body_sha256=sha256
        )
        try:
            response = self._http.request(method, target, body=body, headers=signed)
            content = b"" if method == "HEAD" else bytes(response.read())
        except _NO_RESPONSE as error:
            self._http.close()
            raise S3Error(type(error).__name__) from error
        status = int(response.status_code)
        if status >= HTTPStatus.MULTIPLE_CHOICES:
            code = _CODE.search(content[:_ERROR_BODY_BYTES_MAX])
            raise S3Error(code[1].decode() if code else f"HTTP {status}", status)
        return {name.lower(): value for name, value in response.items()}, content

    def _current_signer(self) -> Signer:
        now_s = time.monotonic()
        if self._signer is None or now_s - self._signed_s > _SIGNATURE_LIFE_S:
            self._signer = Signer(self._endpoint, datetime.now(UTC))
            self._signed_s = now_s
        return self._signer
