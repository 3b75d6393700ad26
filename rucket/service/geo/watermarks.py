"""Watermarks: the time up to which all regions have all changes of each other. Tombstones from
before are removed: no region can send an older version any more.

::

    eu has told   ap up to 12:03, us up to 12:07        each reports its own when it is greeted,
    us has told   ap up to 12:05, eu up to 12:01        and the greeting region notes it

Stamps of different regions compare as those of their versions do.
"""

from __future__ import annotations

from typing import TYPE_CHECKING

import msgspec

from rucket.service.geo.stream_notes import FILLING_KEY, STREAM_PREFIX, TOLD_KEY
from rucket.state.rules.stream_rules import stream_note, stream_position

if TYPE_CHECKING:
    from collections.abc import Sequence

    from rucket.ports.index import Snapshot


def told_from_here(snapshot: Snapshot, others: Sequence[str]) -> dict[str, int]:
    """By region, the stamp up to which it has all changes of this one; without regions in a full
    sync.
    """
    found = {}
    for name in others:
        position = stream_position(snapshot, STREAM_PREFIX + name)
        if (
            position is not None
            and stream_note(snapshot, STREAM_PREFIX + name, FILLING_KEY) is None
        ):
            found[name] = position.hlc
    return found


def told_by_all(snapshot: Snapshot, others: Sequence[str]) -> int:
    """The stamp up to which each region has told all others everything; 0 if that isn't known."""
    told = [told_from_here(snapshot, others)]
    for name in others:
        note = stream_note(snapshot, STREAM_PREFIX + name, TOLD_KEY)
        told.append({} if note is None else msgspec.msgpack.decode(note, type=dict[str, int]))
    if any(len(stamps) < len(others) for stamps in told):
        return 0
    return min((min(stamps.values()) for stamps in told if stamps), default=0)
