"""A source with the quirks of real stores, and an in-memory Rucket that imports from it."""

import asyncio
import hashlib
from dataclasses import dataclass, field
from urllib.parse import parse_qsl, quote, quote_plus, unquote

from rucket.importer.objects.connection import S3Connection
from rucket.importer.objects.passes import ObjectImport
from rucket.importer.objects.report import Observer, Options
from rucket.runtime.asyncio_tasks import AsyncioTasks
from rucket.wire.http.timestamps import format_exact_iso8601
from rucket.wire.sigv4.signer import SigningCredentials
from tests.support.buffered_streams import BufferedStreams
from tests.unit.fakes import NOW_MS, ROOT
from tests.unit.importer.objects.paging import PagingFaults, page_of
from tests.unit.wire.app_setting import Setting


@dataclass
class Version:
    """A version. A delete marker has no body."""

    key: str
    id: str
    body: bytes | None
    modified_ms: int
    etag: str = ""
    parts: tuple = ()
    tags: dict = field(default_factory=dict)
    headers: dict = field(default_factory=dict)


def xml(name, *children, **fields):
    content = "".join([*children, *(f"<{k}>{v}</{k}>" for k, v in fields.items())])
    return f"<{name}>{content}</{name}>"


def error(status, code, message=""):
    return status, {}, xml("Error", Code=code, Message=message).encode()


class Source:
    """One bucket.

    Attributes:
        arrange: Converts all versions, newest first, to the listing.
        alter: Receives the key, the query and the response, and may return another response.
        faults: The paging faults of each kind of listing (see `paging.py`).
    """

    def __init__(self):
        self.versions = []
        self.requests = []
        self.page_size = 1000
        self.is_versioned = self.has_part_numbers = True
        self.separates_markers = False
        self.arrange = lambda versions: sorted(versions, key=lambda each: each.key)
        self.alter = lambda *_: None
        self.faults = PagingFaults()
        self.buckets = ["data"]
        self.deleted_buckets = []
        self.is_minio = self.is_google = False
        self._count = 0

    def put(self, key, body=b"data", **fields):
        self._count += 1
        etag = hashlib.md5(body or b"").hexdigest()
        if parts := fields.get("parts"):
            digests = b"".join(hashlib.md5(each).digest() for each in parts)
            body, etag = b"".join(parts), f"{hashlib.md5(digests).hexdigest()}-{len(parts)}"
        defaults = {
            "id": f"v{self._count}" if self.is_versioned else "null",
            "modified_ms": NOW_MS - 10**9 + 1000 * self._count,
            "etag": etag,
        }
        new = Version(key=key, body=body, **defaults | fields)
        self.versions = [new, *(v for v in self.versions if (v.key, v.id) != (key, new.id))]
        return new

    def history(self):
        return [(v.key, v.id, v.body) for v in sorted(self.versions, key=lambda each: each.key)]

    async def handle(self, method, target, headers, _):
        assert method in {"GET", "HEAD"}
        await asyncio.sleep(0)
        path, _, text = target.partition("?")
        key = unquote(path[1:].partition("/")[2])
        query = dict(parse_qsl(text, keep_blank_values=True))
        self.requests.append((key, query))
        if path == "/":
            names = [xml("Bucket", Name=each) for each in self.buckets]
            response = 200, {}, xml("ListAllMyBucketsResult", xml("Buckets", *names)).encode()
        elif path[1:] in self.deleted_buckets:
            response = error(404, "NoSuchBucket")
        else:
            response = self._object(key, query, headers) if key else self._bucket(query, headers)
        return self.alter(key, query, response) or response

    def _latest(self):
        return {v.key: v for v in reversed(self.versions)}

    def _bucket(self, query, headers):
        if "object-lock" in query or not (self.is_versioned or "list-type" in query):
            return error(501, "NotImplemented")
        if "versioning" in query:
            return 200, {}, xml("VersioningConfiguration", Status="Enabled").encode()
        if self.is_minio and "//" in query.get("prefix", ""):
            return error(400, "XMinioInvalidObjectName")
        has_versions = "versions" in query and (
            not self.is_google or "x-amz-interop-list-objects-format" in headers
        )
        latest = self._latest()
        listed = [
            v
            for v in self.arrange(self.versions)
            if v.key.startswith(query.get("prefix", ""))
            and (has_versions or latest[v.key] is v)
            and (v.body is not None or (has_versions and not self.is_google))
        ]
        size = min(self.page_size, int(query.get("max-keys", 1000)))
        page, fields = page_of(listed, query, size, self.faults)
        if self.separates_markers:
            page.sort(key=lambda each: each.body is None)
        entries = [
            xml(
                "DeleteMarker" if v.body is None else "Version" if has_versions else "Contents",
                Key=quote_plus(v.key),
                LastModified=format_exact_iso8601(v.modified_ms),
                Size=len(v.body or b""),
                ETag=f'"{v.etag}"',
                **({"VersionId": v.id, "IsLatest": latest[v.key] is v} if has_versions else {}),
            )
            for v in page
        ]
        root = "ListVersionsResult" if has_versions else "ListBucketResult"
        return 200, {}, xml(root, *entries, EncodingType="url", **fields).encode()

    def _object(self, key, query, headers):
        name = key, query.get("versionId", "null")
        version = next((v for v in self.versions if (v.key, v.id) == name), None)
        if "versionId" not in query:
            version = self._latest().get(key)
            if version is not None and version.body is None:
                marker = {} if self.is_google else {"x-amz-delete-marker": "true"}
                return 404, marker, error(404, "NoSuchKey")[2]
        if version is None:
            return error(404, "NoSuchVersion")
        if version.body is None:
            return error(405, "MethodNotAllowed")
        if "attributes" in query:
            return error(501, "NotImplemented")
        if "tagging" in query:
            tags = [xml("Tag", Key=name, Value=value) for name, value in version.tags.items()]
            return 200, {}, xml("Tagging", xml("TagSet", *tags)).encode()
        status, body = 200, version.body
        if "partNumber" in query and self.has_part_numbers:
            status, body = 206, version.parts[int(query["partNumber"]) - 1]
        if "range" in headers:
            first, last = map(int, headers["range"].removeprefix("bytes=").split("-"))
            status, body = 206, body[first : last + 1]
        return (
            status,
            version.headers | {"etag": version.etag, "content-length": str(len(body))},
            body,
        )


class _Tasks(AsyncioTasks):
    def __init__(self, clock):
        super().__init__(1)
        self._clock = clock

    async def sleep(self, seconds):
        self._clock.now_ms += round(1000 * seconds)
        await asyncio.sleep(0)


class Stores:
    """`after_request(target)` runs after Rucket has handled a request, and may raise."""

    def __init__(self):
        self.source = Source()
        self.rucket = Setting()
        self.clock = self.rucket.node.clock
        self.after_request = lambda _: None
        self.retry_s = 1

    async def _handle(self, method, target, headers, body):
        response = await self.rucket.nobody.request(method, target, body, headers)
        self.after_request(target)
        return response.status, response.headers, response.body

    def job(self, **options):
        key = SigningCredentials(ROOT.access_key_id, ROOT.secret_access_key)
        connections = [
            S3Connection(
                BufferedStreams(handle), key, _Tasks(self.clock), self.clock, url, self.retry_s
            )
            for handle, url in ((self.source.handle, "http://old"), (self._handle, "http://new"))
        ]
        self.source.requests.clear()
        return ObjectImport(*connections, Options(**options), Observer())

    async def run_all(self, buckets, **options):
        return await self.job(**options).run(buckets)

    async def run(self, **options):
        return (await self.run_all({"data": "data"}, **options))[0]

    async def request(self, method, path, body=b""):
        self.rucket.root.now_ms = self.clock.now_ms
        return await self.rucket.root.request(method, f"/data{path}", body)

    async def history(self):
        """Returns what a client of Rucket sees, in the form of `Source.history`."""
        found = []
        for entry in (await self.request("GET", "?versions&encoding-type=url")).xml:
            if entry.tag in {"Version", "DeleteMarker"}:
                key, version_id = unquote(entry.findtext("Key")), entry.findtext("VersionId")
                response = await self.request("GET", f"/{quote(key)}?versionId={version_id}")
                found.append((key, version_id, response.body if entry.tag == "Version" else None))
        return found
