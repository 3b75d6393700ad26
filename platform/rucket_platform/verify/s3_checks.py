"""Checks the S3 behavior that most programs rely on."""

from __future__ import annotations

import base64
import hashlib
import os
from concurrent.futures import wait
from functools import partial
from http import HTTPStatus
from typing import TYPE_CHECKING, Any

import httpx
from botocore.auth import S3SigV4QueryAuth
from botocore.awsrequest import AWSRequest
from botocore.credentials import Credentials
from botocore.exceptions import ClientError

from rucket_platform.clients.ca_certificates import ssl_context_for
from rucket_platform.targets.capabilities import Capability, Support, probe
from rucket_platform.verify.results import Area, CheckEnded, Evidence, Status, require
from rucket_platform.verify.runner import Check, in_background, status_of

if TYPE_CHECKING:
    from collections.abc import Callable

    from rucket_platform.tools.progress import Progress
    from rucket_platform.verify.scratch import Scratch
    from rucket_platform.verify.subject import Region

_MIB = 1024 * 1024
_WRITER_COUNT = 6
_RACE_COUNT = 3
_STATUSES = {
    Support.NOT_SUPPORTED: Status.NOT_SUPPORTED,
    Support.WRONG: Status.FAILED,
    Support.UNKNOWN: Status.UNCHECKED,
}
# Object Lock is omitted, because a locked object might be impossible to remove.
_PROBES = {
    Capability.RANGES: "A range read returned exactly the requested bytes.",
    Capability.TAGGING: "An object kept its tags.",
    Capability.VERSIONING: "An overwritten version stayed readable.",
    Capability.IF_NONE_MATCH: "A second create returned 412 and changed nothing.",
    Capability.IF_MATCH: "Only the current ETag allowed a write.",
}


def is_refused(request: Callable[[], object], *statuses: int) -> bool:
    """Return whether a request fails with one of the statuses. Any other error is raised."""
    try:
        request()
    except ClientError as error:
        if status_of(error) not in statuses:
            raise
        return True
    return False


class S3Checks:
    """The checks of one region. They share a bucket and must run in order."""

    def __init__(self, region: Region, scratch: Scratch, progress: Progress) -> None:
        self._region = region
        self._scratch = scratch
        self._progress = progress
        self._bucket_name = ""

    def checks(self) -> list[Check]:
        """Return the checks. Only a store that is not a Rucket stack may lack features."""
        region = self._region.name
        essential = partial(Check, Area.BEHAVIOR, region)
        feature = partial(essential, is_optional=not region)
        condition = partial(Check, Area.CONDITIONS, region, is_optional=not region)
        return [
            essential("Write and read", self._round_trip),
            essential("Overwrite and delete", self._overwrite),
            essential("Listing", self._listing),
            essential("Authentication", self._authentication),
            feature("Presigned URLs", self._presigned_url),
            feature("Unusual keys", self._unusual_keys),
            feature("Upload checksums", self._checksum),
            feature("Range reads", partial(self._probe, Capability.RANGES)),
            feature("Conditional reads", self._conditional_read),
            feature("Copy", self._copy),
            feature("Multipart uploads", self._multipart),
            feature("Tags", partial(self._probe, Capability.TAGGING)),
            condition("If-None-Match", partial(self._probe, Capability.IF_NONE_MATCH)),
            condition("If-Match", partial(self._probe, Capability.IF_MATCH)),
            condition("Concurrent creates", partial(self._race, is_create=True)),
            condition("Concurrent updates", partial(self._race, is_create=False)),
            feature("Versioning", self._versioning),
        ]

    @property
    def _bucket(self) -> str:
        self._bucket_name = self._bucket_name or self._scratch.bucket(self._region)
        return self._bucket_name

    def _call(self, operation: str, node: int = 0, **parameters: object) -> Any:
        bucket, urls = self._bucket, self._region.responding
        connection = self._region.target.connection(endpoint=urls[node % len(urls)])
        return getattr(self._scratch.client(connection), operation)(Bucket=bucket, **parameters)

    def _put(self, key: str, body: bytes, node: int = 0, **options: object) -> Any:
        return self._call("put_object", node, Key=key, Body=body, **options)

    def _expect(self, key: str, body: bytes, node: int = 0) -> Any:
        try:
            response = self._call("get_object", node, Key=key)
        except ClientError as error:
            is_missing = status_of(error) == HTTPStatus.NOT_FOUND
            require(not is_missing, f"Object {key!r} is missing after an acknowledged write.")
            raise
        is_equal = response["Body"].read() == body
        require(is_equal, f"Object {key!r} differs from its last acknowledged write.")
        return response

    def _keys(self, prefix: str) -> list[str]:
        page = self._call("list_objects_v2", Prefix=prefix)
        return [entry["Key"] for entry in page.get("Contents", ())]

    def _round_trip(self) -> Evidence:
        for size in (0, 1000, 2 * _MIB):
            key, body = f"size/{size}", os.urandom(size)
            written = self._put(key, body, ContentType="image/png", Metadata={"a": "b"})
            for response in (self._expect(key, body), self._call("head_object", Key=key)):
                expected = {"ContentLength": size, "ContentType": "image/png"}
                for name, value in (expected | {"ETag": written.get("ETag", "an ETag")}).items():
                    found = response.get(name)
                    require(found == value, f"{name} of {key!r} is {found} instead of {value}.")
                metadata = {name.lower(): value for name, value in response["Metadata"].items()}
                require(metadata.get("a") == "b", f"Object {key!r} lost its metadata.")
        return Evidence("Objects of 0 bytes, 1 KB and 2 MiB kept their content and metadata.")

    def _overwrite(self) -> Evidence:
        node_count = len(self._region.responding)
        for node in range(max(node_count, 3)):
            body = os.urandom(100_000)
            self._put("overwritten", body, node)
            self._expect("overwritten", body, node + 1)
        self._call("delete_object", Key="overwritten")
        is_gone = is_refused(partial(self._call, "head_object", 1, Key="overwritten"), 404)
        require(is_gone and not self._keys("overwritten"), "A deleted object is still visible.")
        scope = f", across {node_count} nodes" if node_count > 1 else ""
        return Evidence(f"Each change was visible to the next read{scope}.")

    def _listing(self) -> Evidence:
        keys = [f"list/{name}" for name in ("a", "b/1", "b/2", "c", "d")]
        for key in reversed(keys):
            self._put(key, b"listed")
        listed: list[str] = []
        position: dict[str, Any] = {}
        for _ in range(2 * len(keys)):
            page = self._call("list_objects_v2", Prefix="list/", MaxKeys=2, **position)
            require(len(page.get("Contents", ())) <= 2, "A listing ignored MaxKeys.")
            listed += [entry["Key"] for entry in page.get("Contents", ())]
            if not page.get("IsTruncated"):
                break
            require(page.get("NextContinuationToken"), "A truncated listing has no token.")
            position = {"ContinuationToken": page["NextContinuationToken"]}
        require(listed == keys, f"A paginated listing returned {listed} instead of {keys}.")
        page = self._call("list_objects_v2", Prefix="list/", Delimiter="/")
        folders = [entry["Prefix"] for entry in page.get("CommonPrefixes", ())]
        require(folders == ["list/b/"], f"A listing has the prefixes {folders}, not 'list/b/'.")
        return Evidence("Pages were complete and in order, and a delimiter grouped the keys.")

    def _download(self, key: str, secret: str | None) -> httpx.Response:
        """Read an object with a presigned URL, or anonymously if there is no secret."""
        connection = self._region.connection()
        request = AWSRequest("GET", f"{connection.endpoint}/{self._bucket}/{key}")
        if secret is not None:
            credentials = Credentials(connection.access_key_id, secret, connection.session_token)
            S3SigV4QueryAuth(credentials, "s3", connection.s3_region, 900).add_auth(request)
        context = ssl_context_for(connection.authority)
        try:
            return httpx.get(
                str(request.url),
                verify=context,
                trust_env=False,
                proxy=connection.proxy,
                timeout=30,
            )
        except httpx.HTTPError as error:
            raise CheckEnded(f"A request failed: {error!r}") from None

    def _authentication(self) -> Evidence:
        self._put("private", b"private")
        for secret, request in ((None, "An anonymous read"), ("wrong", "A wrongly signed read")):
            response = self._download("private", secret)
            problem = f"{request} of a private object returned {response.status_code}."
            require(response.is_client_error, problem)
        return Evidence("An anonymous read and a wrong signature were refused.")

    def _presigned_url(self) -> Evidence:
        self._put("shared", b"shared")
        response = self._download("shared", self._region.connection().secret_access_key)
        if response.status_code == HTTPStatus.NOT_IMPLEMENTED:
            return Evidence("A presigned GET returned 501.", Status.NOT_SUPPORTED)
        problem = f"A presigned GET returned {response.status_code} without the object's content."
        require(response.content == b"shared", problem)
        return Evidence("A presigned GET returned the object.")

    def _unusual_keys(self) -> Evidence:
        keys = sorted(f"keys/{name}" for name in ("a b", "a+b", "a%20b", "a&b=<c>?#", "größe-日本"))
        for key in keys:
            self._put(key, key.encode())
        for key in keys:
            self._expect(key, key.encode())
        listed = self._keys("keys/")
        require(listed == keys, f"A listing returned {listed} instead of {keys}.")
        return Evidence("Keys with spaces, +, %, & and non-ASCII letters stayed distinct.")

    def _checksum(self) -> Evidence:
        digest = base64.b64encode(hashlib.md5(b"sent", usedforsecurity=False).digest()).decode()
        self._put("checked", b"sent", ContentMD5=digest)
        damaged = partial(self._put, "checked", b"damaged", ContentMD5=digest)
        require(is_refused(damaged, 400), "An upload with a wrong Content-MD5 was accepted.")
        self._expect("checked", b"sent")
        return Evidence("An upload with a wrong Content-MD5 was refused and changed nothing.")

    def _conditional_read(self) -> Evidence:
        etag = self._put("cached", b"cached")["ETag"]

        def read(**condition: Any) -> object:
            return self._call("get_object", Key="cached", **condition)["Body"].read()

        require(is_refused(partial(read, IfNoneMatch=etag), 304), "A GET ignored If-None-Match.")
        require(is_refused(partial(read, IfMatch=f'"{"0" * 32}"'), 412), "A GET ignored If-Match.")
        return Evidence("If-None-Match returned 304, and an outdated If-Match returned 412.")

    def _copy(self) -> Evidence:
        body = os.urandom(100_000)
        self._put("original", body)
        self._call("copy_object", Key="copy", CopySource=f"{self._bucket}/original")
        self._call("delete_object", Key="original")
        self._expect("copy", body)
        return Evidence("A copy kept its content after the original was deleted.")

    def _multipart(self) -> Evidence:
        started = self._call("create_multipart_upload", Key="parts")
        upload = {"Key": "parts", "UploadId": started["UploadId"]}
        bodies, parts = (os.urandom(5 * _MIB), os.urandom(1000)), []
        for number, body in enumerate(bodies, 1):
            response = self._call("upload_part", number, PartNumber=number, Body=body, **upload)
            parts.append({"PartNumber": number, "ETag": response["ETag"]})
        require(not self._keys("parts"), "An unfinished upload is listed as an object.")
        self._call("complete_multipart_upload", MultipartUpload={"Parts": parts}, **upload)
        self._expect("parts", b"".join(bodies))
        return Evidence("Two parts became one object, which was invisible until it was complete.")

    def _versioning(self) -> Evidence:
        self._call("put_bucket_versioning", VersioningConfiguration={"Status": "Enabled"})
        status = self._call("get_bucket_versioning").get("Status")
        require(status == "Enabled", "PutBucketVersioning succeeded but had no effect.")
        return self._probe(Capability.VERSIONING)

    def _probe(self, capability: Capability) -> Evidence:
        connection = self._region.connection()
        finding = probe(connection, [capability], self._progress, bucket=self._bucket)[capability]
        if finding.works:
            return Evidence(_PROBES[capability])
        sentence = f"{finding.detail[:1].upper()}{finding.detail[1:].rstrip('.')}."
        return Evidence(sentence, _STATUSES[finding.support])

    def _race(self, *, is_create: bool) -> Evidence:
        for number in range(_RACE_COUNT):
            key = f"race/{'create' if is_create else 'update'}-{number}"
            require(not self._keys(key), f"Object {key!r} is listed before it was written.")
            condition = (
                {"IfNoneMatch": "*"} if is_create else {"IfMatch": self._put(key, b"old")["ETag"]}
            )
            bodies = [os.urandom(20_000) for _ in range(_WRITER_COUNT)]
            writes = [
                partial(self._put, key, body, node, **condition) for node, body in enumerate(bodies)
            ]
            refusals = [in_background(partial(is_refused, write, 409, 412)) for write in writes]
            wait(refusals)
            winners = [body for body, one in zip(bodies, refusals, strict=True) if not one.result()]
            require(
                len(winners) == 1,
                f"{len(winners)} of {_WRITER_COUNT} concurrent writes with the same condition "
                "succeeded. Exactly one must succeed.",
            )
            self._expect(key, winners[0])
        return Evidence(f"Exactly one of {_WRITER_COUNT} writers won each of {_RACE_COUNT} races.")
