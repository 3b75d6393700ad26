"""Applies the declarations at startup, as soon as the cluster and the other regions allow it."""

from __future__ import annotations

import logging
from typing import TYPE_CHECKING, Final

from rucket.model.errors import OperatingError
from rucket.model.feature_versions import DECLARED_ACCESS_VERSION
from rucket.ports.tasks import next_change_poll
from rucket.service.declarations.applying import (
    apply_declarations,
    is_anything_missing,
    restrict_access,
)
from rucket.service.declarations.plan import catch_up
from rucket.service.geo.progress.stream_notes import AWAY, EXPIRY_WAIVER, STREAM_PREFIX
from rucket.service.geo.progress.watermarks import has_reported_progress, received_position
from rucket.state.cluster_version import cluster_version
from rucket.state.regions.serving import OPENING

if TYPE_CHECKING:
    from collections.abc import Callable, Sequence

    from rucket.ports.index import Snapshot
    from rucket.ports.regions import PeerRegion
    from rucket.service.context import ServiceContext
    from rucket.service.declarations.plan import Declarations

_POLL_INTERVAL_S: Final = 0.25
_SLOW_POLL_INTERVAL_S: Final = 1.0
_REPORT_INTERVAL_S: Final = 30.0

REGION_WAIT_S: Final = 60.0
"""How long a node waits for another region before it logs a warning and polls less often."""

_CONFIRMATIONS: Final = 2
"""Each region is polled twice, because its handshake does not report a full sync immediately."""

_logger = logging.getLogger(__name__)


async def apply_at_startup(
    context: ServiceContext,
    declarations: Declarations,
    regions: Sequence[PeerRegion],
    allow_readiness: Callable[[], None],
    node: str = "",
) -> None:
    """Applies the declarations, and retries until the node can commit.

    If an upgrade is not finalized, the declarations are applied again once they can be recorded.

    Args:
        allow_readiness: Called when the declarations have been applied. It is also called if they
            must wait for another region, because a deployment waits for each node to be ready
            before it continues. Their restrictions are in force by then.
        node: The name of this node in its cluster.
    """
    reported_s = context.clock.monotonic_s()
    while True:
        try:
            await catch_up(context)
            is_recorded = context.index.read(cluster_version) >= DECLARED_ACCESS_VERSION
            if regions:
                await restrict_access(context, declarations, node)
                allow_readiness()
                await _await_regions(context, declarations, regions, node)
            await apply_declarations(context, declarations, node)
            _logger.info("Finished applying the declarations.")
            allow_readiness()
            if is_recorded:
                return
            while context.index.read(cluster_version) < DECLARED_ACCESS_VERSION:
                await next_change_poll(context.tasks, _SLOW_POLL_INTERVAL_S)
        except OperatingError as error:
            if context.clock.monotonic_s() - reported_s >= _REPORT_INTERVAL_S:
                reported_s = context.clock.monotonic_s()
                _logger.warning(
                    "The declared buckets, users, groups and policies have not been applied yet "
                    "and will be retried: %s",
                    error,
                )
            await context.tasks.sleep(_POLL_INTERVAL_S)


async def _await_regions(
    context: ServiceContext,
    declarations: Declarations,
    regions: Sequence[PeerRegion],
    node: str,
) -> None:
    """Waits until all declared items exist, or this region has caught up with all other regions.

    Across regions, the last write wins. Recreating a declared item here would therefore undo an
    operator's changes elsewhere, such as the deactivation of a key. For that reason, the wait has
    no time limit, except that it skips the regions that are away. The node is ready in the
    meantime.
    """
    started_s, reported_s = context.clock.monotonic_s(), None
    peers = [_RegionProgress(context, region) for region in regions]
    confirmation_count = 0
    version = context.index.read(cluster_version)
    while is_anything_missing(context, declarations, node):
        if version != (version := context.index.read(cluster_version)):
            await restrict_access(context, declarations, node)  # It can store more limits now.
        awaited = [peer for peer in peers if not await peer.has_delivered()]
        confirmation_count = 0 if awaited else confirmation_count + 1
        if confirmation_count == _CONFIRMATIONS:
            return
        now_s = context.clock.monotonic_s()
        is_due = reported_s is None or now_s - reported_s >= _REPORT_INTERVAL_S
        overdue = [peer.region.name for peer in awaited if now_s - started_s >= REGION_WAIT_S]
        if overdue and is_due:
            reported_s = now_s
            _logger.warning(
                "The [declare] section will create items and widen access after this region has "
                "caught up with these regions: %s. Run `rucket geo status` in each region to "
                "check on replication. If a region is down, run `rucket geo away`.",
                ", ".join(overdue),
            )
        await context.tasks.sleep(_POLL_INTERVAL_S if reported_s is None else _SLOW_POLL_INTERVAL_S)


def _is_excused(snapshot: Snapshot, region: str) -> bool:
    """Returns whether a peer is away, unless only `rucket geo serve` has declared that.

    A region that was opened by an override may lack the items that the peer has restricted.
    """
    stream, opening = STREAM_PREFIX + region, OPENING.read(snapshot)
    has_caught_up = opening is None or not opening.is_override
    return AWAY.exists(snapshot, stream) and (
        has_caught_up or EXPIRY_WAIVER.exists(snapshot, stream)
    )


class _RegionProgress:
    """Tracks whether another region's changes to permissions have arrived in this region."""

    def __init__(self, context: ServiceContext, region: PeerRegion) -> None:
        self.region = region
        self._context = context
        self._needed_hlc: int | None = None

    async def has_delivered(self) -> bool:
        """Returns whether this region has caught up with the other region.

        Only the changes made before the other region became reachable have to arrive.
        """
        context, local_region = self._context, self._context.settings.region
        with context.index.snapshot() as snapshot:
            if _is_excused(snapshot, self.region.name):
                return True
            received = received_position(snapshot, self.region.name)
        try:
            handshake = await context.tasks.run_blocking(self.region.handshake, local_region)
        except OperatingError:
            self._needed_hlc = None
            return False
        if self._needed_hlc is None:
            self._needed_hlc = handshake.authorization_epoch
        has_arrived = received is not None and received.hlc >= self._needed_hlc
        return has_arrived and has_reported_progress(received, handshake, local_region)
