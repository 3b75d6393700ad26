"""The ``[storage.compression]`` table, and its translation from MinIO's variables.

Source: MinIO, ``internal/config/compress`` and ``excludeForCompression``.
"""

from __future__ import annotations

from typing import TYPE_CHECKING, Annotated, Any, Final

from pydantic import Field, StringConstraints

from rucket.config.tables.section import Section
from rucket.model.buckets.compression import DefaultCompression

if TYPE_CHECKING:
    from collections.abc import Callable, Iterator

_FILTER_COUNT_MAX: Final = 256

Filters = Annotated[
    tuple[Annotated[str, StringConstraints(min_length=1, max_length=256)], ...],
    Field(max_length=_FILTER_COUNT_MAX),
]


class CompressionSettings(Section):
    """``[storage.compression]``, for buckets that have no compression setting of their own. Used by
    the gateway processes.

    Attributes:
        enabled: compress new objects with zstd.
        compress_encrypted: also compress SSE-S3 objects. A compressed size can reveal content.
        extensions: compress the keys that end in one of these strings, ignoring case. If this list
            and `content_types` are empty, all objects are compressed.
        content_types: also compress the objects whose content type matches one of these patterns,
            such as ``text/*``.
        excluded_extensions: never compress the keys that end in one of these strings.
        excluded_content_types: never compress the objects whose content type matches one of these
            patterns.
    """

    enabled: bool = False
    compress_encrypted: bool = False
    extensions: Filters = ()
    content_types: Filters = ()
    excluded_extensions: Filters = ()
    excluded_content_types: Filters = ()

    @property
    def default(self) -> DefaultCompression:
        """These settings in the form that the service layer uses."""
        return DefaultCompression(**self.model_dump())


MINIO_ENCRYPTION_VARIABLES: Final = (
    "MINIO_COMPRESSION_ALLOW_ENCRYPTION",
    "MINIO_COMPRESS_ALLOW_ENCRYPTION",
)

_MINIO_VARIABLES: Final = {
    "enabled": ("MINIO_COMPRESSION_ENABLE", "MINIO_COMPRESS_ENABLE", "MINIO_COMPRESS"),
    "compress_encrypted": MINIO_ENCRYPTION_VARIABLES,
    "extensions": ("MINIO_COMPRESSION_EXTENSIONS", "MINIO_COMPRESS_EXTENSIONS"),
    "content_types": (
        *("MINIO_COMPRESS_MIME_TYPES", "MINIO_COMPRESS_MIMETYPES"),
        "MINIO_COMPRESSION_MIME_TYPES",
    ),
}
"""The variables of each setting, in MinIO's order of precedence."""

_MINIO_FILTERS: Final = {
    "extensions": (".txt", ".log", ".csv", ".json", ".tar", ".xml", ".bin"),
    "content_types": ("text/*", "application/json", "application/xml", "binary/octet-stream"),
    "excluded_extensions": (
        *(".gz", ".bz2", ".rar", ".zip", ".7z", ".xz"),
        *(".mp4", ".mkv", ".mov", ".jpg", ".png", ".gif"),
    ),
    "excluded_content_types": (
        *("video/*", "audio/*", "application/zip", "application/x-gzip"),
        *("application/x-zip-compressed", "application/x-compress", "application/x-spoon"),
    ),
}

_MINIO_SWITCHES: Final = {
    **dict.fromkeys(("on", "true", "t", "1", "enabled"), True),
    **dict.fromkeys(("off", "false", "f", "0", "disabled"), False),
}


def minio_compression(
    first: Callable[..., tuple[str, str]],
) -> Iterator[tuple[str, dict[str, Any]]]:
    """Yields the sources of settings for MinIO's compression variables.

    Args:
        first: returns the name and the value of the first of its variables that is set.

    Raises:
        ValueError: A variable has a value that MinIO cannot use either.
    """
    given = {key: first(*names) for key, names in _MINIO_VARIABLES.items()}
    if not given["enabled"][0] or not _parse_switch(*given["enabled"]):
        return
    yield "MinIO's defaults", {"storage": {"compression": dict(_MINIO_FILTERS)}}
    for key, (name, text) in given.items():
        if name:
            value = _parse_list(name, text) if key in _MINIO_FILTERS else _parse_switch(name, text)
            yield f"the environment variable {name}", {"storage": {"compression": {key: value}}}


def _parse_switch(name: str, text: str) -> bool:
    value = _MINIO_SWITCHES.get(text.strip().lower())
    if value is None:
        raise ValueError(f"{name} must be on or off, not {text!r}")
    return value


def _parse_list(name: str, text: str) -> list[str]:
    items = [item.strip() for item in text.split(",")] if text.strip() else []
    if "" in items or "/" in items:
        raise ValueError(
            f"{name} has an empty entry in {text!r}. Separate the entries with single commas"
        )
    return items
