"""The nodes of a cluster or the regions of a deployment, and the links between them.

Each node or region is a member of the group and is controlled through its own `Stage`.
"""

from __future__ import annotations

import threading
from collections import Counter
from concurrent.futures import ThreadPoolExecutor, wait
from contextlib import contextmanager
from dataclasses import dataclass
from enum import StrEnum
from typing import TYPE_CHECKING, Protocol

from rucket_platform.clients.admin import AdminClient
from rucket_platform.errors import AdminApiError, ServerUnreachable, TargetError, WaitTimeout
from rucket_platform.faults.toxiproxy import Toxic
from rucket_platform.targets.local_cluster import fetch_members
from rucket_platform.wait import poll

if TYPE_CHECKING:
    from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence

    from rucket_platform.faults.toxiproxy import Proxy, Stream
    from rucket_platform.targets.target import Target


class _Member(Protocol):
    @property
    def target(self) -> Target: ...


_ELECTION_TIMEOUT_S = 30.0
_REQUEST_DEADLINE_S = 1.5
_REMOVAL_TIMEOUT_S = 120.0
_BLOCKING_DELAY_MS = 3_600_000


class NodeRole(StrEnum):
    """Selects the target of a fault by role. The role is resolved when the fault starts."""

    LEADER = "leader"
    FOLLOWER = "follower"
    ALL = "all"
    NEAREST = "nearest region"


@dataclass(frozen=True, slots=True)
class MemberSelector:
    """Selects the targets of a fault by member number, regardless of role."""

    numbers: tuple[int, ...]

    def __str__(self) -> str:
        """Return the member names, separated by commas."""
        return ", ".join(map(member_name, self.numbers))


def member_name(number: int) -> str:
    """Return the node name for a zero-based member number."""
    return f"node-{number + 1}"


class _DirectedLink:
    """All traffic from one member to another, regardless of which side opened the connection."""

    def __init__(self, streams: Iterable[tuple[Proxy, Stream]]) -> None:
        self._streams = tuple(streams)
        self._lock = threading.Lock()
        self._delays_ms: dict[int, int] = {}
        self._applied_delay_ms: int | None = None

    def add_delay(self, cause: int, delay_ms: int) -> None:
        """Add a fault's delay. If several faults delay the traffic, the longest delay applies."""
        with self._lock:
            self._delays_ms[cause] = delay_ms
            self._apply()

    def remove_delay(self, cause: int) -> None:
        """Remove the delay that the given fault added."""
        with self._lock:
            del self._delays_ms[cause]
            self._apply()

    def _apply(self) -> None:
        delay_ms = max(self._delays_ms.values(), default=0)
        if delay_ms == self._applied_delay_ms:
            return
        is_new, self._applied_delay_ms = self._applied_delay_ms is None, delay_ms
        for proxy, stream in self._streams:
            toxic = Toxic("latency", stream, attributes={"latency": delay_ms})
            (proxy.add if is_new else proxy.change)(toxic)


class Links:
    """The directed links between all pairs of members.

    Several faults may affect the same link. The `cause` argument distinguishes them.

    Args:
        proxies: The proxies for each (client, server) pair. Cluster nodes have two: the first
            carries metadata and the second carries blobs.
    """

    def __init__(self, proxies: Mapping[tuple[int, int], tuple[Proxy, ...]]) -> None:
        self._proxies = proxies
        self._links = {
            (sender, receiver): _DirectedLink(
                [(proxy, "upstream") for proxy in proxies[sender, receiver]]
                + [(proxy, "downstream") for proxy in proxies[receiver, sender]]
            )
            for sender, receiver in proxies
        }

    def block(self, sender: int, receiver: int, cause: int = 0) -> None:
        """Hold back all traffic from `sender` to `receiver`, no matter who opened the connection.

        The traffic is delayed rather than dropped. As after a real network partition, connections
        that have not timed out resume when the link is restored.
        """
        self.delay(sender, receiver, _BLOCKING_DELAY_MS, cause)

    def delay(self, sender: int, receiver: int, delay_ms: int, cause: int = 0) -> None:
        """Delay all traffic from `sender` to `receiver` by `delay_ms`."""
        self._links[sender, receiver].add_delay(cause, delay_ms)

    def restore(self, sender: int, receiver: int, cause: int = 0) -> None:
        """Restore the link by undoing the `block` or `delay` call with the same `cause`."""
        self._links[sender, receiver].remove_delay(cause)

    def check(self) -> None:
        """Verify that all proxies are still running. See `Proxy.check`."""
        for proxies in self._proxies.values():
            for proxy in proxies:
                proxy.check()

    @contextmanager
    def block_blob_transfers(self, links: Iterable[tuple[int, int]]) -> Iterator[None]:
        """Temporarily block blob transfers on the given (client, server) links."""
        blob_proxies = [self._proxies[link][-1] for link in links]
        try:
            for proxy in blob_proxies:
                proxy.set_enabled(is_enabled=False)
            yield
        finally:
            for proxy in blob_proxies:
                proxy.set_enabled(is_enabled=True)


class Group[MemberT: _Member]:
    """Exposes the members and links of a cluster or multi-region deployment as fault targets."""

    def __init__(self, members: Sequence[MemberT], links: Links) -> None:
        self.members = tuple(members)
        self.links = links
        self._chosen: dict[str, tuple[int, ...]] = {}
        self._addresses: dict[int, str] = {}

    def choose(self, fault: str, selector: NodeRole | MemberSelector) -> tuple[int, ...]:
        """Select a fault's target members, and record them so that the fault can be cleared.

        Raises:
            FaultError, TargetError: The cluster has no leader.
        """
        all_numbers = tuple(range(len(self.members)))
        if isinstance(selector, MemberSelector):
            chosen = selector.numbers
        elif selector is NodeRole.ALL:
            chosen = all_numbers
        elif selector is NodeRole.NEAREST:
            chosen = all_numbers[:1]
        else:
            leader = self._leader()
            # Use the node after the leader, so that the choice changes with each new leader.
            follower = (leader + 1) % len(self.members)
            chosen = (leader if selector is NodeRole.LEADER else follower,)
        self._chosen[fault] = chosen
        return chosen

    def chosen(self, fault: str) -> tuple[int, ...]:
        """Return the members that were selected for a fault."""
        return self._chosen[fault]

    def peers(self, number: int) -> Iterator[int]:
        """Return the numbers of all members except `number`."""
        return (other for other in range(len(self.members)) if other != number)

    def current_leader(self) -> int | None:
        """Return the leader reported by most of the responding nodes, or None if unknown."""
        votes = Counter(
            record.name
            for records in self._request_all(AdminClient.members)
            for record in records
            if record.role == "leader"
        )
        if not votes:
            return None
        ((leader, _),) = votes.most_common(1)
        return next(number for number in range(len(self.members)) if member_name(number) == leader)

    def is_backfilled(self, number: int) -> bool:
        """Return whether any responsive node reports that member `number` has caught up."""
        return any(self._request_all(lambda admin: admin.is_caught_up(member_name(number))))

    def remove(self, number: int) -> None:
        """Start removing a node from the cluster, through any peer that responds.

        Raises:
            TargetError: No peer accepted the request.
        """
        name = member_name(number)

        def send(admin: AdminClient) -> None:
            self._addresses[number] = admin.node_address(name)
            admin.remove_node(name, is_lost=False)

        self._request_one(number, send)

    def await_removal(self, number: int) -> None:
        """Wait until a leaving node has handed over its data and left the cluster.

        Raises:
            WaitTimeout: The node did not leave in time.
        """
        name = member_name(number)

        def is_gone() -> bool:
            try:
                return self._request_one(number, lambda admin: name not in admin.node_names())
            except TargetError:
                return False

        if not poll(is_gone, timeout_s=_REMOVAL_TIMEOUT_S):
            raise WaitTimeout(f"{name} did not leave the cluster within {_REMOVAL_TIMEOUT_S:g} s")

    def add(self, number: int) -> None:
        """Add a previously removed node back to the cluster."""
        name, address = member_name(number), self._addresses[number]
        self._request_one(number, lambda admin: admin.add_node(name, address))

    def _request_one[T](self, number: int, request: Callable[[AdminClient], T]) -> T:
        """Send a request to each peer of a node in turn, and return the first success."""
        problem = "no request was sent"
        for other in self.peers(number):
            try:
                return request(AdminClient(self.members[other].target.connection()))
            except (AdminApiError, ServerUnreachable) as error:
                problem = str(error)
        raise TargetError(
            f"cannot change the state of node {member_name(number)}, because the request failed "
            f"on all of the other nodes: {problem}"
        )

    def _request_all[T](self, request: Callable[[AdminClient], T]) -> list[T]:
        """Query all members concurrently, and return the responses that arrive in time."""

        def send(member: MemberT) -> list[T]:
            try:
                return [request(AdminClient(member.target.connection()))]
            except AdminApiError, ServerUnreachable:
                return []

        threads = ThreadPoolExecutor(len(self.members))
        done, _ = wait(
            [threads.submit(send, member) for member in self.members], _REQUEST_DEADLINE_S
        )
        threads.shutdown(wait=False)
        return [response for future in done for response in future.result()]

    def _leader(self) -> int:
        targets = [member.target for member in self.members]
        leaders: list[int] = []

        def is_known() -> bool:
            try:
                records = fetch_members(targets)
            except TargetError:
                return False
            leaders[:] = [
                number for number, record in enumerate(records) if record.role == "leader"
            ]
            return len(leaders) == 1

        if not poll(is_known, timeout_s=_ELECTION_TIMEOUT_S):
            raise TargetError(
                f"the cluster did not report a leader within {_ELECTION_TIMEOUT_S:g} s"
            )
        return leaders[0]
