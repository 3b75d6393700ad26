"""The values that rows of the index and commands of the log are made of.

They are frozen `msgspec` structs rather than dataclasses because they *are* the encoding: each is a
MessagePack array in the order of its fields. A field may only ever be added at the end, with a
default; readers skip fields they don't know and fill in those an older writer left out. A change
of meaning takes a new format_version of the row (`rucket.state.rows`).
`docs/on_disk_format.md` lists them; `tests/golden/` holds their bytes.

Times are HLC stamps as u64 (`rucket.model.hlc`); the Last-Modified of S3 is their physical part.
"""

from __future__ import annotations

import enum
from typing import Annotated

import msgspec

UNDECODABLE = (msgspec.DecodeError, UnicodeDecodeError, RecursionError)
"""The errors of a msgspec decoder for bytes that it can't read: text that isn't UTF-8 and nesting
without end have errors of their own.
"""

Id = Annotated[bytes, msgspec.Meta(min_length=16, max_length=16)]
"""An id that keys of rows begin with: were one the beginning of another, their rows would mix."""

BucketNumber = Annotated[int, msgspec.Meta(ge=0)]
"""A bucket id: a u64 in the keys of rows."""

Hlc = Annotated[int, msgspec.Meta(ge=0)]
"""A stamp: a u64 in the keys of rows."""

PartNumber = Annotated[int, msgspec.Meta(ge=0, le=2**16 - 1)]
"""A u16 in the keys of rows."""

SizeBytes = Annotated[int, msgspec.Meta(ge=0, le=2**48)]
"""A size that a bucket's counter can add up tens of thousands of times."""


class Record(msgspec.Struct, frozen=True, array_like=True, omit_defaults=False):
    """Base of all values with an encoding."""


class Extent(Record, frozen=True):
    """A run of an object's bytes: `size_bytes` bytes of the blob, from byte `offset` on."""

    blob_id: bytes
    size_bytes: int
    offset: int = 0


class Content(Record, frozen=True):
    """Where the bytes of an object or part are: in the row itself, or in blobs, in order."""

    inline: bytes | None = None
    extents: tuple[Extent, ...] = ()


class Checksum(Record, frozen=True):
    """An S3 object checksum: algorithm and type by their S3 names, the value as base64."""

    algorithm: str
    value: str
    type: str = "FULL_OBJECT"


class PartSummary(Record, frozen=True):
    """The record of a part once its upload is complete.

    `stream_id` is 16 bytes in an encrypted object whose parts are a stream of chunks each
    (`rucket.model.encryption`), else empty.
    """

    part_number: int
    size_bytes: int
    checksum: Checksum | None = None
    stream_id: bytes = b""


class Stream(Record, frozen=True):
    """A run of an encrypted body that was encrypted by itself (`rucket.model.encryption`): its id,
    and the size of its plaintext.
    """

    stream_id: bytes
    size_bytes: SizeBytes


class Retention(Record, frozen=True):
    """Object lock: ``GOVERNANCE`` or ``COMPLIANCE`` until a moment."""

    mode: str
    retain_until_ms: int


class Restoration(Record, frozen=True):
    """Between these moments an archived object can be read."""

    available_ms: int
    expires_ms: int


REPLICA = "replica"
"""The state of an object that came from another bucket."""


class ReplicationStatus(Record, frozen=True):
    """How far an object is on its way to other regions: ``none``, ``pending``, ``replicated`` or
    ``failed``. Of a `REPLICA`, `regions` has the name of the bucket that it came from, `hlc` the
    stamp of the original; of one from another server, `regions` has the id of the original. Other
    servers than Rucket's name none.
    """

    state: str = "none"
    regions: tuple[str, ...] = ()
    hlc: int = 0
    reason: str = ""


class VersionHistory(Record, frozen=True):
    """The history of a version that replicating regions need, besides its stamp.

    Attributes:
        seen: by region, the newest of its versions that the writer had seen. What it hadn't seen
            was written at the same time.
        changed: when what may change in place did: ``tags``, ``acl``, ``retention``,
            ``legal_hold``.
    """

    seen: dict[str, Hlc] = {}
    changed: dict[str, Hlc] = {}


class VersionName(Record, frozen=True):
    """One version of a key: `hlc` and `version_id` are those of its metadata."""

    hlc: Hlc
    version_id: bytes


NULL_VERSION = VersionName(0, b"")
"""The version that was written while the bucket had no versioning, or had suspended it: S3's
``null``.
"""


class ObjectMetadata(Record, frozen=True):
    """One version of an object, or a delete marker, without its bucket and key (they are the row's
    key) and without its content (`Content`, the row's attachment). Sizes and entity tag are the
    plaintext's; `encryption` is None where the content is, too (`rucket.model.encryption`).
    `streams` has what an object needs to know of the parts whose blobs it shares, where it has no
    parts itself. `had_legal_hold` says whether a legal hold was ever set, ON or OFF: answers tell a
    version that was released from one that never was held.
    """

    version_id: bytes
    hlc: int
    size_bytes: SizeBytes
    etag: str
    owner_id: str
    content_headers: dict[str, str] = {}
    user_metadata: dict[str, str] = {}
    checksum: Checksum | None = None
    parts: tuple[PartSummary, ...] = ()
    storage_class: str = "STANDARD"
    tags: dict[str, str] = {}
    acl: bytes | None = None
    retention: Retention | None = None
    legal_hold: bool = False
    encryption: bytes | None = None
    placement_group: int = 0
    home_region: str = ""
    replication_status: ReplicationStatus = ReplicationStatus()
    is_delete_marker: bool = False
    is_null_version: bool = True
    streams: tuple[Stream, ...] = ()
    restoration: Restoration | None = None
    history: VersionHistory | None = None
    had_legal_hold: bool = False


class ObjectSummary(Record, frozen=True, gc=False):
    """The fields of an `ObjectMetadata` that listings show. It is decoded from the same bytes: its
    fields are the first ones of that record, and the rest is skipped, which halves the time.
    """

    version_id: msgspec.Raw
    hlc: int
    size_bytes: SizeBytes
    etag: str
    owner_id: str
    content_headers: msgspec.Raw = msgspec.Raw()
    user_metadata: msgspec.Raw = msgspec.Raw()
    checksum: Checksum | None = None
    parts: msgspec.Raw = msgspec.Raw()
    storage_class: str = "STANDARD"


class BucketInfo(Record, frozen=True):
    """A bucket. `configurations` holds the S3 documents (policy, cors, lifecycle …) by name;
    `versioning` is ``Enabled``, ``Suspended`` or, in a bucket that never had it, empty.
    """

    bucket_id: int
    name: str
    owner_id: str
    created_hlc: int
    location: str
    home_region: str = ""
    versioning: str = ""
    configurations: dict[str, bytes] = {}


class BucketState(Record, frozen=True):
    """A bucket as one region tells others of it.

    Attributes:
        bucket: None for one that was removed. Its id says nothing elsewhere.
        hlc: when it was made, or removed.
        versioning_hlc: when its versioning was last changed.
        changed: when each of its documents was last changed, or taken away.
        removed: by owner, when theirs was last removed that had the name.
        last_access_settings: see `rucket.state.last_access_settings`.
    """

    name: str
    bucket: BucketInfo | None
    hlc: Hlc
    versioning_hlc: Hlc = 0
    changed: dict[str, Hlc] = {}
    removed: dict[str, Hlc] = {}
    last_access_settings: dict[str, tuple[Hlc, bytes | None]] = {}


class BucketStatistics(Record, frozen=True):
    """Exact counters of a bucket, kept by `apply`.

    Attributes:
        object_count, size_bytes: of current versions.
        noncurrent_count, noncurrent_size_bytes: of versions that newer ones or delete markers hide.
        delete_marker_count: of all delete markers.
        versioning: as `BucketInfo.versioning`, so that a write reads one row of its bucket.
    """

    object_count: int = 0
    size_bytes: int = 0
    upload_count: int = 0
    noncurrent_count: int = 0
    noncurrent_size_bytes: int = 0
    delete_marker_count: int = 0
    versioning: str = ""


class MultipartUpload(Record, frozen=True):
    """An upload that has been created and neither completed nor aborted.

    `template` is what the object will be; its size, etag and stamp are filled in at the end.
    """

    upload_id: bytes
    initiated_hlc: int
    initiator_id: str
    template: ObjectMetadata
    checksum_algorithm: str = ""
    checksum_type: str = ""


class Part(Record, frozen=True):
    """An uploaded part; its content is the row's attachment. `stream_id`: see `PartSummary`."""

    hlc: int
    size_bytes: SizeBytes
    etag: str
    checksum: Checksum | None = None
    version_id: bytes = b""
    stream_id: bytes = b""


class CompletedUpload(Record, frozen=True):
    """The answer to a repeated CompleteMultipartUpload.

    `parts_digest` stands for the request's list of parts: only the same request gets this answer.
    """

    bucket_id: int
    key: str
    parts_digest: bytes
    version_id: bytes
    etag: str
    hlc: int
    checksum: Checksum | None = None
    is_encrypted: bool = False
    is_null_version: bool = True
    encryption: bytes | None = None


class IamUser(Record, frozen=True):
    """A user below an account: buckets and objects belong to the account's root.

    Attributes:
        root_id: canonical id of the root.
        name: unique below the account, whatever the case of its letters.
        path: begins and ends with a slash.
        policies: JSON documents by name.
        managed_policies: ARNs of policies that everybody has.
        inactive_access_key_ids: of the user's access keys, those that open nothing now.
        changed_hlc: of the last change. Who makes the next one has to know it.
    """

    root_id: str
    name: str
    path: str = "/"
    policies: dict[str, bytes] = {}
    managed_policies: tuple[str, ...] = ()
    inactive_access_key_ids: tuple[str, ...] = ()
    changed_hlc: Hlc = 0


class User(Record, frozen=True):
    """A principal that signs requests.

    Attributes:
        account_id: 12 digits that never change; where it is empty, the account follows from the
            canonical id (`rucket.service.identity.users`).
        iam: of a user below an account; None for the root of one.
        is_disabled: whether access keys of the user, and of all below the account, open nothing.
    """

    name: str
    canonical_id: str
    display_name: str
    email: str = ""
    created_hlc: int = 0
    account_id: str = ""
    iam: IamUser | None = None
    is_disabled: bool = False


@enum.unique
class NodeState(enum.IntEnum):
    """The membership of a node in its cluster. The numbers are on disk."""

    MEMBER = 0
    LEAVING = 1
    """It keeps replicas that other nodes lack, and gets no new ones."""

    GONE = 2


class ClusterNode(Record, frozen=True):
    """A node of a cluster with several.

    Attributes:
        address: ``HOST:PORT``, where the others reach it for metadata.
        location: its failure domains, ``zone=a,rack=7``.
        weight: its share of what is kept, relative to others.
        may_vote: whether the node may become a voter.
        is_out: whether the other nodes make its replicas, since it has been away for long.
        maintenance_until_ms: up to then it may be away without being taken for out, in Unix
            milliseconds; 0: no maintenance was announced.
        has_joined: whether it has ever been there, from cluster version 3 on; it says so
            itself.
    """

    name: str
    address: str
    location: str = ""
    weight: float = 1.0
    may_vote: bool = True
    state: NodeState = NodeState.MEMBER
    is_out: bool = False
    maintenance_until_ms: int = 0
    has_joined: bool = False


class PlacementChoice(Record, frozen=True):
    """How the copies of blobs are spread over the nodes of a cluster.

    Attributes:
        rule: the largest failure domain they are spread over (`rucket.cluster.placement.Rule`).
        copy_count: of each blob that isn't in fragments.
    """

    rule: str
    copy_count: int

    def __str__(self) -> str:
        return f"{self.copy_count} copies, {self.rule}"


class AgreedPlacement(Record, frozen=True):
    """The placement by which all nodes of a cluster compute the nodes of a blob.

    Attributes:
        choice: that of all nodes, when they last had the same. None: they have had none yet.
        by_node: what the configuration of each node says.
    """

    choice: PlacementChoice | None = None
    by_node: dict[str, PlacementChoice] = {}


class Tombstone(Record, frozen=True):
    """Says that something was deleted, so that what is late on its way doesn't bring it back.

    Attributes:
        hlc: when it was deleted.
        seen: as `VersionHistory.seen`.
        noted_hlc: when this region learned of it.
        owner_id: of the bucket: it says nothing about another one that has the name. Empty for
            anybody's.
    """

    hlc: Hlc
    region: str
    seen: dict[str, Hlc] = {}
    noted_hlc: Hlc = 0
    owner_id: str = ""


class Conflict(Record, frozen=True):
    """A version that lost against another one, which was written elsewhere at the same time.

    Attributes:
        metadata: of the one that lost.
        content: its bytes, where no other row has them any more.
        is_hidden: whether the version that lost is kept here alone.
        noted_hlc: when this region learned of it.
    """

    metadata: ObjectMetadata
    content: Content
    winner: VersionName
    is_hidden: bool
    noted_hlc: Hlc


class Register(Record, frozen=True):
    """When something of which there is one was last changed, or removed.

    Attributes:
        detail: what there is to know of what is no more.
    """

    hlc: Hlc
    is_removed: bool = False
    detail: str = ""


class StreamPosition(Record, frozen=True):
    """How far somebody who follows the log for others has come.

    Attributes:
        sequence_number: of the last record that is done with.
    """

    sequence_number: Annotated[int, msgspec.Meta(ge=0)]
    hlc: Hlc


class AccessKey(Record, frozen=True):
    """An access key.

    Attributes:
        sealed_secret: ciphertext (`rucket.service.identity.users` opens it).
        sealed_for: the name that the user had then; empty if it is still the same.
        user_created_hlc: when its user was created, which distinguishes users that had the same
            id. It is 0 for a key from before cluster version 4.
    """

    access_key_id: str
    user_name: str
    sealed_secret: bytes
    created_hlc: int = 0
    sealed_for: str = ""
    user_created_hlc: Hlc = 0
