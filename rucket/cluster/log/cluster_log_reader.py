"""Reads the cluster's log from the local WAL, and older records from other nodes.

A node that joined from a checkpoint has only the records after that checkpoint. It may need older
records to continue an earlier leader's work, such as delivering notifications. Any node that still
has them can supply them, because all nodes store the same commands under the same sequence numbers.
"""

from __future__ import annotations

from contextlib import closing
from typing import TYPE_CHECKING, Final, override

from rucket.model.errors import DeviceError, DeviceUnavailableError, LogPositionLostError
from rucket.model.messages.replica_messages import LOG_SIZE_BYTES_MAX
from rucket.ports.log import LogReader
from rucket.state.rows import applied_position

if TYPE_CHECKING:
    from collections.abc import Callable, Sequence

    from rucket.cluster.members import Members
    from rucket.ports.log import LogEntry
    from rucket.store.log_cursors import ClosableIndex

_CHUNK_SIZE_BYTES: Final = 1024 * 1024


class ClusterLogReader(LogReader):
    """Reads log records from whichever node still has them."""

    def __init__(self, local: LogReader, members: Members) -> None:
        self._local = local
        self._members = members

    @override
    def read(self, after: int, last: int, size_bytes_max: int) -> Sequence[LogEntry]:
        """Reads records from the local WAL, or from another node if they are too old.

        Raises:
            LogPositionLostError: No node has the record that follows `after`.
            DeviceUnavailableError: A node that may have the record is unreachable and has not been
                marked out yet.
        """
        try:
            return self._local.read(after, last, size_bytes_max)
        except LogPositionLostError as error:
            local_error = error
        active_nodes = {node.name for node in self._members.map.nodes}
        unreachable: list[str] = []
        for peer in self._members.peers:
            try:
                entries = peer.read_log(after)
            except DeviceUnavailableError:
                unreachable += [peer.name] if peer.name in active_nodes else []
            except DeviceError:
                continue  # The node lacks the records too.
            else:
                return [entry for entry in entries if entry.sequence_number <= last]
        if unreachable:
            raise DeviceUnavailableError(
                f"record {after + 1} of the log is not on this node. The record may be on nodes "
                f"that cannot be reached: {', '.join(unreachable)}"
            )
        raise local_error

    @override
    def close(self) -> None:
        self._local.close()


def read_log_for_peers(
    open_log: Callable[[], LogReader], open_index: Callable[[], ClosableIndex], after: int
) -> Sequence[LogEntry]:
    """Serves another node's request for the log records after the given sequence number.

    This call blocks.

    Raises:
        LogPositionLostError: The records were discarded or have not been applied yet.
        OperatingError: The records are unreadable.
    """
    with closing(open_index()) as index, index.snapshot() as snapshot:
        applied, _ = applied_position(snapshot)
    if after >= applied:
        raise LogPositionLostError(after, applied + 1)
    with closing(open_log()) as tail:
        entries = tail.read(after, applied, _CHUNK_SIZE_BYTES)
    size_bytes, count = 0, 0
    for entry in entries:
        size_bytes += len(entry.payload)
        if count and size_bytes > LOG_SIZE_BYTES_MAX:
            break
        count += 1
    return entries[:count]
