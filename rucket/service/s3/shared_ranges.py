"""Decides whether a copied part may share a range of its source's blobs.

A reference keeps a whole blob on disk, but quotas count only the size of the part. A part therefore
shares blobs only if they are not much larger than the part. The rule holds for each part alone,
because a client may leave parts out of the object, or never complete the upload. It uses the size
of the blobs and not of the source's extents, so a chain of copies cannot add up the excess.

No other operation shares less than all extents of a version.
"""

from __future__ import annotations

from contextlib import closing
from functools import partial
from typing import TYPE_CHECKING, Final

from rucket.model.errors import CorruptionError
from rucket.model.names import BlobId
from rucket.model.records import Content, Extent
from rucket.service.data.blocking_work import BlockingWork
from rucket.service.data.reading import blob_spans

if TYPE_CHECKING:
    from rucket.ports.blobs import Blobs
    from rucket.service.context import ServiceContext
    from rucket.service.data.reading import ByteSpan

KEPT_FACTOR_MAX: Final = 1.25
"""How much data a part may keep for each of its own bytes.

The excess lets a large range share a multipart source even if the part boundaries differ.
"""


def slice_content(content: Content, span: ByteSpan) -> Content | None:
    """Returns the extents of a range, or None if the range would split a compressed extent."""
    extents = []
    for each in blob_spans(content, span):
        if each.compressed is None:
            extents.append(Extent(each.blob_id, each.size_bytes, each.offset))
        elif each.size_bytes == each.compressed.size_bytes:
            extents.append(each.compressed.extent)
        else:
            return None
    return Content(extents=tuple(extents))


async def fills_its_blobs(context: ServiceContext, content: Content) -> bool:
    """Returns whether the blobs of `content` are at most `KEPT_FACTOR_MAX` times its size.

    The result is False if a blob is missing or damaged. The caller's read then reports the error.

    Raises:
        DeviceError: A blob could not be opened.
    """
    remaining_bytes = content.original_size_bytes * KEPT_FACTOR_MAX
    for extent in content.extents:
        size_bytes = extent.offset + extent.size_bytes
        if extent.compression is None and size_bytes <= remaining_bytes:
            # Unlike a compressed extent, this extent may end before its blob does.
            blob_id = BlobId(extent.blob_id)
            device = context.blobs.device_of(blob_id)
            measure = partial(_blob_size_bytes, context.blobs, blob_id)
            try:
                size_bytes = await BlockingWork(
                    context.tasks, "open blob", device, measure
                ).result()
            except FileNotFoundError, CorruptionError:
                return False
        remaining_bytes -= size_bytes
        if remaining_bytes < 0:
            return False
    return True


def _blob_size_bytes(blobs: Blobs, blob_id: BlobId) -> int:
    with closing(blobs.open(blob_id)) as reader:
        return reader.size_bytes
