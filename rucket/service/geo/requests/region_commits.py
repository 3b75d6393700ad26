"""Tags every command with the local region in a multi-region deployment."""

from __future__ import annotations

from typing import TYPE_CHECKING, override

import msgspec

from rucket.model.errors import CommitUnknownError, OperatingError
from rucket.ports.commits import Commits
from rucket.state.outcomes import Committed

if TYPE_CHECKING:
    from rucket.model.records import Record
    from rucket.service.geo.requests.global_writes import GlobalWrites


class RegionCommits(Commits):
    """A `Commits` wrapper that sets the `region` field of commands.

    Args:
        global_writes: Synchronously sends a change to other regions if the bucket requires that.
    """

    def __init__(
        self, commits: Commits, region: str, global_writes: GlobalWrites | None = None
    ) -> None:
        self._commits = commits
        self._region = region
        self._global_writes = global_writes

    @override
    async def commit(self, command: Record) -> Record:
        if "region" in command.__struct_fields__:
            command = msgspec.structs.replace(command, region=self._region)
        outcome = await self._commits.commit(command)
        if self._global_writes is not None and isinstance(outcome, Committed):
            try:
                await self._global_writes.replicate(command, outcome.hlc)
            except CommitUnknownError:
                raise
            except OperatingError as error:
                # Callers take most other errors to mean that nothing was committed.
                raise CommitUnknownError(
                    "the change was committed in this region but could not be sent to other "
                    f"regions: {error}"
                ) from error
        return outcome

    @override
    async def sync(self) -> None:
        await self._commits.sync()

    @override
    async def ready(self) -> bool:
        return await self._commits.ready()
