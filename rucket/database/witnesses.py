"""Delays a success until enough nodes could report the loss of its commit.

A *witness* of a commit is a node that has durably recorded a mark that includes the commit. Every
acknowledged command has a witness, which is normally the node that acknowledges it.

A command that may protect data, such as a legal hold or a revocation, needs a majority of
witnesses. After an outage or a change of the writer, a node sends no client's command before it has
compared the marks of a majority with the database. The two majorities share a node. The cluster
therefore stops before a client can delete what a lost commit protected.
"""

from __future__ import annotations

from typing import TYPE_CHECKING, Final, NamedTuple, NoReturn

from rucket.database.confirmation import covers
from rucket.model.errors import CommitUnknownError, OperatingError
from rucket.state.command_properties import properties_of
from rucket.state.commands import ChangeImportedVersion, ChangeObject, GiveBucket
from rucket.state.outcomes import Committed
from rucket.store.wal.wal import PENDING_ENTRY_COUNT_MAX

if TYPE_CHECKING:
    from rucket.database.local_copy import LocalCopy
    from rucket.database.node_ports import NodePorts
    from rucket.database.peers import Peers
    from rucket.database.recorder import MarkRecorder
    from rucket.model.records import Record
    from rucket.ports.database import Mark
    from rucket.ports.tasks import Promise
    from rucket.state.outcomes import Outcome
    from rucket.store.store import CommitCallback

WITNESS_WAIT_S: Final = 10.0

_FIRST_PAUSE_S: Final = 0.002
_PAUSE_S_MAX: Final = 0.1
_NO_WITNESS: Final = (
    "the change was made, but no node could record it, because this node's disk is full. Free up "
    "or add disk space, and repeat the request"
)
_TOO_FEW_WITNESSES: Final = (
    "the change was made, but a majority of the cluster's nodes has not recorded it. Start the "
    "other nodes or free up their disks, and repeat the request"
)


def changes_client_state(command: Record) -> bool:
    """Returns whether a command changes buckets, objects or identities."""
    properties = properties_of(command)
    return properties.reaches_regions or properties.has_events or isinstance(command, GiveBucket)


def may_protect_data(command: Record) -> bool:
    """Returns whether a command can change a lock, a permission or a setting of a bucket."""
    return isinstance(command, ChangeObject | ChangeImportedVersion) or (
        properties_of(command).is_audited and changes_client_state(command)
    )


class _Waiting(NamedTuple):
    done: CommitCallback
    outcome: Outcome
    mark: Mark
    needs_majority: bool
    deadline_s: float


class Witnesses:
    """Asks the peers to record the marks of the waiting outcomes."""

    def __init__(
        self, copy: LocalCopy, recorder: MarkRecorder, peers: Peers, ports: NodePorts
    ) -> None:
        self._copy, self._recorder, self._peers = copy, recorder, peers
        self._tasks, self._clock = ports.tasks, ports.clock
        self._waiting: list[_Waiting] = []
        self._due: Promise[None] = ports.tasks.promise()
        self._pause_s = _FIRST_PAUSE_S

    def acknowledge(
        self, done: CommitCallback, result: Outcome | OperatingError, *, needs_majority: bool
    ) -> None:
        """Delivers a result once the current mark has enough witnesses."""
        mark = self._copy.mark

        def recorded(result: Outcome | OperatingError) -> None:
            if isinstance(result, Committed):
                deadline_s = self._clock.monotonic_s() + WITNESS_WAIT_S
                self._add(_Waiting(done, result, mark, needs_majority, deadline_s))
            else:
                done(result)

        self._recorder.acknowledge(recorded, result)

    def _add(self, waiting: _Waiting) -> None:
        if self._is_witnessed(waiting):
            waiting.done(waiting.outcome)
        elif len(self._waiting) >= PENDING_ENTRY_COUNT_MAX:
            _give_up(waiting)
        else:
            self._waiting.append(waiting)
            self._pause_s = _FIRST_PAUSE_S
            self._due.set_result(None)

    async def run(self) -> NoReturn:
        """Polls the peers for as long as outcomes are waiting."""
        while True:
            await self._due
            self._due = self._tasks.promise()
            while self._waiting:
                self._peers.ping_all(self._copy.mark)
                pause_s, self._pause_s = self._pause_s, min(2 * self._pause_s, _PAUSE_S_MAX)
                await self._tasks.sleep(pause_s)
                self._settle()

    def _settle(self) -> None:
        waiting, self._waiting, now_s = self._waiting, [], self._clock.monotonic_s()
        for each in waiting:
            if self._is_witnessed(each):
                each.done(each.outcome)
            elif now_s > each.deadline_s:
                _give_up(each)
            else:
                self._waiting.append(each)

    def _is_witnessed(self, waiting: _Waiting) -> bool:
        # The copy's term continues the term of the commit. Any other later term may not.
        mark, later = waiting.mark, self._copy.mark._replace(position=waiting.mark.position)
        is_local = self._recorder.recorded >= mark
        if is_local and not waiting.needs_majority:
            return True
        peers = [
            name
            for name, recorded in self._peers.recorded.items()
            if covers(recorded, mark) or covers(recorded, later)
        ]
        if not waiting.needs_majority:
            return bool(peers)
        return self._peers.is_majority(peers) if is_local else self._peers.are_majority(peers)


def _give_up(waiting: _Waiting) -> None:
    waiting.done(CommitUnknownError(_TOO_FEW_WITNESSES if waiting.needs_majority else _NO_WITNESS))
