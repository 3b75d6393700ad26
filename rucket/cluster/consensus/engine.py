"""Adapts pysyncobj. This is the only module that uses private names of that library.

pysyncobj decides terms, votes, the leader, the entries to send to each node, the commit index and
the set of voters. Rucket supplies the Raft log and the transport
(`rucket.cluster.consensus.guard`). The pickling, sockets, dumps and threads of pysyncobj are never
used.

Another version may change the internals that this module relies on. Before changing the pinned
version, review the changes in syncobj.py and run `python -m tests.simulation.consensus` with a few
thousand seeds.
"""

from __future__ import annotations

import _socket
import logging
import socket
from dataclasses import dataclass
from typing import TYPE_CHECKING, Any, Final, override

import pysyncobj.syncobj
from pysyncobj import SyncObj, SyncObjConf
from pysyncobj.journal import Journal as EngineJournal
from pysyncobj.node import Node
from pysyncobj.version import VERSION

from rucket.cluster.consensus.entries import MEMBERSHIP_CHANGE
from rucket.model.errors import OperatingError

if TYPE_CHECKING:
    from collections.abc import Callable

    from pysyncobj.transport import Transport

    from rucket.cluster.consensus.raft_log import Entry, RaftLog

# Importing pysyncobj replaces this function with a Windows version on every platform.
socket.inet_ntop = _socket.inet_ntop

ENGINE_VERSION: Final = "0.3.17"
COMMAND_SIZE_BYTES_MAX: Final = 8 * 1024 * 1024
LEADER: Final = 2

_ENTRIES_PER_MESSAGE_MAX: Final = 64
_NEVER: Final = 1 << 60


class RaftInvariantError(OperatingError):
    """Raised when pysyncobj is about to violate a Raft invariant.

    The node stops instead, and restarts from the state on disk.
    """


@dataclass(frozen=True, slots=True)
class Timing:
    """The Raft timeouts.

    Attributes:
        heartbeat_s: The interval between the leader's heartbeats.
        election_s: The minimum time without a leader before a node starts an election.
        replacement_s: A voter that is unresponsive for this long is replaced, if another node is
            available.
    """

    heartbeat_s: float = 0.15
    election_s: float = 0.9
    replacement_s: float = 5 * 60.0


class Peer(Node):  # type: ignore[misc]  # it has no types
    """A node whose hash is the same in every process, so that iteration order is deterministic."""

    def __init__(self, name: str) -> None:
        super().__init__(name)
        self.hash = int.from_bytes(name.encode()[-7:], "little")

    def __hash__(self) -> int:
        return self.hash


class _PickleStub:
    """Replaces pickle in pysyncobj, which only needs to decode membership changes."""

    @staticmethod
    def loads(data: bytes) -> tuple[str, ...]:
        return tuple(data.decode().split(" "))

    @staticmethod
    def dumps(_: object) -> bytes:
        raise AssertionError("nothing is pickled")


class _Random:
    """Replaces the `random` module in pysyncobj."""

    def __init__(self, random: Callable[[], float]) -> None:
        self.random = random


class _Poller:
    """Replaces the socket poller that pysyncobj calls in each tick. There are no sockets."""

    def poll(self, timeout_s: float) -> None:
        pass


def check_engine() -> None:
    """Checks that the supported version of pysyncobj is installed.

    Raises:
        OperatingError: Another version is installed.
    """
    if VERSION != ENGINE_VERSION:
        raise OperatingError(
            f"pysyncobj {VERSION} is installed, but this Rucket release needs {ENGINE_VERSION}. "
            f"Run `pip install pysyncobj=={ENGINE_VERSION}`"
        )


def patch_engine(monotonic_s: Callable[[], float], random: Callable[[], float]) -> None:
    """Patches pysyncobj, for the whole process, to use the given clock and random source.

    Raises:
        OperatingError: See `check_engine`.
    """
    engine: Any = pysyncobj.syncobj
    check_engine()
    engine.createJournal = lambda raft_log: raft_log  # `journalFile` holds the Raft log object.
    engine.createPoller = lambda _: _Poller()
    engine.pickle = _PickleStub
    engine.PIPE_NOTIFIER_ENABLED = False  # Each SyncObj would leak a pipe.
    engine.monotonicTime = monotonic_s
    engine.random = _Random(random)
    logging.getLogger("pysyncobj.serializer").disabled = True  # Dumps are absent on purpose.


def create_engine(
    name: str,
    raft_log: RaftLog,
    applied: int,
    timing: Timing,
    transport: Transport,
    on_role_change: Callable[[int, int], None],
) -> Any:
    """Creates the pysyncobj instance for a node.

    `applied` is the index of the last applied entry.
    """
    conf = SyncObjConf(
        autoTick=False,
        journalFile=_JournalView(raft_log),
        appendEntriesUseBatch=False,  # Send immediately. An entry is already a batch.
        appendEntriesPeriod=timing.heartbeat_s,
        appendEntriesBatchSizeBytes=2 * COMMAND_SIZE_BYTES_MAX,  # Never split an entry.
        raftMinTimeout=timing.election_s * 0.5,
        raftMaxTimeout=timing.election_s * 0.9,  # Expires before the guard's election timer.
        leaderFallbackTimeout=timing.election_s,  # Check quorum (thesis §6.2).
        connectionTimeout=timing.election_s,
        commandsWaitLeader=False,
        logCompactionMinEntries=_NEVER,
        logCompactionMinTime=_NEVER,
        dynamicMembershipChange=False,  # As in etcd, a change takes effect when applied.
        onStateChanged=on_role_change,
    )
    peers = [Peer(other) for other in sorted(raft_log.members_at(applied)) if other != name]
    engine = SyncObj(Peer(name), peers, conf, nodeClass=Peer, transport=transport)
    engine._SyncObj__raftLastApplied = applied  # noqa: SLF001 -- it always begins with 1
    assert engine.raftLastApplied == applied, "pysyncobj has renamed a private attribute"
    return engine


def is_leader(engine: Any) -> bool:
    """Returns whether the node believes itself to be the leader."""
    return bool(engine._isLeader())  # noqa: SLF001


def leader_of(engine: Any) -> str | None:
    """Returns the leader that this node knows of, or None."""
    leader = engine._getLeader()  # noqa: SLF001
    return None if leader is None else str(leader.id)


def match_indexes(engine: Any) -> dict[str, int]:
    """Returns the leader's match index for each of its peers."""
    status, prefix = engine.getStatus(), "match_idx_server_"
    return {key.removeprefix(prefix): status[key] for key in status if key.startswith(prefix)}


def propose(engine: Any, command: bytes) -> None:
    """Makes the leader append an entry in the next tick."""
    engine._applyCommand(command[1:], None, command[0])  # noqa: SLF001


def is_membership_change(command: bytes) -> bool:
    """Returns whether an entry is a membership change."""
    return command[:1] == MEMBERSHIP_CHANGE


class _JournalView(EngineJournal):  # type: ignore[misc]  # it has no types
    """Adapts the Raft log to pysyncobj and enforces the Raft invariants.

    The adapter refuses to truncate committed entries, to vote twice in a term, and to return to an
    older term.
    """

    def __init__(self, raft_log: RaftLog) -> None:
        self._raft_log = raft_log

    def _require(self, condition: bool, invariant: str) -> None:  # noqa: FBT001
        if not condition:
            raise RaftInvariantError(f"a Raft invariant would be violated: {invariant}")

    @override
    def add(self, command: bytes, idx: int, term: int) -> None:
        self._require(
            term >= self._raft_log.last_term,
            "the terms of Raft log entries must never decrease",
        )
        self._raft_log.append(command, idx, term)

    @override
    def deleteEntriesFrom(self, entryFrom: int) -> None:
        index = self._raft_log.first_index + entryFrom
        self._require(
            index > self._raft_log.commit_index,
            "a committed entry must not be removed from the Raft log",
        )
        self._raft_log.truncate(index)

    @override
    def __getitem__(self, item: int | slice) -> Entry | list[Entry]:
        if isinstance(item, slice) and item.stop is None:
            # Without a limit, every message would copy all entries that the follower lacks.
            return self._raft_log.entries[item.start : item.start + _ENTRIES_PER_MESSAGE_MAX]
        return self._raft_log.entries[item]

    @override
    def __len__(self) -> int:
        return len(self._raft_log.entries)

    @override
    def setRaftCommitIndex(self, raftCommitIndex: int) -> None:
        is_in_range = self._raft_log.commit_index <= raftCommitIndex <= self._raft_log.last_index
        self._require(
            is_in_range, "the commit index must not decrease or point past the end of the log"
        )
        self._raft_log.commit(raftCommitIndex)

    @override
    def getRaftCommitIndex(self) -> int:
        return self._raft_log.commit_index

    @override
    def setCurrentTerm(self, term: int, votedForNodeId: str | None) -> None:
        raft_log, voted_for = self._raft_log, votedForNodeId or ""
        may_vote = term > raft_log.term or raft_log.voted_for in ("", voted_for)
        self._require(
            term >= raft_log.term and may_vote,
            "a node tried to vote twice in the same term or to return to an older term",
        )
        raft_log.vote(term, voted_for)

    @override
    def getCurrentTerm(self) -> int:
        return self._raft_log.term

    @override
    def getVotedForNodeId(self) -> str | None:
        return self._raft_log.voted_for or None

    @override
    def _destroy(self) -> None:
        pass
