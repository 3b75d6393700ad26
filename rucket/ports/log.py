"""The port for the command log: the local write-ahead log, or the Raft log in a cluster."""

from __future__ import annotations

from collections.abc import Awaitable, Callable, Iterator, Sequence
from typing import TYPE_CHECKING, Protocol

import msgspec

if TYPE_CHECKING:
    from rucket.model.errors import OperatingError


class LogEntry(msgspec.Struct, frozen=True):
    """A command and its position in the log.

    Attributes:
        sequence_number: starts at 1 and increases without gaps.
        hlc: the HLC timestamp (u64, `rucket.model.hlc`), greater than that of any earlier entry.
    """

    sequence_number: int
    hlc: int
    payload: bytes


ApplyEntries = Callable[[Sequence[LogEntry]], Awaitable[None] | None]
"""Applies a batch. If it returns an awaitable, the batch counts as applied only after the await."""

RefusePayloads = Callable[[Sequence[bytes], "OperatingError"], None]


class LogReader(Protocol):
    """Read access to the log from outside the node process. All methods block."""

    def read(self, after: int, last: int, size_bytes_max: int) -> Sequence[LogEntry]:
        """Returns one or more records that follow the sequence number `after`.

        The result does not extend beyond record number `last`, which must already have been
        applied.

        Raises:
            LogPositionLostError: the requested records have been discarded.
            CorruptionError: a record cannot be read.
        """
        ...

    def close(self) -> None:
        """Closes the log files."""
        ...


class Log(Protocol):
    """An ordered, durable sequence of commands.

    By default, an entry is durable before it is applied. With a relaxed sync strategy, an entry is
    durable by the time `sync` returns.
    """

    def submit(self, payload: bytes) -> None:
        """Queues a command.

        The command is passed to the `apply` callback of `run` once it is in the log, or to `refuse`
        if it cannot be appended.

        Raises:
            OverloadedError: the queue is full, and the command was not accepted.
        """
        ...

    async def run(self, apply: ApplyEntries, refuse: RefusePayloads) -> None:
        """Appends submitted commands in batches and passes each batch to `apply` exactly once, in
        order.

        Commands that do not fit on the device are passed to `refuse` and are not in the log. In a
        cluster, abandoned commands are also passed to `refuse`, with CommitUnknownError.

        Raises:
            LogFailedError: a write or a sync failed. Submitted commands may or may not be durable.
        """
        ...

    async def sync(self) -> None:
        """Waits until every entry applied before the call is durable.

        Raises:
            LogFailedError: a sync failed.
        """
        ...

    async def read_barrier(self) -> None:
        """Waits until the index has applied every write acknowledged before the call."""
        ...

    def replay(self, after: int) -> Iterator[Sequence[LogEntry]]:
        """Yields the entries with a sequence number greater than `after`, in batches.

        Raises:
            CorruptionError: some entries are missing.
        """
        ...

    def first_sequence_number(self) -> int:
        """Returns the sequence number of the oldest retained entry.

        If the log is empty, returns the number that the next entry will get.
        """
        ...

    def last_sequence_number(self) -> int:
        """Returns the sequence number of the newest entry, or 0 for an empty log."""
        ...

    def observe(self, hlc: int) -> None:
        """Records a previously issued timestamp, so that later entries get greater timestamps."""
        ...

    def discard_before(self, sequence_number: int) -> None:
        """Allows the log to discard the entries before `sequence_number`."""
        ...
