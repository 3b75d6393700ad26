"""Identifies the exact state of an object version, for conditions that an ETag cannot express.

An ETag stays the same if an object is rewritten with the same data, or if its tags change. A
revision changes in both cases. This module performs no I/O.
"""

from __future__ import annotations

import hashlib
from typing import TYPE_CHECKING, Final

import msgspec

if TYPE_CHECKING:
    from collections.abc import Iterable

    from rucket.model.records import ObjectMetadata


_REVISION_PREFIX: Final = "\0"
"""Neither a header nor an XML document can contain this character, so no client can send it."""

GUARD: Final = _REVISION_PREFIX
"""An `if_none_match` value that matches no object, and marks a condition as a guard."""


def revision_of(metadata: ObjectMetadata) -> str:
    """Returns a digest of a version's identity and of the attributes that can change in place.

    `apply` compares revisions, so the result for given metadata must never change.
    """
    retention = metadata.retention
    state = (
        metadata.hlc,
        metadata.version_id,
        sorted(metadata.tags.items()),
        metadata.acl,
        None if retention is None else (retention.mode, retention.retain_until_ms),
        metadata.legal_hold,
    )
    return hashlib.blake2b(msgspec.msgpack.encode(state), digest_size=16).hexdigest()


def revision_condition(metadata: ObjectMetadata) -> str:
    """Returns an `if_match` value that matches only this revision."""
    return _REVISION_PREFIX + revision_of(metadata)


def is_guard(etags: Iterable[str]) -> bool:
    """Returns whether a condition with these values comes from Rucket, and not from a client."""
    return any(each.startswith(_REVISION_PREFIX) for each in etags)


def is_revision_of(condition: str, metadata: ObjectMetadata) -> bool:
    """Returns whether an `if_match` value is the `revision_condition` of this metadata."""
    return condition.startswith(_REVISION_PREFIX) and condition == revision_condition(metadata)
