"""Decides which events a listening client may receive.

MinIO's two actions for listening are granted by identity policies, within the requester's account.
Events reveal keys, so a policy that explicitly denies listing a bucket also denies listening.
"""

from __future__ import annotations

from typing import TYPE_CHECKING, Final

from rucket.model.errors import AccessDenied
from rucket.model.names import BUCKET_ARN_PREFIX
from rucket.model.records import BucketInfo
from rucket.policy.actions import LISTEN_TO_ACCOUNT, LISTEN_TO_BUCKET
from rucket.service.authorization.decision import (
    Decision,
    Reason,
    authorize_account,
    decide,
    record,
)
from rucket.state.rows import find_bucket
from rucket.wire.s3.protocol.request_conditions import access_of

if TYPE_CHECKING:
    from collections.abc import Iterable, Sequence

    from rucket.ports.index import Snapshot
    from rucket.service.notifications.live_events import LiveEvent
    from rucket.wire.s3.protocol.operation import S3Request

_UNKNOWN_ID: Final = 0


def authorize_listener(request: S3Request, bucket: BucketInfo | None) -> None:
    """Raises AccessDenied unless the requester may listen to a bucket, or to all if it is None."""
    if bucket is None:
        authorize_account(access_of(request, LISTEN_TO_ACCOUNT), f"{BUCKET_ARN_PREFIX}*")
        return
    decision = _decide(request, bucket)
    record(access_of(request, LISTEN_TO_BUCKET), bucket, decision)
    if not decision.is_allowed:
        raise AccessDenied


def _decide(request: S3Request, bucket: BucketInfo) -> Decision:
    if request.requester.is_anonymous or request.requester.canonical_id != bucket.owner_id:
        return Decision(is_allowed=False, reason=Reason.NOTHING)
    action = LISTEN_TO_ACCOUNT if request.bucket is None else LISTEN_TO_BUCKET
    # As in MinIO, the resource BUCKET/* covers the bucket too.
    decisions = {
        (each, key): decide(access_of(request, each, key=key), bucket)
        for each in dict.fromkeys((action, LISTEN_TO_BUCKET))
        for key in (None, "")
    }
    listing = access_of(request, "s3:ListBucket", prefix=request.query.get("prefix", ""))
    for decision in (*decisions.values(), decide(listing, bucket)):
        if decision.is_explicit_deny:
            return decision
    return decisions[action, "" if decisions[action, ""].is_allowed else None]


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
        permitted, previous, is_allowed = [], None, False
        for event in events:
            subject = (event.bucket, event.bucket_id) if event.key else None
            if subject is None or subject != previous:
                bucket = self._bucket_of(event, snapshot)
                is_allowed = bucket is not None and _decide(request, bucket).is_allowed
            previous = subject
            if is_allowed:
                permitted.append(event)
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
