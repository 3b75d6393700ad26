"""Moves the event stream's position from the file of an early release into the index."""

from __future__ import annotations

import logging
from typing import TYPE_CHECKING, Final

from rucket.jobs.delivery.event_delivery import STREAM
from rucket.model.errors import CorruptionError, OperatingError
from rucket.model.records import StreamPosition
from rucket.service.commits import store_notes
from rucket.state.rules.stream_rules import stream_position

if TYPE_CHECKING:
    from rucket.service.context import ServiceContext
    from rucket.store.log_cursors import LogCursors

_RETRY_INTERVAL_S: Final = 1.0

_logger = logging.getLogger(__name__)


async def convert_event_cursor(
    context: ServiceContext, cursors: LogCursors, *, has_sink: bool
) -> None:
    """Runs until the file is gone. Every node does this, because any node may have the file."""
    logged = ""
    while True:
        try:
            if STREAM in await context.tasks.run_blocking(cursors.names):
                if has_sink:
                    await _store_position(context, cursors)
                await context.tasks.run_blocking(cursors.remove, STREAM)
        except OperatingError as error:
            if str(error) != logged:
                logged = str(error)
                _logger.warning(
                    "background jobs cannot start, because the position of the event stream "
                    "cannot be converted yet (will retry): %s",
                    error,
                )
        else:
            return
        await context.tasks.sleep(_RETRY_INTERVAL_S)


async def _store_position(context: ServiceContext, cursors: LogCursors) -> None:
    try:
        number = await context.tasks.run_blocking(cursors.load, STREAM) or 0
    except CorruptionError as error:
        _logger.error(  # noqa: TRY400
            "%s. The %s stream is resuming from the oldest record in the log", error, STREAM
        )
        number = 0
    stored = context.index.read(lambda snapshot: stream_position(snapshot, STREAM))
    if stored is None or stored.sequence_number > number:
        await store_notes(context, STREAM, position=StreamPosition(number, 0))
