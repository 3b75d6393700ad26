"""Decides which new objects are compressed, from a bucket's document and the server's default."""

from __future__ import annotations

from dataclasses import dataclass
from fnmatch import fnmatchcase
from typing import TYPE_CHECKING, Annotated, Final, Literal

from rucket.model.buckets.admin_setting import AdminSetting, Exposed
from rucket.model.buckets.configurations import Configuration

if TYPE_CHECKING:
    from rucket.model.records import BucketInfo

COMPRESSION: Final = "compression"
"""The key in `BucketInfo.configurations`. The S3 API neither shows nor changes this document."""


class BucketCompression(Configuration, frozen=True):
    """A bucket's choice, which replaces the server's default and its filters."""

    algorithm: Annotated[
        Literal["zstd", "none"],
        Exposed(
            "The compression of new objects. If it is not set, `storage.compression` decides.",
            key="compression",
        ),
    ]
    compress_encrypted: Annotated[
        bool,
        Exposed(
            "Also compress SSE-S3 objects, whose size can then reveal content. Requires `zstd`.",
            option="--encrypted",
            requires=("algorithm", "zstd"),
        ),
    ] = False


COMPRESSION_SETTING: Final = AdminSetting(
    name=COMPRESSION,
    document=BucketCompression,
    noun="compression choice",
    command="compression",
    summary="Choose whether a bucket compresses new objects, instead of the server's default.",
    unreadable=BucketCompression("none"),
)

compression_of: Final = COMPRESSION_SETTING.stored_in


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
