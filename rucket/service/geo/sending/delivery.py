"""Sends changes to another region immediately, without waiting for the replication stream.

The stream sends the same changes again, which is harmless because merging is idempotent.
"""

from __future__ import annotations

from typing import TYPE_CHECKING, Final

from rucket.model.errors import RegionRejectedError
from rucket.model.messages.region_messages import Result
from rucket.service.geo.sending.piece_sending import send_in_pieces

if TYPE_CHECKING:
    from rucket.service.geo.sending.outgoing import OutgoingBatch, OutgoingChanges
    from rucket.service.geo.sending.peers import Peer

TIMEOUT_S: Final = 20.0
RETRY_PAUSE_S: Final = 0.1
MERGED: Final = frozenset({Result.TAKEN, Result.GONE})
"""These results mean that the receiver has stored the change, or a change that supersedes it."""

_CLOCK_WAITS_MAX: Final = int(TIMEOUT_S / RETRY_PAUSE_S)
_TRANSFERS_MAX: Final = 3


async def deliver(
    peer: Peer, outgoing: OutgoingChanges, outgoing_batch: OutgoingBatch
) -> frozenset[Result]:
    """Send a batch, and the data of any large objects in it. Return the set of results.

    Raises:
        OperatingError: the region is unreachable or refuses the batch, or data is unreadable here.
    """
    outgoing_batch.check_complete()
    wait_count = transfer_count = 0
    while True:
        response = await peer.call(
            peer.messages, TIMEOUT_S, peer.region.send_changes, outgoing_batch.batch
        )
        results = list(response.results)
        if Result.AHEAD in results and wait_count < _CLOCK_WAITS_MAX:
            wait_count += 1
            await peer.messages.sleep(RETRY_PAUSE_S)
            continue
        try:
            for index, result in enumerate(results):
                if result is Result.WANTED:
                    await send_in_pieces(
                        peer.messages, outgoing, peer.region, outgoing_batch.extract_version(index)
                    )
                    results[index] = Result.TAKEN
        except FileNotFoundError:
            pass  # The version was deleted here in the meantime, so its result stays WANTED.
        except RegionRejectedError:
            # The stream shares the transfer and may have finished it first.
            transfer_count += 1
            if transfer_count < _TRANSFERS_MAX:
                continue
            raise
        return frozenset(results)
