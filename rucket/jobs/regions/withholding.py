"""Withholds the entities that the other region's release does not support, until its upgrade."""

from __future__ import annotations

from typing import TYPE_CHECKING

from rucket.service.geo.progress.full_sync import FullSync
from rucket.service.geo.progress.stream_notes import (
    FULL_SYNC,
    WITHHELD,
)
from rucket.state.changes import EntityChange
from rucket.state.entity_kinds import KINDS

if TYPE_CHECKING:
    from collections.abc import Sequence

    from rucket.jobs.regions.handshakes import Handshakes
    from rucket.jobs.regions.ports import StreamPorts
    from rucket.ports.index import Snapshot
    from rucket.state.changes import Change


def supported_changes(changes: Sequence[Change], peer_version: int) -> list[Change]:
    """Returns the changes that a region with this cluster version can store."""
    return [
        change
        for change in changes
        if not isinstance(change, EntityChange)
        or KINDS[change.key.kind].since_version <= peer_version
    ]


class Withholding:
    """Tracks the cluster version at which one stream first withheld entities."""

    def __init__(self, ports: StreamPorts, handshakes: Handshakes) -> None:
        self._ports = ports
        self._handshakes = handshakes
        self._at_version: int | None = None

    def load(self, snapshot: Snapshot) -> None:
        """Reads the stored record, which another leader may have changed."""
        self._at_version = WITHHELD.read(snapshot, self._ports.stream)

    async def filter(self, changes: Sequence[Change]) -> Sequence[Change]:
        """Filters out the entities that the other region does not support, and durably records that
        entities were withheld.
        """
        peer_version = self._handshakes.peer_version
        supported = supported_changes(changes, peer_version)
        recorded = self._at_version
        if len(supported) < len(changes) and (recorded is None or recorded > peer_version):
            await self._ports.commit_notes(WITHHELD.update(peer_version))
            self._at_version = peer_version
        return supported

    async def start_due_sync(self, now_hlc: int) -> FullSync | None:
        """Stores and returns a sync of all entities, if some were withheld and the other region has
        since been upgraded. Call this only while no other full sync is running.
        """
        if self._at_version is None or self._at_version >= self._handshakes.peer_version:
            return None
        full_sync = FullSync.entities_only(now_hlc)
        await self._ports.commit_notes(FULL_SYNC.update(full_sync), WITHHELD.deletion())
        self._at_version = None
        return full_sync
