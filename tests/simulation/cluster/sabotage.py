"""Bugs that are planted to see whether runs of a whole cluster find them, each with how."""

from __future__ import annotations

from contextlib import contextmanager
from functools import partial
from typing import TYPE_CHECKING

from rucket.cluster.absences import Absences
from rucket.cluster.members import Members
from rucket.cluster.replica_repair import ReplicaRepairer
from rucket.cluster.replicated_blobs import ReplicatedBlobs
from rucket.net.remote_commits import RemoteCommits
from tests.simulation.cluster.run import NotRepairedError, Sabotage
from tests.simulation.consensus.cluster import replaced
from tests.simulation.role import ProcessFailedError
from tests.simulation.s3_client import UnexpectedAnswerError
from tests.simulator.errors import SimulationError

if TYPE_CHECKING:
    from collections.abc import Iterable, Iterator

    from rucket.cluster.placement import Policy
    from rucket.model.records import ClusterNode
    from rucket.ports.copies import Member

_update = Members.update


def _know_the_first(
    self: Members, nodes: Iterable[ClusterNode], policy: Policy | None = None
) -> list[Member]:
    """Goes by the nodes that there were at the start of the process."""
    return [] if self.map.nodes else _update(self, nodes, policy)


@contextmanager
def _leave_copies_to_repair() -> Iterator[None]:
    """Others get a copy later, and nobody waits for it."""
    with (
        replaced(ReplicatedBlobs, "_needed_count", lambda *_: 0),
        replaced(ReplicatedBlobs, "keepers_of", lambda *_: []),
    ):
        yield


async def _ask_nobody(_: RemoteCommits) -> None:
    return


PLANTED_BUGS: dict[str, tuple[Sabotage, type[Exception]]] = {
    "writes are answered with one copy": (
        Sabotage(
            _leave_copies_to_repair,
            {
                "fragments_from_bytes": 1024 * 1024,
                "inline_size_bytes_max": 0,
                "grows": False,
                "shrinks": False,
            },
        ),
        ProcessFailedError,
    ),
    "a fragment too few isn't noticed": (
        Sabotage(
            partial(replaced, ReplicaRepairer, "_number_to_build", lambda *_: None),
            {"fragments_from_bytes": 1, "inline_size_bytes_max": 0, "node_count": 4},
        ),
        NotRepairedError,
    ),
    "lost copies aren't made again": (
        Sabotage(partial(replaced, ReplicaRepairer, "step", lambda _: 0)),
        NotRepairedError,
    ),
    "a node that stays away isn't made up for": (
        Sabotage(partial(replaced, Absences, "next_change", lambda *_: None)),
        NotRepairedError,
    ),
    "a node that is back doesn't count again": (
        Sabotage(partial(replaced, Absences, "_why_it_counts", lambda *_: "")),
        NotRepairedError,
    ),
    "nodes that come aren't noticed": (
        Sabotage(partial(replaced, Members, "update", _know_the_first)),
        SimulationError,
    ),
    "reads don't ask who leads": (
        Sabotage(partial(replaced, RemoteCommits, "read_barrier", _ask_nobody)),
        UnexpectedAnswerError,
    ),
}
