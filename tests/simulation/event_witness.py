"""Who sees both sides of event delivery: the records that the log says are committed, and what the
sink is given.

::

    log ──committed──> witness <──take── sink <──> delivery ──> position
                         │
                         the records again, applied to rows of its own: what has to be told

What must be so, at every moment: an event is told of a committed record that changed something, as
the log has it, and never of one that a power cut takes back; events come in the log's order, with
none left out, though some may come again; the position isn't behind an event that the sink has not
taken. And in the end everything was told.
"""

from __future__ import annotations

from typing import TYPE_CHECKING

from rucket.model.errors import DeliveryFailedError
from rucket.state.apply import apply_entries
from rucket.state.delivery.events import Event, EventKind, event_of
from rucket.state.outcomes import RecentOutcomes, noops_between
from tests.simulator.errors import SimulationError
from tests.unit.fakes import FakeIndex

if TYPE_CHECKING:
    import random
    from collections.abc import Callable, Iterator, Sequence

    from rucket.model.records import StreamPosition
    from rucket.ports.log import ApplyEntries, Log, LogEntry, RefusePayloads
    from rucket.ports.tasks import Promise
    from tests.simulator.process import Process

FAILURE_RATE = 0.1


class EventsDisagreeError(SimulationError):
    """What was told isn't what the log says has happened."""


class UncommittedEventError(EventsDisagreeError):
    """An event was told of a command that isn't committed."""


class EventTakenBackError(EventsDisagreeError):
    """An event was told, and its command is gone."""


class PositionAheadError(EventsDisagreeError):
    """The position is behind an event that the sink hasn't taken."""


class EventSkippedError(EventsDisagreeError):
    """Events come out of order, or one was left out."""


class EventsLostError(EventsDisagreeError):
    """The log let go of records that were still to be told of."""


class EventWitness:
    """See the module. It outlives every process, as whoever gets the events does.

    Attributes:
        failure_rate: how often the sink says that it hasn't taken what it was given.
        told_count: how many events were taken, those that came again not counted.
    """

    def __init__(self) -> None:
        self.failure_rate = FAILURE_RATE
        self.told_count = 0
        self._entries: list[LogEntry] = []
        self._rows = FakeIndex()
        self._recent = RecentOutcomes(self._rows)
        self._expected: list[Event] = []
        self._places: dict[bytes, int] = {}

    def committed(self, entries: Sequence[LogEntry]) -> None:
        """Records are durable in the log, and about to be applied, maybe again."""
        for entry in entries:
            known = entry.sequence_number <= len(self._entries)
            if known and self._entries[entry.sequence_number - 1] != entry:
                raise EventTakenBackError(f"record {entry.sequence_number} is another one now")
            if not known:
                self._add(entry)

    def _add(self, entry: LogEntry) -> None:
        if entry.sequence_number != len(self._entries) + 1:
            raise EventSkippedError(f"record {entry.sequence_number} comes too early")
        self._entries.append(entry)
        apply_entries([entry], self._rows, self._recent)
        event = event_of(entry)
        place = entry.sequence_number
        if event is not None and not noops_between(self._rows, place, place):
            self._places[event.commit_id] = len(self._expected)
            self._expected.append(event)

    def log_was_opened(self, last_sequence_number: int) -> None:
        """A node has opened the log, and it ends there."""
        if not self.told_count:
            return
        last_told = self._expected[self.told_count - 1].sequence_number
        if last_told > last_sequence_number:
            raise EventTakenBackError(
                f"record {last_told} was told of, and the log ends with {last_sequence_number}"
            )

    def take(self, events: Sequence[Event]) -> None:
        """The sink takes events."""
        following: int | None = None
        for event in events:
            place = self._places.get(event.commit_id)
            if place is None:
                raise UncommittedEventError(f"{event} is told, and not committed")
            if event != self._expected[place]:
                raise EventsDisagreeError(f"{event} is told, and {self._expected[place]} is so")
            if place > self.told_count or following not in (None, place):
                raise EventSkippedError(f"{event} comes after {self.told_count} others")
            following = place + 1
            self.told_count = max(self.told_count, following)

    def check_position(self, position: StreamPosition | None) -> None:
        """A consumer that starts would go on behind `position`."""
        if self.is_all_told:
            return
        untold = self._expected[self.told_count].sequence_number
        if position is None or position.sequence_number >= untold:
            raise PositionAheadError(f"record {untold} isn't told, and the position is {position}")

    @property
    def is_all_told(self) -> bool:
        """Whether delivery has caught up."""
        return self.told_count == len(self._expected)

    def check_all_told(self, made: Sequence[tuple[str, str]]) -> None:
        """Nothing is left to tell, and that includes every object, by key and entity tag, that a
        client knows it has made.
        """
        if not self.is_all_told:
            missing = self._expected[self.told_count :]
            raise EventSkippedError(f"{len(missing)} events were never told: {missing[:3]}")
        kinds = {EventKind.OBJECT_PUT, EventKind.OBJECT_COPIED, EventKind.OBJECT_COMPLETED}
        told = {(event.key, event.etag) for event in self._expected if event.kind in kinds}
        for each in made:
            if each not in told:
                raise EventSkippedError(f"{each} was made, and nobody was told")

    # EventMetrics
    def delivered(self, event_count: int) -> None:
        """See `EventMetrics.delivered`."""

    def failed(self) -> None:
        """See `EventMetrics.failed`."""

    def is_behind_by(self, record_count: int) -> None:
        """See `EventMetrics.is_behind_by`."""

    def lost(self, record_count: int) -> None:
        """See `EventMetrics.lost`: the backlog here may be as long as it gets."""
        raise EventsLostError(f"{record_count} records were gone before they were told of")


class CollectingSink:
    """The `EventSink` of one process. A crash may come before or after it has taken events, and it
    may say that it hasn't when it has.

    Args:
        witness: is told.
        process: which delivers.
        crash_point: passed before and after.
        random: decides about failures.
    """

    def __init__(
        self,
        witness: EventWitness,
        process: Process,
        crash_point: Callable[[str], None],
        random: random.Random,
    ) -> None:
        self._witness = witness
        self._process = process
        self._crash_point = crash_point
        self._random = random

    def deliver(self, events: Sequence[Event]) -> None:
        """See `EventSink.deliver`."""
        self._pass("deliver events")
        chance = self._random.random()
        if chance < self._witness.failure_rate / 2:
            raise DeliveryFailedError("not taken")
        self._witness.take(events)
        self._pass("leave delivered events")
        if chance < self._witness.failure_rate:
            raise DeliveryFailedError("taken, but the answer is lost")

    def _pass(self, what: str) -> None:
        self._process.check_alive()
        self._crash_point(what)
        self._process.check_alive()


class WitnessedLog:
    """A log whose committed records a witness sees, before anybody else."""

    def __init__(self, log: Log, witness: EventWitness) -> None:
        self._log = log
        self._witness = witness
        self.submit = log.submit
        self.sync = log.sync
        self.read_barrier = log.read_barrier
        self.first_sequence_number = log.first_sequence_number
        self.last_sequence_number = log.last_sequence_number
        self.observe = log.observe
        self.discard_before = log.discard_before

    async def run(self, apply: ApplyEntries, refuse: RefusePayloads) -> None:
        """See `Log.run`."""

        def witnessed(entries: Sequence[LogEntry]) -> Promise[None] | None:
            self._witness.committed(entries)
            return apply(entries)

        await self._log.run(witnessed, refuse)

    def replay(self, after: int) -> Iterator[Sequence[LogEntry]]:
        """See `Log.replay`."""
        for entries in self._log.replay(after):
            self._witness.committed(entries)
            yield entries
