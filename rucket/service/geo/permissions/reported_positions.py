"""Remembers the log positions on which this region has told a grant to depend.

A grant is lost if this region no longer has that position, because the region has then returned
with old state. The log cannot show this once it has been trimmed. A note can, because the note is
lost together with the position.
"""

from __future__ import annotations

from contextlib import suppress
from typing import TYPE_CHECKING, Final

from rucket.model.errors import OperatingError
from rucket.model.records import StreamPosition
from rucket.service.commits import store_notes
from rucket.state.notes import Note, unsigned
from rucket.state.rows import applied_position

if TYPE_CHECKING:
    from rucket.ports.index import Snapshot
    from rucket.service.context import ServiceContext

REPORTED: Final = Note("grant-positions", b"at/", unsigned(8), None)
"""The sequence number of each position, by its inverted timestamp, so that the newest is first."""

_KEPT_MAX: Final = 200
"""A peer checks only the newest position on which its grants depend."""

_COMMIT_WAIT_S_MAX: Final = 0.5
_HLC_MAX: Final = 2**64 - 1


def was_reported(snapshot: Snapshot, position: StreamPosition) -> bool:
    """Returns whether a position is known to be part of this region's history."""
    return REPORTED[_name(position.hlc)].read(snapshot) == position.sequence_number


async def position_after(context: ServiceContext, hlc: int) -> StreamPosition:
    """Returns a remembered position that includes the local changes up to a timestamp."""
    with context.index.snapshot() as snapshot:
        newest = REPORTED.scan(snapshot, 1) or {_name(0): 0}
        [(name, number)] = newest.items()
        if (newest_hlc := _HLC_MAX - int.from_bytes(name)) >= hlc:
            return StreamPosition(number, newest_hlc)
        position = StreamPosition(*applied_position(snapshot))
        outdated = REPORTED.names(snapshot, 2 * _KEPT_MAX)[_KEPT_MAX - 1 :]
    notes = [REPORTED[each].deletion() for each in outdated]
    notes.append(REPORTED[_name(position.hlc)].update(position.sequence_number))
    # A region that cannot commit must still respond. Its log then remains the only evidence.
    with suppress(OperatingError, TimeoutError):
        storing = store_notes(context, REPORTED.stream, *notes)
        await context.tasks.within(_COMMIT_WAIT_S_MAX, storing)
    return position


def _name(hlc: int) -> bytes:
    return (_HLC_MAX - hlc).to_bytes(8)
