"""Completes, for a region that works again, what requests left undone during its outage."""

from __future__ import annotations

import math
from contextlib import suppress
from itertools import islice
from typing import TYPE_CHECKING, Final

from rucket.model.errors import OperatingError
from rucket.model.messages.region_messages import BARRIER, Batch
from rucket.service.geo.progress.new_items import (
    NOTES_PER_COMMIT,
    has_withheld_items,
    release_items,
)
from rucket.service.geo.progress.unconfirmed_changes import unconfirmed_changes, update_changes
from rucket.service.geo.requests.setting_delivery import SettingDelivery
from rucket.service.geo.sending.peers import Peer

if TYPE_CHECKING:
    from rucket.jobs.regions.ports import StreamPorts

_INTERVAL_S: Final = 1.0


class Confirmations:
    """The part of a stream that releases new items, and delivers unconfirmed changes."""

    def __init__(self, ports: StreamPorts) -> None:
        self._ports = ports
        self._peer = Peer(ports.other, ports.tasks, ports.tasks, ports.tasks)
        self._delivery = SettingDelivery(ports.gateway, ports.outgoing)
        self._delivered_at_s = -math.inf

    async def step(self) -> None:
        """Runs before the stream sends anything, because the region refuses withheld items.

        Raises:
            OperatingError: Items are withheld, and the region cannot commit.
        """
        ports, context = self._ports, self._ports.gateway
        if context.index.read(lambda snapshot: has_withheld_items(snapshot, ports.other.name)):
            barrier = Batch(context.settings.region, (), (BARRIER,))
            await ports.tasks.run_blocking(ports.other.send_changes, barrier)
            await release_items(context, ports.other.name)
        if context.clock.monotonic_s() - self._delivered_at_s >= _INTERVAL_S:
            with suppress(OperatingError):  # The stream reports the failure of the same rows.
                await self._deliver_page()
            self._delivered_at_s = context.clock.monotonic_s()

    async def _deliver_page(self) -> None:
        context, now_ms = self._ports.gateway, self._ports.gateway.clock.wall_ms()
        with context.index.snapshot() as snapshot:
            found = unconfirmed_changes(snapshot, self._peer.name)
            due = dict(islice((it for it in found if it[1].due_ms <= now_ms), NOTES_PER_COMMIT))
        if due:
            await self._delivery.deliver(self._peer, (), due.values())
            deletions = dict.fromkeys(each.deletion for each in due.values() if each.deletion)
            await update_changes(context, deleted=due, unreported=deletions)
