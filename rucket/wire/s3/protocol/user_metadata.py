"""User metadata: the ``x-amz-meta-`` headers, kept as text. Source: S3 User Guide, "Working with
object metadata".
"""

from __future__ import annotations

from typing import TYPE_CHECKING

from rucket.model.errors import MetadataTooLarge
from rucket.wire.s3.protocol.header_text import decode_text

if TYPE_CHECKING:
    from collections.abc import Mapping

PREFIX = "x-amz-meta-"
SIZE_BYTES_MAX = 2 * 1024


def collect_user_metadata(headers: Mapping[str, str]) -> dict[str, str]:
    """The metadata of a request: names without the prefix, lower case, to their text.

    Raises:
        MetadataTooLarge: names and values have more than 2 KiB as UTF-8.
    """
    metadata: dict[str, str] = {}
    if PREFIX not in "\n".join(headers):  # most requests have none: one look, not one a header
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
