"""Parses and checks the source of CopyObject and UploadPartCopy. Source: S3 API Reference."""

from __future__ import annotations

from functools import partial
from typing import TYPE_CHECKING

from msgspec.structs import replace

from rucket.model.errors import (
    InvalidArgument,
    InvalidObjectState,
    InvalidRequest,
    MethodNotAllowed,
    PreconditionFailed,
)
from rucket.model.identifiers.version_ids import version_id_of
from rucket.service.authorization.decision import authorize
from rucket.service.authorization.required_actions import action_of
from rucket.service.s3.buckets import check_expected_owner, existing_bucket
from rucket.service.s3.objects import modified_ms
from rucket.service.s3.versions import accessible_object
from rucket.state.versions.archives import is_archived
from rucket.state.versions.version_aliases import resolve_version_id
from rucket.wire.s3.protocol.copy_source import CopySource, parse_copy_source
from rucket.wire.s3.protocol.preconditions import COPY_SOURCE, Verdict, parse_preconditions
from rucket.wire.s3.protocol.request_conditions import access_of
from rucket.wire.s3.protocol.server_side_encryption import COPY_SOURCE_PREFIX, check_customer_key

if TYPE_CHECKING:
    from rucket.model.records import Content, ObjectMetadata
    from rucket.ports.index import Snapshot
    from rucket.service.context import ServiceSettings
    from rucket.wire.s3.protocol.operation import S3Request

COPY_SIZE_BYTES_MAX = 5 * 1024**3
_HEADER = "x-amz-copy-source"


class CopySourceRequest:
    """The source object of a copy and the preconditions on it.

    Args:
        copies_tags: whether the source's tags are copied, which requires permission to read them.

    Attributes:
        headers: the response header with the source's version ID, if its bucket is versioned.
        pace: applies the rate limits to the data that the copy moves.

    Raises:
        InvalidArgument: the request has no valid copy source.
    """

    def __init__(
        self, request: S3Request, settings: ServiceSettings, *, copies_tags: bool = False
    ) -> None:
        header = request.headers.get(_HEADER)
        if header is None:
            raise InvalidArgument(ArgumentName=_HEADER, ArgumentValue="")
        self.source: CopySource = parse_copy_source(header)
        self.headers: list[tuple[str, str]] = []
        meter = request.meter
        self.pace = None if meter is None else partial(meter.pace_copy, self.source.bucket)
        version_id = self.source.version_id
        action = action_of("GetObject", has_version=version_id is not None)
        key = self.source.key
        self._access = access_of(request, action, key=key, prefix=key, version_id=version_id)
        self._request = request
        self._settings = settings
        self._received_ms = request.received_ms
        self._copies_tags = copies_tags
        self._expected_owner = request.headers.get("x-amz-source-expected-bucket-owner")
        self._preconditions = parse_preconditions(request.headers, request.received_ms, COPY_SOURCE)

    def find(self, snapshot: Snapshot) -> tuple[ObjectMetadata, Content]:
        """Looks up and authorizes the source, and returns its metadata and content.

        Raises:
            NoSuchBucket, NoSuchKey, NoSuchVersion: the source does not exist.
            AccessDenied: the requester may not read the source, or expected a different owner.
            InvalidRequest: the version ID refers to a delete marker.
        """
        bucket = existing_bucket(snapshot, self.source.bucket)
        check_expected_owner(self._settings, snapshot, bucket, self._expected_owner)
        key, text = self.source.key, self.source.version_id
        version = None if text is None else resolve_version_id(snapshot, bucket, key, text)
        try:
            source, content = accessible_object(snapshot, self._access, bucket, version)
        except MethodNotAllowed as error:
            raise InvalidRequest(
                "The source of a copy request may not specifically refer to a delete marker by "
                "version id."
            ) from error
        if bucket.versioning:
            self.headers = [(f"{_HEADER}-version-id", version_id_of(source))]
        if source.tags and self._copies_tags:
            action = action_of("GetObjectTagging", has_version=version is not None)
            authorize(replace(self._access, action=action), bucket, source)
        return source, content

    def check(self, source: ObjectMetadata, size_bytes: int | None = None) -> None:
        """Checks that the source can be copied. `size_bytes` is the size of the range to copy, and
        defaults to the size of the whole object.

        Raises:
            PreconditionFailed: a precondition on the source is false.
            InvalidObjectState: the source is archived.
            InvalidRequest: the size exceeds S3's copy limit, or the source's SSE-C key is missing.
        """
        check_customer_key(self._request, self._settings, source.encryption, COPY_SOURCE_PREFIX)
        validators = source.etag, modified_ms(source)
        if self._preconditions.evaluate_copy(*validators) is not Verdict.PROCEED:
            failed = self._preconditions.failed_condition(*validators)
            raise PreconditionFailed(Condition=f"{_HEADER}-{failed}")
        if is_archived(source, self._received_ms):
            raise InvalidObjectState(
                "Operation is not valid for the source object's storage class",
                StorageClass=source.storage_class,
            )
        if (source.size_bytes if size_bytes is None else size_bytes) > COPY_SIZE_BYTES_MAX:
            raise InvalidRequest(
                "The specified copy source is larger than the maximum allowable size for a copy "
                f"source: {COPY_SIZE_BYTES_MAX}"
            )
