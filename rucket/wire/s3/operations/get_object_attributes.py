"""GetObjectAttributes. Source: S3 API Reference, "GetObjectAttributes"."""

from __future__ import annotations

from bisect import bisect_right
from typing import TYPE_CHECKING, Final

import msgspec

from rucket.model.errors import InvalidArgument, InvalidRequest
from rucket.model.identifiers.version_ids import version_id_of
from rucket.service.s3.buckets import existing_bucket
from rucket.service.s3.objects import modified_ms
from rucket.service.s3.versions import accessible_metadata
from rucket.wire.http.headers import parse_number
from rucket.wire.http.timestamps import format_http_date
from rucket.wire.s3.objects.object_request import existing_object_access, requested_version
from rucket.wire.s3.protocol.operation import S3Request, S3Response, xml_response
from rucket.wire.s3.protocol.server_side_encryption import check_customer_key
from rucket.wire.xml.escaping import escape
from rucket.wire.xml.writer import boolean_element, document

if TYPE_CHECKING:
    from rucket.model.records import Checksum, ObjectMetadata
    from rucket.ports.index import Snapshot
    from rucket.service.context import ServiceContext

_HEADER: Final = "x-amz-object-attributes"
_MAX_PARTS: Final = "x-amz-max-parts"
_PART_MARKER: Final = "x-amz-part-number-marker"
_PARTS_MAX: Final = 1000
_ATTRIBUTES: Final = frozenset({"ETag", "Checksum", "ObjectParts", "StorageClass", "ObjectSize"})


async def get_object_attributes(request: S3Request, context: ServiceContext) -> S3Response:
    """Returns the requested attributes of an object version, without its data."""
    requested = {name.strip() for name in request.headers.get(_HEADER, "").split(",")} - {""}
    if not requested:
        raise InvalidRequest(f"Missing required header for this request: {_HEADER}")
    if unknown := requested - _ATTRIBUTES:
        raise InvalidArgument(
            "Invalid attribute name specified", ArgumentName=_HEADER, ArgumentValue=min(unknown)
        )
    limit, after = _number(request, _MAX_PARTS, _PARTS_MAX), _number(request, _PART_MARKER, 0)
    version = requested_version(request)

    def find(snapshot: Snapshot) -> ObjectMetadata:
        bucket = existing_bucket(snapshot, request.bucket or "")
        # Without permission to read the object, its attributes aren't readable either.
        accessible_metadata(snapshot, existing_object_access(request, "GetObject"), bucket, version)
        access = existing_object_access(request, "GetObjectAttributes")
        return accessible_metadata(snapshot, access, bucket, version)

    metadata = await context.index.look_up(find)
    check_customer_key(request, context.settings, metadata.encryption)
    elements = {
        "ETag": f"<ETag>{escape(metadata.etag)}</ETag>",
        "Checksum": _checksum(metadata.checksum),
        "ObjectParts": _parts(metadata, after, min(limit, _PARTS_MAX)),
        "StorageClass": f"<StorageClass>{metadata.storage_class}</StorageClass>",
        "ObjectSize": f"<ObjectSize>{metadata.size_bytes}</ObjectSize>",
    }
    body = "".join(text for name, text in elements.items() if name in requested)
    headers = [("last-modified", format_http_date(modified_ms(metadata)))]
    if not metadata.is_null_version:
        headers.append(("x-amz-version-id", version_id_of(metadata)))
    return xml_response(document("GetObjectAttributesResponse", body), headers)


def _number(request: S3Request, name: str, default: int) -> int:
    text = request.headers.get(name)
    if text is None:
        return default
    number = parse_number(text, len("1000000000"))
    if number is None:
        raise InvalidArgument(ArgumentName=name, ArgumentValue=text)
    return number


def _value(checksum: Checksum) -> str:
    name = f"Checksum{checksum.algorithm}"
    return f"<{name}>{escape(checksum.value)}</{name}>"


def _checksum(checksum: Checksum | None) -> str:
    if checksum is None:
        return ""
    kind = f"<ChecksumType>{checksum.type}</ChecksumType>"
    # HEAD appends the part count to the digest. Here, the count is in ObjectParts instead.
    digest = msgspec.structs.replace(checksum, value=checksum.value.partition("-")[0])
    return f"<Checksum>{_value(digest)}{kind}</Checksum>"


def _parts(metadata: ObjectMetadata, after: int, limit: int) -> str:
    """Renders the ObjectParts element, which S3 omits for objects that are not multipart."""
    if not metadata.parts:
        return ""
    first = bisect_right(metadata.parts, after, key=lambda part: part.part_number)
    page = metadata.parts[first : first + limit]
    is_truncated = first + len(page) < len(metadata.parts)
    next_marker = page[-1].part_number if page else after
    parts = "".join(
        f"<Part><PartNumber>{part.part_number}</PartNumber><Size>{part.size_bytes}</Size>"
        f"{'' if part.checksum is None else _value(part.checksum)}</Part>"
        for part in page
    )
    return (
        f"<ObjectParts><PartsCount>{len(metadata.parts)}</PartsCount>"
        f"<PartNumberMarker>{after}</PartNumberMarker>"
        f"<NextPartNumberMarker>{next_marker}</NextPartNumberMarker><MaxParts>{limit}</MaxParts>"
        f"{boolean_element('IsTruncated', is_truncated)}{parts}</ObjectParts>"
    )
