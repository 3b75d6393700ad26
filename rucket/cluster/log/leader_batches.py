"""Decides when the leader appends the accepted commands as one Raft entry. No I/O."""

from __future__ import annotations

from typing import TYPE_CHECKING, Final

from rucket.cluster.consensus.entries import encode_batch
from rucket.model.hlc import LOGICAL_BITS

if TYPE_CHECKING:
    from collections.abc import Callable

    from rucket.cluster.consensus.raft_node import RaftNode
    from rucket.cluster.log.leadership import LeadershipReview
    from rucket.cluster.log.proposals import AcceptedProposals

_BATCH_SIZE_BYTES_MAX: Final = 4 * 1024 * 1024
_BATCH_COUNT_MAX: Final = 4096
_PIPELINED_COUNT_MIN: Final = 64


class LeaderBatches:
    """Groups commands into entries. No commands are appended during a handover of leadership."""

    def __init__(
        self, accepted: AcceptedProposals, leadership: LeadershipReview, wall_ms: Callable[[], int]
    ) -> None:
        self._accepted = accepted
        self._leadership = leadership
        self._wall_ms = wall_ms
        self._announced: tuple[int, frozenset[str]] = (0, frozenset())

    def take(self, member: RaftNode) -> bytes | None:
        """Returns the leader's next entry, or None.

        The leader appends a batch after each election and each membership change, even if the batch
        is empty. After an election, the batch's checksum lets nodes compare their histories for the
        new term. After a membership change, the batch forces every voter to record on disk that the
        change was committed.
        """
        if not member.is_leader:
            return None
        term = member.raft_log.term
        payloads = (
            self._accepted.next_batch(term, _BATCH_COUNT_MAX, _BATCH_SIZE_BYTES_MAX)
            if self.is_due(member)
            else []
        )
        if not payloads and self._announced == (term, member.members):
            return None
        self._announced = term, member.members
        return encode_batch(self._wall_ms() << LOGICAL_BITS, payloads)

    def is_due(self, member: RaftNode) -> bool:
        """Returns whether the leader should append the waiting commands now.

        An entry costs every node a sync and an index transaction, whatever its size. If only a few
        commands are waiting, they are therefore delayed until the previous entry is acknowledged,
        and are then appended as one entry.
        """
        count = 0 if self._leadership.successors else len(self._accepted)
        return count >= _PIPELINED_COUNT_MIN or (count > 0 and not member.awaits_majority)
