"""Checks that a bucket may use its notification rules, and stores them."""

from __future__ import annotations

from typing import TYPE_CHECKING

from rucket.model.buckets.configurations import encode_configuration
from rucket.model.buckets.notifications import (
    NOTIFICATION,
    NotificationConfiguration,
    StoredNotifications,
)
from rucket.service.notifications.targets import usable_targets
from rucket.service.s3 import buckets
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
    """
    with context.index.snapshot() as snapshot:
        usable = usable_targets(context.settings, snapshot, bucket.owner_id)
    return check_rules(configuration, usable)
