"""Builds the jobs that deliver events and bucket access logs."""

from __future__ import annotations

from functools import partial
from typing import TYPE_CHECKING

from rucket.jobs.delivery.access_logs import AccessLogDelivery
from rucket.jobs.delivery.event_delivery import STREAM as EVENTS
from rucket.jobs.delivery.event_delivery import EventDelivery, end_event_stream_job, event_follower
from rucket.model.feature_versions import INDEXED_POSITION_VERSION
from rucket.observe.metrics.job_metrics import AccessLogMetrics
from rucket.store.access_log_spool import AccessLogSpool
from rucket.store.log_cursors import LogCursors

if TYPE_CHECKING:
    from rucket.config.settings import Settings
    from rucket.daemon.wiring.job_ports import JobPorts
    from rucket.daemon.wiring.job_resources import JobResources
    from rucket.jobs.runner import Job
    from rucket.service.context import ServiceContext

_MS_PER_S = 1000


def build_log_delivery(context: ServiceContext, resources: JobResources) -> AccessLogDelivery:
    """Builds the component that delivers access logs in the maintenance process."""
    spool = AccessLogSpool(resources.disk, resources.directory.access_logs)
    return AccessLogDelivery(context, spool, AccessLogMetrics())


def build_events(settings: Settings, ports: JobPorts) -> Job:
    """Builds the event delivery job, or a job that ends delivery if no sink is configured."""
    resources = ports.resources
    events, context, directory = settings.events, ports.context, resources.directory
    cursors = LogCursors(resources.disk, directory.log_cursors)
    if events.sink == "none":
        cursors.remove(EVENTS)
        return end_event_stream_job(context)
    identity = directory.read_identity()
    sink = resources.open_event_sink()
    follower = event_follower(ports.open_follower())
    send_tasks = resources.create_tasks(1, is_awaited=False)
    delivery = EventDelivery(
        follower, sink, ports.observers.events(), send_tasks, events.records_per_message_max
    )
    # Earlier releases store the position in a file. Keep that file while a standalone server can
    # still be rolled back.
    keeps_file = ports.cluster is None and identity.format_version < INDEXED_POSITION_VERSION
    migrate_cursor = partial(follower.migrate_cursor, cursors, keeps_file=keeps_file)
    return delivery.job(events.poll_interval_ms / _MS_PER_S, migrate_cursor)
