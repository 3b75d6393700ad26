"""Sends the canary's requests to one region. No request is retried."""

from __future__ import annotations

import re
from datetime import UTC, datetime
from http import HTTPStatus
from types import SimpleNamespace
from typing import TYPE_CHECKING
from urllib.parse import quote, urlencode
from xml.etree import ElementTree as ET

from rucket_platform.clients.connection import Connection
from rucket_platform.s3model.signing import Signer, in_header, prepare
from rucket_platform.s3model.transport import NoResponse, Transport
from rucket_platform.targets.endpoint_check import EndpointUnchecked, WrongEndpoint, check_endpoint

if TYPE_CHECKING:
    import threading
    from collections.abc import Callable, Mapping

    from rucket_platform.s3model.transport import Reply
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


class Store:
    """The objects under one prefix, by their names within that prefix. Threads may share it.

    Requests use one endpoint until it fails, and then the next endpoint. A failed request raises
    `CheckFailed`. Once `stopping` is set, every request raises `NotChecked`.
    """

    def __init__(self, region: Region, bucket: str, prefix: str, stopping: threading.Event) -> None:
        self.name = region.name
        self.location = f"s3://{bucket}/{prefix}"
        self._region, self._bucket, self._prefix = region, bucket, prefix
        self._stopping = stopping
        self._routes: dict[str, tuple[Transport, str]] = {}
        self._position = 0
        self._uncleaned_writes = 0
        self._has_versions = False
        self._has_retention: bool | None = None

    def close(self) -> None:
        """Close the connections."""
        for transport, _ in list(self._routes.values()):
            transport.close()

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
        """Raise `NotChecked` if further writes would let the bucket grow without a bound."""
        if self._has_retention is not False:
            try:
                reply = self._send("GET", query={"object-lock": ""})
                self._has_retention = b"<DefaultRetention>" in reply.body
            except CheckFailed as error:
                if error.status not in (*_REFUSALS, HTTPStatus.NOT_FOUND):
                    raise
                self._has_retention = False
        if self._has_retention:
            raise NotChecked(
                f"bucket {self._bucket} has a default retention, so the canary could not delete "
                "its objects"
            )
        if self._uncleaned_writes >= UNCLEANED_WRITES_MAX:
            raise NotChecked("writes are paused until the canary can remove its obsolete objects")

    def put(self, name: str, body: bytes) -> None:
        """Write an object, unless `require_deletable` forbids it."""
        self.require_deletable()
        reply = self._send("PUT", name, body=body)
        self._uncleaned_writes += 1
        self._has_versions = reply.headers.get("x-amz-version-id", "null") != "null"

    def get(self, name: str, size: int) -> bytes | None:
        """Return up to `size + 1` bytes of an object, or None if the object does not exist."""
        try:
            # The range protects the canary's memory from an object that has been replaced.
            return self._send("GET", name, headers={"range": f"bytes=0-{size}"}).body
        except CheckFailed as error:
            if error.code == "InvalidRange":
                return b""
            # A plain 404 may come from a proxy, and proves nothing about the object.
            if error.code in ("NoSuchKey", "NoSuchBucket"):
                return None
            # This is S3's response for a missing object if the key may list only its own prefix.
            if error.code == "AccessDenied" and name not in self.names(name):
                return None
            raise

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
        """Delete all versions of the obsolete objects on the first page of a listing."""
        try:
            listing = self._list({"versions": ""})
        except CheckFailed as error:
            hides_versions = error.status == HTTPStatus.FORBIDDEN and self._has_versions
            if hides_versions or error.status not in _REFUSALS:
                raise
            listing = self._list({"list-type": "2"})
        for name, item in self._items(listing):
            if is_obsolete(name):
                version = item.findtext("{*}VersionId")
                is_current = item.tag.endswith("Version") and item.findtext("{*}IsLatest") == "true"
                # Without versioning, the key may lack the permission to delete versions.
                self.delete(name, None if is_current and version == "null" else version)
        if listing.findtext("{*}IsTruncated") != "true":
            self._uncleaned_writes = 0

    def _list(self, query: Mapping[str, str], start: str = "") -> ET.Element:
        reply = self._send("GET", query={**query, "prefix": self._prefix + start})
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
        connection = check_endpoint(connection, self._bucket, self._prefix, timeout_s=_TIMEOUT_S)
        route = Transport(connection, _TIMEOUT_S), connection.domain_for(self._bucket)
        return self._routes.setdefault(endpoint, route)
