"""Sends the canary's requests to one region. Only requests at startup are retried."""

from __future__ import annotations

import hashlib
import re
from contextlib import AbstractContextManager, contextmanager, nullcontext, suppress
from datetime import UTC, datetime
from http import HTTPStatus
from types import SimpleNamespace
from typing import TYPE_CHECKING, NamedTuple
from urllib.parse import quote, urlencode
from xml.etree import ElementTree as ET

from rucket_platform.clients.connection import Connection
from rucket_platform.clients.retries import Cause, Retries, classify
from rucket_platform.clients.signing import Signer, in_header, prepare
from rucket_platform.clients.transport import NoResponse, Transport
from rucket_platform.targets.endpoint_check import EndpointUnchecked, WrongEndpoint, check_endpoint

if TYPE_CHECKING:
    import threading
    from collections.abc import Callable, Iterator, Mapping

    from rucket_platform.clients.transport import Reply
    from rucket_platform.watch.config import Region

UNCLEANED_WRITES_MAX = 200
_TIMEOUT_S = 10.0
_ERROR_CODE = re.compile(rb"<Code>([\w.]{1,64})</Code>")
_REFUSALS = (
    HTTPStatus.BAD_REQUEST,
    HTTPStatus.FORBIDDEN,
    HTTPStatus.METHOD_NOT_ALLOWED,
    HTTPStatus.NOT_IMPLEMENTED,
)
_UNSUPPORTED = (HTTPStatus.METHOD_NOT_ALLOWED, HTTPStatus.NOT_IMPLEMENTED)
# Any request can get these errors, so they reveal nothing about a feature of the store.
_GENERAL_ERRORS = (
    *("", "NoSuchBucket", "InvalidAccessKeyId", "SignatureDoesNotMatch", "RequestTimeTooSkewed"),
    *("AuthorizationHeaderMalformed", "ExpiredToken", "InvalidToken", "TokenRefreshRequired"),
    *("RequestTimeout", "SlowDown"),
)
_NO_OBJECT_LOCK = ("ObjectLockConfigurationNotFoundError", "NoSuchObjectLockConfiguration")
_RETENTION = re.compile(rb"(?i)<DefaultRetention>|COMPLIANCE|GOVERNANCE")
# Without this header, Google Cloud Storage lists generations instead of version IDs.
_AMAZON_FORMAT = {"x-amz-interop-list-objects-format": "enabled"}
_DELETIONS_PER_VERSION_MAX = 3


class CheckFailed(Exception):
    """A request failed, or its response was wrong.

    Attributes:
        status: The HTTP status of an error response, or 0.
        code: The S3 error code, if there is one.
    """

    def __init__(self, reason: str, status: int = 0, code: str = "") -> None:
        super().__init__(reason)
        self.status, self.code = status, code


class NotChecked(Exception):
    """A check has no result. The message gives the reason."""


class Download(NamedTuple):
    """The beginning of an object.

    Attributes:
        identity: The ETag and the size of the whole object, as far as the store has sent them.
        version: The version ID, or None in a bucket without versioning.
    """

    body: bytes
    identity: tuple[str, str] = ("", "")
    version: str | None = None


class Store:
    """The objects under one prefix, by their names within that prefix. Threads may share it.

    Requests use one endpoint until it fails, and then the next endpoint. A failed request raises
    `CheckFailed`. Once `stopping` is set, every request raises `NotChecked`.

    Args:
        keep_prefix: Makes the prefix durable, so that a restarted canary finds its trial object.

    Attributes:
        destinations: The stores to which this store replicates.
    """

    def __init__(
        self,
        region: Region,
        bucket: str,
        prefix: str,
        stopping: threading.Event,
        keep_prefix: Callable[[], None] = lambda: None,
    ) -> None:
        self.name = region.name
        self.destinations: list[Store] = []
        self._keep_prefix = keep_prefix
        self.location = f"s3://{bucket}/{prefix}"
        self._region, self._bucket, self._prefix = region, bucket, prefix
        self._stopping = stopping
        self._routes: dict[str, tuple[Transport, str]] = {}
        self._position = 0
        self._retries: Retries | None = None
        self._uncleaned_writes = 0
        self._has_versions = False
        self._has_retention = False
        self._has_requested_retention = False
        self._ignores_lock_requests = False
        self._has_passed_trial = False
        # For each version in the last cleanup's listing, the number of acknowledged deletions.
        self._deletions: dict[tuple[str, str | None], int] = {}

    def close(self) -> None:
        """Close the connections."""
        for transport, _ in list(self._routes.values()):
            transport.close()

    @contextmanager
    def retrying(self) -> Iterator[None]:
        """Repeat throttled requests within the block. No probe may be running meanwhile."""
        self._retries = Retries(self._stopping)
        try:
            yield
        finally:
            self._retries = None

    def create_bucket(self) -> None:
        """Create the bucket."""
        document = ET.Element("CreateBucketConfiguration")
        ET.SubElement(document, "LocationConstraint").text = self._region.s3_region
        is_default = self._region.s3_region == "us-east-1"
        try:
            self._send("PUT", body=b"" if is_default else ET.tostring(document))
        except CheckFailed as error:
            if error.code != "BucketAlreadyOwnedByYou":  # Replication may have created it.
                raise

    def require_deletable(self) -> None:
        """Raise `NotChecked` if the canary might be unable to delete another object.

        A default retention can be set at any time, so every call requests the bucket's setting.
        """
        is_known = self._update_retention()
        for store in (self, *self.destinations):
            if store.had_retention():
                raise NotChecked(
                    f"bucket {self._bucket} has a default retention in {store.name}, so the canary "
                    "could not delete its objects"
                )
        if self._uncleaned_writes >= UNCLEANED_WRITES_MAX:
            raise NotChecked("writes are paused until the canary can remove its obsolete objects")
        # Object Lock requires versioning, so one trial is enough for a bucket without versions.
        if not is_known and (self._has_versions or not self._has_passed_trial):
            self._try_deletion()

    def had_retention(self) -> bool:
        """Return whether the bucket had a default retention at the last conclusive request.

        At most the first call sends a request, so an outage does not delay the replication sources.
        """
        if not self._has_requested_retention:
            with suppress(CheckFailed):
                self._update_retention()
        return self._has_retention

    def _update_retention(self) -> bool:
        """Return whether the store has revealed if the bucket has a default retention."""
        if self._ignores_lock_requests:
            return False
        try:
            body = self._send("GET", query={"object-lock": ""}).body
        except CheckFailed as error:
            if error.code in _NO_OBJECT_LOCK or error.status in _UNSUPPORTED:
                self._has_retention = False
                return True
            is_refusal = error.status in (*_REFUSALS, HTTPStatus.NOT_FOUND)
            if error.code in _GENERAL_ERRORS or not is_refusal:
                raise
            return False
        finally:
            self._has_requested_retention = True
        if b"<ListBucketResult" in body:  # Repeating the request would list the whole bucket.
            self._ignores_lock_requests = True
            return False
        if b"ObjectLockConfiguration" not in body:
            return False
        self._has_retention = _RETENTION.search(body) is not None
        return True

    def _try_deletion(self) -> None:
        """Delete a trial object of one byte, which is written only if no earlier one remains."""
        name = f"old-{hashlib.sha256(self.name.encode()).hexdigest()[:16]}"
        self._has_passed_trial = False
        if remaining := self.download(name, 1):
            version = remaining.version
        else:
            self._keep_prefix()
            version = _version_of(self._send("PUT", name, body=b"0"))
        try:
            self._remove(name, version)
        except CheckFailed as error:
            if error.status not in _REFUSALS:
                raise
            raise NotChecked(
                f"bucket {self._bucket} may have a default retention, because the canary can "
                f"neither read its Object Lock setting nor delete a trial object ({error})"
            ) from error
        self._has_passed_trial = True

    def put(
        self, name: str, body: bytes, timer: AbstractContextManager[None] | None = None
    ) -> None:
        """Write an object, unless `require_deletable` forbids it. `timer` times only the write."""
        self.require_deletable()
        with timer or nullcontext():
            reply = self._send("PUT", name, body=body)
        self._uncleaned_writes += 1
        self._has_versions = _version_of(reply) is not None

    def get(self, name: str, size: int) -> bytes | None:
        """Return up to `size + 1` bytes of an object, or None if the object does not exist."""
        # The range protects the canary's memory from an object that has been replaced.
        found = self.download(name, size + 1)
        return None if found is None else found.body

    def download(self, name: str, length: int) -> Download | None:
        """Request the first `length` bytes of an object. Return None if it does not exist."""
        try:
            reply = self._send("GET", name, headers={"range": f"bytes=0-{length - 1}"})
        except CheckFailed as error:
            if error.code == "InvalidRange":
                return Download(b"")
            # A plain 404 may come from a proxy, and proves nothing about the object.
            if error.code in ("NoSuchKey", "NoSuchBucket"):
                return None
            # This is S3's response for a missing object if the key may list only its own prefix.
            if error.code == "AccessDenied" and name not in self.names(name):
                return None
            raise
        size = reply.headers.get("content-range", "").rpartition("/")[2]
        return Download(reply.body, (reply.headers.get("etag", ""), size), _version_of(reply))

    def delete(self, name: str, version: str | None = None) -> None:
        """Delete an object, or one of its versions."""
        self._send("DELETE", name, query={"versionId": version} if version else None)

    def names(self, start: str = "") -> set[str]:
        """Return the names that begin with `start`."""
        listing = self._list({"list-type": "2"}, start)
        if listing.findtext("{*}IsTruncated") == "true":
            raise NotChecked(f"the listing of {self.location} has more than one page")
        return {name for name, _ in self._items(listing)}

    def clean(self, is_obsolete: Callable[[str], bool]) -> None:
        """Delete all versions of the obsolete objects on the first page of a listing.

        The cleanup fails if a version is still listed after several acknowledged deletions.
        """
        listing = self._list_versions()
        earlier, deletions = self._deletions, {}
        for name, item in self._items(listing):
            if is_obsolete(name):
                version = item.findtext("{*}VersionId")
                is_current = item.tag.endswith("Version") and item.findtext("{*}IsLatest") == "true"
                # Without versioning, the key may lack the permission to delete versions.
                self._remove(name, None if is_current and version == "null" else version)
                deletions[name, version] = earlier.get((name, version), 0) + 1
        self._deletions = deletions
        for (name, _), count in deletions.items():
            if count > _DELETIONS_PER_VERSION_MAX:
                raise CheckFailed(f"{self.location}{name} is still listed after its deletion")
        if listing.findtext("{*}IsTruncated") != "true":
            self._uncleaned_writes = 0

    def _list_versions(self) -> ET.Element:
        """List the versions, or the objects if the store has no listing of versions."""
        try:
            return self._list({"versions": ""}, headers=_AMAZON_FORMAT)
        except CheckFailed as error:
            is_general = error.code in _GENERAL_ERRORS and error.status not in _UNSUPPORTED
            may_hide_versions = is_general or error.status == HTTPStatus.FORBIDDEN
            if (may_hide_versions and self._has_versions) or error.status not in _REFUSALS:
                raise
        return self._list({"list-type": "2"})

    def _remove(self, name: str, version: str | None) -> None:
        """Delete an object that may be gone. Google Cloud Storage then responds with 404."""
        try:
            self.delete(name, version)
        except CheckFailed as error:
            if error.code not in ("NoSuchKey", "NoSuchVersion"):
                raise

    def _list(
        self, query: Mapping[str, str], start: str = "", headers: Mapping[str, str] | None = None
    ) -> ET.Element:
        reply = self._send("GET", query={**query, "prefix": self._prefix + start}, headers=headers)
        try:
            listing = ET.fromstring(reply.body)
        except (ET.ParseError, LookupError, ValueError) as error:
            raise CheckFailed("the listing is not valid XML") from error
        if not listing.tag.endswith("Result"):
            raise CheckFailed("the response is not an S3 listing")
        return listing

    def _items(self, listing: ET.Element) -> list[tuple[str, ET.Element]]:
        return [
            (key.removeprefix(self._prefix), item)
            for item in listing
            if (key := item.findtext("{*}Key", "")).startswith(self._prefix)
        ]

    def _send(
        self,
        method: str,
        name: str | None = None,
        *,
        query: Mapping[str, str] | None = None,
        headers: Mapping[str, str] | None = None,
        body: bytes = b"",
    ) -> Reply:
        attempt = 0
        while True:
            attempt += 1
            try:
                return self._send_once(method, name, query, headers, body)
            except CheckFailed as error:
                status, code = error.status, error.code
                if self._retries is None or classify(status, code) is not Cause.THROTTLED:
                    raise
                if (pause_s := self._retries.pause_s(attempt, status, code)) is None:
                    raise
                self._stopping.wait(pause_s)

    def _send_once(
        self,
        method: str,
        name: str | None,
        query: Mapping[str, str] | None,
        headers: Mapping[str, str] | None,
        body: bytes,
    ) -> Reply:
        if self._stopping.is_set():
            raise NotChecked("the canary is stopping")
        position = self._position
        endpoint = self._region.endpoints[position].rstrip("/")
        url = f"{endpoint}/{self._bucket}"
        if name is not None:
            url += f"/{quote(self._prefix + name)}"
        if query:
            url += f"?{urlencode(query, quote_via=quote)}"
        request = SimpleNamespace(method=method, url=url, headers=headers or {}, body=body)
        signer = Signer(self._region, self._region.s3_region, datetime.now(UTC), flaw="")
        following = (position + 1) % len(self._region.endpoints)
        try:
            transport, domain = self._route(endpoint)
            prepare(request, signer, in_header, VirtualHost=domain)
            reply = transport.send(request)
        except (EndpointUnchecked, WrongEndpoint) as error:
            self._position = following
            raise CheckFailed(str(error).rstrip(".")) from error
        except NoResponse as error:
            self._position = following
            raise CheckFailed(f"{endpoint} did not complete a {method} request: {error}") from error
        if reply.status < HTTPStatus.MULTIPLE_CHOICES:
            return reply
        if reply.status >= HTTPStatus.INTERNAL_SERVER_ERROR:
            self._position = following
        code = found[1].decode() if (found := _ERROR_CODE.search(reply.body)) else ""
        reason = f"{endpoint} responded to a {method} request with {reply.status} {code}"
        raise CheckFailed(reason.rstrip(), reply.status, code)

    def _route(self, endpoint: str) -> tuple[Transport, str]:
        """Check an endpoint before its first use. Returns its transport and the bucket's domain."""
        if endpoint in self._routes:
            return self._routes[endpoint]
        region = self._region
        connection = Connection(
            endpoint,
            region.s3_region,
            region.access_key,
            region.secret_key,
            authority=region.authority,
            session_token=region.token,
            proxy=region.proxy,
            addressing_style=region.addressing_style,
        )
        connection = check_endpoint(
            connection, self._bucket, self._prefix, retries=self._retries, timeout_s=_TIMEOUT_S
        )
        route = Transport(connection, _TIMEOUT_S), connection.domain_for(self._bucket)
        return self._routes.setdefault(endpoint, route)


def _version_of(reply: Reply) -> str | None:
    version = reply.headers.get("x-amz-version-id", "null")
    return None if version == "null" else version
