"""Inspects a blob file block by block and reports all damage. All calls block."""

from __future__ import annotations

from contextlib import closing
from dataclasses import dataclass, field
from typing import TYPE_CHECKING

from rucket.model.encoding.crc32c import crc32c
from rucket.model.errors import CorruptionError, UnknownFormatError
from rucket.store.blobs.files.blob_file_format import (
    CHECKSUM_SIZE_BYTES,
    FOOTER_SIZE_BYTES,
    decode_checksums,
    decode_footer,
)

if TYPE_CHECKING:
    from rucket.ports.disk import Disk, File
    from rucket.store.blobs.files.blob_file_format import Footer


@dataclass(slots=True)
class BlobInspection:
    """The result of inspecting a blob file.

    Attributes:
        footer: The decoded footer, or None if it is unreadable.
        damage: Description of any damage outside the data blocks, or an empty string.
        damaged_blocks: Numbers of the blocks with a checksum mismatch.
    """

    path: str
    file_size_bytes: int
    footer: Footer | None = None
    damage: str = ""
    damaged_blocks: list[int] = field(default_factory=list)

    @property
    def is_intact(self) -> bool:
        """Whether the file is intact."""
        return not self.damage and not self.damaged_blocks


def inspect_blob(disk: Disk, path: str) -> BlobInspection:
    """Reads a whole blob file and records any damage.

    Raises:
        FileNotFoundError: The file does not exist.
        DeviceError: The file cannot be read.
    """
    with closing(disk.open(path)) as file:
        inspection = BlobInspection(path, file.size_bytes())
        try:
            _read(file, inspection)
        except (CorruptionError, UnknownFormatError) as error:
            inspection.damage = str(error)
    return inspection


def _read(file: File, inspection: BlobInspection) -> None:
    start = max(0, inspection.file_size_bytes - FOOTER_SIZE_BYTES)
    footer = decode_footer(file.read_at(start, FOOTER_SIZE_BYTES), inspection.path)
    inspection.footer = footer
    if footer.file_size_bytes != inspection.file_size_bytes:
        detail = (
            f"the footer specifies {footer.file_size_bytes} bytes, but the file has "
            f"{inspection.file_size_bytes}"
        )
        raise CorruptionError(inspection.path, detail)
    table = file.read_at(footer.data_size_bytes, footer.block_count * CHECKSUM_SIZE_BYTES)
    checksums = decode_checksums(table, footer, inspection.path)
    for number, checksum in enumerate(checksums):
        offset = number * footer.block_size_bytes
        size_bytes = min(footer.block_size_bytes, footer.data_size_bytes - offset)
        if crc32c(file.read_at(offset, size_bytes)) != checksum:
            inspection.damaged_blocks.append(number)
