"""Ends a declaration that a peer is away (`rucket.service.geo.absence`) when this server starts.

A server cannot tell a restart from the restore of a disk snapshot. The peer may have returned after
that snapshot, and the lifecycle rules that the declaration permits may have been removed since.
"""

from __future__ import annotations

import logging
from typing import TYPE_CHECKING

from rucket.service.commits import store_notes
from rucket.service.geo.progress.stream_notes import AWAY, STREAM_PREFIX

if TYPE_CHECKING:
    from rucket.service.context import ServiceContext

_logger = logging.getLogger(__name__)


async def end_inherited_absence(context: ServiceContext, region: str) -> None:
    """Deletes the declaration that a peer is away, if it is older than this server's start."""
    stream = STREAM_PREFIX + region
    since_ms = context.index.read(lambda snapshot: AWAY.read(snapshot, stream))
    if since_ms is not None and since_ms < context.settings.started_at_ms:
        await store_notes(context, stream, AWAY.deletion())
        _logger.warning(
            "region %s no longer counts as away, because this server has restarted and may have "
            "old lifecycle rules. If that region is still down, check the rules, and run `rucket "
            "geo away %s` again",
            region,
            region,
        )
