"""Encodes a bucket notification for a consumer that was written for MinIO."""

from __future__ import annotations

from typing import TYPE_CHECKING

import msgspec

from rucket.ports.notifications import Message
from rucket.state.delivery.minio_events import minio_record

if TYPE_CHECKING:
    from rucket.state.delivery.notifications import Notification


def encode_minio_message(
    notification: Notification, *, region: str, node_id: str, endpoint: str
) -> Message:
    """Encodes a message with a single record."""
    event = notification.event
    record = minio_record(event, region, node_id, endpoint, encodes_key=True)
    name = record["eventName"]
    body = msgspec.json.encode({"EventName": name, "Key": notification.path, "Records": [record]})
    return Message(notification.path, body, (("minio-bucket", event.bucket), ("minio-event", name)))
