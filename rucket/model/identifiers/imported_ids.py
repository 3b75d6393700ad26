"""The internal ID of an imported version, which carries the source's version ID and date.

Rows, tombstones, events and messages all contain a version's internal ID, so they need no extra
fields. The timestamp of an imported version only determines its order.

::

    random (16 bytes), FF, length of the source's ID (u8), origin (8), date in ms (u64), source's ID
"""

from __future__ import annotations

import hashlib
import re
import struct
from typing import TYPE_CHECKING, Final

import msgspec

from rucket.model.hlc import LOGICAL_BITS
from rucket.model.names import ID_SIZE_BYTES

if TYPE_CHECKING:
    from rucket.model.records import ObjectMetadata, ObjectSummary

FOREIGN_ID: Final = re.compile(r"[A-Za-z0-9._~+/=:@-]{1,255}")
"""The version IDs that can be imported. They need no escaping in XML or in a header."""

IMPORTED: Final = "/imported"
"""Marks an import's log timestamp in `VersionHistory.changed` or `Tombstone.seen`."""

_MARKER: Final = b"\xff"
_HEADER: Final = struct.Struct(">16scB8sQ")
IMPORTED_ID_BYTES_MIN: Final = _HEADER.size


def origin_of(source: str, key: str) -> bytes:
    """Identifies an object in a source bucket."""
    return hashlib.blake2b(msgspec.msgpack.encode((source, key)), digest_size=8).digest()


def imported_id(random: bytes, origin: bytes, date_ms: int, foreign_id: str) -> bytes:
    """Builds an internal ID. `foreign_id` must match `FOREIGN_ID`."""
    return _HEADER.pack(random, _MARKER, len(foreign_id), origin, date_ms) + foreign_id.encode()


def is_imported(version_id: bytes) -> bool:
    """Returns whether an internal ID belongs to an imported version."""
    return len(version_id) > IMPORTED_ID_BYTES_MIN


def is_imported_from(version_id: bytes, source: str, key: str) -> bool:
    """Returns whether an import from `source` created a version under this key."""
    return is_imported(version_id) and _HEADER.unpack_from(version_id)[3] == origin_of(source, key)


def foreign_id_of(version_id: bytes) -> str:
    """Returns the ID that an imported version had in its source."""
    return version_id[_HEADER.size :].decode("latin-1")


def split_internal_id(data: bytes) -> tuple[bytes, str]:
    """Splits an internal ID of either kind from the UTF-8 text that follows it."""
    end = ID_SIZE_BYTES
    if data[end : end + 1] == _MARKER:
        end = _HEADER.size + data[end + 1]
    return data[:end], data[end:].decode()


def modified_ms(metadata: ObjectMetadata) -> int:
    """Returns the Last-Modified of a version in milliseconds since the Unix epoch."""
    if len(metadata.version_id) > IMPORTED_ID_BYTES_MIN:
        return int(_HEADER.unpack_from(metadata.version_id)[4])
    return metadata.hlc >> LOGICAL_BITS


def listed_modified_ms(summary: ObjectSummary) -> int:
    """Returns the Last-Modified of a listed imported object in Unix milliseconds."""
    return int(_HEADER.unpack_from(msgspec.msgpack.decode(summary.version_id))[4])


def written_hlc(metadata: ObjectMetadata) -> int:
    """Returns a version's timestamp, or for an imported version the time at which it was logged."""
    if metadata.history is None or not is_imported(metadata.version_id):
        return metadata.hlc
    return metadata.history.changed.get(IMPORTED, metadata.hlc)
