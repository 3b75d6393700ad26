"""Records a node's configured users once after each start (`rucket.service.identity.namesakes`)."""

from __future__ import annotations

from typing import TYPE_CHECKING, Final

from rucket.jobs.runner import RateLimitedErrorReporter
from rucket.model.errors import OperatingError, S3Error
from rucket.ports.tasks import next_change_poll
from rucket.service.commits import committed, new_commit_id
from rucket.service.identity.lost_accounts import lost_account_writes
from rucket.service.identity.namesakes import account_writes, may_record_accounts
from rucket.state.commands import PutEntities

if TYPE_CHECKING:
    from rucket.service.context import ServiceContext

POLL_INTERVAL_S: Final = 1.0
WRITES_PER_COMMAND: Final = 500


async def record_configured_accounts(context: ServiceContext) -> None:
    """Waits until this node's users are the users in force, and records them."""
    error_reporter = RateLimitedErrorReporter("configured users", context.clock)
    while True:
        try:
            if await _record(context):
                return
        except OperatingError as error:
            error_reporter.report(error)
        except S3Error as error:
            error_reporter.report(OperatingError(str(error)))
        await next_change_poll(context.tasks, POLL_INTERVAL_S)


async def _record(context: ServiceContext) -> bool:
    """Returns False if the users cannot be recorded yet."""
    settings = context.settings
    if context.cluster is not None:
        if not context.index.read(lambda snapshot: may_record_accounts(settings, snapshot)):
            return False
        try:
            await context.cluster.read_barrier()
        except OperatingError:
            return False  # A node often starts before its peers.
    with context.index.snapshot() as snapshot:
        if not may_record_accounts(settings, snapshot):
            return False
        writes = account_writes(settings, snapshot) + lost_account_writes(settings, snapshot)
    for start in range(0, len(writes), WRITES_PER_COMMAND):
        batch = tuple(writes[start : start + WRITES_PER_COMMAND])
        committed(await context.commits.commit(PutEntities(new_commit_id(context), batch)))
    return True
