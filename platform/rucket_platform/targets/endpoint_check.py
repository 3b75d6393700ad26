"""The check of an endpoint that every test harness runs before its first write.

Below a bucket's URL, CreateBucket becomes PutObject. On a store that ignores virtual hosts, the
start of a key becomes a bucket's name. In both cases, a run would write to a bucket that it does
not own, and could not clean up. The check only reads. It uses only the standard library, because
the canary imports it.
"""

from __future__ import annotations

import re
import secrets
import time
from contextlib import closing, suppress
from dataclasses import replace
from datetime import UTC, datetime
from http import HTTPStatus
from types import SimpleNamespace
from typing import TYPE_CHECKING, NamedTuple
from urllib.parse import quote, urlencode, urlsplit

from rucket_platform.clients.retries import Cause, classify
from rucket_platform.clients.signing import Signer, in_header, prepare
from rucket_platform.clients.transport import NoResponse, Transport
from rucket_platform.errors import TargetError

if TYPE_CHECKING:
    from rucket_platform.clients.connection import Connection
    from rucket_platform.clients.retries import Retries

_BUCKET_LIST, _OBJECT_LIST = "ListAllMyBucketsResult", "ListBucketResult"
_ROOT_ELEMENT = re.compile(r"<(?:\w+:)?([A-Za-z]\w*)[\s/>]")
_INSPECTED_BYTES = 8192
_LOST_RESPONSES_MAX = 2
_PAUSE_AFTER_LOSS_S = 0.5
_CREDENTIAL_CODES = frozenset(
    {
        "AuthorizationHeaderMalformed",
        "ExpiredToken",
        "InvalidAccessKeyId",
        "InvalidToken",
        "RequestTimeTooSkewed",
        "SignatureDoesNotMatch",
    }
)


class WrongEndpoint(TargetError):
    """The endpoint or the addressing style would send writes to the wrong place."""


class EndpointUnchecked(TargetError):
    """The store was unreachable or busy, or it rejected the credentials.

    Attributes:
        status: The HTTP status, or 0 if there was no response.
        code: The S3 error code, if there is one.
    """

    def __init__(self, message: str, status: int = 0, code: str = "") -> None:
        super().__init__(message)
        self.status, self.code = status, code

    @property
    def is_rejection(self) -> bool:
        """Whether the store has rejected the credentials."""
        return self.code in _CREDENTIAL_CODES


class _Document(NamedTuple):
    """The status of a response, and the start of its body."""

    status: int
    text: str

    @property
    def kind(self) -> str:
        found = _ROOT_ELEMENT.search(self.text)
        return found[1] if found and self.status == HTTPStatus.OK else ""

    @property
    def code(self) -> str:
        return "" if self.status == HTTPStatus.OK else self.field("Code")

    @property
    def is_about_bucket(self) -> bool:
        return self.kind == _OBJECT_LIST or self.code == "NoSuchBucket"

    def field(self, name: str) -> str:
        found = re.search(rf"<{name}>([ -;=-~]{{1,300}})</{name}>", self.text)
        return found[1] if found else ""


_NO_DOCUMENT = _Document(0, "")


def check_endpoint(
    connection: Connection,
    bucket: str | None = None,
    prefix: str = "",
    *,
    retries: Retries | None = None,
    timeout_s: float = 30.0,
) -> Connection:
    """Confirm that an endpoint is the root of an S3 service, and choose its addressing style.

    Args:
        bucket: The bucket that the run uses, if its name is known. It need not exist.
        prefix: A prefix that the key may list in `bucket`.
        retries: Decides when to repeat a request. By default, no request is repeated.

    Returns:
        The connection, with the style `path` or `virtual`.

    Raises:
        WrongEndpoint: The message says what to pass instead.
        EndpointUnchecked: The caller must not write before a later check has passed.
    """
    reader = _Reader(bucket or f"rucket-probe-{secrets.token_hex(6)}", prefix, retries, timeout_s)
    path = replace(connection, addressing_style="path")
    virtual = replace(connection, addressing_style="virtual")
    chosen = virtual if connection.uses_virtual_hosts else path
    try:
        root = reader.root(path)
    except EndpointUnchecked as error:
        # Some stores serve only the host names of buckets.
        if chosen is virtual and not error.status:
            with suppress(EndpointUnchecked):
                if reader.listing(virtual).is_about_bucket:
                    return virtual
        raise
    if root.kind == _OBJECT_LIST:
        raise _bucket_in_endpoint(connection.endpoint, root.field("Name"))
    may_switch = connection.addressing_style == "auto" and bool(virtual.domain_for(reader.bucket))
    if root.kind == _BUCKET_LIST and chosen is path and not may_switch:
        return path
    listing = reader.hosted_listing(virtual) if chosen is virtual else reader.listing(path)
    if may_switch and listing.status != HTTPStatus.OK and listing.code != "NoSuchBucket":
        try:
            hosted = reader.listing(virtual)
        except EndpointUnchecked as error:
            if error.status and not error.is_rejection:
                raise
            hosted = _NO_DOCUMENT
        # Below a bucket's host name, every further name is a missing bucket.
        if hosted.is_about_bucket and listing.code != "NoSuchKey":
            chosen, listing = virtual, hosted
    if root.kind != _BUCKET_LIST and listing.kind != _OBJECT_LIST:
        _require_service_root(connection.endpoint, reader.bucket, root, listing)
    return chosen


def _require_service_root(endpoint: str, bucket: str, root: _Document, listing: _Document) -> None:
    """Judge an endpoint that has returned neither of the two listings."""
    url = urlsplit(endpoint)
    if root.code in {"NoSuchBucket", "NoSuchKey"} or listing.code == "NoSuchKey":
        raise _bucket_in_endpoint(endpoint, root.field("BucketName"))
    if root.kind.lower() == "html":
        raise WrongEndpoint(
            f"{endpoint} returned a web page instead of a list of buckets. Pass the URL of the S3 "
            "API, which may have another port than the console."
        )
    if listing.code == "NoSuchBucket":
        return
    if root.field("BucketName"):
        raise _bucket_in_endpoint(endpoint, root.field("BucketName"))
    if url.path.strip("/") or (url.hostname or "").startswith(f"{bucket}."):
        raise WrongEndpoint(
            f"{endpoint} may be the URL of a bucket or an object, because it returned no listing "
            f"(status {root.status}). Pass the URL of the service, and name a bucket with "
            "--bucket. If the URL is correct, allow the key to list that bucket."
        )


def _bucket_in_endpoint(endpoint: str, bucket: str) -> WrongEndpoint:
    url = urlsplit(endpoint)
    base, found, rest = f"{url.path}/".partition(f"/{bucket}/")
    service = "the URL of the service"
    if bucket and url.netloc.startswith(f"{bucket}."):
        service, rest = f"{url.scheme}://{url.netloc.removeprefix(f'{bucket}.')}", url.path
    elif bucket and found:
        service = f"{url.scheme}://{url.netloc}{base}"
    prefix = f" --prefix {rest.strip('/')}/" if rest.strip("/") else ""
    return WrongEndpoint(
        f"{endpoint} is the URL of a bucket, not of an S3 service. Nothing was written. Use "
        f"{service} as the endpoint. To test in that bucket, add --bucket {bucket or 'NAME'}"
        f"{prefix} if the command has that option."
    )


class _Reader:
    """Sends the requests of one check."""

    def __init__(self, bucket: str, prefix: str, retries: Retries | None, timeout_s: float) -> None:
        self.bucket = bucket
        self._query = urlencode({"list-type": 2, "max-keys": 1, "prefix": prefix}, quote_via=quote)
        self._retries = retries
        self._timeout_s = timeout_s

    def root(self, connection: Connection) -> _Document:
        return self._get(connection, "/", "")

    def listing(self, connection: Connection) -> _Document:
        path = f"/{quote(self.bucket, safe=':')}?{self._query}"
        return self._get(connection, path, connection.domain_for(self.bucket))

    def hosted_listing(self, connection: Connection) -> _Document:
        """Like `listing`, but require that the store takes the bucket from the host name."""
        url, advice = connection.bucket_url(self.bucket), "or pass --addressing-style path."
        try:
            listing = self.listing(connection)
        except EndpointUnchecked as error:
            if error.status:
                raise
            raise EndpointUnchecked(
                f"cannot reach {url}: {error.__cause__}. Check that DNS and the certificate cover "
                f"the host names of buckets, {advice}"
            ) from error
        if listing.kind == _BUCKET_LIST:
            raise WrongEndpoint(
                f"the store ignores the bucket in the host name of {url}. Nothing was written. "
                f"Configure the store's domain for virtual hosts, {advice}"
            )
        return listing

    def _get(self, connection: Connection, path: str, domain: str) -> _Document:
        document = self._repeat(connection, path, domain)
        # boto3 follows this hint, so a wrong region must not hide a wrong endpoint.
        if document.code and (region := document.field("Region")) not in {"", connection.s3_region}:
            document = self._repeat(replace(connection, s3_region=region), path, domain)
        status, code = document.status, document.code
        is_busy = classify(status, code) in {Cause.THROTTLED, Cause.SERVER_ERROR}
        if is_busy or code in _CREDENTIAL_CODES:
            detail = f"{code or status}: {document.field('Message')}".rstrip(": .")
            raise EndpointUnchecked(f"{connection.endpoint} returned {detail}", status, code)
        return document

    def _repeat(self, connection: Connection, path: str, domain: str) -> _Document:
        attempt = lost_count = 0
        while True:
            attempt += 1
            try:
                document = self._attempt(connection, path, domain)
            except NoResponse as error:
                lost_count += 1
                if self._retries is None or lost_count > _LOST_RESPONSES_MAX:
                    message = f"cannot connect to a server at {connection.endpoint}: {error}"
                    raise EndpointUnchecked(message) from error
                time.sleep(_PAUSE_AFTER_LOSS_S)
                continue
            retries = self._retries
            pause_s = retries.pause_s(attempt, document.status, document.code) if retries else None
            if pause_s is None:
                return document
            time.sleep(pause_s)

    def _attempt(self, connection: Connection, path: str, domain: str) -> _Document:
        keys = SimpleNamespace(
            access_key=connection.access_key_id,
            secret_key=connection.secret_access_key,
            token=connection.session_token,
        )
        url = connection.endpoint.rstrip("/") + path
        request = SimpleNamespace(method="GET", url=url, headers={}, body=b"")
        signer = Signer(keys, connection.s3_region, datetime.now(UTC), flaw="")
        prepare(request, signer, in_header, VirtualHost=domain)
        with closing(Transport(connection, self._timeout_s)) as transport:
            reply = transport.send(request)
        return _Document(reply.status, reply.body[:_INSPECTED_BYTES].decode(errors="replace"))
