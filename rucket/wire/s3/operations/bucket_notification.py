"""Reads and replaces a bucket's notification rules, and lists the targets that they may use.

Source: S3 API Reference, GetBucketNotificationConfiguration and PutBucketNotificationConfiguration.
The list of targets is a Rucket extension.
"""

from __future__ import annotations

from typing import TYPE_CHECKING

from rucket.model.buckets.configurations import find_configuration
from rucket.model.buckets.notifications import (
    NOTIFICATION,
    NotificationConfiguration,
    StoredNotifications,
)
from rucket.service.notifications.configuring import put_notifications
from rucket.service.notifications.targets import usable_targets
from rucket.wire.s3.objects.object_request import bucket_of
from rucket.wire.s3.protocol.operation import S3Request, S3Response, xml_response
from rucket.wire.s3.protocol.requested_configuration import requested_configuration
from rucket.wire.xml.configurations import (
    write_configuration,
)
from rucket.wire.xml.writer import document

if TYPE_CHECKING:
    from rucket.service.context import ServiceContext

_ROOT = "NotificationConfiguration"


async def get_bucket_notification(request: S3Request, context: ServiceContext) -> S3Response:
    """Returns the notification rules of a bucket."""
    bucket = bucket_of(context, request, "GetBucketNotificationConfiguration")
    found = find_configuration(bucket, NOTIFICATION, StoredNotifications)
    configuration = NotificationConfiguration() if found is None else found.configuration
    return xml_response(write_configuration(configuration, _ROOT))


async def put_bucket_notification(request: S3Request, context: ServiceContext) -> S3Response:
    """Replaces the notification rules of a bucket."""
    bucket = bucket_of(context, request, "PutBucketNotificationConfiguration")
    requested = await requested_configuration(request, context, _ROOT, NotificationConfiguration)
    await put_notifications(context, bucket, requested)
    return S3Response()


async def list_notification_targets(request: S3Request, context: ServiceContext) -> S3Response:
    """Lists the targets that the rules of a bucket may use."""
    bucket = bucket_of(context, request, "ListNotificationTargets")
    with context.index.snapshot() as snapshot:
        targets = usable_targets(context.settings, snapshot, bucket.owner_id)
    content = "".join(  # The settings allow no characters that need escaping.
        f"<Target><Name>{each.name}</Name><Type>{each.type}</Type><Arn>{each.arn}</Arn></Target>"
        for each in targets
    )
    return xml_response(document("NotificationTargets", content))
