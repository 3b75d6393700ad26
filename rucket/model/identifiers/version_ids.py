"""Client-visible version IDs: ``null``, or the encoded HLC timestamp and ID of a version.

Versions are indexed by timestamp, so a version ID resolves with a single lookup. Together, the
timestamp and the ID take 24 bytes, which are encoded as 32 URL-safe base64 characters. The first
character is a letter. Imported versions keep their IDs (`rucket.state.versions.version_aliases`).
"""

from __future__ import annotations

import base64
import binascii
import struct
from typing import TYPE_CHECKING

from rucket.model.errors import InvalidArgument
from rucket.model.identifiers.imported_ids import IMPORTED_ID_BYTES_MIN, foreign_id_of
from rucket.model.records import NULL_VERSION, VersionName

if TYPE_CHECKING:
    from rucket.model.records import ObjectMetadata

NULL_VERSION_ID = "null"
_HLC = struct.Struct(">Q")
_LENGTH = 32


def version_id_of(metadata: ObjectMetadata) -> str:
    """Returns the version ID that clients see for this object version."""
    return format_version_id(
        metadata.hlc, metadata.version_id, is_null_version=metadata.is_null_version
    )


def format_version_id(hlc: int, version_id: bytes, *, is_null_version: bool) -> str:
    """Formats a timestamp and an internal ID as a client-visible version ID."""
    if is_null_version:
        return NULL_VERSION_ID
    if len(version_id) > IMPORTED_ID_BYTES_MIN:
        return foreign_id_of(version_id)
    return base64.urlsafe_b64encode(_HLC.pack(hlc) + version_id).decode()


def parse_version_id(text: str) -> VersionName:
    """Parses a client-supplied version ID. Does not check that the version exists.

    Raises:
        InvalidArgument: the version ID is malformed.
    """
    if text == NULL_VERSION_ID:
        return NULL_VERSION
    # Policies compare IDs as text, so the standard alphabet must not provide a second spelling.
    if len(text) == _LENGTH and "+" not in text and "/" not in text:
        try:
            packed = base64.b64decode(text, altchars=b"-_", ignorechars=b"")
            return VersionName(_HLC.unpack_from(packed)[0], packed[_HLC.size :])
        except binascii.Error, ValueError, struct.error:
            pass
    message = "Invalid version id specified" if text else "Version id cannot be the empty string"
    raise InvalidArgument(message, ArgumentName="versionId", ArgumentValue=text)
