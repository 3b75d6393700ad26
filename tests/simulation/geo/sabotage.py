"""Bugs that are planted to see whether runs of several regions find them, each with how."""

from __future__ import annotations

from contextlib import ExitStack, contextmanager
from functools import partial
from typing import TYPE_CHECKING, Any

from rucket.jobs.regions import expiry
from rucket.jobs.regions.queue import ChangeQueue
from rucket.jobs.regions.replication import RegionStream
from rucket.model.messages.region_messages import BatchResponse, Result
from rucket.service.commits import committed, new_commit_id
from rucket.service.geo.comparison import notes as comparison_notes
from rucket.service.geo.progress.full_sync import FullSync
from rucket.service.geo.progress.watermarks import replicated_from_region
from rucket.service.identity import iam, user_administration
from rucket.state.commands import PutUser
from rucket.state.rules import user_commands, version_merging
from rucket.state.versions import null_versions
from rucket.wire.internode import region_server
from tests.simulation.consensus.cluster import replaced
from tests.simulation.final_checks import RowsDisagreeError
from tests.simulation.geo.agreement import WriteLostError
from tests.simulation.geo.revocations import RevocationUndoneError
from tests.simulation.geo.run import Sabotage
from tests.simulation.geo.witness import PositionAheadError

if TYPE_CHECKING:
    from collections.abc import Iterator, Sequence

    from rucket.model.messages.region_messages import Batch
    from rucket.model.records import StreamPosition
    from rucket.ports.index import Snapshot
    from tests.simulator.errors import SimulationError


def _forget_uploads(self: ChangeQueue[Any], position: StreamPosition) -> StreamPosition:
    """Takes what is on its way in pieces for arrived."""
    del self
    return position


async def _go_on_from_here(self: RegionStream, reason: str) -> None:
    """Leaves out what the log has let go of."""
    del reason
    self._connection.position = await self._tasks.run_blocking(self._applied)


def _compare_nothing(self: FullSync, index: Any) -> tuple[list[Any], None]:
    del self, index
    return [], None


class _Yielding(region_server.IncomingChanges):
    """Says that it has taken what is ahead of its clock."""

    async def apply(self, batch: Batch) -> BatchResponse:
        """See `IncomingChanges.apply`."""
        answer = await super().apply(batch)
        results = (Result.TAKEN if each is Result.AHEAD else each for each in answer.results)
        return BatchResponse(tuple(results))


def _nothing(*_: Any) -> None:
    return


def _told_from_here_alone(snapshot: Snapshot, others: Sequence[str]) -> int:
    """Doesn't ask how far others have told what they did."""
    told = replicated_from_region(snapshot, others)
    return min(told.values()) if len(told) == len(others) else 0


@contextmanager
def _early_purges() -> Iterator[None]:
    """Purges tombstones without waiting for incoming streams, a comparison or any guard."""
    with (
        replaced(expiry, "replicated_by_all", _told_from_here_alone),
        replaced(comparison_notes, "confirmed_by_all", _told_from_here_alone),
        replaced(expiry, "_permitted", lambda _guard, rows, _holds: tuple(rows)),
    ):
        yield


@contextmanager
def _whole_users() -> Iterator[None]:
    """Stores and merges users by the rules of cluster version 3: the last whole record wins."""

    async def commit_whole_user(context: Any, _before: Any, after: Any, *_: Any) -> bool:
        committed(await context.commits.commit(PutUser(new_commit_id(context), after)))
        return True

    with ExitStack() as stack:
        stack.enter_context(replaced(user_commands, "supports_entities", lambda _: False))
        for module in (iam, user_administration):
            stack.enter_context(replaced(module, "commit_user_change", commit_whole_user))
        yield


@contextmanager
def _no_conflicts() -> Iterator[None]:
    with (
        replaced(version_merging, "had_seen", lambda *_: True),
        replaced(null_versions, "had_seen", lambda *_: True),
    ):
        yield


PLANTED_BUGS: dict[str, tuple[Sabotage, type[SimulationError]]] = {
    "what the log has let go of is left out": (
        Sabotage(partial(replaced, RegionStream, "_start_full_sync", _go_on_from_here)),
        PositionAheadError,
    ),
    "a region that was away for long is compared with nothing": (
        Sabotage(partial(replaced, FullSync, "next", _compare_nothing)),
        PositionAheadError,
    ),
    "what is ahead of a clock counts as taken": (
        Sabotage(partial(replaced, region_server, "IncomingChanges", _Yielding)),
        PositionAheadError,
    ),
    "deletions are forgotten once others have heard of them": (
        Sabotage(_early_purges),
        PositionAheadError,
    ),
    "deletions are forgotten": (
        Sabotage(partial(replaced, version_merging, "find_tombstone", _nothing)),
        PositionAheadError,
    ),
    "who writes last has always seen all": (
        Sabotage(_no_conflicts),
        WriteLostError,
    ),
    "versions from elsewhere have no references": (
        Sabotage(partial(replaced, version_merging, "acquire", _nothing)),
        RowsDisagreeError,
    ),
    "a user is merged as one record": (
        Sabotage(_whole_users),
        RevocationUndoneError,
    ),
}

FORGETS_UPLOADS = Sabotage(partial(replaced, ChangeQueue, "resume_mark", _forget_uploads))
"""Large versions in transit count as arrived. Few seeds find this bug, so it has a scenario."""
