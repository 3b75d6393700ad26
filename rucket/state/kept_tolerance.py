"""The failures that a cluster survived before a disk was added, and that it must keep surviving.

The note is written from cluster version 9, whenever a node gets another disk.
"""

from __future__ import annotations

from typing import TYPE_CHECKING, Final

from rucket.model.encoding.decoders import msgpack_decoder
from rucket.model.records import PlacementChoice
from rucket.state.commands import NoteStream
from rucket.state.notes import Note, packed

if TYPE_CHECKING:
    from rucket.ports.index import Snapshot

_STREAM: Final = "placement"
_DECODER: Final = msgpack_decoder(tuple[PlacementChoice, int, int])
_KEPT: Final = Note(_STREAM, b"tolerance", packed(_DECODER, "the kept tolerance"), None)


def kept_tolerance(snapshot: Snapshot, choice: PlacementChoice | None) -> tuple[int, int]:
    """Returns the number of nodes and of disks. Both are 0 under any other placement settings."""
    kept = _KEPT.read(snapshot)
    return kept[1:] if kept is not None and kept[0] == choice else (0, 0)


def keep_tolerance(commit_id: bytes, choice: PlacementChoice, kept: tuple[int, int]) -> NoteStream:
    """Builds the command that stores the number of nodes and of disks."""
    return NoteStream(commit_id, _STREAM, None, (_KEPT.update((choice, *kept)),))
