"""The version ids that clients see: ``null``, or stamp and id of the version as text.

The stamp is what a version is found by, so that asking for one is one step. 24 bytes are 32
characters of the alphabet for URLs, and the first is a letter.
"""

from __future__ import annotations

import base64
import binascii
import struct
from typing import TYPE_CHECKING

from rucket.model.errors import InvalidArgument
from rucket.model.records import NULL_VERSION, VersionName

if TYPE_CHECKING:
    from rucket.model.records import ObjectMetadata

NULL_VERSION_ID = "null"
_HLC = struct.Struct(">Q")
_LENGTH = 32


def version_id_of(metadata: ObjectMetadata) -> str:
    """The version id that clients see."""
    return format_version_id(
        metadata.hlc, metadata.version_id, is_null_version=metadata.is_null_version
    )


def format_version_id(hlc: int, version_id: bytes, *, is_null_version: bool) -> str:
    """The version id that clients see for this stamp and id."""
    if is_null_version:
        return NULL_VERSION_ID
    return base64.urlsafe_b64encode(_HLC.pack(hlc) + version_id).decode()


def parse_version_id(text: str) -> VersionName:
    """The version that a client calls so; there may be none.

    Raises:
        InvalidArgument: no version is ever called so.
    """
    if text == NULL_VERSION_ID:
        return NULL_VERSION
    if len(text) == _LENGTH:
        try:
            packed = base64.b64decode(text, altchars=b"-_", validate=True)
            return VersionName(_HLC.unpack_from(packed)[0], packed[_HLC.size :])
        except (binascii.Error, ValueError, struct.error):
            pass
    what = "Invalid version id specified" if text else "Version id cannot be the empty string"
    raise InvalidArgument(what, ArgumentName="versionId", ArgumentValue=text)
