"""A minimal, low-overhead S3 client with only the operations that the load tests need.

Source: Amazon S3 API reference.
"""

from __future__ import annotations

import hashlib
import re
import time
from datetime import UTC, datetime
from html import unescape
from typing import TYPE_CHECKING, NamedTuple
from urllib.parse import unquote_plus, urlsplit

import gevent

from loadtests.generator.boto3_requests import boto3_request
from loadtests.generator.signing import Signer
from loadtests.generator.transport import Response, S3Error
from rucket_platform.clients.listings import IncompleteListingError, ListingProgress
from rucket_platform.clients.retries import may_have_applied

if TYPE_CHECKING:
    from collections.abc import Callable, Iterable

    from loadtests.generator.transport import Transport
    from rucket_platform.clients.connection import Connection

_SIGNATURE_LIFE_S = 120.0
_ERROR_CODE = re.compile(rb"<Error[ >].{0,1000}?<Code>([\w. -]{1,100})</Code>", re.DOTALL)
_CONTENTS = re.compile(r"<Contents>(.*?)</Contents>", re.DOTALL)
_KEY = re.compile(r"<Key>([^<]*)</Key>")
_SIZE = re.compile(r"<Size>\s*(\d{1,20})\s*</Size>")
_ETAG = re.compile(r"<ETag>([^<]*)</ETag>")
_TAG = re.compile(rb"<Key>([^<]*)</Key>\s*<Value>([^<]*)</Value>")
_TOKEN = re.compile(r"<NextContinuationToken>([^<]*)</NextContinuationToken>")
_FOLDER = re.compile(r"<CommonPrefixes>\s*<Prefix>([^<]*)</Prefix>")
_TRUNCATED = re.compile(r"<IsTruncated>\s*(true|false)")
_UPLOAD_ID = re.compile(rb"<UploadId>([^<]*)</UploadId>")


class Listed(NamedTuple):
    """A key or a common prefix in a listing."""

    name: str
    size_bytes: int | None = None
    etag: str = ""


class Payload:
    """A request body. It is hashed in advance, so that hashing does not count as latency."""

    __slots__ = ("pieces", "sha256", "size_bytes")

    def __init__(self, pieces: Iterable[bytes | memoryview]) -> None:
        self.pieces = list(pieces)
        self.size_bytes = 0
        digest = hashlib.sha256()
        for piece in self.pieces:
            if self.size_bytes:
                gevent.sleep(0)
            digest.update(piece)
            self.size_bytes += len(piece)
        self.sha256 = digest.hexdigest()


_EMPTY = Payload(())


def check_for_embedded_error(body: bytes) -> None:
    """Raise an `S3Error` if the body of a successful response is an error document."""
    if code := _ERROR_CODE.search(body):
        raise S3Error(f"{code[1].decode()} in a 200 response")


class S3Client:
    """A single user's client for a bucket on one endpoint. Failures raise `S3Error`.

    Args:
        retry: Receives the number of an attempt and its error. It waits and returns True if the
            request is to be repeated.
        pace: Waits until the next attempt may be sent.
        storage_class: The storage class of all uploads. If empty, the store chooses.
        imitates_boto3: Whether requests look like boto3's. Otherwise, they are minimal.

    Attributes:
        response: The latest response.
        uncertain_count: The number of repeated attempts that may have taken effect, or still may.
    """

    def __init__(
        self,
        connection: Connection,
        bucket: str,
        transport: Transport,
        retry: Callable[[int, S3Error], bool] = lambda *_: False,
        pace: Callable[[], None] = lambda: None,
        storage_class: str = "",
        *,
        imitates_boto3: bool = False,
    ) -> None:
        url = urlsplit(connection.bucket_url(bucket))
        self._pace = pace
        self._upload_headers = {"x-amz-storage-class": storage_class} if storage_class else {}
        self.response = Response()
        self.uncertain_count = 0
        self._retry = retry
        self.transport = transport
        self._connection, self._host = connection, url.netloc
        self._imitates_boto3, self._is_tls = imitates_boto3, url.scheme == "https"
        self._headers: dict[str, str] = {}
        if connection.session_token:
            self._headers["x-amz-security-token"] = connection.session_token
        self._bucket_path = url.path
        self._signer: Signer | None = None
        self._signed_s = 0.0

    def put(self, key: str, body: Payload, headers: dict[str, str] | None = None) -> str:
        """Upload an object and return its version ID, which is empty in an unversioned bucket."""
        headers = self._upload_headers | (headers or {})
        return self._send("PUT", key, headers=headers, body=body).header(b"x-amz-version-id")

    def get(
        self,
        key: str,
        consume: Callable[[bytes], None],
        version_id: str = "",
        span: range | None = None,
    ) -> Response:
        """Stream an object, a specific version or a byte range to `consume`."""
        query = {"versionId": version_id} if version_id else None
        headers = {"range": f"bytes={span.start}-{span.stop - 1}"} if span else None
        return self._send("GET", key, query=query, headers=headers, consume=consume)

    def get_with_etag(self, key: str) -> tuple[bytes, str]:
        """Download a small object and return its body and ETag."""
        response = self._send("GET", key)
        if not (etag := response.header(b"etag")):
            raise S3Error("NoETag")
        return response.body, etag

    def get_tags(self, key: str, version_id: str) -> dict[str, str]:
        """Return the tags of a version."""
        body = self._send("GET", key, query={"tagging": "", "versionId": version_id}).body
        return {name.decode(): value.decode() for name, value in _TAG.findall(body)}

    def head(self, key: str) -> int:
        """Return the size of an object in bytes."""
        return int(self._send("HEAD", key).header(b"content-length") or 0)

    def delete(self, key: str, version_id: str = "", *, bypasses_governance: bool = False) -> None:
        """Delete an object or a specific version."""
        query = {"versionId": version_id} if version_id else None
        headers = {"x-amz-bypass-governance-retention": "true"} if bypasses_governance else None
        self._send("DELETE", key, query=query, headers=headers)

    def list_entries(self, prefix: str, delimiter: str, page_size: int) -> list[Listed]:
        """List all keys and common prefixes under a prefix, following continuation tokens."""
        query = {"list-type": "2", "prefix": prefix}
        query |= {"encoding-type": "url"} if self._imitates_boto3 else {"max-keys": str(page_size)}
        query |= {"delimiter": delimiter} if delimiter else {}
        progress = ListingProgress(prefix)
        entries: list[Listed] = []
        while True:
            body = self._send("GET", "", query=query).body.decode(errors="replace")
            page = [*map(_listed, _CONTENTS.findall(body))]
            page += [Listed(unescape(name)) for name in _FOLDER.findall(body)]
            if "<EncodingType>url<" in body:
                page = [entry._replace(name=unquote_plus(entry.name)) for entry in page]
            entries += page
            found, flag = _TOKEN.search(body), _TRUNCATED.search(body)
            token = unescape(found[1]) if found else ""
            if not (flag[1] == "true" if flag else token):
                return entries
            try:
                progress.advance((token,), page)
            except IncompleteListingError as error:
                raise S3Error("IncompleteListing") from error
            query["continuation-token"] = token

    def create_upload(self, key: str, headers: dict[str, str] | None = None) -> str:
        """Start a multipart upload and return its ID."""
        headers = self._upload_headers | (headers or {})
        response = self._send("POST", key, query={"uploads": ""}, headers=headers)
        found = _UPLOAD_ID.search(response.body)
        if found is None:
            raise S3Error("NoUploadId")
        return found[1].decode()

    def upload_part(self, key: str, upload_id: str, number: int, body: Payload) -> str:
        """Upload a part and return its ETag."""
        query = {"partNumber": str(number), "uploadId": upload_id}
        return self._send("PUT", key, query=query, body=body).header(b"etag")

    def complete_upload(self, key: str, upload_id: str, etags: Iterable[str]) -> None:
        """Complete a multipart upload."""
        parts = "".join(
            f"<Part><PartNumber>{number}</PartNumber><ETag>{etag}</ETag></Part>"
            for number, etag in enumerate(etags, 1)
        )
        body = f"<CompleteMultipartUpload>{parts}</CompleteMultipartUpload>".encode()
        self._send("POST", key, query={"uploadId": upload_id}, body=Payload([body]))

    def abort_upload(self, key: str, upload_id: str) -> None:
        """Abort a multipart upload."""
        self._send("DELETE", key, query={"uploadId": upload_id})

    def _send(
        self,
        method: str,
        key: str,
        *,
        query: dict[str, str] | None = None,
        headers: dict[str, str] | None = None,
        body: Payload = _EMPTY,
        consume: Callable[[bytes], None] | None = None,
    ) -> Response:
        attempt, pieces = 1, body.pieces
        path = f"{self._bucket_path}/{key}" if key else self._bucket_path or "/"
        headers = self._headers | headers if headers else self._headers
        awaits_continue = self._imitates_boto3 and method == "PUT"
        while True:
            self._pace()
            if self._imitates_boto3:
                head, pieces = boto3_request(
                    self._current_signer(),
                    method,
                    path,
                    query=query,
                    headers=headers,
                    pieces=body.pieces,
                    sha256=body.sha256,
                    is_tls=self._is_tls,
                )
            else:
                head = self._current_signer().head(
                    method,
                    path,
                    query=query,
                    headers=headers,
                    body_sha256=body.sha256,
                    body_size=body.size_bytes if method in ("PUT", "POST") else None,
                )
            response = self.transport.exchange(
                head, pieces, consume, awaits_continue=awaits_continue
            )
            if response.status < 300:
                break
            code = _ERROR_CODE.search(response.body)
            error = S3Error(
                code[1].decode() if code else f"HTTP {response.status}", response.status
            )
            if not self._retry(attempt, error):
                raise error
            self.uncertain_count += may_have_applied(error.status, error.code)
            attempt += 1
        self.response = response
        if response.pieces:
            check_for_embedded_error(response.body)
        return response

    def _current_signer(self) -> Signer:
        now_s = time.monotonic()
        if self._signer is None or now_s - self._signed_s > _SIGNATURE_LIFE_S:
            connection = self._connection
            keys = connection.access_key_id, connection.secret_access_key
            self._signer = Signer(self._host, connection.s3_region, *keys, datetime.now(UTC))
            self._signed_s = now_s
        return self._signer


def _listed(element: str) -> Listed:
    key, size, etag = (pattern.search(element) for pattern in (_KEY, _SIZE, _ETAG))
    return Listed(
        unescape(key[1]) if key else "",
        int(size[1]) if size else None,
        unescape(etag[1]) if etag else "",
    )
