"""Selects and redacts the events that a listening client receives."""

from __future__ import annotations

from typing import TYPE_CHECKING, Final

import msgspec

from rucket.model.errors import AccessDenied
from rucket.model.names import BUCKET_ARN_PREFIX
from rucket.model.records import BucketInfo
from rucket.policy.actions import LISTEN_TO_ACCOUNT, LISTEN_TO_BUCKET
from rucket.service.authorization.decision import authorize_account, decide, record
from rucket.service.authorization.earlier_states import may_have_policy
from rucket.state.rows import find_bucket
from rucket.wire.s3.listener_permission import ListenerPermission, is_granted
from rucket.wire.s3.protocol.request_conditions import access_of

if TYPE_CHECKING:
    from collections.abc import Iterable, Sequence

    from rucket.ports.index import Snapshot
    from rucket.service.notifications.live_events import LiveEvent
    from rucket.wire.s3.protocol.operation import S3Request

_UNKNOWN_ID: Final = 0
_LOCK_ACTIONS: Final = {
    "x-amz-object-lock-legal-hold": "s3:GetObjectLegalHold",
    "x-amz-object-lock-mode": "s3:GetObjectRetention",
    "x-amz-object-lock-retain-until-date": "s3:GetObjectRetention",
}


def authorize_listener(request: S3Request, bucket: BucketInfo | None) -> None:
    """Raises AccessDenied unless the requester may listen to a bucket, or to all if it is None."""
    if bucket is None:
        prefix = request.query.get("prefix", "")
        access = access_of(request, LISTEN_TO_ACCOUNT, prefix=prefix)
        authorize_account(access, f"{BUCKET_ARN_PREFIX}*")
        if not is_granted(access, f"{BUCKET_ARN_PREFIX}*", "", by_name=True):
            authorize_account(access_of(request, "s3:ListAllMyBuckets"), f"{BUCKET_ARN_PREFIX}*")
        return
    decision = ListenerPermission(request, bucket).decision
    record(access_of(request, LISTEN_TO_BUCKET), bucket, decision)
    if not decision.is_allowed:
        raise AccessDenied


def _redacted(
    request: S3Request, bucket: BucketInfo, permission: ListenerPermission, event: LiveEvent
) -> LiveEvent:
    """Removes the details that the requester may not read."""
    if request.requester.is_unrestricted and not may_have_policy(bucket):
        return event  # Nothing can be denied.
    message, is_named = msgspec.json.decode(event.line), permission.is_named_for(event.key)
    (fields,) = message["Records"]
    details = fields["s3"]["object"]
    version = {"s3:VersionId": details.get("versionId") if event.may_be_noncurrent else None}

    def allows(action: str, key: str | None = None) -> bool:
        prefix = permission.listing_prefix(event.key) if key is None else None
        access = access_of(request, action, key=key, prefix=prefix).with_values(version)
        decision = decide(access, bucket, None if key is None else event.metadata)
        return decision.is_allowed or (is_named and not decision.is_explicit_deny)

    reading = "s3:GetObjectVersion" if version["s3:VersionId"] else "s3:GetObject"
    if not allows(reading, event.key):
        details.pop("contentType", None)
        details.pop("userMetadata", None)
        if not allows("s3:ListBucketVersions"):
            details.pop("versionId", None)
    for name in _LOCK_ACTIONS.keys() & details.get("userMetadata", ()):
        if not allows(_LOCK_ACTIONS[name], event.key):
            del details["userMetadata"][name]
    # The user agent stays, because `mc mirror` needs it to recognize its own changes.
    if not is_named and not allows("s3:PutBucketNotification"):
        fields["userIdentity"] = fields["s3"]["bucket"]["ownerIdentity"] = {"principalId": ""}
        fields["requestParameters"] |= {"principalId": "", "sourceIPAddress": ""}
        fields["source"]["host"] = ""
    return event._replace(line=msgspec.json.encode(message) + b"\n")


class ListenerAccess:
    """Filters the events of one listener.

    A bucket can be deleted, and its name reused by another account, before its last events are
    sent. Such events are checked against the last known state of the bucket that they belong to.
    """

    def __init__(self, buckets: Iterable[BucketInfo]) -> None:
        self._known = {bucket.name: bucket for bucket in buckets}

    def permitted(
        self, request: S3Request, events: Sequence[LiveEvent], snapshot: Snapshot
    ) -> list[LiveEvent]:
        """Returns the events that the requester may receive under the current policies.

        Raises:
            AccessDenied: The requester may no longer listen.
        """
        watched = None
        if request.bucket is not None:
            watched = find_bucket(snapshot, request.bucket) or _deleted_bucket(
                request.bucket, request.requester.canonical_id
            )
        authorize_listener(request, watched)
        permitted, previous, bucket, permission = [], None, None, None
        for event in events:
            subject = (event.bucket, event.bucket_id) if event.key else None
            if subject is None or subject != previous:
                bucket = self._bucket_of(event, snapshot)
                permission = None if bucket is None else ListenerPermission(request, bucket)
            previous = subject
            if bucket is not None and permission is not None and permission.covers(event.key):
                permitted.append(_redacted(request, bucket, permission, event))
        return permitted

    def _bucket_of(self, event: LiveEvent, snapshot: Snapshot) -> BucketInfo | None:
        name, current = event.bucket, find_bucket(snapshot, event.bucket)
        if event.name == "s3:BucketCreated:*":
            self._known[name] = _deleted_bucket(name, event.owner_id)
        elif current is not None and event.bucket_id in (_UNKNOWN_ID, current.bucket_id):
            self._known[name] = current
        known = self._known.get(name)
        if event.name == "s3:BucketRemoved:*":
            self._known.pop(name, None)
        if known is None or known is current or known.bucket_id in (_UNKNOWN_ID, event.bucket_id):
            return known
        return None


def _deleted_bucket(name: str, owner_id: str) -> BucketInfo:
    """Stands in for a bucket whose row may no longer exist."""
    return BucketInfo(_UNKNOWN_ID, name, owner_id, created_hlc=0, location="")
