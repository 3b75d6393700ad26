"""Backup format for blobs. Each blob is split into pieces that are small enough to fit in memory.

::

    blobs/SHARD/ID      first piece, written last, so its presence implies a complete blob
    blobs/SHARD/ID.N    further pieces, numbered from 1

    piece   magic "RKBP", format_version u16, zero u16, size_bytes u64 of the blob, data,
            crc u32 over the file name and all preceding bytes

All numbers are little-endian. SHARD is two hexadecimal digits of the CRC32C of the blob ID. The
checksum covers the file name, so a misplaced file is detected.
"""

from __future__ import annotations

import re
import struct
from typing import TYPE_CHECKING, Final

from rucket.model.encoding.crc32c import crc32c
from rucket.model.errors import CorruptionError
from rucket.model.formats import unknown_format
from rucket.model.names import BlobId
from rucket.ports.backup_target import BLOBS

if TYPE_CHECKING:
    from rucket.ports.backup_target import BackupTarget

PIECE_SIZE_BYTES: Final = 4 * 1024 * 1024
PIECE_FORMAT_VERSION: Final = 1

_HEADER: Final = struct.Struct("<4sHHQ")
_MAGIC: Final = b"RKBP"
_CRC: Final = struct.Struct("<I")
_SHARD_COUNT: Final = 1 << 8
_FILE_NAME: Final = re.compile(r"([0-9a-f]{32})(?:\.([1-9][0-9]{0,8}))?")

PIECE_FILE_SIZE_BYTES_MIN: Final = _HEADER.size + _CRC.size
PIECE_FILE_SIZE_BYTES_MAX: Final = PIECE_FILE_SIZE_BYTES_MIN + PIECE_SIZE_BYTES


def _name_of(blob_id: BlobId, number: int = 0) -> str:
    shard = crc32c(blob_id) % _SHARD_COUNT
    return f"{BLOBS}/{shard:02x}/{blob_id.hex()}" + (f".{number}" if number else "")


def piece_names(blob_id: BlobId, count: int) -> list[str]:
    """Returns the full names of the files of a blob that has `count` pieces."""
    return [_name_of(blob_id, number) for number in range(count)]


def blob_id_of_file(file_name: str) -> BlobId | None:
    """Parses the blob ID from the base name of a piece file. Returns None for any other name."""
    match = _FILE_NAME.fullmatch(file_name)
    return None if match is None else BlobId(bytes.fromhex(match[1]))


def parse_piece_name(name: str) -> tuple[BlobId, int] | None:
    """Parses the full name of a piece file into the blob ID and the piece number.

    Returns None if the name is not one that a restore would read.
    """
    match = _FILE_NAME.fullmatch(name.rpartition("/")[2])
    if match is None:
        return None
    piece = BlobId(bytes.fromhex(match[1])), int(match[2] or 0)
    return piece if _name_of(*piece) == name else None


def _piece_count(size_bytes: int) -> int:
    return max(1, -(-size_bytes // PIECE_SIZE_BYTES))


def encode_piece(name: str, blob_size_bytes: int, data: bytes) -> bytes:
    """Encodes the contents of a piece file."""
    header = _HEADER.pack(_MAGIC, PIECE_FORMAT_VERSION, 0, blob_size_bytes)
    crc = crc32c(data, crc32c(header, crc32c(name.encode())))
    return b"".join((header, data, _CRC.pack(crc)))


def decode_piece(name: str, content: bytes) -> tuple[int, bytes]:
    """Decodes a piece file into the size of the whole blob and the data of the piece.

    Raises:
        CorruptionError: The piece is corrupt.
        UnknownFormatError: The piece was written by a newer version of Rucket.
    """
    size_bytes = _read_header(name, content)
    if len(content) < _HEADER.size + _CRC.size:
        raise CorruptionError(name, "the file is truncated")
    end = len(content) - _CRC.size
    if _CRC.unpack_from(content, end)[0] != crc32c(content[:end], crc32c(name.encode())):
        raise CorruptionError(name, "checksum mismatch")
    return size_bytes, content[_HEADER.size : end]


def _read_header(name: str, content: bytes) -> int:
    if len(content) < _HEADER.size or not content.startswith(_MAGIC):
        raise CorruptionError(name, "the backup data file does not start with a valid header")
    _, format_version, _, size_bytes = _HEADER.unpack_from(content)
    if format_version != PIECE_FORMAT_VERSION:
        raise unknown_format(name, format_version, [PIECE_FORMAT_VERSION])
    return int(size_bytes)


def probe_blob(target: BackupTarget, blob_id: BlobId, listed_count: int = 0) -> int:
    """Returns a blob's piece count, or 0 if any piece is missing.

    Args:
        listed_count: Number of leading pieces that a listing has already confirmed. The remaining
            pieces are requested individually.
    """
    name = _name_of(blob_id)
    try:
        count = _piece_count(_read_header(name, target.read(name, _HEADER.size)))
        for number in range(max(1, listed_count), count):
            name = _name_of(blob_id, number)
            _read_header(name, target.read(name, _HEADER.size))
    except FileNotFoundError, CorruptionError:
        return 0
    return count


def piece_sizes(blob_size_bytes: int) -> list[int]:
    """Returns the number of data bytes in each piece of a blob."""
    offsets = range(0, max(1, blob_size_bytes), PIECE_SIZE_BYTES)
    return [min(PIECE_SIZE_BYTES, blob_size_bytes - offset) for offset in offsets]


def put_piece(
    target: BackupTarget, blob_id: BlobId, blob_size_bytes: int, number: int, data: bytes
) -> None:
    """Writes a piece durably. The caller must write piece 0 after all other pieces."""
    name = _name_of(blob_id, number)
    target.write(name, encode_piece(name, blob_size_bytes, data))


def verify_backed_up_blob(target: BackupTarget, blob_id: BlobId) -> int:
    """Reads and verifies a whole blob, and returns its size.

    Raises:
        CorruptionError: The blob is corrupt or missing.
    """
    size_bytes, first = _read_piece(target, blob_id, 0)
    found_bytes = len(first)
    for number in range(1, _piece_count(size_bytes)):
        found_bytes += len(_read_piece(target, blob_id, number)[1])
    if found_bytes != size_bytes:
        raise CorruptionError(
            _name_of(blob_id),
            f"the backup contains only {found_bytes} of the blob's {size_bytes} bytes",
        )
    return size_bytes


def _read_piece(target: BackupTarget, blob_id: BlobId, number: int) -> tuple[int, bytes]:
    name = _name_of(blob_id, number)
    try:
        return decode_piece(name, target.read(name))
    except FileNotFoundError as error:
        raise CorruptionError(name, "the file is missing") from error


class BackedUpBlobs:
    """Read access to the blobs of a backup."""

    def __init__(self, target: BackupTarget) -> None:
        self._target = target

    def open(self, blob_id: BlobId) -> BackedUpBlob:
        """Returns a reader for a blob. A missing blob is not detected until `read` is called."""
        return BackedUpBlob(self._target, blob_id)


class BackedUpBlob:
    """Reads a single blob from a backup."""

    def __init__(self, target: BackupTarget, blob_id: BlobId) -> None:
        self._target = target
        self._blob_id = blob_id

    def read(self, offset: int, size_bytes: int) -> bytes:
        """Reads and verifies exactly `size_bytes` bytes, starting at `offset`.

        Raises:
            CorruptionError: The data is corrupt or missing.
        """
        first, start = divmod(offset, PIECE_SIZE_BYTES)
        last = max(first, (offset + size_bytes - 1) // PIECE_SIZE_BYTES)
        pieces = [
            _read_piece(self._target, self._blob_id, number)[1] for number in range(first, last + 1)
        ]
        found = b"".join(pieces)[start : start + size_bytes]
        if len(found) != size_bytes:
            raise CorruptionError(
                _name_of(self._blob_id), "the blob is shorter than the object's metadata specifies"
            )
        return found

    def close(self) -> None:
        """Does nothing, because the reader holds no open files."""
