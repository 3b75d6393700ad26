"""Validates the other region of a stream, and records what that region reports about itself."""

from __future__ import annotations

import math
from typing import TYPE_CHECKING, Final

from rucket.model.errors import RegionOutdatedError, RegionRejectedError
from rucket.model.hlc import physical_ms_of
from rucket.model.messages.region_messages import PROTOCOL_VERSION
from rucket.service.geo.permissions.restored_region import record_backfill
from rucket.service.geo.progress.stream_notes import (
    SENT,
    TARGETS,
)
from rucket.service.geo.progress.watermarks import (
    has_reported_progress,
    received_position,
    replicated_to_targets,
)
from rucket.service.identity.root_key import root_key_checksum
from rucket.service.region_support import PEER_VERSION

if TYPE_CHECKING:
    from rucket.jobs.regions.ports import StreamPorts
    from rucket.model.messages.region_messages import RegionHandshake

_CLOCK_SKEW_NOISE_MS: Final = 100
_SENT_NOTE_INTERVAL_MS: Final = 10 * 60 * 1000


class Handshakes:
    """Performs the handshakes of one stream.

    Attributes:
        peer_version: The other region's cluster version.
        ahead_ms: How far the local clock is ahead of the other region's clock.
        replicated: The other region's bucket replication progress (`RegionHandshake`).
    """

    def __init__(self, ports: StreamPorts) -> None:
        self._ports = ports
        self._clock = ports.gateway.clock
        self.peer_version = 0
        self.ahead_ms = 0
        self.replicated: dict[str, int] | None = {}
        self._performed_at_s = -math.inf
        self._sent_ms = 0

    @property
    def age_s(self) -> float:
        """The time since the last successful handshake."""
        return self._clock.monotonic_s() - self._performed_at_s

    async def perform(self) -> RegionHandshake:
        """Performs the handshake and validates the identity and state of the other region."""
        local_name, name = self._ports.gateway.settings.region, self._ports.other.name
        # A position that arrives during the handshake could conceal that this region has lost data.
        with self._ports.gateway.index.snapshot() as snapshot:
            received = received_position(snapshot, name)
        try:
            handshake = await self._ports.tasks.run_blocking(
                self._ports.other.handshake, local_name
            )
        except RegionOutdatedError as error:
            self._ports.observer.checked_version(name, is_outdated=True)
            # The oldest releases report 0, which the note reserves for an unknown version.
            await self._record_version(max(error.cluster_version, 1))
            raise
        self._ports.observer.checked_version(name, is_outdated=False)
        if handshake.protocol_version != PROTOCOL_VERSION:
            raise RegionRejectedError(
                f"region {name} uses version {handshake.protocol_version} of the inter-region "
                f"protocol, but this region uses version {PROTOCOL_VERSION}. Run the same release "
                "in both regions"
            )
        if handshake.region != name:
            raise RegionRejectedError(
                f"the address configured for region {name} points to a server in region "
                f"{handshake.region}. Correct geo.regions"
            )
        if not handshake.joined_as:
            raise RegionRejectedError(
                f"region {name} has its own data and has not joined the deployment. Run `rucket "
                "geo join` in that region"
            )
        self._performed_at_s = self._clock.monotonic_s()
        self.replicated = handshake.replicated
        self.peer_version = handshake.cluster_version
        settings = self._ports.gateway.settings
        same_or_unknown = root_key_checksum(settings, settings.region_checksum_key), b""
        differ = handshake.root_key_checksum not in same_or_unknown
        self._ports.observer.compared_root_keys(name, differ=differ)
        ahead_ms = self._clock.wall_ms() - handshake.wall_ms
        self._ports.observer.clock_differs(name, ahead_ms)
        # Smaller differences are round-trip noise.
        if abs(ahead_ms - self.ahead_ms) > _CLOCK_SKEW_NOISE_MS:
            self.ahead_ms = ahead_ms
        if has_reported_progress(received, handshake, local_name):
            await record_backfill(self._ports.gateway, name)
            await self._record_sent(handshake.told)
        await self._record_version(self.peer_version)
        await self._record_target_progress()
        return handshake

    async def _record_target_progress(self) -> None:
        """Records the other region's bucket replication progress, which every gateway needs."""
        with self._ports.gateway.index.snapshot() as snapshot:
            recorded = replicated_to_targets(snapshot, self._ports.other.name)
        if recorded != self.replicated:
            await self._ports.commit_notes(TARGETS.update(self.replicated))

    async def _record_version(self, version: int) -> None:
        """Records the other region's cluster version, which every gateway needs."""
        with self._ports.gateway.index.snapshot() as snapshot:
            recorded = PEER_VERSION.read(snapshot, self._ports.stream)
        if recorded != version:
            await self._ports.commit_notes(PEER_VERSION.update(version))

    async def _record_sent(self, sent_hlcs: dict[str, int]) -> None:
        """Periodically records the other region's replication progress.

        For each of that region's peers, the record holds the timestamp up to which changes have
        been replicated.

        See `rucket.service.geo.progress.watermarks`.
        """
        if len(sent_hlcs) < len(self._ports.gateway.settings.other_regions):
            return
        sent_ms = physical_ms_of(min(sent_hlcs.values()))
        if sent_ms - self._sent_ms > _SENT_NOTE_INTERVAL_MS:
            await self._ports.commit_notes(SENT.update(sent_hlcs))
            self._sent_ms = sent_ms
