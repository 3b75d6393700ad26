"""The requests for the objects of one bucket."""

from __future__ import annotations

import random
from dataclasses import dataclass
from http import HTTPStatus
from typing import TYPE_CHECKING, Final
from urllib.parse import quote

from rucket_platform.histories.regions.calls import (
    ABSENT,
    ACL,
    ANONYMOUS,
    HOLD,
    LOCKS,
    ON,
    PUBLIC,
    RETENTION,
    ROOT,
    TAGS,
    Call,
    Entry,
    Kind,
)
from rucket_platform.histories.regions.workload.documents import (
    WRITE_HEADER,
    element,
    elements,
    plain_etag,
    s3,
    tagging,
    version_id,
)

if TYPE_CHECKING:
    from collections.abc import Mapping, Sequence

    from rucket_platform.histories.regions.calls import Requirement
    from rucket_platform.histories.regions.workload.client import Client
    from rucket_platform.histories.regions.workload.sites import Response

_MISSING: Final = ("NoSuchKey", "NoSuchVersion", "MethodNotAllowed")
_RETENTION: Final = (
    "<Retention><Mode>GOVERNANCE</Mode>"
    "<RetainUntilDate>2099-01-01T00:00:00Z</RetainUntilDate></Retention>"
)
_DENIED: Final = ("AccessDenied", "InvalidAccessKeyId", "InvalidToken")
_CONDITION_FAILED: Final = ("PreconditionFailed", "ConditionalRequestConflict", "NoSuchKey")


@dataclass(frozen=True, slots=True)
class Bucket:
    """A bucket as one of its users addresses it.

    Attributes:
        refusals: The error codes that any request for the bucket may get.
    """

    client: Client
    name: str
    actor: str = ROOT
    refusals: tuple[str, ...] = ()

    def call(self, kind: Kind, action: str, region: str, item: str, *refusals: str) -> Call:
        """Returns a call for a key or a setting of this bucket."""
        refusals += self.refusals
        return Call(kind, action, region, self.name, item, actor=self.actor, refusals=refusals)

    async def put(
        self,
        region: str,
        key: str,
        attributes: Mapping[str, str] | None = None,
        size_bytes: int = 0,
    ) -> Call:
        """Writes an object with a new value."""
        call = self.call(Kind.WRITE, "PutObject", region, key)
        call.attributes = attributes or {}
        return await self._upload(call, _attribute_headers(call.attributes), size_bytes)

    async def put_if(self, region: str, key: str, current: Call | None) -> Call:
        """Writes an object if the key is absent, or still has the value that a read has found."""
        call = self.call(Kind.WRITE, "PutObject", region, key, *_CONDITION_FAILED)
        call.expected = ABSENT if current is None else current.found
        headers = {"if-none-match": "*"} if current is None else {"if-match": f'"{current.etag}"'}
        return await self._upload(call, headers, 0)

    async def _upload(self, call: Call, headers: dict[str, str], size_bytes: int) -> Call:
        call.value = headers[WRITE_HEADER] = self.client.new_value()
        request = s3("PUT", self._path(call.item), _data(call.value, size_bytes), headers)
        response = await self.client.send(call, request)
        call.etag, call.version = plain_etag(response.headers.get("etag", "")), _version(response)
        return call

    async def put_in_parts(self, region: str, key: str, size_bytes: int = 0) -> Call:
        """Writes an object with a multipart upload of one part."""
        call = self.call(Kind.WRITE, "MultipartUpload", region, key)
        call.value = self.client.new_value()
        return await self._upload_in_parts(call, _data(call.value, size_bytes), {})

    async def copy(self, region: str, key: str, source: str = "") -> Call:
        """Copies an object with new metadata and no attributes, by default onto its own key."""
        call = self._copy_call("CopyObject", region, key, source)
        headers = {
            WRITE_HEADER: call.value,
            "x-amz-copy-source": self._path(source or key),
            "x-amz-metadata-directive": "REPLACE",
            "x-amz-tagging-directive": "REPLACE",
        }
        response = await self.client.send(call, s3("PUT", self._path(key), headers=headers))
        return _note_result(call, response)

    async def copy_in_parts(self, region: str, key: str, source: str) -> Call:
        """Copies an object with a multipart upload of one part."""
        call = self._copy_call("MultipartCopy", region, key, source)
        return await self._upload_in_parts(call, b"", {"x-amz-copy-source": self._path(source)})

    def _copy_call(self, action: str, region: str, key: str, source: str) -> Call:
        call = self.call(Kind.COPY, action, region, key, "NoSuchKey")
        call.value, call.source = self.client.new_value(), "" if source == key else source
        return call

    async def _upload_in_parts(self, call: Call, data: bytes, headers: Mapping[str, str]) -> Call:
        """Records all requests of an upload as one call, which ends at the first failure."""
        client, path = self.client, self._path(call.item)
        request = s3("POST", f"{path}?uploads=", headers={WRITE_HEADER: call.value})
        upload_id = element((await client.send(call, request)).body.decode(), "UploadId")
        if not upload_id:
            return call
        query = f"uploadId={quote(upload_id, safe='')}"
        part = await client.resume(call, s3("PUT", f"{path}?partNumber=1&{query}", data, headers))
        if not call.is_done:
            await client.sites.send(call.region, s3("DELETE", f"{path}?{query}"), client.sites.root)
            return call
        etag = plain_etag(element(part.body.decode(), "ETag") or part.headers.get("etag", ""))
        parts = f'<Part><PartNumber>1</PartNumber><ETag>"{etag}"</ETag></Part>'
        body = f"<CompleteMultipartUpload>{parts}</CompleteMultipartUpload>"
        return _note_result(call, await client.resume(call, s3("POST", f"{path}?{query}", body)))

    async def delete(self, region: str, key: str) -> Call:
        """Deletes an object without naming a version."""
        call = self.call(Kind.DELETE, "DeleteObject", region, key)
        call.version = _version(await self.client.send(call, s3("DELETE", self._path(key))))
        return call

    async def delete_many(self, region: str, keys: Sequence[str]) -> None:
        """Deletes several objects with one request."""
        calls = {key: self.call(Kind.DELETE, "DeleteObjects", region, key) for key in keys}
        listed = "".join(f"<Object><Key>{key}</Key></Object>" for key in calls)
        request = s3("POST", f"/{self.name}?delete=", f"<Delete>{listed}</Delete>")
        first, *further = calls.values()
        response = await self.client.send(first, request, further=further)
        for deleted in elements(response.body.decode(), "Deleted"):
            call = calls[element(deleted, "Key")]
            call.status, call.code = response.status, ""
            call.version = version_id(element(deleted, "DeleteMarkerVersionId"))

    async def delete_version(
        self, region: str, key: str, version: str, *, is_lockable: bool
    ) -> None:
        """Deletes a version by its ID."""
        refusals = ("AccessDenied",) * is_lockable
        call = self.call(Kind.DELETE_VERSION, "DeleteObject", region, key, *refusals)
        call.version = version
        await self.client.send(call, s3("DELETE", f"{self._path(key)}?versionId={version}"))

    async def set_attribute(
        self, region: str, key: str, attribute: str, value: str, version: str = ""
    ) -> None:
        """Changes the tags, the ACL or a lock of the newest version, or of a named one."""
        path, suffix = self._path(key), f"&versionId={version}" * bool(version)
        # A region may not know of Object Lock yet.
        refusals = _MISSING + ("InvalidRequest",) * (attribute in LOCKS)
        if attribute == ACL:
            headers = {"x-amz-acl": "public-read" if value else "private"}
            action, request = "PutObjectAcl", s3("PUT", f"{path}?acl={suffix}", headers=headers)
        elif attribute == HOLD:
            body = f"<LegalHold><Status>{'ON' if value else 'OFF'}</Status></LegalHold>"
            action, request = "PutObjectLegalHold", s3("PUT", f"{path}?legal-hold={suffix}", body)
        elif attribute == RETENTION:
            action = "PutObjectRetention"
            request = s3("PUT", f"{path}?retention={suffix}", _RETENTION)
        elif value:
            body = tagging(value)
            action, request = "PutObjectTagging", s3("PUT", f"{path}?tagging={suffix}", body)
        else:
            action, request = "DeleteObjectTagging", s3("DELETE", f"{path}?tagging={suffix}")
        call = self.call(Kind.SET_ATTRIBUTE, action, region, key, *refusals)
        call.attribute, call.value, call.version = attribute, value, version
        await self.client.send(call, request)

    async def get(self, region: str, key: str) -> Call:
        """Reads an object."""
        call = self.call(Kind.READ, "GetObject", region, key, "NoSuchKey")
        _note_object(call, await self.client.send(call, s3("GET", self._path(key))))
        return call

    async def get_attribute(self, region: str, key: str, attribute: str) -> None:
        """Reads the tags or a lock of an object, or tries its ACL."""
        path = self._path(key)
        if attribute == TAGS:
            call = self.call(Kind.READ_ATTRIBUTE, "GetObjectTagging", region, key, *_MISSING)
            response = await self.client.send(call, s3("GET", f"{path}?tagging="))
            call.found = element(response.body.decode(), "Value")
        elif attribute in LOCKS:
            call = self.call(Kind.READ_ATTRIBUTE, "GetObject", region, key, *_MISSING)
            response = await self.client.send(call, s3("GET", path))
            name = "x-amz-object-lock-" + ("legal-hold" if attribute == HOLD else "mode")
            call.found = ON if response.headers.get(name) in {"ON", "GOVERNANCE"} else ABSENT
        else:
            call = self.call(Kind.READ_ATTRIBUTE, "GetObject", region, key, "AccessDenied")
            call.actor = ANONYMOUS
            await self.client.send(call, s3("GET", path))
            call.found = PUBLIC if call.is_done else ABSENT
        call.attribute = attribute

    async def probe(
        self, region: str, key: str, actor: str, requires: tuple[Requirement, ...] = ()
    ) -> None:
        """Tries whether an actor may read an object. Without a key, tries to list the bucket."""
        action = "GetObject" if key else "ListObjects"
        call = self.call(Kind.PROBE, action, region, key, "NoSuchKey", *_DENIED)
        call.actor, call.requires = actor, requires
        response = await self.client.send(call, s3("GET", self._path(key).rstrip("/")))
        if key:
            _note_object(call, response)
        elif call.is_done:
            keys = elements(response.body.decode(), "Key")
            call.entries = tuple(Entry(self.name, each) for each in keys)

    async def list_versions(self, region: str) -> Call:
        """Lists all versions and delete markers. No story has more than one page of them."""
        call = self.call(Kind.LIST_VERSIONS, "ListObjectVersions", region, "")
        response = await self.client.send(call, s3("GET", f"/{self.name}?versions="))
        call.entries = tuple(
            Entry(
                self.name,
                element(entry, "Key"),
                version_id(element(entry, "VersionId")),
                plain_etag(element(entry, "ETag")),
            )
            for name in ("Version", "DeleteMarker")
            for entry in elements(response.body.decode(), name)
        )
        return call

    def _path(self, key: str) -> str:
        return f"/{self.name}/{key}"


def _attribute_headers(attributes: Mapping[str, str]) -> dict[str, str]:
    headers = {
        TAGS: ("x-amz-tagging", f"mark={attributes.get(TAGS)}"),
        ACL: ("x-amz-acl", "public-read"),
    }
    return dict(headers[name] for name, value in attributes.items() if value)


def _data(value: str, size_bytes: int) -> bytes:
    return f"{value}\n".encode() + random.Random(value).randbytes(size_bytes)


def _note_result(call: Call, response: Response) -> Call:
    call.etag = plain_etag(element(response.body.decode(), "ETag"))
    call.version = _version(response)
    return call


def _version(response: Response) -> str:
    return version_id(response.headers.get("x-amz-version-id", ""))


def _note_object(call: Call, response: Response) -> None:
    if response.status == HTTPStatus.OK:
        call.found = response.headers.get(WRITE_HEADER, "(no metadata)")
        call.body = response.body.partition(b"\n")[0].decode(errors="replace")
        call.etag = plain_etag(response.headers.get("etag", ""))
