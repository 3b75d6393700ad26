"""Records who made the request in every command that can produce an object event."""

from __future__ import annotations

from contextvars import ContextVar
from typing import TYPE_CHECKING, Final, cast, override

from rucket.ports.commits import Commits
from rucket.state import commands
from rucket.state.command_properties import properties_of

if TYPE_CHECKING:
    from collections.abc import Awaitable, Coroutine
    from typing import Any

    from rucket.model.buckets.notifications import EventOrigin
    from rucket.model.records import Record


EVENT_ORIGIN: Final[ContextVar[EventOrigin | None]] = ContextVar("event_origin", default=None)
"""The request or job to which the current task's commits are attributed."""


async def caused_by[T](origin: EventOrigin | None, work: Awaitable[T]) -> T:
    """Awaits `work`, and attributes the changes that it commits to `origin`."""
    before = EVENT_ORIGIN.get()
    EVENT_ORIGIN.set(origin)
    try:
        return await work
    finally:
        EVENT_ORIGIN.set(before)


class AttributedCommits(Commits):
    """A `Commits` wrapper that commits a change to an object together with its origin.

    Args:
        commits: The connection to the node. No wrapper below this one may inspect commands.
    """

    def __init__(self, commits: Commits) -> None:
        self._commits = commits

    @override
    def commit(self, command: Record) -> Coroutine[Any, Any, Record]:
        origin = EVENT_ORIGIN.get()
        if (
            origin is not None
            and not isinstance(command, commands.Envelope)
            and properties_of(command).has_origin
        ):
            encoded = commands.encode_command(command)
            commit_id = cast("commands.Command", command).commit_id
            command = commands.Attributed(commit_id, encoded, origin)
        return self._commits.commit(command)

    @override
    async def sync(self) -> None:
        await self._commits.sync()

    @override
    async def ready(self) -> bool:
        return await self._commits.ready()
