"""Delivery of events: what the sink is given, whatever fails."""

from __future__ import annotations

import asyncio
import copy
from contextlib import suppress
from types import SimpleNamespace
from typing import TYPE_CHECKING

import pytest

from rucket.jobs.delivery.event_delivery import STREAM, EventDelivery, event_follower
from rucket.jobs.delivery.log_follower import (
    UNCOMMITTED_RECORDS_MAX,
    FollowerPorts,
    end_stream,
)
from rucket.model.errors import (
    CommitUnknownError,
    CorruptionError,
    DeliveryFailedError,
    LogPositionLostError,
)
from rucket.model.records import Content
from rucket.runtime.asyncio_tasks import AsyncioTasks
from rucket.state.commands import (
    DeleteObject,
    NoteStream,
    PutObject,
    decode_command,
)
from rucket.state.rules.stream_rules import stream_position
from rucket.upgrade.event_cursor import convert_event_cursor
from tests.unit.fakes import SETTINGS, FakeClock, FakeIndex, FakeRandom
from tests.unit.state.applied_log import AppliedLog, metadata

if TYPE_CHECKING:
    from collections.abc import Awaitable, Callable, Sequence
    from contextlib import AbstractContextManager

    from rucket.ports.log import LogEntry
    from rucket.state.delivery.events import Event


class _World:
    """A log, a sink and what earlier releases kept in a file; nodes come and go.

    Attributes:
        told: the events that the sink has taken, in order.
        failures: so many of the next deliveries fail.
        first: the oldest record that the log still holds.
        file: the position that an earlier release has kept.
        refuses: whether nothing can be committed now.
        shown: what the index of a node shows until it commits something.
    """

    def __init__(self) -> None:
        self.log = AppliedLog()
        self.shown = self.log.index
        self.clock = FakeClock()
        self.random = FakeRandom()
        self.told: list[Event] = []
        self.batches: list[int] = []
        self.failures = 0
        self.failed_count = 0
        self.first = 1
        self.file: int | None = None
        self.is_file_damaged = False
        self.refuses = False
        self.lost_count = 0
        self.last_loss_s = 0.0
        self.behind = 0
        self.log.make_bucket()

    def put(self, *keys: str) -> None:
        for key in keys:
            command = PutObject(self.log.new_id(), 1, key, metadata(), Content(b"x"))
            self.log.committed(command)

    # LogReader
    def read(self, after: int, last: int, size_bytes_max: int) -> Sequence[LogEntry]:
        del size_bytes_max
        if after + 1 < self.first:
            raise LogPositionLostError(after, self.first)
        return self.log.entries[after : min(last, after + 4)]

    # LogCursors
    def names(self):
        return [STREAM] if self.file is not None or self.is_file_damaged else []

    def load(self, name: str) -> int | None:
        assert name == STREAM
        if self.is_file_damaged:
            raise CorruptionError("the cursor", "damaged")
        return self.file

    def remove(self, name: str) -> None:
        assert name == STREAM
        self.file, self.is_file_damaged = None, False

    # Commits
    async def commit(self, command: NoteStream) -> object:
        if self.refuses:
            raise CommitUnknownError("no answer")
        self.shown = self.log.index
        return self.log.apply(command)

    # IndexReader
    def snapshot(self) -> AbstractContextManager[FakeIndex]:
        return self.shown.snapshot()

    # EventSink
    def deliver(self, events: Sequence[Event]) -> None:
        if self.failures:
            self.failures -= 1
            raise DeliveryFailedError("away")
        self.told += events
        self.batches.append(len(events))

    # EventMetrics
    def delivered(self, event_count: int) -> None:
        assert event_count == self.batches[-1]

    def failed(self) -> None:
        self.failed_count += 1

    def lost(self, record_count: int) -> None:
        self.lost_count += record_count

    def set_last_loss(self, time_s: float) -> None:
        self.last_loss_s = time_s

    def is_behind_by(self, record_count: int) -> None:
        self.behind = record_count

    @property
    def noted(self) -> int | None:
        """The position that all nodes know."""
        position = stream_position(self.log.index, STREAM)
        return None if position is None else position.sequence_number

    @property
    def note_count(self) -> int:
        """How many records of the log are positions."""
        commands = (decode_command(entry.payload) for entry in self.log.entries)
        return sum(isinstance(command, NoteStream) for command in commands)

    def deliver_all(self, events_per_delivery_max: int = 100) -> None:
        """A process that delivers until there is nothing more."""
        self.with_delivery(catch_up, events_per_delivery_max)

    def with_delivery(
        self,
        scenario: Callable[[EventDelivery], Awaitable[None]],
        events_per_delivery_max: int = 100,
    ) -> None:
        async def run() -> None:
            tasks = AsyncioTasks(1)
            await scenario(await self.node(tasks, events_per_delivery_max))
            tasks.close()

        asyncio.run(run())

    async def node(self, tasks: AsyncioTasks, events_per_delivery_max: int = 100) -> EventDelivery:
        """The delivery of a node that starts."""
        ports = FollowerPorts(self, self, self, tasks, self.clock, self.random)
        follower = event_follower(ports)
        context = SimpleNamespace(
            tasks=tasks, index=self.shown, commits=self, random=self.random, settings=SETTINGS
        )
        await convert_event_cursor(context, self, has_sink=True)
        return EventDelivery(follower, self, self, tasks, events_per_delivery_max)

    def keys(self) -> list[str]:
        return [event.key for event in self.told]


async def catch_up(delivery: EventDelivery) -> None:
    """Until there is nothing more, however often the sink refuses."""
    count = 1
    while count:
        with suppress(DeliveryFailedError):
            count = await delivery.step()


@pytest.fixture
def world() -> _World:
    return _World()


def test_a_new_consumer_is_told_what_happens_from_now_on(world: _World) -> None:
    """And goes on where it was after a restart."""
    world.put("before")
    world.deliver_all()
    world.put("a", "b")
    world.deliver_all()
    world.deliver_all()
    world.put("c")
    world.deliver_all()

    assert list(dict.fromkeys(world.keys())) == ["a", "b", "c"]


def test_what_changed_nothing_is_not_told(world: _World) -> None:
    """A deletion of what isn't there."""
    world.deliver_all()
    world.log.apply(DeleteObject(world.log.new_id(), 1, "nothing"))
    world.put("a")

    world.deliver_all()

    assert world.keys() == ["a"]


def test_a_sink_gets_as_many_events_at_once_as_it_may(world: _World) -> None:
    """In order."""
    world.deliver_all()
    keys = [f"key-{number}" for number in range(11)]
    world.put(*keys)

    world.deliver_all(events_per_delivery_max=3)

    assert world.keys() == keys
    assert max(world.batches) == 3


def test_a_sink_that_is_away_is_tried_again(world: _World) -> None:
    """Nothing is left out, nothing overtakes, and what it has taken doesn't come again."""
    world.deliver_all()
    world.put("a", "b", "c", "d", "e", "f")
    world.failures = 2

    world.deliver_all(events_per_delivery_max=1)

    assert world.keys() == ["a", "b", "c", "d", "e", "f"]
    assert world.failed_count == 2


def test_the_backlog_grows_while_a_sink_is_away(world: _World) -> None:
    """Though delivery waits with what it has."""
    seen = []

    async def scenario(delivery: EventDelivery) -> None:
        await catch_up(delivery)
        world.failures = 3
        for _ in range(3):
            world.put("more")
            with pytest.raises(DeliveryFailedError):
                await delivery.step()
            seen.append(world.behind)
        await catch_up(delivery)

    world.with_delivery(scenario)

    assert seen == [seen[0], seen[0] + 1, seen[0] + 2]
    assert world.behind == 0
    assert len(world.keys()) == 3


@pytest.mark.thorough
def test_positions_are_noted_once_a_second(world: _World) -> None:
    """Or after many records; and not at all where nothing has happened since but such notes."""

    async def scenario(delivery: EventDelivery) -> None:
        await catch_up(delivery)
        before = world.note_count
        for number in range(100):
            world.put(f"key-{number}")
            await catch_up(delivery)
            world.clock.now_ms += 100
        assert 9 <= world.note_count - before <= 11

        before = world.note_count
        world.put(*["key"] * UNCOMMITTED_RECORDS_MAX * 3)
        await catch_up(delivery)
        assert 3 <= world.note_count - before <= 4

        world.clock.now_ms += 10_000
        await catch_up(delivery)
        before = world.note_count
        for _ in range(10):
            world.clock.now_ms += 10_000
            await catch_up(delivery)
        assert world.note_count == before

    world.with_delivery(scenario)


async def test_the_next_leader_goes_on_where_the_last_one_was(world: _World) -> None:
    """What wasn't noted comes again, in its order; who leads again later doesn't go back."""
    tasks = AsyncioTasks(1)
    one, two = await world.node(tasks), await world.node(tasks)
    await catch_up(one)
    world.put("a", "b")
    await one.step()
    assert world.keys() == ["a", "b"]
    world.put("c")
    await catch_up(two)
    assert world.keys() == ["a", "b", "a", "b", "c"]
    world.clock.now_ms += 1000
    await catch_up(two)
    world.put("d")
    await catch_up(one)
    assert world.keys() == ["a", "b", "a", "b", "c", "d"]
    tasks.close()


async def test_a_new_leader_first_learns_what_the_last_one_has_noted(world: _World) -> None:
    """Its index may show less when it begins."""
    tasks = AsyncioTasks(1)
    one, two = await world.node(tasks), await world.node(tasks)
    await catch_up(one)
    world.put("a", "b")
    two.stand_by()
    old_rows = copy.deepcopy(world.log.index)
    world.clock.now_ms += 1000
    await catch_up(one)
    world.shown = old_rows
    await catch_up(two)
    assert world.keys() == ["a", "b"]
    tasks.close()


async def test_a_leader_that_was_interrupted_does_not_tell_what_another_one_has_told(
    world: _World,
) -> None:
    """The events that it still had in hand are old by then."""
    tasks = AsyncioTasks(1)
    one, two = await world.node(tasks), await world.node(tasks)
    await catch_up(one)
    world.put("a", "b")
    world.failures = 1
    with pytest.raises(DeliveryFailedError):
        await one.step()
    world.clock.now_ms += 1000
    await catch_up(two)
    world.put("c")
    await catch_up(one)
    assert world.keys() == ["a", "b", "c"]
    tasks.close()


def test_events_are_told_while_no_position_can_be_noted(world: _World) -> None:
    """Each but once, as long as the node lives."""

    async def scenario(delivery: EventDelivery) -> None:
        await catch_up(delivery)
        world.refuses = True
        for key in ("a", "b", "c"):
            world.clock.now_ms += 1000
            world.put(key)
            with pytest.raises(CommitUnknownError):
                await delivery.step()
        world.refuses = False
        await catch_up(delivery)

    world.with_delivery(scenario)

    assert world.keys() == ["a", "b", "c"]


def test_a_consumer_that_lost_its_place_goes_on_where_it_can(world: _World) -> None:
    """Loudly: the records that are gone are counted."""
    world.deliver_all()
    world.put(*(f"key-{number}" for number in range(10)))
    assert world.noted is not None
    world.first = world.noted + 6

    world.deliver_all()

    assert world.keys() == [f"key-{number}" for number in range(4, 10)]
    assert world.lost_count == 5  # one is the position's own


def test_the_next_leader_reports_a_loss(world):
    world.deliver_all()
    world.put("lost", "also lost", "kept")
    world.first = len(world.log.entries)
    world.deliver_all()
    lost_s, world.last_loss_s = world.last_loss_s, 0

    world.deliver_all()

    assert lost_s > 0
    assert world.last_loss_s == lost_s


def test_a_position_of_an_earlier_release_is_taken_along(world: _World) -> None:
    """Nothing is left out, and nothing comes again."""
    world.put("a", "b", "c")
    world.file = len(world.log.entries) - 2

    world.deliver_all()

    assert world.keys() == ["b", "c"]
    assert world.file is None


async def test_the_first_node_of_a_cluster_brings_its_position_though_another_one_leads(
    world: _World,
) -> None:
    """Which had nothing to go by, and began with what came."""
    tasks = AsyncioTasks(1)
    world.put("a", "b", "c")
    leader = await world.node(tasks)
    await catch_up(leader)
    world.put("d")
    await catch_up(leader)
    assert world.keys() == ["d"]
    world.file = 2
    await world.node(tasks)
    await catch_up(leader)
    assert world.keys() == ["d", "b", "c", "d"]
    tasks.close()


def test_a_file_that_was_left_behind_does_not_hold_up_the_position(world: _World) -> None:
    """One whose removal wasn't durable, from a log that has lost its end."""
    world.deliver_all()
    world.file = len(world.log.entries) + 7
    world.deliver_all()
    world.put("a")

    world.deliver_all()

    assert world.keys() == ["a"]
    assert world.lost_count == 0


def test_a_position_ahead_of_the_log_has_lost_its_place(world: _World) -> None:
    """A log that was synced later lost its end; what comes now is told."""
    world.file = len(world.log.entries) + 7
    world.deliver_all()
    world.put("a")

    world.deliver_all()

    assert world.keys() == ["a"]
    assert world.lost_count > 0


def test_a_damaged_file_has_everything_told_again(world: _World) -> None:
    """That the log still holds."""
    world.put("a", "b")
    world.is_file_damaged = True

    world.deliver_all()

    assert world.keys() == ["", "a", "b"]


def test_no_log_is_kept_for_events_that_are_turned_off(world: _World) -> None:
    """And nothing is noted where there is nothing to end."""
    world.deliver_all()
    assert world.noted is not None

    async def end_twice() -> None:
        await end_stream(STREAM, world.log.index, world, world.random)
        count = len(world.log.entries)
        await end_stream(STREAM, world.log.index, world, world.random)
        assert len(world.log.entries) == count

    asyncio.run(end_twice())

    assert world.noted is None
