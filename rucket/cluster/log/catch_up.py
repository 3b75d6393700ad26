"""Lets a lagging node fetch the committed commands that it lacks, and serves such requests.

Raft log entries are retained only for a limited time. A node that needs older entries fetches the
commands from a peer's WAL instead, in chunks, until it reaches a position from which the Raft log
continues. If the peer's WAL does not reach back far enough, the node fetches the peer's checkpoint
and restarts from that checkpoint. An empty node also takes the checkpoint if the WAL is long,
unless a stream has yet to deliver records from before that checkpoint.

Each request carries the requester's position, so peers keep no state and a late response is
harmless.
"""

from __future__ import annotations

import logging
from contextlib import suppress
from typing import TYPE_CHECKING, Final, NamedTuple, Protocol

from msgspec.structs import replace

from rucket.cluster.consensus.messages import (
    CheckpointPiece,
    Fetch,
    FetchCheckpoint,
    Fetched,
    Message,
)
from rucket.cluster.log.divergence import read_tip, tips_conflict
from rucket.cluster.log.links import node_of
from rucket.cluster.log.snapshot_install import (
    IncomingSnapshot,
    SnapshotFetchedError,
    SnapshotPaths,
    newest_checkpoint,
    read_checkpoint_chunk,
)
from rucket.model.errors import (
    CorruptionError,
    LogPositionLostError,
    OperatingError,
    StorageFullError,
)
from rucket.ports.log import LogEntry
from rucket.store.checkpoints.files import checkpoint_path, list_checkpoints
from rucket.store.checkpoints.retention import verify_or_quarantine
from rucket.store.wal.reader import log_start
from rucket.store.wal.tail import LogTail

if TYPE_CHECKING:
    from collections.abc import Callable

    from rucket.cluster.consensus.raft_log import RaftLog, SnapshotMetadata
    from rucket.cluster.log.committed_commands import CommittedCommands
    from rucket.cluster.log.landmarks import Landmarks
    from rucket.ports.clock import Clock
    from rucket.ports.disk import Disk
    from rucket.ports.tasks import Tasks

_RESPONSE_S_MAX: Final = 10.0
_FAST_RESPONSE_S: Final = 0.5
_SLOW_RESPONSE_S: Final = 2.0
_CHUNK_SIZE_BYTES_MIN: Final = 16 * 1024
CHUNK_SIZE_BYTES: Final = 2 * 1024 * 1024
REPLAYED_COMMANDS_MAX: Final = 100_000
"""An empty node loads a checkpoint that spares it more commands than this. A replay includes
everything that was overwritten or deleted, and a converted server has no quorum until it ends."""

BACKFILL_ADVICE: Final = (
    "give this node a new data_dir, which is then backfilled from the other nodes. Keep the old "
    "directory, which may hold the last replica of a blob"
)
"""The advice that is shown to the operator if a node's data does not match its cluster."""

_NO_CHECKPOINT: Final = (
    "the node that supplies the metadata has no usable checkpoint yet. If this message persists, "
    "check the `checkpoints` job on the leader with `rucket admin job list`"
)

_logger = logging.getLogger(__name__)


class CatchUpHost(Protocol):
    """The operations that catch-up needs from the local node."""

    def send(self, name: str, message: Message) -> None:
        """Sends a message to another node."""
        ...

    async def mark_raft_log_behind(self) -> None:
        """Records that the WAL is about to receive commands that the Raft log lacks."""
        ...

    async def apply_fetched(self, entries: list[LogEntry]) -> None:
        """Writes, syncs and applies fetched commands."""
        ...

    def applied_state(self) -> tuple[RaftLog, int]:
        """Returns the Raft log and the index of the last applied entry."""
        ...


class CatchUpPosition(NamedTuple):
    """The position that catch-up has reached, and the peer that supplied the commands."""

    snapshot_metadata: SnapshotMetadata
    name: str


class CatchUp:
    """Sends this node's catch-up requests and serves the requests of other nodes.

    Args:
        disk, paths: The location of the WAL and the checkpoints.
        first_undelivered: Returns the first record that a stream needs, if any. This call blocks.
        landmarks: This node's landmarks, which are passed on with the commands.

    Attributes:
        problem: The reason why peers cannot supply commands, or an empty string.
    """

    def __init__(
        self,
        host: CatchUpHost,
        commands: CommittedCommands,
        disk: Disk,
        paths: SnapshotPaths,
        tasks: Tasks,
        clock: Clock,
        first_undelivered: Callable[[], int | None],
        landmarks: Landmarks | None = None,
    ) -> None:
        self._landmarks = landmarks
        self._host, self._commands = host, commands
        self._disk, self._paths = disk, paths
        self._tasks, self._clock = tasks, clock
        self._first_undelivered = first_undelivered
        self._requested_s = 0.0  # The send time of the unanswered request, or 0.
        self._chunk_size_bytes = CHUNK_SIZE_BYTES
        self._fetched: tuple[str, Fetched] | None = None
        self._chunk: tuple[str, CheckpointPiece] | None = None
        self._snapshot: IncomingSnapshot | None = None
        self._sent_checkpoints: dict[str, int] = {}  # The last complete transfer to each node.
        self.problem = ""

    # --- Requesting side
    def request(self, name: str) -> None:
        """Requests the next commands from a node, unless a recent request is still in flight."""
        now_s = self._clock.monotonic_s()
        if now_s - self._requested_s > _RESPONSE_S_MAX:
            self._resize_chunks(is_answered=False)
            self._requested_s = now_s
            self._request_more(name)

    def report_problem(self, problem: str) -> None:
        """Logs why this node cannot catch up, unless the same reason was just logged."""
        if problem != self.problem:
            _logger.error("this node cannot catch up: %s", problem)
        self.problem = problem

    def connection_lost(self) -> None:
        """Abandons the request in flight, because the response may never arrive."""
        self._resize_chunks(is_answered=False)
        self._requested_s = 0.0

    def on_response(self, name: str, message: Fetched | CheckpointPiece) -> None:
        """Stores a response so that the next step can process it."""
        is_referral = isinstance(message, Fetched) and not message.commands
        self._resize_chunks(is_answered=True, is_data=not is_referral)
        if isinstance(message, Fetched):
            self._fetched = name, message
        else:
            self._chunk = name, message

    async def step(self) -> CatchUpPosition | None:
        """Processes the received responses and sends the next request.

        Raises:
            SnapshotFetchedError: This node has fetched a checkpoint and must restart to install it.
            CorruptionError: A response is inconsistent.
        """
        reached = None
        if self._fetched is not None:
            fetched, self._fetched = self._fetched, None
            reached = await self._handle_fetched(*fetched)
        if self._chunk is not None:
            chunk, self._chunk = self._chunk, None
            await self._handle_chunk(*chunk)
        return reached

    def _resize_chunks(self, *, is_answered: bool, is_data: bool = False) -> None:
        """Adapts the size of responses to the time that the request in flight has taken.

        A large response on a slow link delays the handshakes behind it until the connection is
        closed. Such a response would never arrive, however often it was requested.
        """
        if not self._requested_s:
            return
        elapsed_s = self._clock.monotonic_s() - self._requested_s
        size_bytes = self._chunk_size_bytes
        if elapsed_s > _SLOW_RESPONSE_S:
            size_bytes //= 2 if is_answered else 4
        elif is_data and elapsed_s < _FAST_RESPONSE_S:
            size_bytes *= 2
        self._chunk_size_bytes = min(CHUNK_SIZE_BYTES, max(_CHUNK_SIZE_BYTES_MIN, size_bytes))

    def _request_more(self, name: str) -> None:
        commands = self._commands
        self._host.send(name, Fetch(commands.last, commands.last_hlc, self._chunk_size_bytes))

    def _request_chunk(self, name: str, snapshot: IncomingSnapshot) -> None:
        request = FetchCheckpoint(snapshot.position, snapshot.offset, self._chunk_size_bytes)
        self._host.send(name, request)

    async def _handle_fetched(self, name: str, fetched: Fetched) -> CatchUpPosition | None:
        if fetched.checkpoint:
            if await self._has_diverged(fetched):
                self.report_problem(
                    f"this node has a different history from node {node_of(name)}, so it keeps its "
                    "metadata, which may hold acknowledged writes that the cluster has lost. See "
                    "“A node with a different history” in disaster-recovery.md"
                )
                return None
            if self._landmarks is not None:
                await self._landmarks.replace(fetched.landmarks, fetched.samples)
            self.problem = ""
            self._request_snapshot(name, fetched.checkpoint)
            return None
        if fetched.trouble:
            self.report_problem(fetched.trouble)
            return None
        first = self._commands.last + 1
        if fetched.after != first - 1:
            self._requested_s = 0.0
            return None  # A stale response.
        self.problem = ""
        entries = [
            LogEntry(first + position, hlc, payload)
            for position, (hlc, payload) in enumerate(fetched.commands)
        ]
        if entries:
            await self._host.apply_fetched(entries)
        self._requested_s = self._clock.monotonic_s()
        if fetched.anchor is None:
            if entries:
                self._request_more(name)
            else:
                self._requested_s = 0.0  # That node has nothing more, so another one may be asked.
            return None
        if fetched.anchor.sequence_number != self._commands.last:
            raise CorruptionError(
                f"the response from node {name}",
                f"the received commands end at position {self._commands.last}, but should end at "
                f"position {fetched.anchor.sequence_number}",
            )
        if self._landmarks is not None:
            await self._landmarks.add(fetched.landmarks, fetched.samples)
        self._requested_s = 0.0
        return CatchUpPosition(fetched.anchor, name)

    async def _has_diverged(self, offer: Fetched) -> bool:
        """Compares the contents of a command, because two histories can have equal timestamps."""
        offered = (*offer.landmarks, *offer.samples)
        passed = {
            it.sequence_number: it for it in offered if it.sequence_number <= self._commands.last
        }
        if not passed:
            return False
        logged = await self._tasks.run_blocking(read_tip, self._disk, self._paths.log, max(passed))
        own = [] if logged is None else [logged]
        if self._landmarks is not None:
            own += (*self._landmarks.tips, *self._landmarks.samples)
        return any(tips_conflict(tip, passed.get(tip.sequence_number, tip)) for tip in own)

    def _request_snapshot(self, name: str, position: int) -> None:
        if self._snapshot is None or self._snapshot.position != position:
            if self._snapshot is not None:
                self._snapshot.close()
            self._snapshot = IncomingSnapshot(self._disk, self._paths, position)
            _logger.warning(
                "this node is too far behind to catch up from another node's log, so it is "
                "fetching a full checkpoint"
            )
        self._request_chunk(name, self._snapshot)

    async def _handle_chunk(self, name: str, chunk: CheckpointPiece) -> None:
        snapshot = self._snapshot
        if snapshot is None or (chunk.position, chunk.offset) != (
            snapshot.position,
            snapshot.offset,
        ):
            return  # A stale response.
        self._requested_s = self._clock.monotonic_s()
        if not chunk.data:
            snapshot.close()
            self._snapshot, self._requested_s = (
                None,
                0.0,
            )  # A newer checkpoint has replaced this one.
            return
        tasks = self._tasks
        try:
            is_complete = await tasks.run_blocking(snapshot.write_chunk, chunk)
        except StorageFullError as error:
            # Waiting would not help, because only a newer checkpoint can be smaller.
            self._snapshot = None
            await tasks.run_blocking(snapshot.discard)
            self.report_problem(
                f"the checkpoint from node {name} needs {chunk.size_bytes:,} bytes and does not "
                f"fit ({error}). This node will request the newest checkpoint again"
            )
            return
        except CorruptionError as error:
            self._snapshot = None
            self.report_problem(
                f"the checkpoint from node {name} is damaged ({error.detail}). This node will "
                "request another checkpoint"
            )
            return
        if is_complete:
            await self._host.mark_raft_log_behind()
            raise SnapshotFetchedError(
                "this node has downloaded a checkpoint from the cluster (log position "
                f"{chunk.position}), and is restarting to install it"
            )
        self._request_chunk(name, snapshot)

    # --- Serving side
    async def serve_fetch(self, name: str, request: Fetch) -> None:
        """Sends commands to another node, or refers the node to a checkpoint."""
        if request.after == 0 and self._commands.last > REPLAYED_COMMANDS_MAX:
            offer = await self._tasks.run_blocking(self._offer_checkpoint, request)
            if await self._tasks.run_blocking(self._may_replace_replay, offer.checkpoint):
                self._respond(name, offer)
                return
        last = self._commands.last
        tail = LogTail(self._disk, self._paths.log)
        try:
            entries = await self._tasks.run_blocking(
                _read_chunk, self._disk, self._paths, tail, request, last
            )
        except LogPositionLostError:
            self._respond(name, await self._tasks.run_blocking(self._offer_checkpoint, request))
        except OperatingError as error:
            self._host.send(name, Fetched(request.after, (), trouble=str(error)))
        else:
            self._respond(name, _fetched(request, entries, *self._host.applied_state()))
        finally:
            await self._tasks.run_blocking(tail.close)

    def _respond(self, name: str, response: Fetched) -> None:
        if self._landmarks is not None and (response.checkpoint or response.anchor is not None):
            landmarks = self._landmarks
            response = replace(response, landmarks=landmarks.tips, samples=landmarks.samples)
        self._host.send(name, response)

    def _may_replace_replay(self, checkpoint: int) -> bool:
        """Returns whether an empty node may skip the log up to a checkpoint. This call blocks.

        The node may become the leader, or outlive every node that has the undelivered records.
        """
        if checkpoint <= REPLAYED_COMMANDS_MAX:
            return False
        try:
            first = self._first_undelivered()
        except OperatingError:
            return False
        return first is None or first > checkpoint

    def _offer_checkpoint(self, request: Fetch) -> Fetched:
        """Offers the newest checkpoint, if the WAL continues from it. This call blocks."""
        try:
            position = newest_checkpoint(self._disk, self._paths.checkpoints)
            start = log_start(self._disk, self._paths.log)
        except OperatingError as error:
            return Fetched(request.after, (), trouble=str(error))
        if position <= request.after or position + 1 < start:
            return Fetched(request.after, (), trouble=_NO_CHECKPOINT)
        if self._landmarks is not None:  # The requester's WAL will start after the checkpoint.
            last = self._commands.tip.sequence_number
            self._landmarks.take_samples(range(start, position + 1), last)
        return Fetched(request.after, (), checkpoint=position)

    async def serve_checkpoint_chunk(self, name: str, request: FetchCheckpoint) -> None:
        """Sends a chunk of a checkpoint to another node."""
        try:
            if self._sent_checkpoints.pop(node_of(name), None) == request.position:
                # The node may have rejected the previous transfer, because the file is damaged.
                path = checkpoint_path(self._paths.checkpoints, request.position)
                with suppress(FileNotFoundError):
                    await self._tasks.run_blocking(verify_or_quarantine, self._disk, path)
            chunk = await self._tasks.run_blocking(
                read_checkpoint_chunk, self._disk, self._paths.checkpoints, request
            )
        except OperatingError as error:
            _logger.error("cannot read the checkpoint that another node requested: %s", error)  # noqa: TRY400
        else:
            if chunk.offset + len(chunk.data) == chunk.size_bytes:
                self._sent_checkpoints[node_of(name)] = chunk.position
            self._host.send(name, chunk)


def _hlc_at(disk: Disk, paths: SnapshotPaths, tail: LogTail, position: int) -> int:
    """Returns the timestamp of a command. This call blocks.

    If the WAL starts directly after a checkpoint, only that checkpoint has the timestamp.

    Raises:
        LogPositionLostError: Neither the WAL nor a checkpoint has the timestamp.
    """
    try:
        return tail.read(position - 1, position, 1)[0].hlc
    except LogPositionLostError:
        for checkpoint in list_checkpoints(disk, paths.checkpoints):
            if checkpoint.position == position:
                return checkpoint.hlc
        raise


def _read_chunk(
    disk: Disk, paths: SnapshotPaths, tail: LogTail, request: Fetch, last: int
) -> list[LogEntry]:
    """Reads the next batch of commands after the requester's position, up to `last`.

    This call blocks.

    Raises:
        LogPositionLostError: The WAL does not reach back that far.
        CorruptionError: The histories differ. The message is meant for the requester's log.
    """
    if request.after > last:
        raise CorruptionError(
            "this node's write-ahead log",
            f"the local log ends at command {request.after}, but the cluster's log ends at "
            f"command {last}. Either the data belongs to another cluster, or this cluster has "
            "lost commands. Determine the cause before you change anything. Then "
            f"{BACKFILL_ADVICE}",
        )
    if request.after and _hlc_at(disk, paths, tail, request.after) != request.hlc:
        raise CorruptionError(
            "this node's write-ahead log",
            f"command {request.after} differs between this node and the rest of the cluster. "
            f"To recover, {BACKFILL_ADVICE}",
        )
    if request.after == last:
        return []
    size_bytes = min(request.size_bytes_max or CHUNK_SIZE_BYTES, CHUNK_SIZE_BYTES)
    return tail.read(request.after, last, size_bytes)


def _fetched(request: Fetch, entries: list[LogEntry], raft_log: RaftLog, applied: int) -> Fetched:
    """Builds the response to a fetch request.

    If the requester can continue from the Raft log, the response ends on a Raft entry boundary.
    """
    last = entries[-1].sequence_number if entries else request.after
    index = raft_log.index_containing(last)
    snapshot_metadata = None
    if index is not None and raft_log.is_bootstrapped:
        while index > applied or raft_log.sequence_number_at(index) > last:
            index -= 1
            if index < raft_log.first_index:
                break
        if index >= raft_log.first_index and raft_log.sequence_number_at(index) >= request.after:
            while index < applied and raft_log.sequence_number_at(index + 1) == (
                raft_log.sequence_number_at(index)
            ):
                index += 1  # A new leader's first entry has no commands.
            snapshot_metadata = raft_log.snapshot_metadata_at(index)
            entries = [
                each
                for each in entries
                if each.sequence_number <= snapshot_metadata.sequence_number
            ]
    commands = tuple((entry.hlc, entry.payload) for entry in entries)
    return Fetched(request.after, commands, snapshot_metadata)
