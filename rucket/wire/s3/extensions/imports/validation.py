"""Validates the changes of an import, whose values come from another store."""

from __future__ import annotations

import re
from typing import TYPE_CHECKING, Final

from rucket.model.buckets.configurations import OBJECT_LOCK, Tag
from rucket.model.encoding.header_values import is_header_value
from rucket.model.errors import InvalidArgument, InvalidRequest, MetadataTooLarge
from rucket.model.identifiers.imported_ids import FOREIGN_ID
from rucket.model.names import check_object_key
from rucket.model.objects.checksums import ChecksumAlgorithm, ChecksumType
from rucket.model.objects.imports import PutVersion, RemoveVersion
from rucket.model.records import UNDECODABLE
from rucket.state.versions.object_lock import COMPLIANCE, GOVERNANCE
from rucket.validation.configurations import OBJECT_TAGS_MAX, check_tags
from rucket.wire.http.headers import collect_content_headers
from rucket.wire.s3.protocol.checksums import parse_digest
from rucket.wire.s3.protocol.header_text import decode_text
from rucket.wire.s3.protocol.user_metadata import PREFIX

if TYPE_CHECKING:
    import msgspec

    from rucket.model.objects.imports import Change
    from rucket.model.records import BucketInfo


HEADERS_BYTES_MAX: Final = 16 * 1024
"""Other stores accept more than the 2 KiB of user metadata that S3 allows in a PUT."""

_HEADER_NAME: Final = re.compile(r"[a-z0-9!#$%&'*+.^_`|~-]+")
_PART_COUNT: Final = re.compile(r"-[0-9]{1,5}\Z")
_YEAR_10000_MS: Final = 253_402_300_800_000


def decode_document[T](decoder: msgspec.json.Decoder[T], document: bytes | bytearray) -> T:
    """Decodes a JSON document, or raises InvalidRequest."""
    try:
        return decoder.decode(document)
    except UNDECODABLE as error:
        raise InvalidRequest(f"The import request is malformed: {error}") from error


def check_change(bucket: BucketInfo, change: Change) -> None:
    """Raises S3Error if a change has a value that cannot be stored and served."""
    if not check_object_key(change.key):
        raise InvalidArgument("The key must not be empty.")
    _check_identifier("version ID", change.version_id)
    if isinstance(change, RemoveVersion):
        return
    check_tags([Tag(key=key, value=value) for key, value in change.tags.items()], OBJECT_TAGS_MAX)
    retention = change.retention
    if (retention or change.legal_hold) and OBJECT_LOCK not in bucket.configurations:
        raise InvalidRequest("The version is locked. Enable Object Lock on the destination bucket.")
    if retention is not None and not (
        retention.mode in (GOVERNANCE, COMPLIANCE)
        and 0 <= retention.retain_until_ms < _YEAR_10000_MS
    ):
        raise InvalidArgument("The retention has an unknown mode or an invalid date.")
    if isinstance(change, PutVersion):
        _check_data(change)


def _check_identifier(name: str, value: str) -> None:
    if not FOREIGN_ID.fullmatch(value):
        raise InvalidArgument(
            f"The {name} must have 1 to 255 letters, digits or characters from ._~+/=:@-"
        )


def _check_data(change: PutVersion) -> None:
    if change.is_delete_marker:
        data = change.size_bytes, change.etag, change.upload_id
        if any((*data, change.tags, change.retention, change.legal_hold)):
            raise InvalidArgument("A delete marker cannot have data, an ETag, tags or a lock.")
        return
    _check_identifier("ETag", change.etag)
    numbers = [each.number for each in change.parts]
    parts_bytes = sum(each.size_bytes for each in change.parts)
    if numbers and (numbers != sorted(set(numbers)) or parts_bytes != change.size_bytes):
        raise InvalidArgument("The parts must be in order and add up to the size of the version.")
    if (checksum := change.checksum) is not None:
        try:
            algorithm, _ = ChecksumAlgorithm(checksum.algorithm), ChecksumType(checksum.type)
        except ValueError as error:
            raise InvalidArgument("The checksum has an unknown algorithm or type.") from error
        parse_digest(algorithm, _PART_COUNT.sub("", checksum.value))
        for part in change.parts:
            if part.checksum:
                parse_digest(algorithm, part.checksum)


def stored_headers(change: PutVersion) -> tuple[dict[str, str], dict[str, str]]:
    """Returns a version's content headers and user metadata.

    Raises:
        InvalidArgument, MetadataTooLarge: The headers could not be sent in a response.
    """
    if change.is_delete_marker:
        return {}, {}
    headers = change.headers
    if sum(len(name) + len(value) for name, value in headers.items()) > HEADERS_BYTES_MAX:
        raise MetadataTooLarge(f"The version's headers exceed {HEADERS_BYTES_MAX} bytes.")
    for name, value in headers.items():
        is_latin_1 = max(value, default="") <= "\xff"
        if not (_HEADER_NAME.fullmatch(name) and is_header_value(value) and is_latin_1):
            raise InvalidArgument(f"The header {name[:100]!r} has an invalid name or value.")
    user_metadata = {
        name.removeprefix(PREFIX): decode_text(value)
        for name, value in headers.items()
        if name.startswith(PREFIX)
    }
    return collect_content_headers(headers), user_metadata
