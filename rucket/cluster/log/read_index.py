"""Exchanges read indexes and read leases between the leader and the other nodes."""

from __future__ import annotations

from typing import TYPE_CHECKING

from rucket.cluster.consensus.messages import (
    Message,
    Position,
    ReadIndexRequest,
)

if TYPE_CHECKING:
    from collections.abc import Callable

    from rucket.cluster.consensus.raft_node import RaftNode
    from rucket.cluster.log.lease_holder import LeaseHolder
    from rucket.cluster.log.read_barriers import ReadBarriers
    from rucket.ports.clock import Clock


class ReadIndexExchange:
    """Sends the requests of `ReadBarriers`, and responds to such requests on the leader.

    Args:
        reachable: A live view of the connected nodes.
        may_read: Returns whether a node's history allows that node to serve reads.
        wake: Schedules a step of the log.
    """

    def __init__(
        self,
        clock: Clock,
        barriers: ReadBarriers,
        lease: LeaseHolder,
        reachable: set[str],
        may_read: Callable[[str], bool],
        send: Callable[[str, Message], None],
        wake: Callable[[], None],
    ) -> None:
        self._clock = clock
        self._barriers = barriers
        self._lease = lease
        self._reachable = reachable
        self._may_read = may_read
        self._send = send
        self._wake = wake

    def request_locally(self, member: RaftNode) -> None:
        """Passes the request that has just started to this node, which is the leader."""
        number = self._barriers.number
        has_lease = self._lease.prepare_request(member)
        member.read(
            lambda index: self.on_response(
                member, number, index, has_lease=has_lease and index is not None
            )
        )

    def request(self, member: RaftNode | None, leader: str | None) -> None:
        """Requests a read index for the waiting readers if another node is the leader.

        If this node is the leader, it defers the request to its next step, which cannot run while
        the disk is hung. A leader's messages act as heartbeats, so a leader with a hung disk must
        not send any.
        """
        if member is None or leader is None:
            return
        if leader == member.name:
            self._wake()
        elif leader in self._reachable and self._barriers.start_request_if_due(
            self._clock.monotonic_s()
        ):
            self._send(
                leader,
                ReadIndexRequest(self._barriers.number, self._lease.prepare_request(member)),
            )

    def respond(
        self, member: RaftNode, name: str, number: int, index: int | None, *, wants_lease: bool
    ) -> None:
        """Responds to another node's read index request."""
        if not self._may_read(name):
            index = None
        may_have_lease = bool(index) and wants_lease
        has_lease = may_have_lease and member.grant_lease(name)
        self._send(name, Position(number, index or 0, has_lease))

    def on_response(
        self, member: RaftNode, number: int, index: int | None, *, has_lease: bool
    ) -> None:
        """Handles the response to this node's read index request."""
        if has_lease and number == self._barriers.number:
            self._lease.begin(member)
        self._barriers.on_response(number, index or 0)
