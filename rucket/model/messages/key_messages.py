"""The messages that regions exchange about individual keys. Performs no I/O.

::

    POST  /regions/keys      KeyRequest          KeyReply
    POST  /regions/writes    ConditionalWrite    WriteDecision

The encoding is described in `rucket.model.messages.region_messages`. A region that runs an earlier
release responds to both requests with 404, but replication still works.
"""

from __future__ import annotations

from typing import Annotated, Final

import msgspec

from rucket.model.buckets.notifications import EventOrigin  # noqa: TC001 -- msgspec reads annotations
from rucket.model.messages.region_messages import (  # noqa: TC001 -- msgspec reads annotations
    Batch,
    Result,
    SentVersion,
)
from rucket.model.records import BucketState, Record, VersionName

OBJECTS_PER_REQUEST_MAX: Final = 200


class ObjectRef(Record, frozen=True):
    """A version of a key. A `version` of None means the newest version or delete marker."""

    key: str
    version: VersionName | None = None


class HistoryPosition(Record, frozen=True):
    """A position among a key's versions, which are followed by the key's tombstones.

    Attributes:
        suffix: the lowest row key to read, without the prefix that identifies the object key.
    """

    is_in_tombstones: bool = False
    suffix: bytes = b""


class BucketDeletion(Record, frozen=True):
    """A step in the deletion of a bucket (`rucket.service.geo.requests.bucket_deletion`).

    Attributes:
        state: the state after the deletion, or None if the deletion must not be merged yet.
    """

    owner_id: str
    state: BucketState | None = None


class KeyRequest(Record, frozen=True):
    """Requests the current state of some objects in one bucket.

    Attributes:
        batch: changes that the receiver merges before it reads the objects.
        with_data: whether the reply includes the bodies of small objects.
        wanted: the large object versions that the receiver should start sending to the requesting
            region.
        history_from: requests all versions and tombstones of the keys instead, starting at this
            position in the first key (`rucket.service.geo.recovery.key_histories`).
        deletion: requests only the tombstones of the objects, and some of the bucket's versions.
    """

    batch: Batch
    bucket_name: str
    objects: Annotated[tuple[ObjectRef, ...], msgspec.Meta(max_length=OBJECTS_PER_REQUEST_MAX)]
    with_data: bool = False
    wanted: Annotated[tuple[ObjectRef, ...], msgspec.Meta(max_length=OBJECTS_PER_REQUEST_MAX)] = ()
    history_from: HistoryPosition | None = None
    deletion: BucketDeletion | None = None


class KeyReply(Record, frozen=True):
    """The state of the requested objects.

    Attributes:
        results: the result of each change in the request's batch.
        batch: the bucket, and the versions and tombstones of the objects.
        object_count: the number of requested objects that `batch` covers, counted from the start of
            the request's list.
        home_region: the bucket's home region according to the receiver, read after the merge. Empty
            if the receiver has no such bucket.
        history_next: where the first key that `batch` does not cover continues. None if the request
            had no `history_from`, or if the receiver's release ignores that field.
    """

    results: tuple[Result, ...]
    batch: Batch
    object_count: int
    home_region: str
    history_next: HistoryPosition | None = None


class ConditionalWrite(Record, frozen=True):
    """A conditional write that the bucket's home region is asked to commit.

    Attributes:
        owner_id: the bucket's owner. This is needed because two users can concurrently create
            buckets with the same name.
        command: the encoded command, without content.
        version: the new version and its data, or the transfer that holds the data. None for a
            command that writes no data.
        origin: the requester, for the event notification that the home region sends.
    """

    owner_id: str
    command: bytes
    version: SentVersion | None = None
    origin: EventOrigin | None = None


class WriteDecision(Record, frozen=True):
    """The encoded outcome of a `ConditionalWrite`.

    Attributes:
        last_deletions: see `rucket.service.geo.requests.lock_handover`.
    """

    outcome: bytes
    last_deletions: dict[str, int] = msgspec.field(default_factory=dict)
