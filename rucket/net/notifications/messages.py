"""Encodes a bucket notification. Source: S3 User Guide, "Event message structure"."""

from __future__ import annotations

import json
from typing import TYPE_CHECKING, Any, Final

from rucket.net.notifications.s3_notification import event_record
from rucket.ports.notifications import Message

if TYPE_CHECKING:
    from rucket.state.delivery.notifications import Notification

_EVENTS_OF_VERSION_2_3: Final = ("LifecycleExpiration:", "ObjectAcl:", "ObjectTagging:")


def encode_message(
    notification: Notification, *, region: str, node_id: str, is_minio_format: bool
) -> Message:
    """Encodes a message with a single record.

    Args:
        is_minio_format: Whether to wrap the record in MinIO's envelope, as the setting
            ``notifications.legacy_minio_format`` does.
    """
    event, name = notification.event, notification.name
    key = f"{event.bucket}/{event.key}"
    record = event_record(event, region, node_id)
    record["eventName"] = f"s3:{name}" if is_minio_format else name
    if name.startswith(_EVENTS_OF_VERSION_2_3):
        record["eventVersion"] = "2.3"
    record["s3"]["configurationId"] = notification.rule_id
    record["s3"]["bucket"]["ownerIdentity"]["principalId"] = notification.bucket_owner_id
    if (origin := event.origin) is not None:
        principal = origin.user_name if is_minio_format else ""
        record["userIdentity"]["principalId"] = principal or origin.principal or "Anonymous"
        record["requestParameters"]["sourceIPAddress"] = origin.address
        if origin.request_id:
            record["responseElements"]["x-amz-request-id"] = origin.request_id
    document: dict[str, Any] = {"Records": [record]}
    if is_minio_format:
        document = {"EventName": record["eventName"], "Key": key, **document}
    return Message(key, json.dumps(document, separators=(",", ":")).encode())
