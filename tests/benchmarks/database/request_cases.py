"""A case for each S3 operation, and for each request that covers many rows."""

import asyncio
import base64
import hashlib
import json
from contextlib import asynccontextmanager
from dataclasses import replace
from functools import partial

from rucket.model.objects.imports import CHANGES_MAX
from rucket.model.records import Content, Extent, ObjectMetadata, Part
from rucket.ports.tasks import for_each_concurrently
from rucket.service.commits import new_commit_id
from rucket.service.encryption.object_encryption import ObjectEncryption
from rucket.service.s3.multipart import PART_SIZE_BYTES_MIN, create_upload
from rucket.state.commands import PutObject, PutPart
from rucket.state.rows import find_bucket
from rucket.wire.app import make_app
from tests.benchmarks.database.meter import MeteredNode
from tests.support.object_import import changes_body, control_body, version
from tests.unit.fakes import ROOT, Node
from tests.unit.in_process_client import Client
from tests.unit.service.encryption.keys import ring
from tests.unit.wire.app_setting import Records
from tests.unit.wire.s3.sample_operations import sample_operations

COUNT = 300
"""The number of folders, keys, versions, uploads or parts in a case that covers many rows."""

_ROWS_PER_FOLDER = 5
_ETAG = "8d777f385d3dfec8815d20f7496026dc"
_LOCKED = {"x-amz-bucket-object-lock-enabled": "true"}
_COPY = {"x-amz-copy-source": "/bucket/theirs"}
_ABSENT_CONFIGURATION_STATUS = 404


class World:
    """A versioned bucket with two objects and an upload."""

    def __init__(self, node, database, meter):
        self.clock, self.meter, self.records = node.clock, meter, Records()
        settings = replace(node.gateway.settings, archive_classes=("GLACIER",))
        encryption = ObjectEncryption(ring(1), is_enabled=False)
        self.context = database.attach(
            replace(node.gateway, settings=settings, encryption=encryption)
        )
        self._client = Client(make_app(self.context, self.records))

    async def build(self):
        for name in ("bucket", "other"):
            await self.send("PUT", f"/{name}", headers=_LOCKED)
        await self.send("PUT", "/bucket/theirs", b"data")
        self.version_id = (await self.send("PUT", "/bucket/mine", b"data")).headers[
            "x-amz-version-id"
        ]
        self.upload_id = await self.start_upload("upload")
        await self.send("PUT", f"/bucket/upload?uploadId={self.upload_id}&partNumber=1", b"data")
        await self.send("HEAD", "/bucket/mine")  # Only a gateway's first read needs a barrier.

    async def send(self, method, target, body=b"", headers=None, *, statuses=range(200, 300)):
        body = body.encode() if isinstance(body, str) else body
        digest = base64.b64encode(hashlib.md5(body, usedforsecurity=False).digest()).decode()
        headers = {**({"content-md5": digest} if body else {}), **(headers or {})}
        response = await self._client.request(method, target, body, headers)
        assert response.status in statuses, (method, target, response.body)
        return response

    async def measure(self, *request, **options):
        with self.meter.measured():
            response = await self.send(*request, **options)
        self.operation = self.records.reports[-1].operation
        return response

    async def start_upload(self, key):
        return (await self.send("POST", f"/bucket/{key}?uploads")).xml.findtext("UploadId")

    async def commit_all(self, kind, arguments, **named):
        commands = [kind(new_commit_id(self.context), *each, **named) for each in arguments]
        await asyncio.gather(*map(self.context.commits.commit, commands))

    def bucket(self, name="bucket"):
        return self.context.index.read(lambda snapshot: find_bucket(snapshot, name))

    def new_content(self, size_bytes=4):
        return Content(extents=(Extent(self.context.random.token_bytes(16), size_bytes),))

    async def put_all(self, keys, name="bucket", etag=_ETAG):
        bucket, stored = self.bucket(name), ObjectMetadata(b"", 0, 4, etag, ROOT.canonical_id)
        versions = [(bucket.bucket_id, key, stored, self.new_content()) for key in keys]
        await self.commit_all(PutObject, versions, bucket_name=name, versioning=bucket.versioning)

    async def put_parts(self):
        bucket_id, upload_id = self.bucket().bucket_id, bytes.fromhex(self.upload_id)
        part = Part(0, PART_SIZE_BYTES_MIN, _ETAG)
        parts = [
            (bucket_id, "upload", upload_id, number, part, self.new_content(PART_SIZE_BYTES_MIN))
            for number in range(1, COUNT + 1)
        ]
        await self.commit_all(PutPart, parts)
        return f"/bucket/upload?uploadId={self.upload_id}"

    async def begin_import(self):
        await self.send("PUT", "/imported", headers=_LOCKED)
        begun = await self.send("POST", "/imported?x-rucket-import", control_body("begin"))
        return json.loads(begun.body)["pass_id"]


@asynccontextmanager
async def new_world(meter):
    node = Node()
    node.tasks.close()
    async with MeteredNode(meter, node.clock) as database:
        world = World(node, database, meter)
        await world.build()
        yield world


def _keys(folder_size=1):
    return [f"d/{folder}/{n}" for folder in range(COUNT) for n in range(folder_size)]


async def _sample(number, world):
    operation = list(sample_operations(world.upload_id, {"mine": world.version_id}))[number]
    statuses = [*range(200, 300), _ABSENT_CONFIGURATION_STATUS]
    if operation.name == "DeleteBucket":
        operation = operation._replace(target="/other")
    if operation.name == "RestoreObject":
        await world.send("PUT", "/bucket/mine", b"data", {"x-amz-storage-class": "GLACIER"})
    if operation.name == "RenameObject":
        await world.send("PUT", "/plain")
        await world.send("PUT", "/plain/old", b"data")
        headers = {"x-amz-rename-source": "/plain/old"}
        operation = operation._replace(target="/plain/new?renameObject", headers=headers)
    request = operation.method, operation.target, operation.body, operation.headers
    await world.measure(*request, statuses=statuses)


def _request(*request, **options):
    return lambda world: world.measure(*request, **options)


async def _post_object(world):
    await world.send("PUT", "/bucket?acl", headers={"x-amz-acl": "public-read-write"})
    form = (
        '--b\r\nContent-Disposition: form-data; name="key"\r\n\r\nnew\r\n'
        '--b\r\nContent-Disposition: form-data; name="file"; filename="f"\r\n\r\ndata\r\n--b--\r\n'
    )
    world._client.user = None
    await world.measure(
        "POST", "/bucket", form, {"content-type": "multipart/form-data; boundary=b"}
    )


async def _withdraw_link(world):
    link = json.loads((await world.send("POST", "/bucket/mine?x-rucket-share")).body)
    await world.measure("DELETE", f"/?x-rucket-share&id={link['id']}")


async def _revert(world):
    await world.send("PUT", "/bucket/mine", b"newer")
    await world.measure("POST", f"/bucket/mine?x-rucket-revert&versionId={world.version_id}")


async def _list(keys, query, path, world):
    await world.put_all(keys)
    assert len((await world.measure("GET", f"/bucket?prefix=d/&{query}")).texts(path)) == COUNT


async def _list_uploads(keys, query, path, world):
    await for_each_concurrently(world.context.tasks, keys, world.start_upload, 100)
    await _list((), f"uploads&{query}", path, world)


async def _delete(keys, entry, world, *, is_newest_first=True):
    await world.put_all(keys)
    listed = await world.send("GET", "/bucket?versions&prefix=d/")
    fields = zip(
        *(listed.texts(f"Version/{each}") for each in ("Key", "VersionId", "ETag")), strict=True
    )
    objects = [f"<Object>{entry.format(*each)}</Object>" for each in fields]
    body = "".join(objects if is_newest_first else reversed(objects))
    response = await world.measure("POST", "/bucket?delete", f"<Delete>{body}</Delete>")
    assert len(response.texts("Deleted")) == COUNT, response.body


async def _delete_markers(world):
    await world.put_all(["d/key"])
    await world.send(
        "POST", "/bucket?delete", f"<Delete>{'<Object><Key>d/key</Key></Object>' * COUNT}</Delete>"
    )
    ids = (await world.send("GET", "/bucket?versions&prefix=d/")).texts("DeleteMarker/VersionId")
    body = "".join(f"<Object>{_VERSION.format('d/key', each)}</Object>" for each in ids)
    await world.measure("POST", "/bucket?delete", f"<Delete>{body}</Delete>")
    assert len(ids) == COUNT
    assert not (await world.send("GET", "/bucket?versions&prefix=d/")).texts("DeleteMarker")


async def _list_parts(world):
    assert len((await world.measure("GET", await world.put_parts())).texts("Part")) == COUNT


async def _complete(world):
    parts = "".join(
        f"<Part><PartNumber>{number}</PartNumber><ETag>{_ETAG}</ETag></Part>"
        for number in range(1, COUNT + 1)
    )
    body = f"<CompleteMultipartUpload>{parts}</CompleteMultipartUpload>"
    response = await world.measure("POST", await world.put_parts(), body)
    assert response.xml.findtext("ETag").endswith(f'-{COUNT}"')


async def _abort(world):
    await world.measure("DELETE", await world.put_parts())


async def _uploads_with_parts(world):
    """Starts uploads in the bucket `other`, and gives each upload one part."""
    bucket, part = world.bucket("other"), Part(0, 4, _ETAG)
    template = ObjectMetadata(b"", 0, 0, "", ROOT.canonical_id)
    starts = (create_upload(world.context, bucket, key, template, "", None) for key in _keys())
    uploads = list(zip(_keys(), await asyncio.gather(*starts), strict=True))
    parts = [(bucket.bucket_id, *each, 1, part, world.new_content()) for each in uploads]
    await world.commit_all(PutPart, parts)
    return uploads


async def _abort_among_many(world):
    key, upload_id = (await _uploads_with_parts(world))[0]
    await world.measure("DELETE", f"/other/{key}?uploadId={upload_id.hex()}")


async def _delete_bucket(world):
    await _uploads_with_parts(world)
    await world.measure("DELETE", "/other")


async def _usage(world):
    await world.put_all(_keys())
    await world.measure("GET", "/bucket?x-rucket-usage&prefix=d/")


async def _empty(versioning, query, world):
    await world.send("PUT", "/plain")
    status = f"<VersioningConfiguration><Status>{versioning}</Status></VersioningConfiguration>"
    await world.send("PUT", "/plain?versioning", status)
    await world.put_all(_keys(), "plain")
    target = f"/plain?x-rucket-empty&prefix=d/{query}"
    while token := json.loads((await world.measure("POST", target)).body)["next_token"]:
        target = f"/plain?x-rucket-empty&prefix=d/{query}&token={token}"
    assert not (await world.send("GET", "/plain?list-type=2")).texts("Contents")


async def _restore_prefix(method, world):
    await world.put_all(_keys())
    target = "/bucket?x-rucket-restore&prefix=d/&time="
    first = await world.send("GET", f"{target}2020-01-01T00:00:00Z")
    target += json.loads(first.body)["undo_time"]
    await world.put_all(_keys(), etag="0" * 32)
    if method == "POST":
        target += "&token=" + json.loads((await world.send("GET", target)).body)["restore_token"]
    result = json.loads((await world.measure(method, target)).body)
    assert result["reverted_count"] > COUNT // 2, result


async def _import(method, target, body, world):
    pass_id = await world.begin_import()
    await world.measure(method, target.format(pass_id), body(pass_id))


async def _import_changes(world):
    target = f"/imported?x-rucket-import-changes&pass={await world.begin_import()}"
    body = changes_body(*(version(key, "v1") for key in _keys()[:CHANGES_MAX]))
    results = json.loads((await world.measure("POST", target, body)).body)
    assert [each["status"] for each in results] == ["changed"] * CHANGES_MAX


_KEY, _VERSION = "<Key>{0}</Key>", "<Key>{0}</Key><VersionId>{1}</VersionId>"
_DEEP, _ONE_KEY = _keys(_ROWS_PER_FOLDER), ["d/key"] * COUNT
_FOLDERS, _ORIGIN = "CommonPrefixes", {"origin": "http://a", "access-control-request-method": "GET"}

LARGE_CASES = {
    "ListObjects, folders": partial(_list, _DEEP, "delimiter=/", _FOLDERS),
    "ListObjectsV2, folders": partial(_list, _DEEP, "list-type=2&delimiter=/", _FOLDERS),
    "ListObjectsV2, keys": partial(_list, _keys(), "list-type=2", "Contents"),
    "ListObjectsV2, metadata": partial(_list, _keys(), "list-type=2&metadata=true", "Contents"),
    "ListObjectVersions, folders": partial(_list, _DEEP * 2, "versions&delimiter=/", _FOLDERS),
    "ListObjectVersions, keys": partial(_list, _keys(), "versions", "Version"),
    "ListObjectVersions, one key": partial(_list, _ONE_KEY, "versions&delimiter=/", "Version"),
    "ListMultipartUploads, folders": partial(_list_uploads, _keys(2), "delimiter=/", _FOLDERS),
    "ListMultipartUploads, keys": partial(_list_uploads, _keys(), "delimiter=x", "Upload"),
    "ListParts, parts": _list_parts,
    "CompleteMultipartUpload, parts": _complete,
    "AbortMultipartUpload, parts": _abort,
    "AbortMultipartUpload, other uploads": _abort_among_many,
    "DeleteBucket, uploads": _delete_bucket,
    "DeleteObjects, keys": partial(_delete, _keys(), _KEY),
    "DeleteObjects, conditions": partial(_delete, _keys(), _KEY + "<ETag>{2}</ETag>"),
    "DeleteObjects, versions": partial(_delete, _keys(), _VERSION),
    "DeleteObjects, one key": partial(_delete, _ONE_KEY, _VERSION),
    "DeleteObjects, oldest first": partial(_delete, _ONE_KEY, _VERSION, is_newest_first=False),
    "DeleteObjects, delete markers": _delete_markers,
    "GetPrefixUsage": _usage,
    "EmptyPrefix": partial(_empty, "Enabled", "&all-versions=true"),
    "EmptyPrefix, suspended": partial(_empty, "Suspended", ""),
    "PreviewPrefixRestore": partial(_restore_prefix, "GET"),
    "RestorePrefix": partial(_restore_prefix, "POST"),
    "ImportChanges": _import_changes,
}


def _small_cases():
    cases = {}
    for number, operation in enumerate(sample_operations("id", {"mine": "id"})):
        details = ["version"] * ("versionId" in operation.target)
        details += [name for name in operation.headers if name == "if-match" or "replica" in name]
        cases.setdefault(", ".join((operation.name, *details)), partial(_sample, number))
    for verb, method in (("Preview", "GET"), ("", "POST")):
        for name in ("Clone", "Move"):
            target = f"/other/new?x-rucket-{name.lower()}"
            cases[f"{verb}{name}Object"] = _request(method, target, headers=_COPY)
    return cases | {
        "ListBuckets": _request("GET", "/"),
        "CreateBucket": _request("PUT", "/created"),
        "PostObject": _post_object,
        "PreflightRequest": _request("OPTIONS", "/bucket/mine", headers=_ORIGIN, statuses=[403]),
        "GetObjectMetadata": _request("GET", "/bucket/mine?x-rucket-metadata"),
        "PutObjectMetadata": _put_metadata,
        "RevertObject": _revert,
        "CreateShareLink": _request("POST", "/bucket/mine?x-rucket-share&expires=60"),
        "ListShareLinks": _request("GET", "/?x-rucket-share"),
        "WithdrawShareLink": _withdraw_link,
        "GetConflict": _request(
            "GET", f"/bucket/mine?x-rucket-conflict={'0' * 48}", statuses=[404]
        ),
        "GetImport": partial(_import, "GET", "/imported?x-rucket-import", lambda _: b""),
        "ControlImport": partial(
            _import, "POST", "/imported?x-rucket-import", partial(control_body, "abandon")
        ),
        "ListImportVersions": partial(
            _import, "GET", "/imported?x-rucket-import-versions", lambda _: b""
        ),
        "CreateImportUpload": partial(
            _import, "POST", "/imported/a?x-rucket-import-upload&pass={}", lambda _: b""
        ),
    }


async def _put_metadata(world):
    target = "/bucket/mine?x-rucket-metadata"
    await world.measure("PUT", target, (await world.send("GET", target)).body)


CASES = _small_cases() | LARGE_CASES


async def run_case(name, meter):
    """Runs a case, and checks that it measures the operation that it is named after."""
    async with new_world(meter) as world:
        await CASES[name](world)
    assert world.operation == name.partition(",")[0]
