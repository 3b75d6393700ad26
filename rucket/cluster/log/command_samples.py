"""Chooses the few commands that a node remembers when its write-ahead log drops them.

Two histories differ in every command from their fork onwards. Two nodes therefore find the fork if
both remember the same position between the fork and the end of the lagging node's log. One position
in that range is divisible by a higher power of two than all others, and both nodes can choose it:

- For the lagging node, it is the last multiple of that power in its log.
- For the other node, it is the first multiple of that power in the term that began with the fork.

Each node also keeps a few earlier multiples. They reveal a fork at which only the lagging node's
history began a term, unless that branch is much shorter than the node's lag.

Nodes compare only commands with the same sequence number. A missing sample, for example after an
upgrade or a restore, can therefore never make a healthy node look diverged.
"""

from __future__ import annotations

from contextlib import closing
from itertools import pairwise
from typing import TYPE_CHECKING, Final

from rucket.cluster.log.committed_commands import tip_of
from rucket.store.wal.tail import LogTail

if TYPE_CHECKING:
    from collections.abc import Collection, Iterator, Sequence

    from rucket.cluster.consensus.messages import Tip
    from rucket.ports.disk import Disk

_MULTIPLE_COUNT: Final = 4
_TERM_COUNT_MAX: Final = 200
_READ_SIZE_BYTES: Final = 1024 * 1024


def sample_positions(term_starts: Sequence[int], last: int) -> set[int]:
    """Returns the sequence numbers that a node must remember if its log ends at `last`."""
    steps = [1 << power for power in range(last.bit_length())]
    positions = {(last // step - back) * step for step in steps for back in range(_MULTIPLE_COUNT)}
    for start, end in pairwise([*term_starts[-_TERM_COUNT_MAX:], last + 1]):
        positions.update(first for step in steps if (first := start + -start % step) < end)
    return {each for each in positions if 0 < each <= last}


def read_samples(disk: Disk, log_directory: str, positions: Collection[int]) -> Iterator[Tip]:
    """Reads commands from the write-ahead log in one pass. The iterator blocks.

    Raises:
        OperatingError: See `LogTail.read`.
    """
    after, last = min(positions) - 1, max(positions)
    with closing(LogTail(disk, log_directory)) as tail:
        while after < last:
            entries = tail.read(after, last, _READ_SIZE_BYTES)
            yield from (tip_of(each) for each in entries if each.sequence_number in positions)
            after = entries[-1].sequence_number
