"""Orders writes when several regions write the same key. No I/O.

The last writer wins. Versions are ordered by HLC timestamp and then by version ID, whose first byte
identifies the region (`rucket.config.tables.geo`). A writer has *seen* a version if the writer's
region already had that version, in which case the overwrite was intentional. Otherwise, the writes
were concurrent, and the losing version is recorded as a conflict.
"""

from __future__ import annotations

from typing import TYPE_CHECKING, Final

import msgspec

from rucket.model.records import Tombstone, VersionHistory

if TYPE_CHECKING:
    from rucket.model.records import ObjectMetadata

REPLICATED_MUTABLE_ATTRIBUTES: Final = ("tags", "acl", "retention", "legal_hold")
"""Version attributes that can change in place and are replicated to all regions and replicas."""

LOCAL_MUTABLE_ATTRIBUTES: Final = ("restoration",)
"""Attributes that change in place but are not replicated, because each site has its own archive."""

UNKNOWN_TAGS: Final = "/unknown-tags"
"""The key in `VersionHistory.changed` for the time of a change to the tags that has been lost.

The entry is removed when the version gets tags of that time or later.
"""

_encode = msgspec.msgpack.Encoder(order="deterministic").encode
_EMPTY_VERSION_VECTOR: Final[dict[str, int]] = {}


def tie_breaker(value: object) -> bytes:
    """Returns a tie-breaker for values set at the same timestamp. The greater value wins."""
    return _encode(value)


def is_newer(version: ObjectMetadata, other: ObjectMetadata) -> bool:
    """Returns whether `version` is newer than `other` in the order that all regions agree on."""
    return (version.hlc, other.version_id) > (other.hlc, version.version_id)


def change_timestamps(metadata: ObjectMetadata) -> dict[str, int]:
    """Returns the time of the last change to each attribute. The caller must not modify it."""
    return {} if metadata.history is None else metadata.history.changed


def newest_timestamp(metadata: ObjectMetadata) -> int:
    """Returns the timestamp of the version's last change, or of its creation if unchanged."""
    changed = () if metadata.history is None else metadata.history.changed.values()
    return max(metadata.hlc, *changed) if changed else metadata.hlc


def deletion_hlc(tombstone: Tombstone) -> int:
    """Returns the timestamp of the log entry that wrote a tombstone in its original region.

    The tombstone of an expired null version has that version's timestamp, so that it cannot delete
    a newer write. The deleting region's own entry in `seen` then holds the time of the deletion.
    """
    return max(tombstone.hlc, tombstone.seen.get(tombstone.region, 0))


def version_vector_of(metadata: ObjectMetadata) -> dict[str, int]:
    """Returns, per region, the newest timestamp that the version's writer had seen."""
    return _EMPTY_VERSION_VECTOR if metadata.history is None else metadata.history.seen


def version_vector_for_write(region: str, current: ObjectMetadata | None) -> dict[str, int]:
    """Returns, for each other region, the newest timestamp that a writer has seen.

    The writer is in the given region and is replacing the given current version.
    """
    if current is None:
        return {}
    seen = dict(version_vector_of(current))
    if current.home_region:
        seen[current.home_region] = max(current.hlc, seen.get(current.home_region, 0))
    seen.pop(region, None)  # A region has seen all of its own earlier writes.
    return seen


def had_seen(later: ObjectMetadata | Tombstone, earlier: ObjectMetadata) -> bool:
    """Returns whether the writer of a later version or tombstone had seen an earlier version."""
    if isinstance(later, Tombstone):
        region, seen = later.region, later.seen
    else:
        region, seen = later.home_region, version_vector_of(later)
    return earlier.home_region in ("", region) or seen.get(earlier.home_region, 0) >= earlier.hlc


def with_causal_history(
    region: str, metadata: ObjectMetadata, current: ObjectMetadata | None
) -> ObjectMetadata:
    """Adds the causal history to a new version, unless there is only one region."""
    if not region:
        return metadata
    seen = version_vector_for_write(region, current)
    history = history_of_copy(metadata)
    if seen:
        history = msgspec.structs.replace(history or VersionHistory(), seen=seen)
    return msgspec.structs.replace(metadata, home_region=region, history=history)


def known_tags(metadata: ObjectMetadata) -> dict[str, str]:
    """Returns a version's tags, or no tags if a lost change has replaced them."""
    return {} if UNKNOWN_TAGS in change_timestamps(metadata) else metadata.tags


def history_of_copy(source: ObjectMetadata) -> VersionHistory | None:
    """Returns the history of a new version that takes over the tags of `source`."""
    hlc = change_timestamps(source).get(UNKNOWN_TAGS)
    return None if hlc is None else VersionHistory(changed={UNKNOWN_TAGS: hlc})


def without_obsolete_marks(changed: dict[str, int]) -> dict[str, int]:
    """Returns change timestamps without `UNKNOWN_TAGS` if the tags are known again."""
    if UNKNOWN_TAGS not in changed or changed[UNKNOWN_TAGS] > changed.get("tags", 0):
        return changed
    return {name: hlc for name, hlc in changed.items() if name != UNKNOWN_TAGS}


def with_change_timestamps(
    metadata: ObjectMetadata, attributes: list[str], hlc: int
) -> ObjectMetadata:
    """Returns a copy of `metadata` with the given attributes marked as last changed at `hlc`."""
    history = metadata.history or VersionHistory()
    changed = without_obsolete_marks({**history.changed, **dict.fromkeys(attributes, hlc)})
    return msgspec.structs.replace(
        metadata, history=msgspec.structs.replace(history, changed=changed)
    )
