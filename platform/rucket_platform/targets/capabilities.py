"""Probes the optional S3 features that the harnesses use.

A server that refuses a feature does not support it. A server that accepts a request and then breaks
its contract, for example by ignoring a condition, is wrong: its clients cannot notice the problem.
"""

from __future__ import annotations

import hashlib
import secrets
from base64 import b64encode
from contextlib import ExitStack, closing, suppress
from dataclasses import dataclass
from datetime import UTC, datetime, timedelta
from enum import StrEnum
from typing import TYPE_CHECKING, Any

from botocore.exceptions import BotoCoreError, ClientError

from rucket_platform.clients.retries import (
    Cause,
    UncertainOutcome,
    cause_of,
    status_of,
)
from rucket_platform.clients.s3 import bucket_location, retrying_client
from rucket_platform.command_line import interrupts_deferred
from rucket_platform.reports.content import Table
from rucket_platform.targets.cleanup import creating_bucket, try_remove_bucket
from rucket_platform.targets.versioning import enable_versioning

if TYPE_CHECKING:
    from collections.abc import Callable, Iterable, Mapping

    from rucket_platform.clients.connection import Connection
    from rucket_platform.tools.progress import Progress

_RETENTION = timedelta(minutes=20)
"""Longer than the clock skew that S3 accepts."""


class Capability(StrEnum):
    """An S3 feature that some servers lack."""

    IF_NONE_MATCH = "writes with If-None-Match"
    IF_MATCH = "writes with If-Match"
    RANGES = "range reads"
    MULTIPART = "multipart uploads"
    TAGGING = "object tags"
    VERSIONING = "versioning"
    OBJECT_LOCK = "Object Lock"


class Support(StrEnum):
    """The result of a probe. `UNKNOWN` follows a denial, throttling or a missing response."""

    SUPPORTED = "supported"
    NOT_SUPPORTED = "not supported"
    WRONG = "wrong"
    UNKNOWN = "unknown"


@dataclass(frozen=True, slots=True)
class Finding:
    """How a server handles a feature, and the evidence if the feature does not work."""

    capability: Capability
    support: Support
    detail: str = ""

    @property
    def works(self) -> bool:
        """Whether the probe saw the feature work."""
        return self.support is Support.SUPPORTED

    def __str__(self) -> str:
        return f"{self.capability}: {self.support}" + (f" ({self.detail})" if self.detail else "")


def probe(
    connection: Connection,
    wanted: Iterable[Capability],
    progress: Progress,
    *,
    bucket: str | None = None,
    prefix: str = "",
    on_leftovers: Callable[[str], None] = lambda _: None,
) -> dict[Capability, Finding]:
    """Try each feature with a few small requests, and delete everything that they created.

    Args:
        progress: Receives warnings about data that could not be deleted.
        bucket: An existing bucket to use instead of temporary buckets. Its settings never change,
            so versioning and Object Lock are `UNKNOWN` unless they are enabled.
        prefix: The prefix of all keys that the probe writes.
        on_leftovers: Receives the description of a temporary bucket that could not be deleted.
    """
    with closing(retrying_client(connection)) as client:
        return {
            capability: _Probe(connection, client, bucket, prefix, progress, on_leftovers).run(
                capability
            )
            for capability in wanted
        }


def capability_table(findings: Mapping[Capability, Finding]) -> Table:
    """Return the findings as a report table that highlights wrong behaviour."""
    rows = tuple((one.capability, one.support, one.detail) for one in findings.values())
    wrong = frozenset(number for number, row in enumerate(rows) if row[1] is Support.WRONG)
    return Table("Features", ("Feature", "Result", "Evidence"), rows, wrong)


class _Conclusion(Exception):
    """Ends a probe early. The arguments are the `Support` and the evidence."""


def _require(condition: object, problem: str) -> None:
    if not condition:
        raise _Conclusion(Support.WRONG, problem)


def _require_refusal(request: Callable[[], object], statuses: set[int], problem: str) -> None:
    try:
        request()
    except ClientError as error:
        if error.response["ResponseMetadata"]["HTTPStatusCode"] not in statuses:
            raise
    else:
        raise _Conclusion(Support.WRONG, problem)


def _classify(error: ClientError) -> tuple[Support, str]:
    code, status = error.response.get("Error", {}).get("Code", ""), status_of(error)
    detail, cause = f"{error.operation_name} returned {code or status}", cause_of(error)
    if cause is Cause.NOT_SUPPORTED:
        return Support.NOT_SUPPORTED, detail
    is_inconclusive = (
        cause in {Cause.THROTTLED, Cause.DENIED} or error.operation_name == "CreateBucket"
    )
    return Support.UNKNOWN if is_inconclusive else Support.WRONG, detail


class _Probe:
    """Probes one feature on one key."""

    def __init__(
        self,
        connection: Connection,
        client: Any,
        bucket: str | None,
        prefix: str,
        progress: Progress,
        on_leftovers: Callable[[str], None],
    ) -> None:
        name = f"probe-{secrets.token_hex(6)}"
        self._connection = connection
        self._client = client
        self._progress = progress
        self._on_leftovers = on_leftovers
        self._owns_bucket = bucket is None
        self._bucket = bucket or name
        self._object = {"Bucket": self._bucket, "Key": prefix + name}
        self._cleanup = ExitStack()
        self._deletion_options: dict[str, object] = {}

    def run(self, capability: Capability) -> Finding:
        check = {
            Capability.IF_NONE_MATCH: self._if_none_match,
            Capability.IF_MATCH: self._if_match,
            Capability.RANGES: self._ranges,
            Capability.MULTIPART: self._multipart,
            Capability.TAGGING: self._tagging,
            Capability.VERSIONING: self._versioning,
            Capability.OBJECT_LOCK: self._object_lock,
        }[capability]
        try:
            if self._owns_bucket:
                self._create_bucket(has_object_lock=capability is Capability.OBJECT_LOCK)
            check()
        except _Conclusion as conclusion:
            return Finding(capability, *conclusion.args)
        except ClientError as error:
            return Finding(capability, *_classify(error))
        except (BotoCoreError, UncertainOutcome) as error:
            return Finding(capability, Support.UNKNOWN, str(error))
        except KeyError as error:
            return Finding(capability, Support.WRONG, f"a response has no {error.args[0]}")
        finally:
            with interrupts_deferred():
                self._cleanup.close()
        return Finding(capability, Support.SUPPORTED)

    def _create_bucket(self, *, has_object_lock: bool) -> None:
        options = bucket_location(self._connection.s3_region)
        if has_object_lock:
            options["ObjectLockEnabledForBucket"] = True
        with interrupts_deferred(), creating_bucket(self._connection, self._bucket, self._progress):
            self._client.create_bucket(Bucket=self._bucket, **options)
            self._cleanup.callback(self._remove_bucket)

    def _remove_bucket(self) -> None:
        if problem := try_remove_bucket(self._connection, self._bucket, self._progress):
            self._on_leftovers(problem)

    def _put(self, body: bytes, **options: object) -> Any:
        with interrupts_deferred():
            response = self._client.put_object(**self._object, Body=body, **options)
            self._cleanup.callback(self._delete, response.get("VersionId"))
        return response

    def _delete(self, version_id: str | None) -> None:
        version = {"VersionId": version_id} if version_id else {}
        try:
            self._client.delete_object(**self._object, **version, **self._deletion_options)
        except (BotoCoreError, ClientError, UncertainOutcome) as error:
            if not self._owns_bucket:
                self._progress.log(f"{self._object['Key']} was left in {self._bucket}: {error}")

    def _get(self, **options: object) -> bytes:
        return bytes(self._client.get_object(**self._object, **options)["Body"].read())

    def _if_none_match(self) -> None:
        self._put(b"first", IfNoneMatch="*")
        problem = "a write with If-None-Match: * replaced an existing object"
        _require_refusal(lambda: self._put(b"second", IfNoneMatch="*"), {412}, problem)
        _require(self._get() == b"first", problem)

    def _if_match(self) -> None:
        problem = "a write with If-Match succeeded on a missing key"
        _require_refusal(lambda: self._put(b"none", IfMatch=f'"{"0" * 32}"'), {404, 412}, problem)
        etag = self._put(b"first")["ETag"]
        self._put(b"second", IfMatch=etag)
        problem = "a write with an outdated ETag replaced the object"
        _require_refusal(lambda: self._put(b"third", IfMatch=etag), {412}, problem)
        _require(self._get() == b"second", "a read did not return the last successful write")

    def _ranges(self) -> None:
        self._put(b"0123456789")
        _require(self._get(Range="bytes=2-4") == b"234", "a range read returned other bytes")

    def _multipart(self) -> None:
        upload_id = self._client.create_multipart_upload(**self._object)["UploadId"]
        upload = {**self._object, "UploadId": upload_id}
        try:
            etag = self._client.upload_part(**upload, PartNumber=1, Body=b"part")["ETag"]
            response = self._client.complete_multipart_upload(
                **upload, MultipartUpload={"Parts": [{"PartNumber": 1, "ETag": etag}]}
            )
        except BaseException:
            with suppress(BotoCoreError, ClientError, UncertainOutcome):
                self._client.abort_multipart_upload(**upload)
            raise
        self._cleanup.callback(self._delete, response.get("VersionId"))
        _require(self._get() == b"part", "a completed upload has other content than its part")

    def _tagging(self) -> None:
        self._put(b"tagged", Tagging="colour=blue")
        tags = self._client.get_object_tagging(**self._object)["TagSet"]
        _require(tags == [{"Key": "colour", "Value": "blue"}], "an object lost its tags")

    def _versioning(self) -> None:
        if self._owns_bucket:
            enable_versioning(self._client, self._bucket)
        elif self._client.get_bucket_versioning(Bucket=self._bucket).get("Status") != "Enabled":
            raise _Conclusion(Support.UNKNOWN, f"versioning is not enabled on {self._bucket}")
        version_id = self._put(b"first").get("VersionId")
        _require(version_id, "versioning is enabled, but a write returns no version id")
        self._put(b"second")
        _require(self._get(VersionId=version_id) == b"first", "an earlier version was replaced")

    def _object_lock(self) -> None:
        try:
            self._client.get_object_lock_configuration(Bucket=self._bucket)
        except ClientError as error:
            if self._owns_bucket or _classify(error)[0] is not Support.WRONG:
                raise
            detail = f"Object Lock is not enabled on {self._bucket}"
            raise _Conclusion(Support.UNKNOWN, detail) from error
        self._deletion_options = {"BypassGovernanceRetention": True}
        until = (datetime.now(UTC) + _RETENTION).replace(microsecond=0)
        # S3 accepts a retention only with a checksum.
        digest = b64encode(hashlib.md5(b"kept", usedforsecurity=False).digest()).decode()
        response = self._put(
            b"kept", ObjectLockMode="GOVERNANCE", ObjectLockRetainUntilDate=until, ContentMD5=digest
        )
        _require_refusal(
            lambda: self._client.delete_object(**self._object, VersionId=response["VersionId"]),
            {400, 403},
            "a version was deleted during its retention period",
        )
