"""Encodes events as S3 event notification JSON. Performs no I/O.

This module leaves the requester and source address fields empty. For bucket notifications,
`rucket.net.notifications.messages` fills them in. Source: S3 User Guide, "Event message structure",
version 2.1.
"""

from __future__ import annotations

import json
from typing import TYPE_CHECKING, Any
from urllib.parse import quote_plus

from rucket.model.hlc import physical_ms_of
from rucket.state.delivery.events import Event, EventKind, format_event_time

if TYPE_CHECKING:
    from collections.abc import Sequence

_EVENT_VERSION = "2.1"
_SCHEMA_VERSION = "1.0"
_CONFIGURATION_ID = "rucket"


def encode_notification(events: Sequence[Event], region: str, node_id: str) -> bytes:
    """Encodes `events`, in order, as a notification message."""
    records = [
        event_record(each, region, node_id) for event in events for each in event.as_s3_events()
    ]
    return json.dumps({"Records": records}, separators=(",", ":")).encode()


def event_record(event: Event, region: str, node_id: str) -> dict[str, Any]:
    """Describes an event as an element of ``Records``."""
    fields: dict[str, Any] = {
        "s3SchemaVersion": _SCHEMA_VERSION,
        "configurationId": _CONFIGURATION_ID,
        "bucket": {
            "name": event.bucket,
            "ownerIdentity": {"principalId": event.owner_id},
            "arn": f"arn:aws:s3:::{event.bucket}",
        },
    }
    if event.kind not in {EventKind.BUCKET_CREATED, EventKind.BUCKET_DELETED}:
        fields["object"] = _object_fields(event)
    return {
        "eventVersion": _EVENT_VERSION,
        "eventSource": "aws:s3",
        "awsRegion": region,
        "eventTime": format_event_time(physical_ms_of(event.hlc)),
        "eventName": event.kind.value,
        "userIdentity": {"principalId": ""},
        "requestParameters": {"sourceIPAddress": ""},
        "responseElements": {
            "x-amz-request-id": event.commit_id.hex(),
            "x-amz-id-2": node_id,
        },
        "s3": fields,
    }


def _object_fields(event: Event) -> dict[str, Any]:
    fields: dict[str, Any] = {"key": quote_plus(event.key, safe="/")}
    if event.etag:
        fields["size"] = event.size_bytes
        fields["eTag"] = event.etag
    if event.version_id:
        fields["versionId"] = event.version_id
    # For events on the same key, a greater sequencer means a later event.
    fields["sequencer"] = f"{event.hlc:016X}"
    return fields
