"""Retries, discards and restores the events that a notification target has not accepted."""

from __future__ import annotations

from functools import partial
from typing import TYPE_CHECKING, Final

from rucket.service.commits import committed, new_commit_id
from rucket.service.index_prefetch import read_index
from rucket.state.commands import SetEventsAside, UpdateSetAsideEvents
from rucket.state.rows import applied_position
from rucket.state.set_aside import list_events, totals_by_target

if TYPE_CHECKING:
    from rucket.ports.index import IndexReader
    from rucket.service.context import ServiceContext

EVENTS_PER_COMMAND: Final = 100


async def update_set_aside(
    context: ServiceContext, target: str, path: str = "", hlc: int | None = None, *, discards: bool
) -> int:
    """Discards events or makes them due, and returns their number. Durable on return.

    Events that occur after this call has begun are not affected.

    Args:
        path, hlc: Select the events of one object, or a single event. The default is all events.
    """
    _, begun_hlc = await read_index(context, applied_position)
    find = partial(list_events, target=target, limit=EVENTS_PER_COMMAND, path=path)
    count, after = 0, None
    while events := await read_index(context, partial(find, after=after)):
        after = events[-1].name
        names = tuple(
            each.name
            for each in events
            if (each.name.hlc <= begun_hlc if hlc is None else each.name.hlc == hlc)
        )
        if names:
            due_ms = None if discards else 0
            command = UpdateSetAsideEvents(new_commit_id(context), target, names, due_ms)
            committed(await context.commits.commit(command))
            count += len(names)
        await context.tasks.sleep(0)
    return count


async def restore_set_aside(context: ServiceContext, backup: IndexReader) -> None:
    """Copies the set-aside events of a backup into the cluster. Repeating this is harmless."""
    run = context.tasks.run_blocking
    for target in await run(backup.read, totals_by_target):
        find, after = partial(list_events, target=target, limit=EVENTS_PER_COMMAND), None
        while events := await run(backup.read, partial(find, after=after)):
            after = events[-1].name
            command = SetEventsAside(new_commit_id(context), target, tuple(events))
            committed(await context.commits.commit(command))
