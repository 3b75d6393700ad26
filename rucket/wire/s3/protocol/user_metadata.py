"""Parses user metadata from the ``x-amz-meta-`` headers. Source: S3 User Guide, "Working with
object metadata".
"""

from __future__ import annotations

from typing import TYPE_CHECKING

from rucket.model.errors import MetadataTooLarge
from rucket.wire.s3.protocol.header_text import decode_text

if TYPE_CHECKING:
    from collections.abc import Mapping

PREFIX = "x-amz-meta-"
EXTRACT_ARCHIVE = "x-amz-meta-snowball-auto-extract"
SIZE_BYTES_MAX = 2 * 1024


def collect_user_metadata(headers: Mapping[str, str]) -> dict[str, str]:
    """Returns the request's decoded user metadata.

    The keys are the lowercase header names without the ``x-amz-meta-`` prefix.

    Raises:
        MetadataTooLarge: the names and values exceed 2 KiB in UTF-8.
    """
    metadata: dict[str, str] = {}
    if PREFIX not in "\n".join(headers):  # a single search, because most requests have none
        return metadata
    size_bytes = 0
    for name, value in headers.items():
        if name.startswith(PREFIX):
            text = decode_text(value)
            metadata[name[len(PREFIX) :]] = text
            size_bytes += len(name) - len(PREFIX) + len(text.encode("utf-8", "surrogatepass"))
    if size_bytes > SIZE_BYTES_MAX:
        raise MetadataTooLarge(Size=str(size_bytes), MaxSizeAllowed=str(SIZE_BYTES_MAX))
    return metadata
