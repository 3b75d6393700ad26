"""Builds the audit log for the gateway processes and the maintenance process."""

from __future__ import annotations

import logging
from typing import TYPE_CHECKING

from rucket.disk.audit_file import AuditFile
from rucket.jobs.delivery.audit_delivery import AuditDelivery
from rucket.net.notifications.audit_webhook import AuditWebhook
from rucket.net.notifications.webhook import Webhook, WebhookTarget
from rucket.observe.metrics.audit_metrics import AuditMetrics
from rucket.runtime.asyncio_tasks import AsyncioTasks
from rucket.service.audit.request_queue import RequestQueue
from rucket.store.space_budget import allows_request_records

if TYPE_CHECKING:
    from rucket.config.settings import Settings
    from rucket.daemon.wiring.job_resources import JobResources
    from rucket.ports.audit import AuditSink
    from rucket.service.context import ServiceContext

_logger = logging.getLogger(__name__)


def build_request_queues(settings: Settings) -> list[RequestQueue]:
    """Builds one request queue per audit sink. The queues last until the gateway process exits."""
    queues, size_bytes_max = [], settings.audit.queue_bytes_max
    for name, sink in open_audit_sinks(settings).items():
        metrics = AuditMetrics(name)
        if count := metrics.drop_abandoned():
            _logger.error(
                "Dropped up to %d audit records for the %s, because a gateway was killed before "
                "it had delivered them",
                count,
                name,
            )
        queues.append(
            RequestQueue(sink, metrics, AsyncioTasks(1), size_bytes_max, metrics.set_queued)
        )
    return queues


def build_audit_deliveries(context: ServiceContext, resources: JobResources) -> list[AuditDelivery]:
    """Builds one `AuditDelivery` per audit sink to deliver change records."""
    deliveries = []
    for name, sink in resources.open_audit_sinks().items():
        # A shutdown waits for a write to the file, so that no line is cut off. It does not wait for
        # the webhook, because unacknowledged records are sent again after the next start.
        tasks = resources.create_tasks(1, is_awaited=isinstance(sink, AuditFile))
        deliveries.append(AuditDelivery(context, name, sink, AuditMetrics(name), tasks))
    return deliveries


def open_audit_sinks(settings: Settings) -> dict[str, AuditSink]:
    """Opens the configured audit sinks, keyed by name."""
    audit = settings.audit
    sinks: dict[str, AuditSink] = {}
    if audit.file is not None:
        sinks["file"] = AuditFile(
            audit.file,
            audit.file_size_bytes_max,
            audit.rotated_files_max,
            allows_requests=allows_request_records,
        )
    if url := audit.url.get_secret_value():
        target = WebhookTarget(url, audit.secret.get_secret_value(), audit.timeout_s, "", "")
        sinks["webhook"] = AuditWebhook(Webhook(target))
    return sinks
