"""Encodes a region tag in multipart upload IDs. Performs no I/O.

An incomplete upload exists only in the region that created it. Its ID ends in a tag, which is
computed by hashing the region's name together with the rest of the ID. Any region can therefore
tell where to forward a part. The ID ends in random bytes instead if it was created by an earlier
release or by a server that has no peer regions.
"""

from __future__ import annotations

import hashlib
from typing import TYPE_CHECKING, Final

if TYPE_CHECKING:
    from collections.abc import Iterable

_TAG_SIZE_BYTES: Final = 4


def tag_upload_id(upload_id: bytes, region: str) -> bytes:
    """Returns the upload ID with its last bytes replaced by the tag of the given region."""
    start = upload_id[:-_TAG_SIZE_BYTES]
    return start + hashlib.blake2b(start + region.encode(), digest_size=_TAG_SIZE_BYTES).digest()


def region_of_upload(upload_id: bytes, regions: Iterable[str]) -> str | None:
    """Returns the region that created an upload, based on the tag in the upload ID.

    Returns None if the tag matches none of the given regions.
    """
    return next((name for name in regions if tag_upload_id(upload_id, name) == upload_id), None)
