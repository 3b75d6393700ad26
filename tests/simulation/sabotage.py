"""Bugs that are planted to see whether the simulation finds them. None of them is in the product:
they sit in the device, between the store and its log or index, or in how the world is put together.
"""

from __future__ import annotations

from contextlib import contextmanager, suppress
from dataclasses import replace
from typing import TYPE_CHECKING

import msgspec

from rucket.daemon.wiring.job_ports import JobPorts
from rucket.model.errors import DeliveryFailedError
from rucket.model.hlc import HlcClock, HlcTimestamp
from rucket.model.records import StreamPosition
from rucket.model.watermark import Watermark
from rucket.ports.index import FullRow, Index, Row, Table
from rucket.ports.log import LogEntry
from rucket.service.data.open_readers import OpenReaders
from rucket.state.delivery.events import event_of
from rucket.state.rows import applied_position
from rucket.store.index.row_versions import SIZE_BYTES, RowVersions
from rucket.store.sync_strategy import ALWAYS, SyncMode, SyncStrategy
from rucket.store.watermark_files import WatermarkFiles
from tests.simulation.consensus.cluster import replaced
from tests.simulation.event_witness import (
    EventSkippedError,
    EventsLostError,
    EventTakenBackError,
    EventWitness,
    PositionAheadError,
    UncommittedEventError,
    WitnessedLog,
)
from tests.simulation.run import PERIODIC, Sabotage
from tests.simulation.versions import VersionsDisagreeError
from tests.simulation.world import DEVICES, LOG_DIRECTORY

if TYPE_CHECKING:
    from collections.abc import Callable, Iterator, Sequence
    from contextlib import AbstractContextManager

    from rucket.jobs.delivery.event_delivery import EventSink
    from rucket.jobs.delivery.log_follower import FollowerPorts
    from rucket.model.records import Record
    from rucket.ports.index import ReadSnapshot, Transaction
    from rucket.ports.log import ApplyEntries, Log, RefusePayloads
    from rucket.state.commands import NoteStream
    from rucket.state.delivery.events import Event
    from tests.simulation.world import World
    from tests.simulation.world_settings import WorldSettings
    from tests.simulator.errors import SimulationError


def lose_file_syncs(directory: str, rate: float = 1.0) -> Callable[[World], None]:
    """Has syncs of files below `directory` do nothing, always or now and then."""

    def prepare(world: World) -> None:
        world.prepare_disk()  # A damaged identity file would only prevent the start.
        device, random = world.machine.device, world.scheduler.random_stream("sabotage")
        device.faults.lost_syncs = lambda path: (
            path.startswith(directory)
            and not device.names.is_directory(path)
            and random.random() < rate
        )

    return prepare


def lose_told_commands(world: World) -> None:
    """Has the log lose syncs often, while the sink takes all events at once."""
    lose_file_syncs(LOG_DIRECTORY, 0.3)(world)
    world.witness.failure_rate = 0.0


def sync_blobs_never(world: World) -> None:
    """Has gateways sync blobs at no time of their own, whatever was promised."""
    if not world.settings.data_sync.is_always:
        world.settings = replace(world.settings, data_sync=SyncStrategy(SyncMode.NEVER))


def lose_directory_syncs(directory: str) -> Callable[[World], None]:
    """Has syncs of directories below `directory` do nothing."""

    def prepare(world: World) -> None:
        device = world.machine.device
        device.faults.lost_syncs = lambda path: (
            path.startswith(directory) and device.names.is_directory(path)
        )

    return prepare


class EagerLog:
    """A log that has commands applied, and so answered, before they are durable.

    It numbers and stamps them as the real log will, a moment later.
    """

    def __init__(self, log: Log) -> None:
        self._log = log
        self._apply: ApplyEntries | None = None
        self._applied = 0
        self._early: list[bytes] = []
        self._hlc = HlcClock(lambda: 0)

    def submit(self, payload: bytes) -> None:
        """See `Log.submit`."""
        if self._apply is None:
            self._early.append(payload)
            return
        self._applied = max(self._applied, self._log.last_sequence_number()) + 1
        self._apply([LogEntry(self._applied, self._hlc.now().value, payload)])
        self._log.submit(payload)

    async def run(self, apply: ApplyEntries, refuse: RefusePayloads) -> None:
        """See `Log.run`."""
        self._apply = apply
        for payload in self._early:
            self.submit(payload)
        await self._log.run(lambda _: None, refuse)

    async def sync(self) -> None:
        """See `Log.sync`."""
        await self._log.sync()

    async def read_barrier(self) -> None:
        """See `Log.read_barrier`."""
        await self._log.read_barrier()

    def replay(self, after: int) -> Iterator[Sequence[LogEntry]]:
        """See `Log.replay`."""
        return self._log.replay(after)

    def first_sequence_number(self) -> int:
        """See `Log.first_sequence_number`."""
        return self._log.first_sequence_number()

    def last_sequence_number(self) -> int:
        """See `Log.last_sequence_number`."""
        return self._log.last_sequence_number()

    def observe(self, hlc: int) -> None:
        """See `Log.observe`."""
        self._hlc.observe(HlcTimestamp(hlc))
        self._log.observe(hlc)

    def discard_before(self, sequence_number: int) -> None:
        """See `Log.discard_before`."""
        self._log.discard_before(sequence_number)


class TellingLog(WitnessedLog):
    """A log that tells of commands as soon as they come."""

    def __init__(self, log: Log, witness: EventWitness) -> None:
        super().__init__(log, EventWitness())
        self.submit = self._notify
        self._submit = log.submit
        self._told_to = witness

    def _notify(self, payload: bytes) -> None:
        entry = LogEntry(self.last_sequence_number() + 1, 0, payload)
        self._submit(payload)
        if (event := event_of(entry)) is not None:
            self._told_to.take([event])


def tell_before_commit(world: World) -> None:
    """Has events told before their commands are in the log."""
    world.settings = replace(world.settings, wrap_log=lambda log: TellingLog(log, world.witness))


class _HastyCommits:
    """Has a follower's position be that of all there is, whatever it has done."""

    def __init__(self, ports: FollowerPorts) -> None:
        self._ports = ports

    async def commit(self, command: NoteStream) -> Record:
        """See `Commits.commit`."""
        with self._ports.index.snapshot() as snapshot:
            position = StreamPosition(*applied_position(snapshot))
        return await self._ports.commits.commit(msgspec.structs.replace(command, position=position))


class _CarelessSink:
    """A sink whose refusals nobody hears."""

    def __init__(self, sink: EventSink) -> None:
        self._sink = sink

    def deliver(self, events: Sequence[Event]) -> None:
        """See `EventSink.deliver`."""
        with suppress(DeliveryFailedError):
            self._sink.deliver(events)


def note_position_early() -> AbstractContextManager[None]:
    """Makes log consumers store their position before the sink has accepted the events."""
    open_follower = JobPorts.open_follower

    def open_hasty_follower(self: JobPorts) -> FollowerPorts:
        ports = open_follower(self)
        return replace(ports, commits=_HastyCommits(ports))

    return replaced(JobPorts, "open_follower", open_hasty_follower)


def forget_refusals(settings: WorldSettings) -> WorldSettings:
    """Has events that the sink refused count as taken."""
    return replace(settings, wrap_sink=_CarelessSink)


class HastyReaders(OpenReaders):
    """Reads of which the open ones don't count."""

    def raise_watermark(
        self, applied_hlc: int, now_s: float, stalled_s: float | None = None
    ) -> Watermark:
        """See `OpenReaders.raise_watermark`."""
        super().raise_watermark(applied_hlc, now_s, stalled_s)
        return Watermark.at(applied_hlc)


class UnpinnedReaders(OpenReaders):
    """Does not publish the pinned blobs."""

    def raise_watermark(
        self, applied_hlc: int, now_s: float, stalled_s: float | None = None
    ) -> Watermark:
        """See `OpenReaders.raise_watermark`."""
        return super().raise_watermark(applied_hlc, now_s, stalled_s)._replace(pinned=())


class _WithoutOutcomes:
    """A snapshot in which no outcome of an earlier command is to be found."""

    def __init__(self, snapshot: ReadSnapshot) -> None:
        self._snapshot = snapshot
        self.get = snapshot.get
        self.get_with_attachment = snapshot.get_with_attachment
        self.scan_with_attachments = snapshot.scan_with_attachments
        self.scan_groups = snapshot.scan_groups

    def scan(self, table: Table, start: bytes, stop: bytes | None, limit: int) -> list[Row]:
        """See `Snapshot.scan`."""
        return [] if table is Table.OUTCOMES else self._snapshot.scan(table, start, stop, limit)


class ForgetfulIndex(Index):
    """An index from which a node that starts doesn't learn what it has answered before: a command
    that is sent again happens again."""

    def __init__(self, index: Index) -> None:
        self._index = index

    def sync(self) -> None:
        """See `Index.sync`."""
        self._index.sync()

    def close(self) -> None:
        """See `Index.close`."""
        self._index.close()

    @contextmanager
    def snapshot(self) -> Iterator[ReadSnapshot]:
        """See `IndexReader.snapshot`."""
        with self._index.snapshot() as snapshot:
            yield _WithoutOutcomes(snapshot)

    def transaction(self) -> AbstractContextManager[Transaction]:
        """See `Index.transaction`."""
        return self._index.transaction()


class _WithoutOldVersions:
    """A transaction that keeps no version but the current one."""

    def __init__(self, transaction: Transaction) -> None:
        self._transaction = transaction
        self.get = transaction.get
        self.get_with_attachment = transaction.get_with_attachment
        self.scan = transaction.scan
        self.scan_with_attachments = transaction.scan_with_attachments
        self.put = transaction.put
        self.delete = transaction.delete
        self.delete_range = transaction.delete_range

    def put_all(self, table: Table, rows: Sequence[FullRow]) -> None:
        """See `Transaction.put_all`."""
        if table is not Table.OBJECT_VERSIONS:
            self._transaction.put_all(table, rows)


class VersionlessIndex(ForgetfulIndex):
    """An index in which no version outlives the next one."""

    def snapshot(self) -> AbstractContextManager[ReadSnapshot]:
        """See `IndexReader.snapshot`."""
        return self._index.snapshot()

    @contextmanager
    def transaction(self) -> Iterator[Transaction]:
        """See `Index.transaction`."""
        with self._index.transaction() as transaction:
            yield _WithoutOldVersions(transaction)


class SilentStamps(RowVersions):
    """Stamps that tell nobody what has changed, so that gateways believe what they remember."""

    def __init__(self) -> None:
        super().__init__(bytearray(SIZE_BYTES))

    def mark_changed(self, table: Table, key: bytes) -> None:
        """See `RowVersions.mark_changed`."""


PLANTED_BUGS = {
    "log syncs do nothing": Sabotage(prepare=lose_file_syncs(LOG_DIRECTORY)),
    "one log sync in ten does nothing": Sabotage(prepare=lose_file_syncs(LOG_DIRECTORY, 0.1)),
    "blob syncs do nothing": Sabotage(prepare=lose_file_syncs(DEVICES[0])),
    "blobs aren't synced when they are due": Sabotage(
        settings=lambda settings: replace(
            settings, data_sync=ALWAYS if settings.processes_may_fail else PERIODIC
        ),
        prepare=sync_blobs_never,
    ),
    "blob names are never synced": Sabotage(prepare=lose_directory_syncs(DEVICES[0])),
    "answers come before the sync": Sabotage(
        settings=lambda settings: replace(settings, wrap_log=EagerLog)
    ),
    "what was answered is forgotten": Sabotage(
        settings=lambda settings: replace(settings, wrap_index=ForgetfulIndex)
    ),
    "garbage is collected under readers": Sabotage(
        patch=lambda: replaced(WatermarkFiles, "lowest_watermark", lambda _: None)
    ),
    "gateways don't say what they still read": Sabotage(
        settings=lambda settings: replace(settings, make_readers=HastyReaders)
    ),
    "gateways do not publish their pinned blobs": Sabotage(
        settings=lambda settings: replace(settings, make_readers=UnpinnedReaders)
    ),
    "gateways believe what they remember": Sabotage(
        settings=lambda settings: replace(settings, make_row_stamps=SilentStamps)
    ),
    "gateways read before the log is replayed": Sabotage(
        settings=lambda settings: replace(settings, gateways_wait_for_node=False)
    ),
}

PLANTED_BUGS_BY_FINDING: dict[str, tuple[Sabotage, type[SimulationError]]] = {
    "a version goes when the next one comes": (
        Sabotage(settings=lambda settings: replace(settings, wrap_index=VersionlessIndex)),
        VersionsDisagreeError,
    ),
    "events are told before their commit": (
        Sabotage(prepare=tell_before_commit),
        UncommittedEventError,
    ),
    "events are told of what a power cut takes back": (
        Sabotage(prepare=lose_told_commands),
        EventTakenBackError,
    ),
    "the position is noted before the sink has taken the events": (
        Sabotage(patch=note_position_early),
        PositionAheadError,
    ),
    "events that the sink refused count as taken": (
        Sabotage(settings=forget_refusals),
        EventSkippedError,
    ),
    "the log isn't kept for consumers": (
        Sabotage(settings=lambda settings: replace(settings, keeps_log_for_consumers=False)),
        EventsLostError,
    ),
}
"""Each with how it is found."""
