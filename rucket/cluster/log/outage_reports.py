"""Logs outages, during which requests fail with 503 because there is no quorum."""

from __future__ import annotations

import logging
from typing import TYPE_CHECKING, Final, NoReturn

from rucket.model.errors import MajorityLostError
from rucket.ports.tasks import next_poll

if TYPE_CHECKING:
    from rucket.cluster.log.replicated_log import ReplicatedLog
    from rucket.ports.tasks import Tasks

POLL_INTERVAL_S: Final = 1.0

WAIT_S_MAX: Final = 5.0
"""How long the cluster must be without a leader before an outage is logged. A normal election takes
less time.
"""

_logger = logging.getLogger(__name__)


async def report_outages(tasks: Tasks, log: ReplicatedLog) -> NoReturn:
    """Logs a warning when the leader is lost, when the cause changes, and when service resumes."""
    reported = ""
    check_count = 0
    while True:
        reason = await _problem(log)
        check_count = check_count + 1 if reason else 0
        if reason:
            tasks.note_activity()
        if reported and not reason:
            _logger.warning(
                "serving requests again: node %s is the cluster leader", log.view().leader
            )
            reported = ""
        elif reason != reported and check_count * POLL_INTERVAL_S > WAIT_S_MAX:
            _logger.warning("requests are failing with 503: %s", reason)
            reported = reason
        await next_poll(tasks, POLL_INTERVAL_S)


async def _problem(log: ReplicatedLog) -> str:
    """Returns the reason why there is no leader, or an empty string if there is a leader."""
    if log.view().leader:
        return ""
    try:
        await log.read_barrier()
    except MajorityLostError as error:
        return str(error)
    return ""
