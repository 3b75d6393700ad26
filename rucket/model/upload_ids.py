"""The region tag in a multipart upload ID. Pure.

An incomplete upload exists only in the region that created it. The last bytes of its ID are a hash
of that region's name and the rest of the ID, so any region can tell where to forward a part. An ID
from an earlier release, or from a server without other regions, has random bytes there.
"""

from __future__ import annotations

import hashlib
from typing import TYPE_CHECKING, Final

if TYPE_CHECKING:
    from collections.abc import Iterable

_TAG_SIZE_BYTES: Final = 4


def tag_upload_id(upload_id: bytes, region: str) -> bytes:
    """Return the ID with its last bytes replaced by the tag of `region`."""
    start = upload_id[:-_TAG_SIZE_BYTES]
    return start + hashlib.blake2b(start + region.encode(), digest_size=_TAG_SIZE_BYTES).digest()


def region_of_upload(upload_id: bytes, regions: Iterable[str]) -> str | None:
    """Return the region whose tag the ID carries, or None if it matches none of `regions`."""
    return next((name for name in regions if tag_upload_id(upload_id, name) == upload_id), None)
