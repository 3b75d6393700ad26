"""The hold that protects data from a metadata database that may have lost commits."""

from __future__ import annotations

from typing import TYPE_CHECKING

from rucket.model.jobs.holds import Hold, HoldReason

if TYPE_CHECKING:
    from rucket.service.context import ServiceContext


async def database_hold(context: ServiceContext) -> Hold | None:
    """Returns the reason why `rucket.database.store` would refuse to let a job delete data."""
    if context.cluster is None:
        return None
    reason = (await context.cluster.view()).deletions_held_by
    return Hold(HoldReason.DATABASE_UNCONFIRMED, reason) if reason else None
