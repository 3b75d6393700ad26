"""CopyObject. Source: S3 API Reference, CopyObject."""

from __future__ import annotations

from typing import TYPE_CHECKING

import msgspec

from rucket.model.errors import InvalidArgument, InvalidRequest
from rucket.model.identifiers.version_ids import NULL_VERSION_ID
from rucket.model.objects.checksums import ChecksumAlgorithm, ChecksumType
from rucket.model.objects.encryption import hides_content
from rucket.model.records import Move
from rucket.service.geo.requests.global_moves import announce_global_copy
from rucket.service.s3 import copying
from rucket.service.s3.copying import CopyPlan, NewChecksum
from rucket.service.s3.new_objects import CUSTOMER_KEYS_BLOCKED, new_metadata
from rucket.state.regions.causality import history_of_copy
from rucket.wire.http.headers import REDIRECT_LOCATION
from rucket.wire.s3.objects.copy_request import CopySourceRequest
from rucket.wire.s3.objects.object_reading import version_headers
from rucket.wire.s3.objects.object_request import (
    authorize_copied_tags,
    bucket_of,
    describe_object,
    key_of,
    write_condition,
)
from rucket.wire.s3.objects.pending_actions import expiration_headers
from rucket.wire.s3.protocol.checksums import DEFAULT_ALGORITHM, ComputedChecksum, parse_algorithm
from rucket.wire.s3.protocol.operation import S3Response, xml_response
from rucket.wire.s3.protocol.request_contents import check_contents
from rucket.wire.s3.protocol.server_side_encryption import (
    BUCKET_CONFIGURATION,
    encryption_headers,
    encryption_of_write,
    has_encryption_headers,
)
from rucket.wire.xml.writer import write_copy

if TYPE_CHECKING:
    from collections.abc import Mapping

    from rucket.model.records import BucketInfo, ObjectMetadata
    from rucket.service.context import ServiceContext
    from rucket.wire.s3.protocol.operation import S3Request

_METADATA_DIRECTIVE = "x-amz-metadata-directive"
_TAGGING_DIRECTIVE = "x-amz-tagging-directive"
_ALGORITHM = "x-amz-checksum-algorithm"
_COPY = "COPY"
_REPLACE = "REPLACE"


async def copy_object(request: S3Request, context: ServiceContext) -> S3Response:
    """Copies an object, either keeping or replacing its metadata."""
    bucket = await context.index.resolve(bucket_of, context, request, "CopyObject")
    await check_contents(request, "CopyObject")
    copies_tags = _directive(request.headers, _TAGGING_DIRECTIVE) == _COPY
    source_request = CopySourceRequest(request, context.settings, copies_tags=copies_tags)
    plan = _CopyPlanner(request, context, bucket, source_request)
    stored = await copying.copy_object(
        context,
        source_request.find,
        bucket,
        key_of(request),
        plan,
        write_condition(request.headers),
        await encryption_of_write(request, context, bucket),
        source_name=(source_request.source.bucket, source_request.source.key),
        pace=source_request.pace,
    )
    if stored.same_data_as is not None and stored.name is not None:
        source = source_request.source
        copy = Move(stored.same_data_as, bucket.name, key_of(request), stored.name)
        await announce_global_copy(context, source.bucket, source.key, copy)
    versions = version_headers(stored)
    if bucket.versioning and not versions:
        versions = [("x-amz-version-id", NULL_VERSION_ID)]  # unlike PutObject, a copy reports it
    headers = [
        *versions,
        *source_request.headers,
        *encryption_headers(stored.encryption, request, context.settings),
        *expiration_headers(bucket, key_of(request), stored.metadata),
    ]
    document = write_copy("CopyObjectResult", stored.etag, stored.modified_ms, stored.checksum)
    return xml_response(document, headers)


class _CopyPlanner:
    """Determines how to copy the object once the source version has been found."""

    def __init__(
        self,
        request: S3Request,
        context: ServiceContext,
        bucket: BucketInfo,
        source_request: CopySourceRequest,
    ) -> None:
        headers = request.headers
        self._request = request
        self._context = context
        self._bucket = bucket
        self._source_request = source_request
        self._description = describe_object(request, context)
        self._replaces_metadata = _directive(headers, _METADATA_DIRECTIVE) == _REPLACE
        self._replaces_tags = _directive(headers, _TAGGING_DIRECTIVE) == _REPLACE
        self._algorithm: ChecksumAlgorithm | None = None
        if _ALGORITHM in headers:
            self._algorithm = parse_algorithm(headers[_ALGORITHM], _ALGORITHM)
        source = source_request.source
        self._is_unchanged_self_copy = (
            (source.bucket, source.key) == (request.bucket, request.key)
            and source.version_id is None
            and not self._replaces_metadata
            and not self._replaces_tags
            and not has_encryption_headers(headers)
            and REDIRECT_LOCATION not in headers
            and "x-amz-storage-class" not in headers
            # With a default encryption, the copy may be meant to apply a changed default.
            and bucket.configurations.get(BUCKET_CONFIGURATION) in (None, CUSTOMER_KEYS_BLOCKED)
        )

    def __call__(self, source: ObjectMetadata) -> CopyPlan:
        self._source_request.check(source)
        changes_key = hides_content(source.encryption)  # the copy uses the default key instead
        if (
            self._is_unchanged_self_copy
            and not changes_key
            and self._algorithm in (None, _algorithm_of(source))
        ):
            raise InvalidRequest(
                "This copy request is illegal because it is trying to copy an object to itself "
                "without changing the object's metadata, storage class, website redirect location "
                "or encryption attributes."
            )
        description = self._description
        if not self._replaces_metadata:
            description = msgspec.structs.replace(
                description,
                content_headers=self._content_headers_of(source),
                user_metadata=source.user_metadata,
            )
        if not self._replaces_tags:
            authorize_copied_tags(self._request, self._bucket, "CopyObject", source.tags)
            description = msgspec.structs.replace(description, tags=source.tags)
        metadata = new_metadata(self._context, self._bucket, self._request.requester, description)
        if not self._replaces_tags:
            metadata = msgspec.structs.replace(metadata, history=history_of_copy(source))
        return CopyPlan(metadata, self._new_checksum(source))

    def _content_headers_of(self, source: ObjectMetadata) -> dict[str, str]:
        """Returns the source's content headers, except the website redirect, which is never
        copied.
        """
        headers = {**source.content_headers}
        headers.pop(REDIRECT_LOCATION, None)
        requested = self._description.content_headers.get(REDIRECT_LOCATION)
        return headers if requested is None else {**headers, REDIRECT_LOCATION: requested}

    def _new_checksum(self, source: ObjectMetadata) -> NewChecksum | None:
        """Returns the checksum to compute, or None if the source's checksum can be reused. The
        algorithm defaults to the source's.
        """
        source_algorithm = _algorithm_of(source)
        algorithm = self._algorithm or source_algorithm or DEFAULT_ALGORITHM
        if (
            algorithm is source_algorithm
            and source.checksum is not None
            and source.checksum.type == ChecksumType.FULL_OBJECT.value
        ):
            return None
        return lambda: ComputedChecksum(algorithm)


def _algorithm_of(source: ObjectMetadata) -> ChecksumAlgorithm | None:
    return None if source.checksum is None else ChecksumAlgorithm(source.checksum.algorithm)


def _directive(headers: Mapping[str, str], name: str) -> str:
    directive = headers.get(name, _COPY)
    if directive not in (_COPY, _REPLACE):
        raise InvalidArgument(
            "Unknown metadata directive." if name == _METADATA_DIRECTIVE else "",
            ArgumentName=name,
            ArgumentValue=directive,
        )
    return directive
