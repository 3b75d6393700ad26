"""Routes a request to an operation by its method, level and subresource.

::

    level        /              service
                 /bucket        bucket
                 /bucket/key    object
                 /v20180820/…   control: the S3 Control API (`rucket.wire.s3.s3_control`)
    subresource  a query parameter that selects a different operation: ``?acl``, ``?uploads`` …

A subresource never falls through to the plain operation, because ``PUT /bucket/key?acl`` must not
write an object. An unsupported S3 subresource gets NotImplemented. So does any unknown parameter
without a value, because S3 names new operations that way. A request with two subresources is
rejected.

All other parameters are left to the operation, including cache busters such as
``logo.png?1766304000``. Source: S3 API Reference, "Operations".
"""

from __future__ import annotations

import enum
import re
from typing import TYPE_CHECKING

from rucket.model.errors import InvalidArgument, MethodNotAllowed, OperationNotImplemented
from rucket.wire.s3.extensions.routes import (
    BUCKET_EXTENSIONS,
    OBJECT_EXTENSIONS,
    SERVICE_EXTENSIONS,
)
from rucket.wire.s3.extract_archive import extract_archive
from rucket.wire.s3.operations.access_control_lists import (
    get_bucket_acl,
    get_object_acl,
    put_bucket_acl,
    put_object_acl,
)
from rucket.wire.s3.operations.buckets import (
    create_bucket,
    delete_bucket,
    get_bucket_location,
    head_bucket,
    list_buckets,
)
from rucket.wire.s3.operations.copy_object import copy_object
from rucket.wire.s3.operations.cors_preflight import cors_preflight
from rucket.wire.s3.operations.deletions import delete_object, delete_objects
from rucket.wire.s3.operations.get_object import get_object, head_object
from rucket.wire.s3.operations.get_object_attributes import get_object_attributes
from rucket.wire.s3.operations.list_object_versions import list_object_versions
from rucket.wire.s3.operations.list_objects import list_objects, list_objects_v2
from rucket.wire.s3.operations.multipart_uploads import (
    abort_multipart_upload,
    complete_multipart_upload,
    create_multipart_upload,
    list_multipart_uploads,
    list_parts,
    upload_part,
    upload_part_copy,
)
from rucket.wire.s3.operations.object_annotations import list_object_annotations
from rucket.wire.s3.operations.object_lock import (
    get_object_legal_hold,
    get_object_retention,
    put_object_legal_hold,
    put_object_retention,
)
from rucket.wire.s3.operations.object_tagging import (
    delete_object_tagging,
    get_object_tagging,
    put_object_tagging,
)
from rucket.wire.s3.operations.post_object import post_object
from rucket.wire.s3.operations.put_object import put_object
from rucket.wire.s3.operations.rename_object import rename_object
from rucket.wire.s3.operations.resource_tags import (
    list_tags_for_resource,
    tag_resource,
    untag_resource,
)
from rucket.wire.s3.operations.restore_object import restore_object
from rucket.wire.s3.protocol.operation import Route
from rucket.wire.s3.protocol.unsupported_headers import requests_extraction
from rucket.wire.s3.protocol.user_metadata import EXTRACT_ARCHIVE
from rucket.wire.s3.subresource_routes import DELETE_ROUTES, READ_ROUTES, WRITE_ROUTES

if TYPE_CHECKING:
    from collections.abc import Mapping

    from rucket.wire.http.request_target import QueryParameters, RequestTarget

PREFLIGHT = "OPTIONS"
"""The method of a CORS preflight, which is never signed."""

_PLAIN = ""  # no subresource
_READ_METHODS = frozenset({"GET", "HEAD"})
_OPERATION_NAME = re.compile("[A-Za-z-]+")  # no S3 subresource contains a digit
_OBJECT_LAMBDA = "x-amz-request-route"


class Level(enum.Enum):
    """The level of a request: the service, a bucket, or an object."""

    SERVICE = "service"
    BUCKET = "bucket"
    OBJECT = "object"
    CONTROL = "control"

    __hash__ = object.__hash__  # Enum's default hash runs Python code on every request


_TABLE: dict[tuple[Level, str], dict[str, Route]] = {
    (Level.SERVICE, "GET"): {_PLAIN: Route("ListBuckets", list_buckets)},
    (Level.BUCKET, "GET"): {
        _PLAIN: Route("ListObjects", list_objects),
        "list-type": Route("ListObjectsV2", list_objects_v2),
        "versions": Route("ListObjectVersions", list_object_versions),
        "uploads": Route("ListMultipartUploads", list_multipart_uploads),
        "location": Route("GetBucketLocation", get_bucket_location),
        "acl": Route("GetBucketAcl", get_bucket_acl),
        **READ_ROUTES,
    },
    (Level.BUCKET, "HEAD"): {_PLAIN: Route("HeadBucket", head_bucket)},
    (Level.BUCKET, "PUT"): {
        _PLAIN: Route("CreateBucket", create_bucket),
        "acl": Route("PutBucketAcl", put_bucket_acl),
        **WRITE_ROUTES,
    },
    (Level.BUCKET, "DELETE"): {
        _PLAIN: Route("DeleteBucket", delete_bucket),
        **DELETE_ROUTES,
    },
    (Level.BUCKET, "POST"): {
        _PLAIN: Route("PostObject", post_object, checksum_covers_body=False),
        "delete": Route("DeleteObjects", delete_objects),
    },
    (Level.OBJECT, "GET"): {
        _PLAIN: Route("GetObject", get_object),
        "uploadId": Route("ListParts", list_parts),
        "acl": Route("GetObjectAcl", get_object_acl),
        "attributes": Route("GetObjectAttributes", get_object_attributes),
        "annotation": Route("ListObjectAnnotations", list_object_annotations),
        "legal-hold": Route("GetObjectLegalHold", get_object_legal_hold),
        "retention": Route("GetObjectRetention", get_object_retention),
        "tagging": Route("GetObjectTagging", get_object_tagging),
    },
    (Level.OBJECT, "HEAD"): {_PLAIN: Route("HeadObject", head_object)},
    (Level.OBJECT, "PUT"): {
        _PLAIN: Route("PutObject", put_object),
        "acl": Route("PutObjectAcl", put_object_acl),
        "legal-hold": Route("PutObjectLegalHold", put_object_legal_hold),
        "renameObject": Route("RenameObject", rename_object),
        "retention": Route("PutObjectRetention", put_object_retention),
        "tagging": Route("PutObjectTagging", put_object_tagging),
        "uploadId": Route("UploadPart", upload_part),
    },
    (Level.OBJECT, "POST"): {
        "restore": Route("RestoreObject", restore_object),
        "uploads": Route("CreateMultipartUpload", create_multipart_upload),
        "uploadId": Route(
            "CompleteMultipartUpload",
            complete_multipart_upload,
            checksum_covers_body=False,
            is_long_running=True,
        ),
    },
    (Level.OBJECT, "DELETE"): {
        _PLAIN: Route("DeleteObject", delete_object),
        "tagging": Route("DeleteObjectTagging", delete_object_tagging),
        "uploadId": Route("AbortMultipartUpload", abort_multipart_upload),
    },
    (Level.CONTROL, "GET"): {_PLAIN: Route("ListTagsForResource", list_tags_for_resource)},
    (Level.CONTROL, "POST"): {_PLAIN: Route("TagResource", tag_resource)},
    (Level.CONTROL, "DELETE"): {_PLAIN: Route("UntagResource", untag_resource)},
}
_COPY_ROUTES = {
    "PutObject": Route("CopyObject", copy_object, is_long_running=True),
    "UploadPart": Route("UploadPartCopy", upload_part_copy, is_long_running=True),
}
_EXTENSIONS = {
    Level.SERVICE: SERVICE_EXTENSIONS,
    Level.BUCKET: BUCKET_EXTENSIONS,
    Level.OBJECT: OBJECT_EXTENSIONS,
}
_EXTRACTION = Route("PutObject", extract_archive)
_PREFLIGHT = Route("PreflightRequest", cors_preflight)


def _words(text: str) -> dict[str, str]:
    return {word: word for word in text.split()}


_SUBRESOURCES = {
    Level.SERVICE: _words("Action events max-directory-buckets")
    | {name: name for _, name in SERVICE_EXTENSIONS},
    Level.BUCKET: _words(
        """
        abac accelerate acl analytics cors delete encryption events intelligent-tiering inventory
        lifecycle list-type location logging metadataAnnotationTable metadataConfiguration
        metadataInventoryTable metadataJournalTable metadataTable metrics notification object-lock
        ownershipControls policy policyStatus publicAccessBlock replication requestPayment session
        tagging uploads versioning versions website notification-targets
        """
    )
    | {name: name for _, name in BUCKET_EXTENSIONS},
    Level.OBJECT: _words(
        """
        acl annotation append attributes encryption legal-hold renameObject restore retention
        select tagging torrent uploadId uploads lambdaArn
        """
    )
    | {"annotationName": "annotation", "select-type": "select"}
    | {name: name for _, name in OBJECT_EXTENSIONS},
    Level.CONTROL: {},
}
"""Maps each parameter to the subresource that it selects or belongs to."""

_WRITE_SUBRESOURCES = {
    Level.SERVICE: _SUBRESOURCES[Level.SERVICE],
    Level.BUCKET: {"partNumber": "uploadId", "versionId": "versionId"}
    | _SUBRESOURCES[Level.OBJECT]
    | _SUBRESOURCES[Level.BUCKET],
    Level.OBJECT: _SUBRESOURCES[Level.BUCKET] | _SUBRESOURCES[Level.OBJECT],
    Level.CONTROL: {},
}
"""Maps each parameter of a write request to its subresource. The mapping includes both bucket and
object subresources. This prevents a client that omits or adds a key by mistake from modifying the
bucket instead of an object, or the reverse.
"""

_PARAMETERS = _words(
    """
    AWSAccessKeyId Expires Signature content-md5 content-type x-id
    bucket-region continuation-token delimiter encoding-type fetch-owner id key-marker marker
    max-buckets max-keys max-parts max-uploads part-number-marker partNumber prefix start-after
    annotation-prefix max-annotation-results tagKeys upload-id-marker version-id-marker versionId
    response-cache-control response-content-disposition response-content-encoding
    response-content-language response-content-type response-expires
    """
)
"""Ordinary parameters, which never select an operation, even without a value.

Names that start with ``x-amz-`` are also ordinary. They are signature parameters or headers in a
presigned URL.
"""


def find_route(
    method: str, target: RequestTarget, query: QueryParameters, headers: Mapping[str, str]
) -> Route:
    """Returns the operation for a request.

    Raises:
        MethodNotAllowed: S3 has no such operation.
        OperationNotImplemented: Rucket does not support the operation.
        InvalidArgument: the parameters conflict.
    """
    if method == PREFLIGHT:
        return _PREFLIGHT
    if _OBJECT_LAMBDA in headers:
        # Only this header distinguishes WriteGetObjectResponse from a form upload or a write.
        raise _not_implemented("WriteGetObjectResponse")
    level = _level(target)
    subresource = _subresource(level, method, query) if query else _PLAIN
    routes = _TABLE.get((level, method), {})
    route = routes.get(subresource)
    if subresource == "annotation" and "annotationName" in query:
        route = None  # GetObjectAnnotation
    if subresource and "id" in query:
        route = routes.get(f"{subresource}&id", route)
    if route is None:
        route = _EXTENSIONS.get(level, {}).get((method, subresource))
    if route is None:
        if subresource:
            raise _not_implemented(subresource)
        raise MethodNotAllowed(Method=method, ResourceType=level.value.upper())
    if level is Level.OBJECT:
        if query:
            _check_object_parameters(method, subresource, query)
        if method == "PUT" and "x-amz-copy-source" in headers:
            return _COPY_ROUTES.get(route.name, route)
        if EXTRACT_ARCHIVE in headers and route.name == "PutObject":
            return _EXTRACTION if requests_extraction(headers) else route
    return route


def _level(target: RequestTarget) -> Level:
    if target.is_control:
        return Level.CONTROL
    if target.bucket is None:
        return Level.SERVICE
    return Level.BUCKET if target.key is None else Level.OBJECT


def _subresource(level: Level, method: str, query: QueryParameters) -> str:
    known = (_SUBRESOURCES if method in _READ_METHODS else _WRITE_SUBRESOURCES)[level]
    found = set()
    for name, value in query.pairs:
        if name in known:
            found.add(known[name])
        elif not value and name and _may_be_subresource(method, name):
            raise _not_implemented(name)
    if len(found) > 1:
        conflicting = ", ".join(sorted(found))
        raise InvalidArgument(
            f"Conflicting query string parameters: {conflicting}",
            ArgumentName="ResourceType",
            ArgumentValue=conflicting,
        )
    return found.pop() if found else _PLAIN


def _may_be_subresource(method: str, name: str) -> bool:
    """Whether an unknown parameter without a value could be a subresource. In a write request,
    every such parameter is treated as a possible subresource.
    """
    if name in _PARAMETERS or name[:6].lower() == "x-amz-":
        return False
    return method not in _READ_METHODS or _OPERATION_NAME.fullmatch(name) is not None


def _not_implemented(name: str) -> OperationNotImplemented:
    return OperationNotImplemented(
        f"Rucket does not support the operation {name[:100]!r}.", ResourceType=name
    )


def _check_object_parameters(method: str, subresource: str, query: QueryParameters) -> None:
    """Rejects parameter combinations that would make the server do something unintended."""
    has_part_number = "partNumber" in query
    is_part_upload = method == "PUT" and subresource == "uploadId"
    if has_part_number != is_part_upload and method in ("PUT", "DELETE", "POST"):
        raise InvalidArgument(
            "partNumber and uploadId must be specified together.",
            ArgumentName="partNumber",
            ArgumentValue=query.get("partNumber") or "",
        )
    if "versionId" in query and method in ("PUT", "POST") and subresource in ("", "uploadId"):
        raise InvalidArgument(
            "This operation does not accept a version-id.",
            ArgumentName="versionId",
            ArgumentValue=query.get("versionId") or "",
        )
