"""Builds the jobs that deliver bucket notifications."""

from __future__ import annotations

from dataclasses import replace
from functools import cache, partial
from typing import TYPE_CHECKING, Final

from rucket.jobs.delivery.notification_cleanup import NotificationCleanup, UndefinedSink
from rucket.jobs.delivery.notification_delivery import Destination, NotificationDelivery
from rucket.jobs.delivery.notification_retries import NotificationRetries
from rucket.model.buckets.notifications import NotificationTarget
from rucket.net.notifications.messages import encode_message
from rucket.net.notifications.minio_messages import encode_minio_message
from rucket.observe.metrics.notification_metrics import NotificationMetrics
from rucket.service.bucket_replication.target_users import EVERYBODY

if TYPE_CHECKING:
    from rucket.config.settings import Settings
    from rucket.daemon.wiring.job_ports import JobPorts
    from rucket.jobs.runner import Job

_BROKER_BATCH_SIZE_MAX: Final = 200
_MS_PER_S: Final = 1000


def build_notification_jobs(settings: Settings, job_ports: JobPorts) -> list[Job]:
    """Builds the delivery and retry jobs of each target, plus the cleanup job."""
    gateway, resources = job_ports.context, job_ports.resources
    encode = partial(
        encode_message, region=settings.server.region, node_id=gateway.settings.node_id
    )

    shared_ports = cache(job_ports.open_follower)

    def deliver_to_undefined(target_id: str) -> NotificationDelivery:
        name, _, kind = target_id.partition(":")
        target = NotificationTarget(name, kind, frozenset({EVERYBODY}))
        ports = shared_ports()
        destination = Destination(target, UndefinedSink(target_id), encode, 1, ports.tasks)
        return NotificationDelivery(
            destination, ports, gateway.settings, NotificationMetrics(target_id)
        )

    jobs = [NotificationCleanup(gateway, deliver_to_undefined).job()]
    notifications = settings.notifications
    encode_for_minio = partial(
        encode_minio_message,
        endpoint=gateway.settings.endpoint,
        region=settings.server.region,
        node_id=gateway.settings.node_id,
    )
    for target_settings in notifications.targets:
        is_minio = target_settings.format == "minio"
        destination = Destination(
            target_settings.target,
            resources.open_notification_sink(target_settings),
            encode_for_minio if is_minio else encode,
            1 if target_settings.TYPE == "webhook" else _BROKER_BATCH_SIZE_MAX,
            resources.create_tasks(1, is_awaited=False),
            is_minio,
            notifications.set_aside_bytes_max,
        )
        for_retries = replace(
            destination,
            sink=resources.open_notification_sink(target_settings),
            tasks=resources.create_tasks(1, is_awaited=False),
        )
        metrics = NotificationMetrics(destination.target.id)
        delivery = NotificationDelivery(
            destination, job_ports.open_follower(), gateway.settings, metrics
        )
        retries = NotificationRetries(
            for_retries, job_ports.open_follower(), gateway.settings, metrics
        )
        jobs += delivery.job(notifications.poll_interval_ms / _MS_PER_S), retries.job()
    return jobs
