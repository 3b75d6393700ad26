"""Small JSON documents with a version and a checksum, each in an atomically replaced file.

::

    {"format_version": 1, "check": CRC32C of the JSON of the content, keys sorted, NAME: content}

This module defines the envelope and the file handling. Each client module defines its own content
and file name.
"""

from __future__ import annotations

import json
import posixpath
from contextlib import closing, suppress
from dataclasses import dataclass
from typing import TYPE_CHECKING, Any, Final

from rucket.model.encoding.crc32c import crc32c
from rucket.model.errors import CorruptionError
from rucket.model.formats import unknown_format

if TYPE_CHECKING:
    from collections.abc import Callable

    from rucket.model.layout import Layout
    from rucket.ports.disk import Buffer, Disk

_TEMPORARY_SUFFIX: Final = ".new"


@dataclass(frozen=True)
class DocumentFormat[T]:
    """Defines how one type of document is encoded and decoded.

    Attributes:
        format_version: The version that is written, and the only version that is accepted.
        content_name: The JSON key of the content.
        to_json: Converts a value to JSON-compatible content.
        from_json: Converts content to a value. May raise ValueError, KeyError or TypeError for
            invalid content.
    """

    format_version: int
    content_name: str
    to_json: Callable[[T], object]
    from_json: Callable[[Any], T]

    def encode(self, value: T) -> bytes:
        """Encodes a value as a document."""
        content = self.to_json(value)
        document = {
            "format_version": self.format_version,
            "check": _checksum(content),
            self.content_name: content,
        }
        return json.dumps(document, indent=2).encode() + b"\n"

    def decode(self, text: bytes, name: str) -> T:
        """Decodes a document that `encode` produced.

        Raises:
            CorruptionError: The document is corrupt.
            UnknownFormatError: The document was written by a newer version of Rucket.
        """
        try:
            document = json.loads(text)
            format_version = int(document["format_version"])
            if format_version != self.format_version:
                raise unknown_format(name, format_version, [self.format_version])
            content = document[self.content_name]
            if document["check"] != _checksum(content):
                raise CorruptionError(name, "checksum mismatch")
            return self.from_json(content)
        except (ValueError, KeyError, TypeError, RecursionError) as error:
            raise CorruptionError(name, "the content is invalid") from error

    def read(self, disk: Disk, path: str) -> T:
        """Reads and decodes a document file. This call blocks.

        Raises:
            FileNotFoundError: The file does not exist.
            CorruptionError, UnknownFormatError: See `decode`.
            DeviceError: The file cannot be read.
        """
        return self.decode(read_small_file(disk, path), path)

    def write(self, disk: Disk, path: str, value: T) -> None:
        """Encodes a value and writes it with `replace_small_file`."""
        replace_small_file(disk, path, self.encode(value))


def _checksum(content: object) -> int:
    return crc32c(json.dumps(content, sort_keys=True).encode())


def read_small_file(disk: Disk, path: str) -> bytes:
    """Reads the entire contents of a small file. This call blocks.

    Raises:
        FileNotFoundError: The file does not exist.
        DeviceError: The file cannot be read.
    """
    with closing(disk.open(path)) as file:
        return file.read_at(0, file.size_bytes())


def create_small_file(disk: Disk, path: str, data: Buffer) -> None:
    """Atomically and durably creates a file that does not exist yet. This call blocks.

    Raises:
        StorageFullError, DeviceError: The file cannot be written.
    """
    directory = posixpath.dirname(path)
    with closing(disk.create_unnamed(directory)) as file:
        file.write_at(0, [data])
        file.sync_data()
        file.link(path)
    disk.sync_directory(directory)


def replace_small_file(disk: Disk, path: str, data: Buffer) -> None:
    """Atomically and durably writes a small file in an existing directory. This call blocks.

    Raises:
        StorageFullError, DeviceError: The file cannot be written. The old file is kept.
    """
    # The file is renamed only after the sync, so a file at `path` is always complete.
    rewrite_file(disk, path + _TEMPORARY_SUFFIX, data)
    disk.rename(path + _TEMPORARY_SUFFIX, path)
    disk.sync_directory(posixpath.dirname(path))


def rewrite_file(disk: Disk, path: str, data: Buffer) -> None:
    """Writes and syncs a file, replacing any file left by a crash. This call blocks.

    The directory is not synced.
    """
    with suppress(FileNotFoundError):
        disk.remove(path)
    with closing(disk.create(path)) as file:
        file.write_at(0, [data])
        file.sync_data()


def list_directory_or_empty(disk: Disk, directory: str, layout: Layout) -> list[str]:
    """Returns the sorted names of Rucket's entries in a directory, or none if it is missing.

    This call blocks.
    """
    try:
        return disk.list_directory(directory, layout)
    except FileNotFoundError:
        return []
