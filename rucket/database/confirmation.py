"""Keeps a node from building on a commit that the synchronous standby may lack.

PostgreSQL hides a commit until the standby has received it. If the primary restarts or the waiting
session is ended, however, the commit becomes visible early, and a failover can still drop it. No
client has been told that such a commit succeeded.

A state is *confirmed* once the server has reported the success of a commit that includes the state.
A node adopts only confirmed states, so a synchronous failover never loses a mark that a node has
recorded. It follows that the mark of any node is proof of a confirmation.
"""

from __future__ import annotations

from contextlib import suppress
from itertools import chain
from typing import TYPE_CHECKING, Final

from rucket.database.rollback_detection import contains
from rucket.ports.database import DatabaseUnavailableError

if TYPE_CHECKING:
    from collections.abc import Callable

    from rucket.database.leadership import Leadership
    from rucket.database.node_ports import NodePorts
    from rucket.database.peers import Peers
    from rucket.ports.database import Database, Head, Mark

WRITER_WAIT_S: Final = 0.25
"""How long a node waits for the writer's confirmation, before the node commits by itself."""

COPY_WAIT_S: Final = 0.5
"""How long another process waits for its node's confirmation, before it commits by itself."""

_FIRST_PAUSE_S: Final = 0.001
_PAUSE_S_MAX: Final = 0.02


def covers(confirmed: Mark | None, mark: Mark) -> bool:
    """Returns whether `confirmed` is in the term of `mark`, and has reached its position."""
    return (
        confirmed is not None
        and (confirmed.cluster_id, confirmed.term_id) == (mark.cluster_id, mark.term_id)
        and confirmed.position >= mark.position
    )


def _commit_after(database: Database, mark: Mark) -> Mark:
    try:
        return database.confirm()
    except DatabaseUnavailableError as error:
        raise DatabaseUnavailableError(
            f"log record {mark.position} in term {mark.term} may not have reached the database's "
            f"synchronous standby: {error}"
        ) from error


class HeadConfirmer:
    """Confirms the heads that the node process reads, which usually costs one ping at most.

    Args:
        newest_mark: Returns the newest mark that this node has adopted.
    """

    def __init__(
        self,
        ports: NodePorts,
        peers: Peers,
        leadership: Leadership,
        newest_mark: Callable[[], Mark],
    ) -> None:
        self._ports, self._peers, self._leadership = ports, peers, leadership
        self._newest_mark = newest_mark
        self._committed: Mark | None = None

    async def confirm(self, head: Head) -> bool:
        """Returns True once the head is confirmed, or False if its term has ended meanwhile.

        Raises:
            DatabaseUnavailableError: The database does not complete a commit.
        """
        if not self._is_known(head):
            await self._wait_for_writer(head)
        if not self._is_known(head):
            database, tasks = self._ports.database, self._ports.tasks
            self._committed = await tasks.run_blocking(_commit_after, database, head.mark)
        return self._is_known(head)

    def _is_known(self, head: Head) -> bool:
        mark, own = head.mark, self._newest_mark()
        if mark.term_id == self._leadership.begun_term_id and mark.term_id != own.term_id:
            return True  # This node appends nothing before it has adopted its own term.
        known = chain((own, self._committed), self._peers.marks.values())
        return any(covers(each, mark) for each in known)

    async def _wait_for_writer(self, head: Head) -> None:
        """Waits briefly, because a commit is visible before its response reaches the writer."""
        tasks, clock = self._ports.tasks, self._ports.clock
        deadline_s, pause_s = clock.monotonic_s() + WRITER_WAIT_S, _FIRST_PAUSE_S
        while not self._is_known(head) and (left_s := deadline_s - clock.monotonic_s()) > 0:
            writer = self._leadership.writer
            if head.writer in self._peers.connections:
                with suppress(TimeoutError):
                    await tasks.within(left_s, self._peers.request_mark(head.writer))
            elif writer is None or writer.term_id != head.mark.term_id:
                return
            if not self._is_known(head):
                await tasks.sleep(pause_s)
                pause_s = min(2 * pause_s, _PAUSE_S_MAX)


class PositionConfirmer:
    """Confirms the log positions that jobs read from the database.

    A job that moved past an unconfirmed position would deliver events that never happened. After a
    failover, it would also skip the records that reuse the position.

    Args:
        read_mark: Returns the mark of the node's local copy. It must be thread-safe.
        sleep: Blocks for a number of seconds.
    """

    def __init__(
        self,
        database: Database,
        read_mark: Callable[[], Mark | None],
        sleep: Callable[[float], None],
    ) -> None:
        self._database, self._read_mark, self._sleep = database, read_mark, sleep

    def confirm(self, head: Head) -> None:
        """Blocks until the head is confirmed.

        Raises:
            DatabaseUnavailableError: The head is not confirmed.
        """
        mark, waited_s, pause_s = head.mark, 0.0, _FIRST_PAUSE_S
        while not covers(local := self._read_mark(), mark):
            if waited_s >= COPY_WAIT_S or (local is not None and local.term > mark.term):
                committed = head._replace(mark=_commit_after(self._database, mark))
                if contains(self._database, committed, mark):
                    return
                raise DatabaseUnavailableError(
                    f"the metadata database has dropped the unconfirmed log record {mark.position}"
                )
            self._sleep(pause_s)
            waited_s, pause_s = waited_s + pause_s, min(2 * pause_s, _PAUSE_S_MAX)
