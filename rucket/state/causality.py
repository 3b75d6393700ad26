"""Causality: the order of writes where several regions write the same keys. Pure.

The last writer wins: by stamp, and of two with the same one by version id, whose first byte tells
the region (`rucket.config.geo`). A writer has seen a version if its region had it: then
it was replaced on purpose. If not, both were written at the same time, and one of them loses.
"""

from __future__ import annotations

from typing import TYPE_CHECKING, Final

import msgspec

from rucket.model.records import Tombstone, VersionHistory

if TYPE_CHECKING:
    from rucket.model.records import ObjectMetadata

IN_PLACE: Final = ("tags", "acl", "retention", "legal_hold")
"""Attributes of a version that may change in place, in all regions and at all replicas."""

IN_PLACE_HERE: Final = ("restoration",)
"""Attributes that change in place in one region or replica alone: each has its own archive."""

_encode = msgspec.msgpack.Encoder(order="deterministic").encode
_NOTHING: Final[dict[str, int]] = {}


def order_of(value: object) -> bytes:
    """Decides between two values that were set at the same stamp: the greater one wins."""
    return _encode(value)


def is_newer(one: ObjectMetadata, other: ObjectMetadata) -> bool:
    """Whether `one` was written after `other`, as all regions see it."""
    return (one.hlc, other.version_id) > (other.hlc, one.version_id)


def newest_stamp(metadata: ObjectMetadata) -> int:
    """The stamp of the version, or of its last change."""
    changed = () if metadata.history is None else metadata.history.changed.values()
    return max(metadata.hlc, *changed) if changed else metadata.hlc


def seen_of(metadata: ObjectMetadata) -> dict[str, int]:
    """The stamps up to which its writer had seen other regions."""
    return _NOTHING if metadata.history is None else metadata.history.seen


def seen_in(region: str, current: ObjectMetadata | None) -> dict[str, int]:
    """The stamps that a writer has seen who replaces or removes `current` in a region."""
    if current is None:
        return {}
    seen = dict(seen_of(current))
    if current.home_region:
        seen[current.home_region] = max(current.hlc, seen.get(current.home_region, 0))
    seen.pop(region, None)  # a region has seen all that it wrote before
    return seen


def had_seen(later: ObjectMetadata | Tombstone, earlier: ObjectMetadata) -> bool:
    """Whether the writer or remover of `later` had seen `earlier`."""
    if isinstance(later, Tombstone):
        region, seen = later.region, later.seen
    else:
        region, seen = later.home_region, seen_of(later)
    return earlier.home_region in ("", region) or seen.get(earlier.home_region, 0) >= earlier.hlc


def written_in(
    region: str, metadata: ObjectMetadata, current: ObjectMetadata | None
) -> ObjectMetadata:
    """A new version with its history for other regions; the same where there are none."""
    if not region:
        return metadata
    seen = seen_in(region, current)
    history = VersionHistory(seen=seen) if seen else None
    return msgspec.structs.replace(metadata, home_region=region, history=history)


def changed_in_place(metadata: ObjectMetadata, attributes: list[str], hlc: int) -> ObjectMetadata:
    """A version that notes when these of its attributes were changed."""
    history = metadata.history or VersionHistory()
    changed = {**history.changed, **dict.fromkeys(attributes, hlc)}
    return msgspec.structs.replace(
        metadata, history=msgspec.structs.replace(history, changed=changed)
    )
