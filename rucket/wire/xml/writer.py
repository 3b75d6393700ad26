"""Renders XML response documents.

ETags are passed without quotes, times as milliseconds since the epoch, and keys as the client sent
them. ``url_encoded`` corresponds to ``encoding-type=url``. `owners` maps canonical IDs to display
names. Documents are built with f-strings, because listing 1,000 keys is a hot path. Source: S3 API
Reference, the section on each operation.
"""

from __future__ import annotations

from functools import lru_cache
from typing import TYPE_CHECKING

from rucket.model.errors import S3Error
from rucket.model.hlc import LOGICAL_BITS, physical_ms_of
from rucket.model.identifiers import imported_ids
from rucket.model.identifiers.imported_ids import IMPORTED_ID_BYTES_MIN, listed_modified_ms
from rucket.model.identifiers.version_ids import version_id_of
from rucket.model.names import BUCKET_ARN_PREFIX
from rucket.wire.http.percent_encoding import is_unreserved, uri_encode, uri_encode_keys
from rucket.wire.http.timestamps import format_exact_iso8601, format_iso8601, format_iso8601_second
from rucket.wire.xml.escaping import escape, escape_lossy, prefix_element

if TYPE_CHECKING:
    from collections.abc import Callable, Iterable, Mapping, Sequence

    from rucket.model.records import BucketInfo, Checksum, MultipartUpload, ObjectMetadata
    from rucket.service.s3.listing import ListedObject, ListingQuery, ObjectPage
    from rucket.service.s3.objects import DeletedObject
    from rucket.service.s3.upload_listing import ListedUpload, PartPage, UploadPage, UploadQuery
    from rucket.service.s3.version_listing import ListedVersion, VersionPage, VersionQuery
    from rucket.wire.xml.reader import ObjectToDelete

    Owners = Mapping[str, str]
    Encode = Callable[[str], str]

DECLARATION = '<?xml version="1.0" encoding="UTF-8"?>\n'
_DEFAULT_ENCRYPTION = "ApplyServerSideEncryptionByDefault"
NAMESPACE = "http://s3.amazonaws.com/doc/2006-03-01/"
_HLC_SECOND = 1000 << LOGICAL_BITS


def document(root: str, *contents: str, namespace: str = NAMESPACE) -> bytes:
    """Wraps the given XML fragments in a root element. The fragments are joined only once, because
    a listing is about 300 KiB.
    """
    start = f'{DECLARATION}<{root} xmlns="{namespace}">'
    return "".join([start, *contents, f"</{root}>"]).encode()


def write_empty_annotations(bucket: str, key: str) -> bytes:
    """Renders the ListObjectAnnotations response for an object without annotations."""
    return document(
        "ListObjectAnnotationsOutput",
        f"<Annotations></Annotations><Bucket>{escape(bucket)}</Bucket><Key>{escape(key)}</Key>"
        "<AnnotationCount>0</AnnotationCount>",
    )


def write_list_all_my_buckets(
    owner_id: str,
    owner_name: str,
    buckets: Iterable[BucketInfo],
    region_of: Callable[[BucketInfo], str],
    prefix: str | None = None,
    next_token: str | None = None,
) -> bytes:
    """Renders the ListBuckets response."""
    entries = "".join(
        f"<Bucket><Name>{escape(bucket.name)}</Name>"
        f"<CreationDate>{format_iso8601(physical_ms_of(bucket.created_hlc))}</CreationDate>"
        f"{_element_if_nonempty('BucketRegion', region_of(bucket))}"
        f"<BucketArn>{BUCKET_ARN_PREFIX}{escape(bucket.name)}</BucketArn></Bucket>"
        for bucket in buckets
    )
    return document(
        "ListAllMyBucketsResult",
        f"<Owner>{user_elements(owner_id, owner_name)}</Owner><Buckets>{entries}</Buckets>"
        f"{_optional('ContinuationToken', next_token)}{_optional('Prefix', prefix)}",
    )


def write_location_constraint(location: str) -> bytes:
    """Renders the GetBucketLocation response. An empty ``location`` means us-east-1."""
    return document("LocationConstraint", escape(location))


def write_server_side_encryption_configuration(
    algorithm: str,
    *,
    kms_key_id: str | None = None,
    is_bucket_key_enabled: bool,
    blocked: Sequence[str] = (),
) -> bytes:
    """Renders the GetBucketEncryption response. Without an algorithm, it lists only blocked
    types.
    """
    default = (
        f"<SSEAlgorithm>{escape(algorithm)}</SSEAlgorithm>{_optional('KMSMasterKeyID', kms_key_id)}"
    )
    kinds = "".join(f"<EncryptionType>{escape(kind)}</EncryptionType>" for kind in blocked)
    return document(
        "ServerSideEncryptionConfiguration",
        "<Rule>",
        f"<{_DEFAULT_ENCRYPTION}>{default}</{_DEFAULT_ENCRYPTION}>" if algorithm else "",
        boolean_element("BucketKeyEnabled", is_bucket_key_enabled),
        f"<BlockedEncryptionTypes>{kinds}</BlockedEncryptionTypes>" if kinds else "",
        "</Rule>",
    )


def write_list_bucket(
    bucket: str,
    query: ListingQuery,
    page: ObjectPage,
    owners: Owners,
    restores: Mapping[str, str],
    *,
    url_encoded: bool,
) -> bytes:
    """Renders the ListObjects (version 1) response.

    NextMarker is included only with a delimiter. Otherwise, the client continues from the last key.

    Args:
        restores: the optional elements, such as RestoreStatus, by key.
    """
    encode = _key_encoder(url_encoded)
    return document(
        "ListBucketResult",
        f"<Name>{escape(bucket)}</Name>"
        f"{prefix_element(query.prefix, url_encoded=url_encoded)}"
        f"<Marker>{encode(query.after)}</Marker>"
        f"{_optional('NextMarker', page.next_after if query.delimiter else None, encode)}"
        f"<MaxKeys>{query.limit}</MaxKeys>"
        f"{_element_if_nonempty('Delimiter', query.delimiter, encode)}"
        f"{_encoding_type(url_encoded)}"
        f"{boolean_element('IsTruncated', page.is_truncated)}",
        *_contents(page.objects, owners, restores, encode),
        *_common_prefixes(page.common_prefixes, encode),
    )


def write_list_bucket_v2(
    bucket: str,
    query: ListingQuery,
    page: ObjectPage,
    owners: Owners,
    restores: Mapping[str, str],
    *,
    url_encoded: bool,
    token: str | None = None,
    next_token: str | None = None,
    start_after: str | None = None,
) -> bytes:
    """Renders the ListObjectsV2 response."""
    encode = _key_encoder(url_encoded)
    key_count = len(page.objects) + len(page.common_prefixes)
    return document(
        "ListBucketResult",
        f"<Name>{escape(bucket)}</Name>{prefix_element(query.prefix, url_encoded=url_encoded)}"
        f"{_optional('ContinuationToken', token)}{_optional('NextContinuationToken', next_token)}"
        f"{_optional('StartAfter', start_after, encode)}"
        f"<KeyCount>{key_count}</KeyCount><MaxKeys>{query.limit}</MaxKeys>"
        f"{_element_if_nonempty('Delimiter', query.delimiter, encode)}"
        f"{_encoding_type(url_encoded)}{boolean_element('IsTruncated', page.is_truncated)}",
        *_contents(page.objects, owners, restores, encode),
        *_common_prefixes(page.common_prefixes, encode),
    )


def write_list_versions(
    bucket: str,
    query: VersionQuery,
    page: VersionPage,
    owners: Owners,
    version_id_marker: str = "",
    restore_element: Callable[[ObjectMetadata], str] | None = None,
    *,
    url_encoded: bool,
    metadata_elements: Sequence[str] = (),
) -> bytes:
    """Renders the ListObjectVersions response.

    Args:
        metadata_elements: additional elements for each version, in the order of the page.
    """
    encode = _key_encoder(url_encoded)
    listed = [entry for entry in page.entries if not isinstance(entry, str)]
    versions = _versions(listed, owners, encode, restore_element)
    for index, elements in enumerate(metadata_elements):
        versions[index] = versions[index].replace("</Version>", f"{elements}</Version>")
    return document(
        "ListVersionsResult",
        f"<Name>{escape(bucket)}</Name>"
        f"{prefix_element(query.prefix, url_encoded=url_encoded)}"
        f"<KeyMarker>{encode(query.key_marker)}</KeyMarker>"
        f"<VersionIdMarker>{escape(version_id_marker)}</VersionIdMarker>"
        f"{_next_markers(page.entries[-1], encode) if page.is_truncated else ''}"
        f"<MaxKeys>{query.limit}</MaxKeys>"
        f"{_element_if_nonempty('Delimiter', query.delimiter, encode)}"
        f"{_encoding_type(url_encoded)}"
        f"{boolean_element('IsTruncated', page.is_truncated)}",
        *versions,
        *_common_prefixes([entry for entry in page.entries if isinstance(entry, str)], encode),
    )


def write_delete(
    results: Sequence[tuple[ObjectToDelete, DeletedObject | S3Error]],
    message_of: Callable[[S3Error], str],
    *,
    is_quiet: bool = False,
) -> bytes:
    """Renders the DeleteObjects response. In quiet mode, it lists only failures."""
    deleted = [
        _deleted(item, outcome)
        for item, outcome in results
        if not is_quiet and not isinstance(outcome, S3Error)
    ]
    failures = [
        f"<Error><Key>{escape_lossy(item.key)}</Key>{_optional('VersionId', item.version_id)}"
        f"<Code>{escape(error.code)}</Code><Message>{escape(message_of(error))}</Message></Error>"
        for item, error in results
        if isinstance(error, S3Error)
    ]
    return document("DeleteResult", *deleted, *failures)


def write_copy(root: str, etag: str, modified_ms: int, checksum: Checksum | None) -> bytes:
    """Renders the CopyObject or UploadPartCopy response, depending on `root`."""
    return document(
        root,
        f"<LastModified>{format_iso8601(modified_ms)}</LastModified>"
        f"<ETag>&quot;{escape(etag)}&quot;</ETag>{_checksum(checksum, with_type=True)}",
    )


def write_initiate_multipart_upload(bucket: str, key: str, upload_id: str) -> bytes:
    """Renders the CreateMultipartUpload response."""
    return document(
        "InitiateMultipartUploadResult",
        f"<Bucket>{escape(bucket)}</Bucket><Key>{escape(key)}</Key><UploadId>{upload_id}</UploadId>",
    )


def write_complete_multipart_upload(
    location: str, bucket: str, key: str, etag: str, checksum: Checksum | None
) -> bytes:
    """Renders the CompleteMultipartUpload response. `location` is the object's URL."""
    return document(
        "CompleteMultipartUploadResult",
        f"<Location>{escape(location)}</Location><Bucket>{escape(bucket)}</Bucket>"
        f"<Key>{escape(key)}</Key><ETag>&quot;{escape(etag)}&quot;</ETag>"
        f"{_checksum(checksum, with_type=True)}",
    )


def write_list_parts(
    bucket: str,
    key: str,
    upload: MultipartUpload,
    page: PartPage,
    owners: Owners,
    *,
    after: int,
    limit: int,
) -> bytes:
    """Renders the ListParts response."""
    parts = "".join(
        f"<Part><PartNumber>{number}</PartNumber>"
        f"<LastModified>{format_iso8601(physical_ms_of(part.hlc))}</LastModified>"
        f"<ETag>&quot;{part.etag}&quot;</ETag>{_checksum(part.checksum, with_type=False)}"
        f"<Size>{part.size_bytes}</Size></Part>"
        for number, part in page.parts
    )
    next_marker = page.parts[-1][0] if page.parts else after
    return document(
        "ListPartsResult",
        f"<Bucket>{escape(bucket)}</Bucket><Key>{escape(key)}</Key>"
        f"<UploadId>{upload.upload_id.hex()}</UploadId>{_users_of(upload, owners)}"
        f"<PartNumberMarker>{after}</PartNumberMarker>"
        f"<NextPartNumberMarker>{next_marker}</NextPartNumberMarker>"
        f"<MaxParts>{limit}</MaxParts>{boolean_element('IsTruncated', page.is_truncated)}"
        f"{_checksum_kind(upload)}{parts}",
    )


def write_list_multipart_uploads(
    bucket: str,
    query: UploadQuery,
    page: UploadPage,
    owners: Owners,
    upload_id_marker: str = "",
    *,
    url_encoded: bool,
) -> bytes:
    """Renders the ListMultipartUploads response."""
    encode = _key_encoder(url_encoded)
    return document(
        "ListMultipartUploadsResult",
        f"<Bucket>{escape(bucket)}</Bucket><KeyMarker>{encode(query.key_marker)}</KeyMarker>"
        f"<UploadIdMarker>{escape(upload_id_marker)}</UploadIdMarker>"
        f"<NextKeyMarker>{encode(page.next_key_marker)}</NextKeyMarker>"
        f"<NextUploadIdMarker>{page.next_upload_id_marker.hex()}</NextUploadIdMarker>"
        f"{prefix_element(query.prefix, url_encoded=url_encoded)}"
        f"{_element_if_nonempty('Delimiter', query.delimiter, encode)}{_encoding_type(url_encoded)}"
        f"<MaxUploads>{query.limit}</MaxUploads>"
        f"{boolean_element('IsTruncated', page.is_truncated)}",
        *(_upload(entry, owners, encode) for entry in page.uploads),
        *_common_prefixes(page.common_prefixes, encode),
    )


def boolean_element(name: str, value: bool) -> str:  # noqa: FBT001 - the element's value
    """Renders ``<name>true</name>`` or ``<name>false</name>``."""
    return f"<{name}>{'true' if value else 'false'}</{name}>"


def user_elements(canonical_id: str, display_name: str) -> str:
    """Renders the ID and DisplayName elements of a user."""
    return f"<ID>{escape(canonical_id)}</ID><DisplayName>{escape(display_name)}</DisplayName>"


def _key_encoder(url_encoded: bool) -> Encode:  # noqa: FBT001
    return _url_encode if url_encoded else escape


def _url_encode(text: str) -> str:
    """Percent-encodes everything except ``/``. The result needs no XML escaping."""
    return uri_encode(text.encode("utf-8", "surrogatepass"), keep_slash=True)


def _optional(name: str, value: str | None, encode: Encode = escape) -> str:
    return "" if value is None else f"<{name}>{encode(value)}</{name}>"


def _element_if_nonempty(name: str, value: str, encode: Encode = escape) -> str:
    return f"<{name}>{encode(value)}</{name}>" if value else ""


def _last_modified(metadata: ObjectMetadata) -> str:
    """Formats a version's date. An imported version keeps the milliseconds of its source."""
    if len(metadata.version_id) > IMPORTED_ID_BYTES_MIN:
        return format_exact_iso8601(imported_ids.modified_ms(metadata))
    return format_iso8601_second(metadata.hlc // _HLC_SECOND)


def _encoding_type(url_encoded: bool) -> str:  # noqa: FBT001
    return "<EncodingType>url</EncodingType>" if url_encoded else ""


def _owner(element: str, canonical_id: str, owners: Owners) -> str:
    name = owners.get(canonical_id)
    return "" if name is None else f"<{element}>{user_elements(canonical_id, name)}</{element}>"


def _contents(
    entries: Sequence[ListedObject], owners: Owners, restores: Mapping[str, str], encode: Encode
) -> list[str]:
    """Renders the listing entries.

    A page can have a thousand entries, so they are rendered in a single pass, and the helper
    functions called for each entry are cached.
    """
    owner_elements = {owner_id: _owner("Owner", owner_id, owners) for owner_id in owners}
    contents = [
        f"<Contents><Key>{key}</Key>"
        f"<LastModified>{date}</LastModified>"
        f"<ETag>&quot;{entry.etag}&quot;</ETag>"
        f"{_algorithm_and_type(each.algorithm, each.type) if (each := entry.checksum) else ''}"
        f"<Size>{entry.size_bytes}</Size>{owner_elements.get(entry.owner_id, '')}"
        f"<StorageClass>{entry.storage_class}</StorageClass></Contents>"
        for key, (_, entry) in zip(
            _encoded_keys([key for key, _ in entries], encode), entries, strict=True
        )
        for date in [
            format_exact_iso8601(listed_modified_ms(entry))
            if len(entry.version_id) > IMPORTED_ID_BYTES_MIN
            else format_iso8601_second(entry.hlc // _HLC_SECOND)
        ]
    ]
    for index, (key, _) in enumerate(entries) if restores else ():
        end = f"{restores.get(key, '')}</Contents>"
        contents[index] = contents[index].removesuffix("</Contents>") + end
    return contents


def _encoded_keys(keys: Sequence[str], encode: Encode) -> Sequence[str]:
    """Encodes the keys for a listing.

    All keys are first checked at once, because usually none of them needs encoding.
    """
    if is_unreserved("".join(keys)):
        return keys
    return uri_encode_keys(keys) if encode is _url_encode else [encode(key) for key in keys]


@lru_cache(maxsize=32)
def _algorithm_and_type(algorithm: str, kind: str) -> str:
    return f"<ChecksumAlgorithm>{algorithm}</ChecksumAlgorithm><ChecksumType>{kind}</ChecksumType>"


def _common_prefixes(prefixes: Sequence[str], encode: Encode) -> list[str]:
    if not prefixes:
        return []
    separator = "</Prefix></CommonPrefixes><CommonPrefixes><Prefix>"
    joined = separator.join(_encoded_keys(prefixes, encode))
    return [f"<CommonPrefixes><Prefix>{joined}</Prefix></CommonPrefixes>"]


def _next_markers(last: ListedVersion | str, encode: Encode) -> str:
    """Renders the markers for the next page. A common prefix has no version ID marker."""
    if isinstance(last, str):
        return f"<NextKeyMarker>{encode(last)}</NextKeyMarker>"
    return (
        f"<NextKeyMarker>{encode(last.key)}</NextKeyMarker>"
        f"<NextVersionIdMarker>{version_id_of(last.metadata)}</NextVersionIdMarker>"
    )


def _versions(
    entries: Sequence[ListedVersion],
    owners: Owners,
    encode: Encode,
    restore_element: Callable[[ObjectMetadata], str] | None,
) -> list[str]:
    """Renders versions and delete markers in a single pass, like `_contents`."""
    owner_elements = {owner_id: _owner("Owner", owner_id, owners) for owner_id in owners}
    keys = _encoded_keys([entry.key for entry in entries], encode)
    etags = _encoded_keys([entry.metadata.etag for entry in entries], escape)
    rendered = []
    for key, etag, (_, metadata, is_latest) in zip(keys, etags, entries, strict=True):
        owner = owner_elements.get(metadata.owner_id, "")
        head = (
            f"<Key>{key}</Key><VersionId>{version_id_of(metadata)}</VersionId>"
            f"<IsLatest>{'true' if is_latest else 'false'}</IsLatest>"
            f"<LastModified>{_last_modified(metadata)}</LastModified>"
        )
        if metadata.is_delete_marker:
            rendered.append(f"<DeleteMarker>{head}{owner}</DeleteMarker>")
            continue
        checksum = metadata.checksum
        rendered.append(
            f"<Version>{head}<ETag>&quot;{etag}&quot;</ETag>"
            f"{_algorithm_and_type(checksum.algorithm, checksum.type) if checksum else ''}"
            f"<Size>{metadata.size_bytes}</Size>{owner}"
            f"<StorageClass>{metadata.storage_class}</StorageClass>"
            f"{restore_element(metadata) if restore_element else ''}</Version>"
        )
    return rendered


def _deleted(item: ObjectToDelete, outcome: DeletedObject) -> str:
    marker = ""
    if outcome.is_delete_marker:
        marker = "<DeleteMarker>true</DeleteMarker>"
        marker += _optional("DeleteMarkerVersionId", outcome.version_id)
    version = _optional("VersionId", item.version_id)
    return f"<Deleted><Key>{escape_lossy(item.key)}</Key>{version}{marker}</Deleted>"


def _checksum(checksum: Checksum | None, *, with_type: bool) -> str:
    if checksum is None:
        return ""
    name = f"Checksum{checksum.algorithm}"
    kind = f"<ChecksumType>{checksum.type}</ChecksumType>" if with_type else ""
    return f"<{name}>{escape(checksum.value)}</{name}>{kind}"


def _users_of(upload: MultipartUpload, owners: Owners) -> str:
    """Renders an upload's initiator, owner and storage class."""
    return (
        f"{_owner('Initiator', upload.initiator_id, owners)}"
        f"{_owner('Owner', upload.template.owner_id, owners)}"
        f"<StorageClass>{upload.template.storage_class}</StorageClass>"
    )


def _checksum_kind(upload: MultipartUpload) -> str:
    algorithm = _element_if_nonempty("ChecksumAlgorithm", upload.checksum_algorithm)
    return algorithm + _element_if_nonempty("ChecksumType", upload.checksum_type)


def _upload(entry: ListedUpload, owners: Owners, encode: Encode) -> str:
    upload = entry.upload
    return (
        f"<Upload><Key>{encode(entry.key)}</Key><UploadId>{upload.upload_id.hex()}</UploadId>"
        f"{_users_of(upload, owners)}"
        f"<Initiated>{format_iso8601(physical_ms_of(upload.initiated_hlc))}</Initiated>"
        f"{_checksum_kind(upload)}</Upload>"
    )
