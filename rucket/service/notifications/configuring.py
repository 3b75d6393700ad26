"""Checks that a bucket may use its notification rules, and stores them."""

from __future__ import annotations

from typing import TYPE_CHECKING

from rucket.model.buckets.configurations import encode_configuration
from rucket.model.buckets.notifications import (
    MINIO_EVENT_NAMES,
    NOTIFICATION,
    NotificationConfiguration,
    StoredNotifications,
)
from rucket.model.errors import (
    InvalidRequest,
)
from rucket.model.feature_versions import MINIO_EVENTS_VERSION, NOTIFICATIONS_VERSION
from rucket.service.node_versions import await_startup_version
from rucket.service.notifications.targets import usable_targets
from rucket.service.s3 import buckets
from rucket.state.cluster_version import cluster_version
from rucket.validation.notifications import check_rules

if TYPE_CHECKING:
    from rucket.model.records import BucketInfo
    from rucket.service.context import ServiceContext


async def put_notifications(
    context: ServiceContext, bucket: BucketInfo, configuration: NotificationConfiguration
) -> None:
    """Replaces a bucket's rules. An empty configuration removes them. Durable on return.

    Raises:
        S3Error: See `check_notifications`.
    """
    if configuration != NotificationConfiguration():
        await await_startup_version(context)
        stored = encode_configuration(check_notifications(context, bucket, configuration))
        await buckets.put_configuration(context, bucket, NOTIFICATION, stored)
    else:
        await buckets.delete_configuration(context, bucket, NOTIFICATION)


def check_notifications(
    context: ServiceContext, bucket: BucketInfo, configuration: NotificationConfiguration
) -> StoredNotifications:
    """Validates a configuration and returns its stored form.

    Raises:
        InvalidArgument, MalformedXML: A rule is invalid, or two rules overlap.
        OperationNotImplemented: A rule asks for an event that Rucket does not report.
        InvalidRequest: The cluster has not been upgraded completely.
    """
    with context.index.snapshot() as snapshot:
        version = cluster_version(snapshot)
        usable = usable_targets(context.settings, snapshot, bucket.owner_id)
    if version < NOTIFICATIONS_VERSION:
        raise InvalidRequest(
            f"Bucket notifications require cluster version {NOTIFICATIONS_VERSION}. Upgrade all "
            "nodes and finalize the upgrade first."
        )
    stored = check_rules(configuration, usable)
    newer = [name for rule in stored.rules for name in rule.events if name in MINIO_EVENT_NAMES]
    if newer and version < MINIO_EVENTS_VERSION:
        raise InvalidRequest(
            f"The event {newer[0]} requires cluster version {MINIO_EVENTS_VERSION}. Upgrade all "
            "nodes and finalize the upgrade first."
        )
    return stored
