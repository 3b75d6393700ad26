"""Finds a source for replacing a node's corrupt metadata: its own log and checkpoints, or its
peers.

The source is confirmed before anything is set aside (`rucket.datadir.damaged_metadata`).
"""

from __future__ import annotations

import asyncio
import logging
from contextlib import suppress
from typing import TYPE_CHECKING, Final

from rucket.cluster.consensus.journal import Journal
from rucket.cluster.consensus.messages import Handshake, decode_envelopes, encode_envelope
from rucket.cluster.log.consensus_state import ConsensusState
from rucket.cluster.log.links import node_of
from rucket.daemon.wiring.replicated_log import addresses_of, connect_members
from rucket.datadir.damaged_metadata import note_damage, set_aside_before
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
    from rucket.daemon.child import StopSignal
    from rucket.datadir.damaged_metadata import DamagedMetadataError
    from rucket.datadir.data_directory import DataDirectory
    from rucket.ports.disk import Disk
    from rucket.ports.member_transport import MemberTransport

SET_ASIDE_MAX: Final = 3
"""Maximum number of times that corrupt metadata is set aside. After that, the disk is considered
unreliable.
"""

_POLL_INTERVAL_S: Final = 1.0
_HANDSHAKE_S_MAX: Final = 5.0

_logger = logging.getLogger(__name__)


async def await_metadata_source(
    settings: Settings, damage: DamagedMetadataError, stop: StopSignal
) -> None:
    """Waits until corrupt metadata can be replaced, and then requests that it be set aside. Returns
    without a request if this node is not in a cluster or is stopping.
    """
    disk, directory = OsDisk(), settings.storage.directory
    journal = _read_journal(disk, directory.journal)
    if journal is None:
        return
    kept = set_aside_before(directory, disk)
    if len(kept) >= SET_ASIDE_MAX:
        _logger.error(
            "the metadata of this node has been damaged %d times, so automatic recovery has "
            "stopped. Replace the node's disk. If the disk is not the cause and you do not "
            "need the damaged files, you can instead remove %s",
            len(kept) + 1,
            ", ".join(kept),
        )
        return
    is_tried = ["index"] in kept.values()
    if not is_tried and await asyncio.to_thread(can_build_index, directory, disk):
        _logger.error(
            "%s. No manual repair is needed: the index will be set aside and rebuilt from this "
            "node's log",
            damage,
        )
        note_damage(directory, disk, has_log=False)
        return
    looking = asyncio.ensure_future(_await_majority(settings, damage, journal))
    stopping = asyncio.ensure_future(stop.wait())
    await asyncio.wait({looking, stopping}, return_when=asyncio.FIRST_COMPLETED)
    stopping.cancel()
    if looking.done():
        looking.result()
        note_damage(directory, disk, has_log=True)
    looking.cancel()


def can_build_index(directory: DataDirectory, disk: Disk) -> bool:
    """Whether the log is intact and reaches back to the first record or to a checkpoint. Blocks."""
    log = check_log(disk, directory.log)
    checkpoints = list_checkpoints(disk, directory.checkpoints)
    return bool(log.segment_count) and can_be_rebuilt(log, checkpoints)


def _read_journal(disk: Disk, directory: str) -> Journal | None:
    """Returns the readable part of the Raft log, or None if the node was never in a cluster."""
    journal = Journal()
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
        journal, is_damaged = Journal(), True
    memory = ConsensusState(disk, directory)
    memory.load()
    had_data = is_damaged or memory.had_data or journal.members_at(journal.last_index)
    return journal if had_data else None


async def _await_majority(
    settings: Settings, damage: DamagedMetadataError, journal: Journal
) -> None:
    known = max(journal.commit_index, journal.first_index)
    last = journal.sequence_number_at(min(known, journal.last_index))
    addresses = addresses_of(settings.cluster)
    transport = connect_members(
        settings.cluster, addresses, SystemClock(), settings.storage.directory
    )
    own = settings.cluster.node_id
    others = sorted(settings.cluster.members.keys() - {own})
    # This handshake has no incarnation number and no Raft log, so no peer relies on this node.
    handshake = Handshake(f"{own}/", (), max(1, last), had_data=True)
    text = ""
    while True:
        requested = (_handshake_of(transport, name, handshake) for name in others)
        handshakes = [each for each in await asyncio.gather(*requested) if each is not None]
        voters, whole = whole_voters(handshakes, last)
        if len(whole) * 2 > len(voters):
            _logger.error(
                "%s. No manual repair is needed: the log and index will be set aside and "
                "restored from the other nodes. Blobs are kept",
                damage,
            )
            return
        there = ", ".join(sorted(map(node_of, whole))) or "none"
        if text != (text := there):
            _logger.error(
                "%s. Nothing was changed. This node is waiting to restore its metadata from the "
                "cluster. The restore requires a majority of the voters to be running with "
                "intact data (running now: %s). Start the remaining nodes. If too many are "
                "damaged or permanently lost, run `rucket verify` on each node and repair the "
                "node with the most data",
                damage,
                there,
            )
        await asyncio.sleep(_POLL_INTERVAL_S)


async def _handshake_of(transport: MemberTransport, node: str, own: Handshake) -> Handshake | None:
    """Returns a peer's handshake message, or None if the peer does not respond."""
    with suppress(ConnectionLostError, TimeoutError):
        connection = await transport.connect(node)
        try:
            connection.send(encode_envelope((0, own)))
            messages = await asyncio.wait_for(connection.receive(), _HANDSHAKE_S_MAX)
            (_, message), *_ = decode_envelopes(messages)
            return message if isinstance(message, Handshake) else None
        finally:
            connection.close()
    return None


def whole_voters(handshakes: Iterable[Handshake], last: int) -> tuple[Collection[str], set[str]]:
    """Returns the cluster's voters, and the subset of voters whose logs have reached the sequence
    number `last`.

    Both results come from the peers' handshake messages. The most up-to-date peer determines who
    the voters are.
    """
    with_region = sorted(
        (each for each in handshakes if each.members), key=lambda each: each.sequence_number
    )
    if not with_region:
        return (), set()
    voters = with_region[-1].members
    whole = {each.name for each in with_region if each.sequence_number >= last}
    return voters, whole.intersection(voters)
