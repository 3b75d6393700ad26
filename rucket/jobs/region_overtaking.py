"""Sends later changes to permissions and bucket settings while a region refuses versions.

A revocation must not wait until a full disk has free space. The stream's position does not advance,
so the stream sends these changes again.
"""

from __future__ import annotations

from contextlib import suppress
from functools import partial
from typing import TYPE_CHECKING, Final

from rucket.jobs.region_changes import access_changes, attribute_changes, read_changes
from rucket.model.errors import RegionRejectedError
from rucket.model.records import StreamPosition
from rucket.model.region_messages import Result

if TYPE_CHECKING:
    from collections.abc import Sequence

    from rucket.jobs.region_handshakes import Handshakes
    from rucket.jobs.region_ports import StreamPorts
    from rucket.jobs.region_withholding import Withholding
    from rucket.state.changes import Change

_READ_SIZE_BYTES_MAX: Final = 1024 * 1024
_READS_MAX: Final = 16


class Overtaking:
    """Reads the log ahead of a stalled stream."""

    def __init__(
        self, ports: StreamPorts, handshakes: Handshakes, withholding: Withholding
    ) -> None:
        self._ports = ports
        self._handshakes = handshakes
        self._withholding = withholding
        self._position = StreamPosition(0, 0)

    async def send_access_changes(self, stalled_at: StreamPosition) -> None:
        """Sends the changes after `stalled_at` that may overtake object data."""
        ports = self._ports
        if self._position.sequence_number < stalled_at.sequence_number:
            self._position = stalled_at
        for _ in range(_READS_MAX):
            found = await ports.tasks.run_blocking(
                read_changes, ports.index, ports.log, self._position, _READ_SIZE_BYTES_MAX
            )
            if not found.has_records:
                return
            access = access_changes(found.changes, stalled_at)
            attributes = attribute_changes(found.changes)
            if access or attributes:
                await self._handshakes.perform()  # The refusal may have come from the wrong region.
            if not await self._offer(await self._withholding.filter(access)):
                return
            # An earlier release refuses these changes, which must not delay later revocations.
            with suppress(RegionRejectedError):
                if not await self._offer(attributes):
                    return
            self._position = found.position

    async def _offer(self, changes: Sequence[Change]) -> bool:
        """Sends changes without data. Returns False if the other region's clock is behind."""
        ports = self._ports
        while changes:
            sent = await ports.tasks.run_blocking(
                partial(ports.outgoing.build_batch, changes, with_data=False)
            )
            if sent.batch.changes:
                response = await ports.tasks.run_blocking(ports.other.send_changes, sent.batch)
                if Result.AHEAD in response.results:
                    return False
            changes = changes[sent.change_count :]
        return True
