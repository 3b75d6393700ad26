"""Gives events MinIO's names and fields. This module performs no I/O.

``tests/minio/test_event_format.py`` compares the result with the messages of a real MinIO server.
"""

from __future__ import annotations

from dataclasses import replace
from typing import TYPE_CHECKING, Any, Final
from urllib.parse import quote_plus

from rucket.model.buckets.notifications import EventOrigin
from rucket.model.hlc import physical_ms_of
from rucket.model.identifiers.version_ids import version_id_of
from rucket.state.delivery.events import EventKind, format_event_time
from rucket.state.versions.object_versions import find_version

if TYPE_CHECKING:
    from rucket.model.records import ObjectMetadata
    from rucket.ports.index import Snapshot
    from rucket.state.delivery.events import Event

_NAMES: Final = {
    EventKind.TAGS_PUT: "ObjectCreated:PutTagging",
    EventKind.TAGS_DELETED: "ObjectCreated:DeleteTagging",
    EventKind.RETENTION_PUT: "ObjectCreated:PutRetention",
    EventKind.LEGAL_HOLD_PUT: "ObjectCreated:PutLegalHold",
    EventKind.BUCKET_CREATED: "BucketCreated:*",
    EventKind.BUCKET_DELETED: "BucketRemoved:*",
}
_REMOVALS: Final = frozenset({EventKind.OBJECT_DELETED, EventKind.DELETE_MARKER_CREATED})
_UNKNOWN_ORIGIN: Final = EventOrigin("")
_EXPIRATION: Final = EventOrigin("", user_agent="Internal: [ILM-Expiry]")
"""Consumers such as ``mc mirror`` recognize an expiration by this user agent."""


def minio_name(event: Event) -> str:
    """Returns MinIO's name for an event. An expiration has the same name as a deletion."""
    return f"s3:{_NAMES.get(event.kind, event.kind.value)}"


def with_object_details(event: Event, snapshot: Snapshot) -> Event:
    """Adds the object's metadata to the event of a rename or an in-place change.

    The log does not contain that metadata, so it is left out if the version has been replaced.
    """
    if event.metadata is not None or not event.key or event.kind in _REMOVALS:
        return event
    found = find_version(snapshot, event.bucket_id, event.key, event.version)
    if found is None or found[0].is_delete_marker or found[0].hlc > event.hlc:
        return event
    metadata = found[0]
    if event.etag not in ("", metadata.etag):  # Another object has been renamed to this key.
        return event
    return replace(
        event,
        size_bytes=metadata.size_bytes,
        etag=metadata.etag,
        version_id="" if metadata.is_null_version else version_id_of(metadata),
        metadata=metadata,
    )


def minio_record(
    event: Event, region: str, node_id: str, endpoint: str, *, encodes_key: bool
) -> dict[str, Any]:
    """Describes an event as an element of ``Records``.

    Args:
        encodes_key: Whether to URL-encode the key, as MinIO does for targets but not for listeners.
    """
    origin = _EXPIRATION if event.is_expiration else event.origin or _UNKNOWN_ORIGIN
    identity = {"principalId": origin.user_name or origin.principal}
    headers = _headers(event)
    details = {
        "size": event.size_bytes,
        "eTag": event.etag,
        "contentType": headers.get("content-type"),
        "userMetadata": headers,
        "versionId": event.version_id,
    }
    return {
        "eventVersion": "2.0",
        "eventSource": "minio:s3",
        "awsRegion": region,
        "eventTime": format_event_time(physical_ms_of(event.hlc)),
        "eventName": minio_name(event),
        "userIdentity": identity,
        "requestParameters": {**identity, "region": region, "sourceIPAddress": origin.address},
        "responseElements": {
            "x-amz-id-2": node_id,
            "x-amz-request-id": origin.request_id or event.commit_id.hex(),
            "x-minio-deployment-id": region,
            "x-minio-origin-endpoint": endpoint,
        },
        "s3": {
            "s3SchemaVersion": "1.0",
            "configurationId": "Config",
            "bucket": {
                "name": event.bucket,
                "ownerIdentity": identity,
                "arn": f"arn:aws:s3:::{event.bucket}",
            },
            "object": {
                "key": quote_plus(event.key) if encodes_key else event.key,
                **{name: value for name, value in details.items() if value},
                "sequencer": f"{event.hlc:016X}",
            },
        },
        "source": {"host": origin.address, "port": "", "userAgent": origin.user_agent},
    }


def _headers(event: Event) -> dict[str, str]:
    """Returns ``userMetadata``, which also has the content headers and the locks."""
    metadata, changes = event.metadata, event.changes
    headers = {} if metadata is None else _stored_headers(metadata)
    # The change takes precedence, because the metadata may have been read after a later change.
    for source in (metadata, changes):
        if source is None:
            continue
        if (retention := source.retention) is not None:
            until = format_event_time(retention.retain_until_ms) if retention.mode else ""
            headers["x-amz-object-lock-mode"] = retention.mode
            headers["x-amz-object-lock-retain-until-date"] = until
        if source.legal_hold or (source is changes and source.legal_hold is not None):
            headers["x-amz-object-lock-legal-hold"] = "ON" if source.legal_hold else "OFF"
    return headers


def _stored_headers(metadata: ObjectMetadata) -> dict[str, str]:
    headers = {"content-type": "binary/octet-stream", **metadata.content_headers}
    for name, value in metadata.user_metadata.items():
        headers["X-Amz-Meta-" + "-".join(map(str.capitalize, name.split("-")))] = value
    if metadata.storage_class != "STANDARD":
        headers["x-amz-storage-class"] = metadata.storage_class
    return headers
