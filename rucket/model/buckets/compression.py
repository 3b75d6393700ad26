"""Decides which new objects are compressed, from a bucket's document and the server's default."""

from __future__ import annotations

from dataclasses import dataclass
from fnmatch import fnmatchcase
from typing import TYPE_CHECKING, Final, Literal

from rucket.model.buckets.configurations import Configuration, find_configuration
from rucket.model.errors import CorruptionError, UnknownFormatError

if TYPE_CHECKING:
    from rucket.model.records import BucketInfo

COMPRESSION: Final = "compression"
"""The key in `BucketInfo.configurations`. The S3 API neither shows nor changes this document."""

Algorithm = Literal["zstd", "none"]


class BucketCompression(Configuration, frozen=True):
    """A bucket's choice, which replaces the server's default and its filters.

    Attributes:
        compress_encrypted: Whether encrypted objects are compressed too. This is a separate choice,
            because a compressed size can reveal content.
    """

    algorithm: Algorithm
    compress_encrypted: bool = False


@dataclass(frozen=True, slots=True)
class DefaultCompression:
    """The choice for buckets without a document. See `rucket.config.tables.compression`."""

    enabled: bool = False
    compress_encrypted: bool = False
    extensions: tuple[str, ...] = ()
    content_types: tuple[str, ...] = ()
    excluded_extensions: tuple[str, ...] = ()
    excluded_content_types: tuple[str, ...] = ()

    def includes(self, key: str, content_type: str) -> bool:
        """Returns whether the filters select an object."""
        if _matches(key, content_type, self.excluded_extensions, self.excluded_content_types):
            return False
        if not self.extensions and not self.content_types:
            return True
        return _matches(key, content_type, self.extensions, self.content_types)


def _matches(
    key: str, content_type: str, extensions: tuple[str, ...], patterns: tuple[str, ...]
) -> bool:
    name = key.lower()
    return any(each == "*" or name.endswith(each.lower()) for each in extensions) or any(
        fnmatchcase(content_type, pattern.replace("[", "[[]")) for pattern in patterns
    )


def compression_of(bucket: BucketInfo) -> BucketCompression | None:
    """Returns a bucket's choice, or None if the bucket follows the server's default.

    A document that this release cannot decode turns compression off. The document may have come
    from another region, and it must not fail the bucket's uploads.
    """
    try:
        return find_configuration(bucket, COMPRESSION, BucketCompression)
    except CorruptionError, UnknownFormatError:
        return BucketCompression("none")


def should_compress(
    default: DefaultCompression,
    bucket: BucketInfo,
    key: str,
    content_type: str,
    *,
    is_encrypted: bool,
) -> bool:
    """Returns whether the data of a new object is to be compressed."""
    chosen = compression_of(bucket)
    if chosen is not None:
        return chosen.algorithm == "zstd" and (chosen.compress_encrypted or not is_encrypted)
    return (
        default.enabled
        and (default.compress_encrypted or not is_encrypted)
        and default.includes(key, content_type)
    )
