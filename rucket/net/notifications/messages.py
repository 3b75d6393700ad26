"""Encodes a bucket notification. Source: S3 User Guide, "Event message structure"."""

from __future__ import annotations

import json
from typing import TYPE_CHECKING, Final

from rucket.net.notifications.s3_notification import event_record
from rucket.ports.notifications import Message

if TYPE_CHECKING:
    from rucket.state.delivery.notifications import Notification

_EVENTS_OF_VERSION_2_3: Final = ("LifecycleExpiration:", "ObjectAcl:", "ObjectTagging:")


def encode_message(notification: Notification, *, region: str, node_id: str) -> Message:
    """Encodes a message with a single record."""
    event, name = notification.event, notification.name
    key = f"{event.bucket}/{event.key}"
    record = event_record(event, region, node_id)
    record["eventName"] = name
    if name.startswith(_EVENTS_OF_VERSION_2_3):
        record["eventVersion"] = "2.3"
    record["s3"]["configurationId"] = notification.rule_id
    record["s3"]["bucket"]["ownerIdentity"]["principalId"] = notification.bucket_owner_id
    if (origin := event.origin) is not None:
        record["userIdentity"]["principalId"] = origin.principal or "Anonymous"
        record["requestParameters"]["sourceIPAddress"] = origin.address
        if origin.request_id:
            record["responseElements"]["x-amz-request-id"] = origin.request_id
    return Message(key, json.dumps({"Records": [record]}, separators=(",", ":")).encode())
