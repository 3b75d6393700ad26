"""An operator of simulated servers, who pauses jobs, resumes them, and has them run now."""

from __future__ import annotations

from collections import Counter
from contextlib import suppress
from typing import TYPE_CHECKING

from rucket.model.errors import OperatingError
from rucket.model.names import ID_SIZE_BYTES
from rucket.net.commits.remote_commits import RemoteCommits
from rucket.ports.jobs import JobName
from rucket.state.job_controls import pause_job, start_job
from tests.simulation.world import NODE_ENDPOINT

if TYPE_CHECKING:
    from collections.abc import Callable, Sequence

    from rucket.state.commands import NoteStream
    from tests.simulation.world import World

_NAMES = (
    JobName.GARBAGE,
    JobName.COMPACTION,
    JobName.EVENTS,
    JobName.CHECKPOINTS,
    JobName.REPAIR,
    JobName.RE_ENCODING,
    JobName.HISTORY,
    JobName.REGION_REPLICATION,
)
_REST_S_MAX = 8.0
_PAUSE_S_MAX = 2.0
_RETRY_S = 0.2
_COMMIT_TIMEOUT_S = 5.0


class JobOperator:
    """Pauses jobs, resumes them, and has them run now, until it is stopped.

    Args:
        worlds: any of which may be asked.

    Attributes:
        counts: how often it did what.
    """

    def __init__(self, worlds: Callable[[], Sequence[World]]) -> None:
        self.counts: Counter[str] = Counter()
        first = worlds()[0]
        self._worlds = worlds
        self._sleep = first.client_tasks.sleep
        self._random = first.scheduler.random_stream(f"{first.prefix}job-operator")
        self._commits: dict[str, RemoteCommits] = {}
        self._is_stopped = self._is_switching = False

    async def run(self) -> None:
        """Switches one job after the other."""
        while True:
            await self._sleep(self._random.random() * _REST_S_MAX)
            if self._is_stopped:
                return
            self._is_switching = True
            name = self._random.choice(_NAMES)
            await self._commit(pause_job(self._new_id(), name, is_paused=True))
            await self._sleep(self._random.random() * _PAUSE_S_MAX)
            await self._commit(pause_job(self._new_id(), name, is_paused=False))
            await self._commit(start_job(self._new_id(), name))
            self.counts["job paused"] += 1
            self._is_switching = False

    async def stop(self) -> None:
        """Has it switch nothing any more. On return, no job is paused."""
        self._is_stopped = True
        while self._is_switching:
            await self._sleep(_RETRY_S)

    def _new_id(self) -> bytes:
        return self._random.randbytes(ID_SIZE_BYTES)

    async def _commit(self, command: NoteStream) -> None:
        """Returns once a node has said that it is so: no command comes late."""
        while True:
            world = self._random.choice(self._worlds())
            if world.prefix not in self._commits:
                transport = world.network.attach(world.clients)
                commits = RemoteCommits(
                    transport, NODE_ENDPOINT, world.client_tasks, _COMMIT_TIMEOUT_S
                )
                commits.start()
                self._commits[world.prefix] = commits
            with suppress(OperatingError):
                await self._commits[world.prefix].commit(command)
                return
            await self._sleep(_RETRY_S)
