"""Ways between the blobs of simulated nodes: the `BlobPeer` port, with delays, breaks and refusals.

::

    node a, blocking work ── Way ── queue ──later, or as soon as a waits──> own blobs of node b

Blocking work is one step here, and can't be interrupted. So what is sent waits in a queue: where
the sender waits for answers, they come while it does, in any order; the rest arrives some time
after, or never. Blob data passes through the production blob link (`tests.simulator.links`).
"""

from __future__ import annotations

from contextlib import suppress
from typing import TYPE_CHECKING, Any

from rucket.model.errors import (
    DeviceError,
    DeviceUnavailableError,
    LogPositionLostError,
    OperatingError,
)
from rucket.model.messages.group_messages import confirmation_of, decode_bulk_read, encode_bulk_read
from rucket.model.messages.node_space import AMPLE_BYTES
from rucket.model.messages.replica_messages import HEAD_SIZE_BYTES, decode_batch
from rucket.ports.replicas import BlobHead, DiskUsage, never_skip
from tests.simulator.errors import ProcessKilled, SimulationError
from tests.simulator.links import InlineLink, ScheduledLink

if TYPE_CHECKING:
    from collections.abc import Callable, Sequence

    from rucket.model.messages.group_messages import BulkRead, GroupDigest
    from rucket.model.names import BlobId
    from rucket.model.watermark import Watermark
    from rucket.ports.cluster import NodeReport
    from rucket.ports.log import LogEntry
    from rucket.ports.replicas import DiskCounts
    from tests.simulation.cluster.node_world import NodeWorld
    from tests.simulator.process import Process


_ARRIVES_WITHIN_S = (0.05, 3.0)
_ARRIVES_ALL_THE_SAME_RATE = 0.2
_RUN_SIZE_BYTES_MAX = 8192
_BREAK_RATE = 0.02
_LINK_FAULT_RATE = 0.01
_SLOW_RATE = 0.05
_KNOWN_TO_BE_AWAY_S = 1.0


class Delivery:
    """Something on its way to another node; done once."""

    def __init__(self, work: Callable[[], bool], ended: Callable[[bool], None]) -> None:
        self._work = work
        self._ended = ended
        self.is_done = False

    def execute(self, *, is_heard: bool = True) -> None:
        """Has it arrive, or not, and tells who has sent it, if anybody is there."""
        if self.is_done:
            return
        self.is_done = True
        has_worked = self._work()
        if is_heard:
            self._ended(has_worked)


class Ways:
    """The ways from one process to all other nodes.

    Args:
        node: whose process it is.
        process: that one.
    """

    def __init__(self, node: NodeWorld, process: Process) -> None:
        self.node = node
        self.process = process
        self.random = node.scheduler.random_stream(f"ways/{process.name}")
        self._under_way: list[Delivery] = []

    def to(self, name: str) -> Way:
        """The way to a node."""
        return Way(self, name)

    def send(self, delivery: Delivery) -> None:
        """Puts something on its way."""
        self._under_way.append(delivery)
        delay_s = self.random.random() * self.random.choice(_ARRIVES_WITHIN_S)
        self.node.scheduler.call_later(delay_s, lambda: self._arrive(delivery))

    def _arrive(self, delivery: Delivery) -> None:
        """What a dead process has sent is there, or isn't, and nobody hears of it."""
        if delivery in self._under_way:
            self._under_way.remove(delivery)
        if self.process.alive:
            self.node.scheduler.run_work(self.process, delivery.execute)
        elif self.random.random() < _ARRIVES_ALL_THE_SAME_RATE:
            with suppress(ProcessKilled):
                delivery.execute(is_heard=False)

    def wait(self) -> None:
        """Has something arrive that blocking work waits for."""
        if not self._under_way:
            raise SimulationError("blocking work waits for copies, and none is on its way")
        place = self.random.randrange(len(self._under_way))
        self._under_way.pop(place).execute()


class Way:
    """The `BlobPeer` port."""

    backlog_s = 0.0

    def __init__(self, ways: Ways, name: str) -> None:
        self.name = name
        self._ways = ways
        self._away_until_s = -1.0
        self._unreachable_since_s: float | None = None
        link = ScheduledLink(ways.process, self, ways.node.machine.clock, ways.random)
        self.read_fragment = link.read_fragment

    def link_service(self):
        """Returns the process that accepts a new link and its service, or None."""
        far = self._ways.node.cluster.nodes.get(self.name)
        return far.link_service() if self._is_reachable() else None

    def is_routed(self) -> bool:
        """Whether bytes currently reach the node."""
        return self._is_reachable()

    def is_fault_due(self) -> bool:
        """Decides whether a fault hits the next bytes on a link."""
        return self._ways.node.cluster.is_flaky and self._ways.random.random() < _LINK_FAULT_RATE

    def mark_down(self, _: Exception) -> None:
        """See `PeerState.mark_down`."""
        self._is_gone()

    def _over_link[T](self, transfer: Callable[[InlineLink], T]) -> T:
        return self._send_request(
            lambda _, own: transfer(InlineLink(self.name, own, self.is_fault_due))
        )

    @property
    def is_unreachable(self) -> bool:
        """See `BlobPeer.is_unreachable`. True for a while after a failed request, and while
        heartbeats would fail.
        """
        now_s = self._ways.node.scheduler.now_s
        if self._is_reachable():
            self._unreachable_since_s = None
        elif self._unreachable_since_s is None:
            self._unreachable_since_s = now_s
        elif now_s - self._unreachable_since_s >= _KNOWN_TO_BE_AWAY_S:
            return True
        return now_s < self._away_until_s

    def _is_reachable(self) -> bool:
        near, cluster = self._ways.node.name, self._ways.node.cluster
        far = cluster.nodes.get(self.name)
        served = far and far.serving_blobs()
        return not (
            served is None
            or served[0].is_paused
            or (near, self.name) in cluster.blocked
            or (self.name, near) in cluster.blocked
            or (near, self.name) in cluster.blocked_blob_ports
        )

    @property
    def space_bytes(self) -> int:
        """See `BlobPeer.space_bytes`. A node is either full or has ample space."""
        far = self._ways.node.cluster.nodes.get(self.name)
        return 0 if far and far.machine.device.free_bytes() <= 0 else AMPLE_BYTES

    @property
    def is_unhealthy(self) -> bool:
        """See `BlobPeer.is_unhealthy`."""
        return self.is_unreachable

    def _send_request[T](self, question: Callable[[NodeWorld, Any], T]) -> T:
        """What the other node says, which a process there thinks about."""
        near = self._ways.node
        if self.is_unreachable or not self._is_reachable():
            raise self._is_gone()
        self._break_now_and_then()
        far = near.cluster.nodes[self.name]
        process, own = far.serving_blobs()
        try:
            return near.scheduler.run_work(process, lambda: question(far, own))
        except ProcessKilled as error:
            if not self._ways.process.alive:
                raise
            raise self._is_gone() from error

    def _is_gone(self) -> DeviceUnavailableError:
        self._ways.process.check_alive()
        now_s = self._ways.node.scheduler.now_s
        if not self.is_unreachable:
            self._away_until_s = now_s + self._ways.random.random() * _KNOWN_TO_BE_AWAY_S
        return DeviceUnavailableError(f"node {self.name} doesn't answer")

    def _break_now_and_then(self) -> None:
        if self._ways.node.cluster.is_flaky and self._ways.random.random() < _BREAK_RATE:
            raise self._is_gone()

    def _has_done(self, work: Callable[[NodeWorld, Any], None]) -> bool:
        try:
            self._send_request(work)
        except OperatingError, FileNotFoundError:
            return False
        return True

    # --- copies

    def _has_stored(
        self, blob_ids: Sequence[BlobId], transfer: Callable[[InlineLink], bool]
    ) -> bool:
        with suppress(DeviceUnavailableError):
            if self._over_link(transfer):
                self._ways.node.cluster.checker.inventories[self.name].acknowledged(blob_ids)
                return True
        return False

    def send(
        self,
        blob_id: BlobId,
        size_bytes: int | None,
        on_done: Callable[[bool], None],
        may_skip: Callable[[], bool] = never_skip,
    ) -> _Upload:
        """See `BlobPeer.send`. The queues are never full here, so no node is skipped."""
        del may_skip

        def take(pieces: Sequence[bytes]) -> bool:
            return self._has_stored(
                [blob_id], lambda link: link.upload(blob_id, size_bytes, pieces)
            )

        return _Upload(self._ways, take, on_done)

    def send_batch(
        self,
        batch: bytes,
        on_done: Callable[[bool], None],
        may_skip: Callable[[], bool] = never_skip,
    ) -> None:
        """See `BlobPeer.send_batch`."""
        del may_skip
        copies = decode_batch(batch)

        def store() -> bool:
            return self._has_stored(
                [each[0] for each in copies], lambda link: link.store_batch(batch)
            )

        self._ways.send(Delivery(store, on_done))

    def queue_delete(self, blob_ids: Sequence[BlobId]) -> None:
        """See `BlobPeer.queue_delete`."""
        doomed = list(blob_ids)

        def delete(_: NodeWorld, own: Any) -> None:
            for blob_id in doomed:
                own.delete(blob_id)

        self._ways.send(Delivery(lambda: self._has_done(delete), lambda _: None))

    # --- questions

    def read(self, blob_id: BlobId, offset: int, size_bytes: int) -> bytes:
        """See `BlobPeer.read`."""
        return self._over_link(lambda link: link.read(blob_id, offset, size_bytes))

    def read_first(self, blob_id: BlobId, offset: int, size_bytes: int) -> BlobHead | None:
        """See `BlobPeer.read_first`."""
        (found,) = self.sizes([blob_id])
        if found is None:
            return None
        size_bytes = min(size_bytes, found - offset)
        try:
            return BlobHead(
                found, self.read(blob_id, offset, size_bytes) if size_bytes > 0 else b""
            )
        except DeviceUnavailableError:
            raise
        except DeviceError, FileNotFoundError:
            return BlobHead(found, b"")

    def start_read(self, blob_id: BlobId, offset: int, size_bytes: int) -> _Reading:
        """See `BlobPeer.start_read`."""
        is_slow = self._ways.random.random() < _SLOW_RATE
        return _Reading(lambda: self.read(blob_id, offset, size_bytes), is_slow=is_slow)

    def sizes(self, blob_ids: Sequence[BlobId]) -> list[int | None]:
        """See `BlobPeer.sizes`."""
        heads = self._send_request(lambda _, own: [own.head_of(each, 0) for each in blob_ids])
        return [head and head.size_bytes for head in heads]

    def watermark(self) -> Watermark:
        """See `BlobPeer.watermark`."""
        return self._send_request(lambda far, _: far.watermark())

    def heads(self, blob_ids: Sequence[BlobId]) -> list[BlobHead | None]:
        """See `BlobPeer.heads`."""
        return self._send_request(
            lambda _, own: [own.head_of(each, HEAD_SIZE_BYTES) for each in blob_ids]
        )

    def read_bulk(self, blob_ids: Sequence[BlobId]) -> BulkRead:
        """See `BlobPeer.read_bulk`. The size limit is low, so that runs are split."""
        bodies = self._send_request(lambda _, own: own.read_bulk(blob_ids, _RUN_SIZE_BYTES_MAX))
        return decode_bulk_read(encode_bulk_read(blob_ids, bodies), blob_ids)

    def held_packed(self, blob_ids: Sequence[BlobId]) -> list[BlobId]:
        """See `BlobPeer.held_packed`."""
        return self._send_request(lambda _, own: own.held_packed(blob_ids))

    def confirm_groups(self, digests: Sequence[GroupDigest]) -> list[int | None]:
        """See `BlobPeer.confirm_groups`."""

        def confirm(far: NodeWorld, _: Any) -> list[int | None]:
            groups = far.groups()
            return [
                confirmation_of(groups.fragment_numbers_of(each))
                for each in groups.blobs_of(digests)
            ]

        return self._send_request(confirm)

    def report(self) -> NodeReport:
        """See `BlobPeer.report`."""
        return self._send_request(lambda far, _own: far.report())

    def disk_usage(self) -> DiskUsage:
        """See `BlobPeer.disk_usage`."""
        return self._send_request(lambda far, _own: far.disk_usage())

    def disk_counts(self) -> DiskCounts:
        """See `BlobPeer.disk_counts`."""
        return self._send_request(lambda _, own: own.disk_counts())

    def read_log(self, after: int) -> Sequence[LogEntry]:
        """See `BlobPeer.read_log`."""
        try:
            return self._send_request(lambda far, _: far.read_log(after))
        except LogPositionLostError as error:
            raise DeviceError(f"node {self.name} answers: {error}") from error


class _Reading:
    """The `PendingRead` port."""

    def __init__(self, read: Callable[[], bytes], *, is_slow: bool) -> None:
        self._read = read
        self._is_slow = is_slow

    def wait(self, seconds: float) -> bytes | None:
        """See `PendingRead.wait`."""
        del seconds
        if self._is_slow:
            self._is_slow = False
            return None
        return self._read()


class _Upload:
    """The `ReplicaUpload` port."""

    def __init__(
        self, ways: Ways, take: Callable[[Sequence[bytes]], bool], ended: Callable[[bool], None]
    ) -> None:
        self._ways = ways
        self._take = take
        self._ended = ended
        self._pieces: list[Sequence[bytes]] = []
        self._is_over = False

    def write(self, chunk: bytes) -> None:
        """See `ReplicaUpload.write`."""
        self.write_parts([chunk])

    def write_parts(self, parts: Sequence[bytes]) -> None:
        """See `ReplicaUpload.write_parts`."""
        self._pieces.append(parts)

    def finish(self) -> None:
        """See `ReplicaUpload.finish`."""
        if not self._is_over:
            self._is_over = True
            self._ways.send(Delivery(lambda: self._take(self._pieces), self._ended))

    def abort(self) -> None:
        """See `ReplicaUpload.abort`."""
        if not self._is_over:
            self._is_over = True
            self._ended(False)  # noqa: FBT003 -- a port calls it
