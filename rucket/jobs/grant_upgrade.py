"""Watches for grants of earlier releases, and binds them (`rucket.service.identity.grant_upgrade`).

One pass after the upgrade is not enough, because a region or a backup can deliver such a grant
later. A grant needs no haste, because it already applies only to the holder that it will get.
"""

from __future__ import annotations

import logging
from typing import TYPE_CHECKING, Final, NoReturn

from rucket.jobs.runner import RateLimitedErrorReporter
from rucket.model.errors import OperatingError, S3Error
from rucket.ports.tasks import next_change_poll
from rucket.service.identity.grant_upgrade import bind_legacy_grants, may_bind_grants
from rucket.state.access.authorization_epoch import authorization_epoch

if TYPE_CHECKING:
    from rucket.service.context import ServiceContext

POLL_INTERVAL_S: Final = 1.0

_PAUSE_FACTOR: Final = 100
"""The pause after a scan that found nothing, as a multiple of its duration."""

_PAUSE_S_MAX: Final = 60.0

_logger = logging.getLogger(__name__)


async def watch_legacy_grants(context: ServiceContext) -> NoReturn:
    """Scans all policies on the leader, at its start and after permissions have changed."""
    error_reporter = RateLimitedErrorReporter("binding grants to IDs", context.clock)
    scanned_epoch = None
    while True:
        with context.index.snapshot() as snapshot:
            epoch = authorization_epoch(snapshot)
            is_due = epoch != scanned_epoch and may_bind_grants(context.settings, snapshot)
        try:
            if is_due and await _is_leader(context):
                started_s = context.clock.monotonic_s()
                if count := await bind_legacy_grants(context):
                    _logger.info("Bound the grants of %d policies to the IDs of principals.", count)
                else:
                    scanned_epoch = epoch
                    duration_s = context.clock.monotonic_s() - started_s
                    await context.tasks.sleep(min(duration_s * _PAUSE_FACTOR, _PAUSE_S_MAX))
        except OperatingError as error:
            error_reporter.report(error)
        except S3Error as error:
            error_reporter.report(OperatingError(str(error)))
        await next_change_poll(context.tasks, POLL_INTERVAL_S)


async def _is_leader(context: ServiceContext) -> bool:
    if context.cluster is None:
        return True
    view = await context.cluster.view()
    return view.leader == view.node
