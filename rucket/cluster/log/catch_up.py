"""Catching up: a node fetches committed commands that it lacks, and sends them to others.

::

    ask ── Fetch ──> another one's log ── a piece ──> taken over ── Fetch … ──> nothing lacks
                         └── doesn't reach back so far ──> its checkpoint ──> begin anew

Entries of the replicated log are kept for a while only. A node that needs older ones asks for the
commands instead, piece by piece, until it is at a place from which the replicated log goes on. A
question says where the asker is, and no node remembers it: an answer that is late does no harm.
"""

from __future__ import annotations

import logging
from typing import TYPE_CHECKING, Final, NamedTuple, Protocol

from rucket.cluster.consensus.messages import (
    CheckpointPiece,
    Fetch,
    FetchCheckpoint,
    Fetched,
    Message,
)
from rucket.cluster.log.full_disk import once_there_is_room
from rucket.cluster.log.snapshot_install import (
    IncomingSeed,
    SeededError,
    SeedPlaces,
    newest_checkpoint,
    read_checkpoint_piece,
)
from rucket.model.errors import CorruptionError, LogPositionLostError, OperatingError
from rucket.ports.log import LogEntry
from rucket.store.wal.tail import LogTail

if TYPE_CHECKING:
    from rucket.cluster.consensus.journal import Anchor, Journal
    from rucket.cluster.log.committed_commands import CommittedCommands
    from rucket.ports.clock import Clock
    from rucket.ports.disk import Disk
    from rucket.ports.tasks import Tasks

_ANSWER_S_MAX: Final = 10.0
PIECE_SIZE_BYTES: Final = 2 * 1024 * 1024

HOW_TO_FILL: Final = (
    "give this node a new data_dir, which the others fill; keep the old one, which may hold the "
    "last replica of a blob"
)
"""The remedy for a node whose data doesn't fit that of its cluster."""

_logger = logging.getLogger(__name__)


class CatchingUpUser(Protocol):
    """The node that catches up."""

    def send(self, name: str, message: Message) -> None:
        """Says something to another one."""
        ...

    async def overtake_journal(self) -> None:
        """Notes that the log of commands is about to get some that the journal hasn't."""
        ...

    async def take_over(self, entries: list[LogEntry]) -> None:
        """Puts such commands down, makes them durable, and applies them."""
        ...

    def applied(self) -> tuple[Journal, int]:
        """Up to which entry of the replicated log everything is applied."""
        ...


class Reached(NamedTuple):
    """The position of a node that has caught up, and the node that it asked."""

    anchor: Anchor
    name: str


class CatchingUp:
    """One node's questions, and its answers to others.

    Args:
        disk, places: where that is, and checkpoints.

    Attributes:
        trouble: why others have nothing for it; empty if none has said so.
    """

    def __init__(
        self,
        user: CatchingUpUser,
        commands: CommittedCommands,
        disk: Disk,
        places: SeedPlaces,
        tasks: Tasks,
        clock: Clock,
    ) -> None:
        self._user, self._commands = user, commands
        self._disk, self._places = disk, places
        self._tasks, self._clock = tasks, clock
        self._asked_s = 0.0  # when, if no answer has come since
        self._fetched: tuple[str, Fetched] | None = None
        self._piece: tuple[str, CheckpointPiece] | None = None
        self._seed: IncomingSeed | None = None
        self.trouble = ""

    # --- the node that lacks commands
    def ask(self, name: str) -> None:
        """Asks another node for what comes next, unless one has just been asked."""
        now_s = self._clock.monotonic_s()
        if now_s - self._asked_s > _ANSWER_S_MAX:
            self._asked_s = now_s
            self._ask_for_more(name)

    def complain(self, trouble: str) -> None:
        """Says once why this node can't go on."""
        if trouble != self.trouble:
            _logger.error("this node can't catch up: %s", trouble)
        self.trouble = trouble

    def connection_lost(self) -> None:
        """Gives up the request in flight: its answer may never come."""
        self._asked_s = 0.0

    def answered(self, name: str, message: Fetched | CheckpointPiece) -> None:
        """Keeps an answer for the next step."""
        if isinstance(message, Fetched):
            self._fetched = name, message
        else:
            self._piece = name, message

    async def step(self) -> Reached | None:
        """Takes what has come, and asks for more.

        Raises:
            SeededError: this node has got a checkpoint, and begins again with it.
            CorruptionError: what has come can't be.
        """
        reached = None
        if self._fetched is not None:
            fetched, self._fetched = self._fetched, None
            reached = await self._take_fetched(*fetched)
        if self._piece is not None:
            piece, self._piece = self._piece, None
            await self._take_piece(*piece)
        return reached

    def _ask_for_more(self, name: str) -> None:
        self._user.send(name, Fetch(self._commands.last, self._commands.last_hlc))

    async def _take_fetched(self, name: str, fetched: Fetched) -> Reached | None:
        if fetched.checkpoint:
            self._ask_for_seed(name, fetched.checkpoint)
            return None
        if fetched.trouble:
            self.complain(fetched.trouble)
            return None
        first = self._commands.last + 1
        if fetched.after != first - 1:
            self._asked_s = 0.0
            return None  # an answer that was late
        self.trouble = ""
        entries = [
            LogEntry(first + position, hlc, payload)
            for position, (hlc, payload) in enumerate(fetched.commands)
        ]
        if entries:
            await self._user.take_over(entries)
        self._asked_s = self._clock.monotonic_s()
        if fetched.anchor is None:
            if entries:
                self._ask_for_more(name)
            else:
                self._asked_s = 0.0  # That node has nothing more, so another one may be asked.
            return None
        if fetched.anchor.sequence_number != self._commands.last:
            raise CorruptionError("the answer of another node", "it doesn't end where it says")
        self._asked_s = 0.0
        return Reached(fetched.anchor, name)

    def _ask_for_seed(self, name: str, position: int) -> None:
        if self._seed is None or self._seed.position != position:
            if self._seed is not None:
                self._seed.close()
            self._seed = IncomingSeed(self._disk, self._places, position)
            _logger.warning(
                "no node's log reaches back to this node's last command: its metadata "
                "is fetched whole"
            )
        self._user.send(name, FetchCheckpoint(self._seed.position, self._seed.offset))

    async def _take_piece(self, name: str, piece: CheckpointPiece) -> None:
        seed = self._seed
        if seed is None or (piece.position, piece.offset) != (seed.position, seed.offset):
            return  # an answer that was late
        self._asked_s = self._clock.monotonic_s()
        if not piece.data:
            seed.close()
            self._seed, self._asked_s = None, 0.0  # there is a newer one by now
            return
        tasks = self._tasks
        if await once_there_is_room(tasks, lambda: tasks.run_blocking(seed.take, piece)):
            await self._user.overtake_journal()
            raise SeededError(
                f"this node has fetched its cluster's checkpoint at command {piece.position}, and "
                "restarts from it"
            )
        self._user.send(name, FetchCheckpoint(seed.position, seed.offset))

    # --- the nodes that have them
    async def answer(self, name: str, question: Fetch) -> None:
        """Sends commands to another node, or says where to get them."""
        last = self._commands.last
        tail = LogTail(self._disk, self._places.log)
        try:
            entries = await self._tasks.run_blocking(_read_piece, tail, question, last)
        except LogPositionLostError:
            position = await self._tasks.run_blocking(
                newest_checkpoint, self._disk, self._places.checkpoints
            )
            self._user.send(name, Fetched(question.after, (), checkpoint=position))
        except OperatingError as error:
            self._user.send(name, Fetched(question.after, (), trouble=str(error)))
        else:
            self._user.send(name, _fetched(question, entries, *self._user.applied()))
        finally:
            await self._tasks.run_blocking(tail.close)

    async def answer_with_piece(self, name: str, question: FetchCheckpoint) -> None:
        """Sends a piece of a checkpoint to another node."""
        try:
            piece = await self._tasks.run_blocking(
                read_checkpoint_piece, self._disk, self._places.checkpoints, question
            )
        except OperatingError as error:
            _logger.error("a checkpoint for another node can't be read: %s", error)  # noqa: TRY400
        else:
            self._user.send(name, piece)


def _read_piece(tail: LogTail, question: Fetch, last: int) -> list[LogEntry]:
    """The commands behind those that the asker has, up to `last`, as far as a piece goes. Blocks.

    Raises:
        LogPositionLostError: the log doesn't reach back that far.
        CorruptionError: they have another history; the message is for the asker's log.
    """
    if question.after > last:
        raise CorruptionError(
            "the data of this node",
            f"it has {question.after} commands, and its cluster only {last}: the data is another "
            "cluster's, or this cluster has lost commands. Find out which before you change "
            f"anything; then {HOW_TO_FILL}",
        )
    if question.after:
        (known,) = tail.read(question.after - 1, question.after, 1)
        if known.hlc != question.hlc:
            raise CorruptionError(
                "the data of this node",
                f"its command {question.after} isn't the cluster's: {HOW_TO_FILL}",
            )
    if question.after == last:
        return []
    return tail.read(question.after, last, PIECE_SIZE_BYTES)


def _fetched(question: Fetch, entries: list[LogEntry], journal: Journal, applied: int) -> Fetched:
    """The commands, cut where an entry of the replicated log ends, if it goes on from there."""
    last = entries[-1].sequence_number if entries else question.after
    index = journal.index_showing(last)
    anchor = None
    if index is not None and journal.is_founded:
        while index > applied or journal.sequence_number_at(index) > last:
            index -= 1
            if index < journal.first_index:
                break
        if index >= journal.first_index and journal.sequence_number_at(index) >= question.after:
            while index < applied and journal.sequence_number_at(index + 1) == (
                journal.sequence_number_at(index)
            ):
                index += 1  # a new leader's first entry has no command
            anchor = journal.anchor_at(index)
            entries = [each for each in entries if each.sequence_number <= anchor.sequence_number]
    commands = tuple((entry.hlc, entry.payload) for entry in entries)
    return Fetched(question.after, commands, anchor)
