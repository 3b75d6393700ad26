"""Finds a source for replacing a node's corrupt metadata: its own log and checkpoints, or its
peers.

The corrupt files are moved aside only after a usable source has been found
(`rucket.datadir.damaged_metadata`).
"""

from __future__ import annotations

import asyncio
import logging
from contextlib import suppress
from typing import TYPE_CHECKING, Final

from rucket.cluster.consensus.messages import Handshake, decode_envelopes, encode_envelope
from rucket.cluster.consensus.raft_log import RaftLog
from rucket.cluster.log.consensus_state import ConsensusState
from rucket.cluster.log.links import node_of
from rucket.daemon.wiring.replicated_log import addresses_of, connect_members
from rucket.datadir.damaged_metadata import list_set_aside, record_damage
from rucket.disk.os_disk import OsDisk
from rucket.model.errors import CorruptionError
from rucket.ports.transport import ConnectionLostError
from rucket.recovery.verify import can_be_rebuilt
from rucket.runtime.system import SystemClock
from rucket.store.checkpoints.files import list_checkpoints
from rucket.store.wal.reader import check_log, read_segments

if TYPE_CHECKING:
    from collections.abc import Collection, Iterable

    from rucket.config.settings import Settings
    from rucket.daemon.children.child import StopSignal
    from rucket.datadir.damaged_metadata import DamagedMetadataError
    from rucket.datadir.data_directory import DataDirectory
    from rucket.ports.disk import Disk
    from rucket.ports.member_transport import MemberTransport

SET_ASIDE_MAX: Final = 3
"""Maximum number of times that corrupt metadata is moved aside and replaced.

After that, the disk is considered unreliable.
"""

_POLL_INTERVAL_S: Final = 1.0
_HANDSHAKE_S_MAX: Final = 5.0

_logger = logging.getLogger(__name__)


async def await_metadata_source(
    settings: Settings, damage: DamagedMetadataError, stop: StopSignal
) -> None:
    """Waits until corrupt metadata can be replaced, and then requests that it be moved aside.

    Returns without making the request if this node is not in a cluster or is stopping.
    """
    disk, directory = OsDisk(), settings.storage.directory
    journal = _read_journal(disk, directory.raft_log)
    if journal is None:
        return
    earlier_attempts = list_set_aside(directory, disk)
    if len(earlier_attempts) >= SET_ASIDE_MAX:
        _logger.error(
            "the metadata of this node has been damaged %d times, so automatic recovery has "
            "stopped. Replace the node's disk. If the disk is healthy and you do not need the "
            "damaged files, re-enable automatic recovery by deleting these directories: %s",
            len(earlier_attempts) + 1,
            ", ".join(earlier_attempts),
        )
        return
    has_tried_rebuild = ["index"] in earlier_attempts.values()
    if not has_tried_rebuild and await asyncio.to_thread(can_build_index, directory, disk):
        _logger.error(
            "%s. No manual repair is needed: the index will be set aside and rebuilt from this "
            "node's log",
            damage,
        )
        record_damage(directory, disk, includes_log=False)
        return
    majority_task = asyncio.ensure_future(_await_majority(settings, damage, journal))
    stop_task = asyncio.ensure_future(stop.wait())
    await asyncio.wait({majority_task, stop_task}, return_when=asyncio.FIRST_COMPLETED)
    stop_task.cancel()
    if majority_task.done():
        majority_task.result()
        record_damage(directory, disk, includes_log=True)
    majority_task.cancel()


def can_build_index(directory: DataDirectory, disk: Disk) -> bool:
    """Whether the log is intact and reaches back to the first record or to a checkpoint.

    This call blocks.
    """
    log = check_log(disk, directory.log)
    checkpoints = list_checkpoints(disk, directory.checkpoints)
    return bool(log.segment_count) and can_be_rebuilt(log, checkpoints)


def _read_journal(disk: Disk, directory: str) -> RaftLog | None:
    """Returns the readable part of the Raft log, or None if the node was never in a cluster."""
    journal = RaftLog()
    entries = (
        entry
        for reading in read_segments(disk, directory)
        for _, frame in reading.frames
        for entry in frame.entries
    )
    is_damaged = False
    try:
        journal.load(entries)
    except CorruptionError:
        journal, is_damaged = RaftLog(), True
    consensus_state = ConsensusState(disk, directory)
    consensus_state.load()
    had_data = is_damaged or consensus_state.had_data or journal.members_at(journal.last_index)
    return journal if had_data else None


async def _await_majority(
    settings: Settings, damage: DamagedMetadataError, journal: RaftLog
) -> None:
    committed_index = max(journal.commit_index, journal.first_index)
    last_sequence_number = journal.sequence_number_at(min(committed_index, journal.last_index))
    addresses = addresses_of(settings.cluster)
    transport = connect_members(
        settings.cluster, addresses, SystemClock(), settings.storage.directory
    )
    local_name = settings.cluster.node_id
    peers = sorted(settings.cluster.members.keys() - {local_name})
    # This handshake has no incarnation number and no Raft log, so no peer relies on this node.
    handshake = Handshake(f"{local_name}/", (), max(1, last_sequence_number), had_data=True)
    reported = ""
    while True:
        requests = (_exchange_handshake(transport, name, handshake) for name in peers)
        handshakes = [each for each in await asyncio.gather(*requests) if each is not None]
        voters, intact = intact_voters(handshakes, last_sequence_number)
        if len(intact) * 2 > len(voters):
            _logger.error(
                "%s. No manual repair is needed: the log and index will be set aside and "
                "restored from the other nodes. Blobs are kept",
                damage,
            )
            return
        running_nodes = ", ".join(sorted(map(node_of, intact))) or "none"
        if reported != (reported := running_nodes):
            _logger.error(
                "%s. Nothing was changed. This node is waiting to restore its metadata from the "
                "cluster, which requires a majority of the voters to be running with intact data "
                "(running now: %s). Start the remaining nodes. If too many nodes are damaged or "
                "permanently lost, you must recover the cluster from the node that has the most "
                "data. Run `rucket verify` on each node to find that node and to get repair "
                "instructions",
                damage,
                running_nodes,
            )
        await asyncio.sleep(_POLL_INTERVAL_S)


async def _exchange_handshake(
    transport: MemberTransport, node: str, local_handshake: Handshake
) -> Handshake | None:
    """Returns a peer's handshake message, or None if the peer does not respond."""
    with suppress(ConnectionLostError, TimeoutError):
        connection = await transport.connect(node)
        try:
            connection.send(encode_envelope((0, local_handshake)))
            messages = await asyncio.wait_for(connection.receive(), _HANDSHAKE_S_MAX)
            (_, message), *_ = decode_envelopes(messages)
            return message if isinstance(message, Handshake) else None
        finally:
            connection.close()
    return None


def intact_voters(
    handshakes: Iterable[Handshake], last_sequence_number: int
) -> tuple[Collection[str], set[str]]:
    """Returns the cluster's voters, and the subset of voters whose logs have reached the sequence
    number `last_sequence_number`.

    Both results come from the peers' handshake messages. The most up-to-date peer determines who
    the voters are.
    """
    with_membership = sorted(
        (each for each in handshakes if each.members), key=lambda each: each.sequence_number
    )
    if not with_membership:
        return (), set()
    voters = with_membership[-1].members
    intact = {each.name for each in with_membership if each.sequence_number >= last_sequence_number}
    return voters, intact.intersection(voters)
