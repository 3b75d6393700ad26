"""Builds the jobs that deliver bucket notifications."""

from __future__ import annotations

from functools import cache, partial
from typing import TYPE_CHECKING, Final

from rucket.jobs.notification_cleanup import NotificationCleanup, UndefinedSink
from rucket.jobs.notification_delivery import Destination, NotificationDelivery
from rucket.model.notifications import NotificationTarget
from rucket.net.notifications.messages import encode_message
from rucket.observe.notification_metrics import NotificationMetrics
from rucket.service.bucket_replication.target_users import EVERYBODY

if TYPE_CHECKING:
    from rucket.config.settings import Settings
    from rucket.daemon.wiring.job_ports import JobPorts
    from rucket.jobs.log_follower import FollowerPorts
    from rucket.jobs.runner import Job

_BROKER_BATCH_SIZE_MAX: Final = 200
_MS_PER_S: Final = 1000


def build_notification_jobs(settings: Settings, job_ports: JobPorts) -> list[Job]:
    """Builds a delivery job for each notification target, plus the cleanup job."""
    gateway, resources = job_ports.context, job_ports.resources
    encode = partial(
        encode_message, region=settings.server.region, node_id=gateway.settings.node_id
    )

    def deliver(destination: Destination, ports: FollowerPorts) -> NotificationDelivery:
        metrics = NotificationMetrics(destination.target.id)
        return NotificationDelivery(destination, ports, gateway.settings, metrics)

    shared_ports = cache(job_ports.open_follower)

    def deliver_to_undefined(target_id: str) -> NotificationDelivery:
        name, _, kind = target_id.partition(":")
        target = NotificationTarget(name, kind, frozenset({EVERYBODY}))
        encode_for_aws = partial(encode, is_minio_format=False)
        ports = shared_ports()
        return deliver(
            Destination(target, UndefinedSink(target_id), encode_for_aws, 1, ports.tasks), ports
        )

    jobs = [NotificationCleanup(gateway, deliver_to_undefined).job()]
    for target_settings in settings.notifications.targets:
        destination = Destination(
            target_settings.target,
            resources.open_notification_sink(target_settings),
            partial(encode, is_minio_format=target_settings.format == "minio"),
            1 if target_settings.TYPE == "webhook" else _BROKER_BATCH_SIZE_MAX,
            resources.create_tasks(1, is_awaited=False),
        )
        interval_s = settings.notifications.poll_interval_ms / _MS_PER_S
        jobs.append(deliver(destination, job_ports.open_follower()).job(interval_s))
    return jobs
