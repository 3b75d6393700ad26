"""Delivers audit change records to a sink, in log order and at least once.

The leader reads the records from the index (`rucket.state.delivery.audit_outbox`) and removes them
with a command after the sink has accepted them. A crash or an election in between repeats a batch,
and the receiver recognizes the repeated records by their IDs.
"""

from __future__ import annotations

from functools import partial
from typing import TYPE_CHECKING, Final, NoReturn

from rucket.jobs.runner import Job, RateLimitedErrorReporter, until_idle
from rucket.model.encoding.json_lines import escape_line_breaks
from rucket.model.errors import DeliveryFailedError, OperatingError
from rucket.model.hlc import physical_ms_of
from rucket.model.names import ID_SIZE_BYTES
from rucket.ports.jobs import JobName
from rucket.service.audit.timestamps import audit_time
from rucket.service.commits import committed
from rucket.state.delivery.audit_outbox import acknowledge, pending_audit_records

if TYPE_CHECKING:
    from rucket.observe.metrics.audit_metrics import AuditMetrics
    from rucket.ports.audit import AuditSink
    from rucket.ports.tasks import Tasks
    from rucket.service.context import ServiceContext
    from rucket.state.delivery.audit_outbox import PendingAuditRecord

_RECORDS_PER_DELIVERY_MAX: Final = 100
_POLL_INTERVAL_S: Final = 0.5
_WATCH_INTERVAL_S: Final = 5.0
_RETRY_S_MAX: Final = 10.0
_MS_PER_S: Final = 1000


class AuditDelivery:
    """Delivers change records to the sink called `name`.

    Args:
        tasks: a dedicated thread, because the sink may hang.
    """

    def __init__(
        self,
        context: ServiceContext,
        name: str,
        sink: AuditSink,
        metrics: AuditMetrics,
        tasks: Tasks,
    ) -> None:
        self._context = context
        self._name = name
        self._sink = sink
        self._metrics = metrics
        self._tasks = tasks

    def job(self) -> Job:
        """Returns the delivery job."""
        return Job(
            name=JobName.AUDIT,
            part=self._name,
            step=until_idle(_POLL_INTERVAL_S, self.step),
            unit="records",
            leader_only=True,
            retry_s=_POLL_INTERVAL_S,
            retry_s_max=_RETRY_S_MAX,
        )

    async def step(self) -> int:
        """Delivers the oldest records and returns how many were delivered.

        Raises:
            OperatingError: the sink or the commit failed. The next step sends the records again.
        """
        records = self._pending_records(_RECORDS_PER_DELIVERY_MAX)
        if not records:
            return 0
        lines = [_line(record) for record in records]
        try:
            await self._tasks.run_blocking(partial(self._sink.write, lines, are_changes=True))
        except DeliveryFailedError:
            self._metrics.failed()
            raise
        self._metrics.delivered("change", len(records))
        commit_id = self._context.random.token_bytes(ID_SIZE_BYTES)
        committed(await self._context.commits.commit(acknowledge(commit_id, self._name, records)))
        return len(records)

    async def watch(self) -> NoReturn:
        """Reports the age of the backlog on every node, even while the job is paused or stuck."""
        clock = self._context.clock
        errors = RateLimitedErrorReporter("audit backlog", clock)
        while True:
            try:
                ages_ms = [
                    clock.wall_ms() - physical_ms_of(each.hlc) for each in self._pending_records(1)
                ]
                self._metrics.set_oldest_age(max([0, *ages_ms]) / _MS_PER_S)
            except OperatingError as error:
                errors.report(error)
            await self._context.tasks.sleep(_WATCH_INTERVAL_S)

    def _pending_records(self, limit: int) -> list[PendingAuditRecord]:
        with self._context.index.snapshot() as snapshot:
            return pending_audit_records(snapshot, self._name, limit)


def _line(pending: PendingAuditRecord) -> bytes:
    """Formats a record as a line of JSON and adds the commit time, which was not yet known when the
    gateway created the record.
    """
    time = audit_time(physical_ms_of(pending.hlc))
    return b'{"time":"%s",%s\n' % (time.encode(), escape_line_breaks(pending.record[1:]))
