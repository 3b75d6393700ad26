r"""Binary format of a mirror, which holds the replicas of a segment's blobs. No I/O.

A mirror is a sparse file with the format of a segment (`rucket.store.blobs.packed.segment_format`).
Each record is stored at the offset that is encoded in its blob ID. The fourth byte of a record is
its state::

    "RKT\xAD"   pending: the record may be incomplete, and it may not be durable
    "RKTR"      sealed: the whole record was synced before this byte was written
    "RKT\x21"   abandoned: the write or the sync failed

The seal is not synced, so an acknowledged record may revert to pending after a power failure.
"""

from __future__ import annotations

from typing import Final

import msgspec

from rucket.model.errors import CorruptionError, UnknownFormatError
from rucket.store.blobs.packed.segment_format import (
    RECORD_MAGIC,
    RecordHeader,
    decode_record_header,
    has_tombstone,
)

STATE_OFFSET_BYTES: Final = 3
SEALED: Final = RECORD_MAGIC[STATE_OFFSET_BYTES:]
PENDING: Final = b"\xad"
ABANDONED: Final = b"\x21"

PREFIX_SIZE_BYTES: Final = 8
"""The length of the ID prefix that all blobs in a mirror share. The prefix consists of the blob
kind, the device number and the segment ID.
"""

_MAGIC_PREFIX: Final = RECORD_MAGIC[:STATE_OFFSET_BYTES]
_MAGICS: Final = (RECORD_MAGIC, _MAGIC_PREFIX + PENDING, _MAGIC_PREFIX + ABANDONED)


class MirrorRecord(msgspec.Struct, frozen=True):
    """A record in a mirror file.

    Attributes:
        state: `SEALED`, `PENDING` or `ABANDONED`.
        header: The record header, or None if it is unreadable.
        damage: The reason why the header is unreadable, or an empty string.
        is_deleted: Whether the record has a tombstone or was abandoned.
    """

    offset_bytes: int
    state: bytes
    header: RecordHeader | None
    damage: str = ""
    is_deleted: bool = False


def segment_id_of(prefix: bytes) -> bytes:
    """Returns the segment ID in a packed blob's ID or in a mirror's ID prefix."""
    return prefix[2:PREFIX_SIZE_BYTES]


def as_pending(encoded_header: bytes) -> bytes:
    """Converts an encoded record header into the header of a pending record."""
    return _MAGIC_PREFIX + PENDING + encoded_header[len(RECORD_MAGIC) :]


def decode_mirror_record(
    data: bytes, prefix: bytes, offset_bytes: int, path: str
) -> MirrorRecord | None:
    """Decodes the record that starts with `data`. Returns None if no record starts there."""
    if not data.startswith(_MAGICS):
        return None
    state = data[STATE_OFFSET_BYTES : len(RECORD_MAGIC)]
    if state != SEALED:
        data = RECORD_MAGIC + data[len(RECORD_MAGIC) :]
    is_abandoned = state == ABANDONED
    try:
        header = decode_record_header(data, segment_id_of(prefix), offset_bytes, path)
    except (CorruptionError, UnknownFormatError) as error:
        damage = f"record at offset {offset_bytes}: {error}"
        return MirrorRecord(offset_bytes, state, None, damage, is_abandoned or has_tombstone(data))
    return MirrorRecord(offset_bytes, state, header, "", is_abandoned or header.is_deleted)
