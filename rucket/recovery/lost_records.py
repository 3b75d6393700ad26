"""Fills the positions of lost log records with commands that have no effect.

Later records then reuse no sequence number or timestamp that an event receiver or another region
has seen. A cluster node receives the original records again instead.
"""

from __future__ import annotations

from typing import TYPE_CHECKING, Final

from rucket.model.names import ID_SIZE_BYTES
from rucket.ports.log import LogEntry
from rucket.state.cluster_version import OLDEST_CLUSTER_VERSION
from rucket.state.commands import RaiseClusterVersion, encode_command

if TYPE_CHECKING:
    from collections.abc import Iterator

    from rucket.ports.random import Random

_RECORDS_PER_FRAME: Final = 1000


def filler_batches(
    kept: int, last: int, hlc: int, random: Random
) -> Iterator[tuple[LogEntry, ...]]:
    """Yields the records after `kept` up to `last`, with timestamps after `hlc`."""
    commit_id = random.token_bytes(ID_SIZE_BYTES)
    payload = encode_command(RaiseClusterVersion(commit_id, OLDEST_CLUSTER_VERSION))
    for first in range(kept + 1, last + 1, _RECORDS_PER_FRAME):
        numbers = range(first, min(first + _RECORDS_PER_FRAME, last + 1))
        yield tuple(LogEntry(number, hlc + number - kept, payload) for number in numbers)
