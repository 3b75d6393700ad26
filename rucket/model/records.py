"""The record types that make up index rows and log commands.

Records are frozen `msgspec` structs, not dataclasses, because the struct defines the encoding: a
MessagePack array in field order. New fields must be appended at the end and must have a default.
Readers skip unknown fields and use defaults for fields that an older writer omitted. Changing the
meaning of a field requires a new row format_version (`rucket.state.rows`).
`docs/internals/on_disk_format.md` lists the records, and `tests/golden/` contains their encoded
bytes.

Times are HLC timestamps stored as u64 (`rucket.model.hlc`). S3's Last-Modified is the physical part
of the timestamp, except for imported versions (`rucket.model.identifiers.imported_ids`).
"""

from __future__ import annotations

import enum
from typing import Annotated

import msgspec

UNDECODABLE = (msgspec.DecodeError, UnicodeDecodeError, RecursionError)
"""The errors that a msgspec decoder raises for invalid input.

Catching DecodeError is not enough, because invalid UTF-8 and excessive nesting raise other errors.
"""

Id = Annotated[bytes, msgspec.Meta(min_length=16, max_length=16)]
"""An ID that prefixes row keys. The length is fixed so that no ID is a prefix of another ID."""

BucketNumber = Annotated[int, msgspec.Meta(ge=0)]
"""A bucket ID, stored as a u64 in row keys."""

Hlc = Annotated[int, msgspec.Meta(ge=0)]
"""An HLC timestamp, stored as a u64 in row keys."""

PartNumber = Annotated[int, msgspec.Meta(ge=0, le=2**16 - 1)]
"""A part number, stored as a u16 in row keys."""

SizeBytes = Annotated[int, msgspec.Meta(ge=0, le=2**48)]
"""A size in bytes.

The upper limit is low enough that a bucket's size counter does not overflow, even with tens of
thousands of maximum-size objects.
"""


class Record(msgspec.Struct, frozen=True, array_like=True, omit_defaults=False):
    """Base class of all encodable records."""


class Compression(Record, frozen=True):
    """Describes an extent that fills its blob with zstd frames.

    See `rucket.service.data.compressed_extents`.

    Attributes:
        original_size_bytes: the size that the extent would have without compression. If the object
            is encrypted, this includes the authentication tags.
        frame_size_bytes: the size of the plaintext in each frame, which bounds a reader's memory.
        stream_id: the ID with which the frames are encrypted. Empty if the object is not encrypted.
    """

    original_size_bytes: SizeBytes
    frame_size_bytes: Annotated[int, msgspec.Meta(ge=1024, le=1024 * 1024)]
    stream_id: bytes = b""


class Extent(Record, frozen=True):
    """A contiguous range of object data: `size_bytes` bytes at `offset` in a blob.

    Rows omit `compression` if it is None (`rucket.state.rows`).
    """

    blob_id: bytes
    size_bytes: int
    offset: int = 0
    compression: Compression | None = None

    @property
    def original_size_bytes(self) -> int:
        """The size that the extent would have without compression."""
        return self.size_bytes if self.compression is None else self.compression.original_size_bytes

    def moved_to(self, blob_id: bytes) -> Extent:
        """Returns the extent for a copy of the stored bytes that fills another blob."""
        return msgspec.structs.replace(self, blob_id=blob_id, offset=0)


class Content(Record, frozen=True):
    """The data of an object or part, either inline in the row or as an ordered list of extents."""

    inline: bytes | None = None
    extents: tuple[Extent, ...] = ()

    @property
    def is_compressed(self) -> bool:
        """Whether any extent is compressed."""
        return any(extent.compression is not None for extent in self.extents)

    @property
    def original_size_bytes(self) -> int:
        """The size that the stored data would have without compression."""
        return len(self.inline or b"") + sum(extent.original_size_bytes for extent in self.extents)


class Checksum(Record, frozen=True):
    """An S3 object checksum. The algorithm and type use their S3 names, and the value is base64."""

    algorithm: str
    value: str
    type: str = "FULL_OBJECT"


class PartSummary(Record, frozen=True):
    """A part of a completed multipart upload.

    `stream_id` is a 16-byte ID if each part of the object is a separately encrypted stream
    (`rucket.model.objects.encryption`). Otherwise it is empty.
    """

    part_number: int
    size_bytes: int
    checksum: Checksum | None = None
    stream_id: bytes = b""


class Stream(Record, frozen=True):
    """The ID and plaintext size of a separately encrypted section of a body.

    See `rucket.model.objects.encryption`.
    """

    stream_id: bytes
    size_bytes: SizeBytes


class Retention(Record, frozen=True):
    """An Object Lock retention setting: a mode (``GOVERNANCE`` or ``COMPLIANCE``) and an expiry."""

    mode: str
    retain_until_ms: int


class Restoration(Record, frozen=True):
    """The period during which a restored archive object is readable."""

    available_ms: int
    expires_ms: int


REPLICA = "replica"
"""The replication state of an object that was replicated from another bucket."""


class ReplicationStatus(Record, frozen=True):
    """The replication status of an object: ``none``, ``pending``, ``replicated`` or ``failed``.

    An object that was replicated from another bucket has the state `REPLICA` instead. If the source
    bucket is on this server, `regions` holds its name and `hlc` holds the original object's
    timestamp. If it is on another server, `regions` holds the original object's ID, which only
    Rucket servers send.
    """

    state: str = "none"
    regions: tuple[str, ...] = ()
    hlc: int = 0
    reason: str = ""


class VersionHistory(Record, frozen=True):
    """The causal history of a version, used to merge versions across regions.

    Attributes:
        seen: the timestamp of the newest version that the writer had seen from each region.
            Versions that the writer had not seen are concurrent.
        changed: the time of the last change to each mutable attribute: ``tags``, ``acl``,
            ``retention`` and ``legal_hold``.
    """

    seen: dict[str, Hlc] = {}
    changed: dict[str, Hlc] = {}


class VersionName(Record, frozen=True):
    """Identifies a version of a key by the `hlc` and `version_id` in its metadata."""

    hlc: Hlc
    version_id: bytes


NULL_VERSION = VersionName(0, b"")
"""S3's ``null`` version, which is written while versioning is disabled or suspended."""


class Move(Record, frozen=True):
    """Links the deletion of a moved, renamed or copied object to the version that replaces it.

    Attributes:
        source: the version that was moved or copied.
        bucket_name, key, version: the replacement.
        shares_data: whether the replacement has the same stored bytes as the source.
        earlier: the earlier moves and copies from the same key, newest first.
    """

    source: VersionName
    bucket_name: str
    key: str
    version: VersionName
    shares_data: bool = True
    earlier: tuple[Move, ...] = ()


class CopiedVersion(Record, frozen=True):
    """The source of a server-side copy (`rucket.state.versions.copies`)."""

    bucket_name: str
    key: str
    version: VersionName


class ObjectMetadata(Record, frozen=True):
    """The metadata of an object version or delete marker.

    The bucket and key are in the row's key, and the `Content` is the row's attachment. Sizes and
    the ETag describe the plaintext. `encryption` is None for unencrypted content
    (`rucket.model.objects.encryption`). An object may share the blobs of a multipart object without
    having parts of its own. In that case, `streams` describes the separately encrypted sections of
    the data. `had_legal_hold` records whether a legal hold was ever set to ON or OFF, because
    responses distinguish a released hold from no hold.

    An imported version also has `streams` if its ETag could not be verified. Every copy of the ETag
    keeps that field, so the ETag is never mistaken for an MD5.

    `arrived_hlc` is the time at which this region stored the version under its key, if that is
    later than `hlc`, and 0 otherwise. Renames, imports and replication set it. It is local to
    each region. In a delete marker, `move` names the versions that must reach a region first. In an
    object, it lists the copies that this region has created (`rucket.state.versions.copies`).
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
    arrived_hlc: Hlc = 0
    move: Move | None = None


class ObjectSummary(Record, frozen=True, gc=False):
    """The subset of `ObjectMetadata` needed for listings.

    This is a prefix of that record and is decoded from the same bytes. Skipping the remaining
    fields halves the decoding time.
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
    """A bucket.

    `configurations` holds the S3 configuration documents (policy, cors, lifecycle …) by name.
    `versioning` is ``Enabled``, ``Suspended``, or empty if versioning was never enabled.
    """

    bucket_id: int
    name: str
    owner_id: str
    created_hlc: int
    location: str
    home_region: str = ""
    versioning: str = ""
    configurations: dict[str, bytes] = {}


class Incarnation(Record, frozen=True):
    """One creation of a bucket (`rucket.state.buckets.incarnations`).

    Attributes:
        settings: the time of the last change to each configuration, and the document or None.
        revived_hlc: when a region last found objects that had outlived the bucket's deletion.
        former_names: the names that the bucket has lost to the buckets of other accounts.
    """

    owner_id: str
    created_hlc: Hlc
    settings: dict[str, tuple[Hlc, bytes | None]] = {}
    revived_hlc: Hlc = 0
    former_names: tuple[str, ...] = ()


class BucketState(Record, frozen=True):
    """The state of a bucket as replicated between regions.

    Attributes:
        bucket: None if the bucket was deleted. The bucket ID is meaningful only in the sending
            region.
        hlc: the time of creation or deletion.
        versioning_hlc: the time of the last change to the versioning state.
        changed: the time at which each configuration was last changed or deleted.
        removed: for each owner, when that owner's bucket with this name was last deleted.
        last_access_settings: see `rucket.state.buckets.last_access_settings`.
        incarnations: see `rucket.state.buckets.incarnations`.
    """

    name: str
    bucket: BucketInfo | None
    hlc: Hlc
    versioning_hlc: Hlc = 0
    changed: dict[str, Hlc] = {}
    removed: dict[str, Hlc] = {}
    last_access_settings: dict[str, tuple[Hlc, bytes | None]] = {}
    incarnations: tuple[Incarnation, ...] = ()


class QuotaCounters(Record, frozen=True):
    """The state used by `apply` to enforce a bucket's quota
    (`rucket.state.buckets.quota_counters`).

    Attributes:
        max_bytes, max_objects: a copy of the limits in the bucket's quota document.
        upload_bytes: the total size of all parts in the bucket's unfinished uploads.
        uncounted_from: the first key in UPLOADS that `upload_bytes` does not cover yet, or None if
            it covers all uploads.
    """

    max_bytes: int | None
    max_objects: int | None
    upload_bytes: int = 0
    uncounted_from: bytes | None = None


class BucketStatistics(Record, frozen=True):
    """Exact counters for a bucket, maintained by `apply`.

    Attributes:
        object_count, size_bytes: totals for current versions.
        noncurrent_count, noncurrent_size_bytes: totals for versions that are superseded by a newer
            version or a delete marker.
        delete_marker_count: the number of delete markers, current or not.
        versioning: a copy of `BucketInfo.versioning`, so that a write reads only this bucket row.
        quota: None if the bucket has no quota. The field is then omitted from the row.
        is_importing: whether an import excludes other writers. The row omits a false value.
        quota_account_id: the owner's canonical ID while the owner's account has a quota. `quota` is
            then set, even if it has no limits. The row omits an empty value.
    """

    object_count: int = 0
    size_bytes: int = 0
    upload_count: int = 0
    noncurrent_count: int = 0
    noncurrent_size_bytes: int = 0
    delete_marker_count: int = 0
    versioning: str = ""
    quota: QuotaCounters | None = None
    is_importing: bool = False
    quota_account_id: str = ""


class MultipartUpload(Record, frozen=True):
    """A multipart upload that is in progress.

    `template` is the metadata of the future object. The size, ETag and timestamp are filled in on
    completion.
    """

    upload_id: bytes
    initiated_hlc: int
    initiator_id: str
    template: ObjectMetadata
    checksum_algorithm: str = ""
    checksum_type: str = ""


class Part(Record, frozen=True):
    """An uploaded part, whose content is the row's attachment.

    `stream_id` has the same meaning as in `PartSummary`. `copied_from` is set by UploadPartCopy,
    and is stored from cluster version 10.
    """

    hlc: int
    size_bytes: SizeBytes
    etag: str
    checksum: Checksum | None = None
    version_id: bytes = b""
    stream_id: bytes = b""
    copied_from: CopiedVersion | None = None


class CompletedUpload(Record, frozen=True):
    """The stored result that is returned when a client retries CompleteMultipartUpload.

    `parts_digest` is a digest of the request's part list, so only an identical request matches.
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
    """An IAM user. The buckets and objects that the user creates belong to the account root.

    Attributes:
        root_id: the canonical ID of the account root.
        name: unique within the account, ignoring case.
        path: begins and ends with a slash.
        policies: inline JSON policies by name.
        managed_policies: the ARNs of attached built-in policies.
        inactive_access_key_ids: the user's access keys that are deactivated.
        changed_hlc: the timestamp of the last change. The next update must supply this value.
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
        account_id: an immutable 12-digit ID. If empty, it is derived from the canonical ID
            (`rucket.service.identity.users`).
        iam: the details of an IAM user, or None for an account root.
        is_disabled: whether the access keys of this user and of the account's IAM users are
            rejected.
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
    """The membership state of a cluster node. The numeric values are stored on disk."""

    MEMBER = 0
    LEAVING = 1
    """The node is leaving the cluster.

    It is not sent any new replicas, but it keeps its existing replicas until other nodes have
    stored them.
    """

    GONE = 2


class NodeDevice(Record, frozen=True):
    """A device of a cluster node. See `rucket.model.device_numbers`.

    Attributes:
        storage_classes: the sorted classes to which the device is dedicated, if any.
        is_active: whether the device is configured to receive new blobs.
    """

    number: Annotated[int, msgspec.Meta(ge=0, le=255)]
    storage_classes: tuple[str, ...]
    is_active: bool


class ClusterNode(Record, frozen=True):
    """A node of a multi-node cluster.

    Attributes:
        address: the ``HOST:PORT`` at which peers reach the node for metadata replication.
        location: the node's failure domains, such as ``zone=a,rack=7``.
        weight: the node's relative share of the stored data.
        may_vote: whether the node may become a voter.
        is_out: whether the node has been down for so long that peers re-create its replicas.
        maintenance_until_ms: the end of the maintenance window in Unix milliseconds, or 0 if there
            is none. The node is not marked out during the window.
        has_joined: whether the node has ever joined. Nodes set this flag themselves, starting with
            cluster version 3.
        disk_count: the number of independent disks that store the node's blobs, including failed
            disks. Nodes report both counts starting with cluster version 8.
        writable_disk_count: how many of those disks currently accept new fragments.
        devices: the node's current and former devices, starting with cluster version 9.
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
    disk_count: int = 1
    writable_disk_count: int = 1
    devices: tuple[NodeDevice, ...] = ()


class PlacementChoice(Record, frozen=True):
    """Specifies how blob replicas are distributed across the nodes of a cluster.

    Attributes:
        rule: the widest failure domain to spread replicas over (`rucket.cluster.placement.Rule`).
        copy_count: the number of replicas of each blob that is not erasure-coded.
        is_per_disk: whether a node may hold one fragment of a blob on each of its disks. This
            requires cluster version 8.
    """

    rule: str
    copy_count: int
    is_per_disk: bool = False

    def __str__(self) -> str:
        return f"{self.copy_count} copies, {self.rule}" + ", fragments per disk" * self.is_per_disk


class AgreedPlacement(Record, frozen=True):
    """The cluster-wide placement settings, which determine where each blob is stored.

    Attributes:
        choice: the last placement that all nodes agreed on, or None if they have never agreed.
        by_node: the placement in each node's configuration.
    """

    choice: PlacementChoice | None = None
    by_node: dict[str, PlacementChoice] = {}


class LastChanges(Record, frozen=True):
    """The attributes of a deleted version, in case a lock brings the version back.

    Attributes:
        changed: the time of the last change to ``tags`` and ``acl``. An attribute that is not
            listed here has no value.
    """

    version: VersionName
    changed: dict[str, Hlc]
    tags: dict[str, str]
    acl: bytes | None


class Tombstone(Record, frozen=True):
    """Records a deletion, so that a delayed replication message cannot undo it.

    Attributes:
        hlc: the time of the deletion.
        seen: see `VersionHistory.seen`.
        noted_hlc: the time at which this region learned of the deletion.
        owner_id: the bucket's owner. The tombstone does not apply to another owner's bucket of the
            same name. An empty value matches any owner.
        move: set if the version was moved, renamed or copied.
        last_changes: set if the tags or the ACL had been changed. Requires cluster version 9.
    """

    hlc: Hlc
    region: str
    seen: dict[str, Hlc] = {}
    noted_hlc: Hlc = 0
    owner_id: str = ""
    move: Move | None = None
    last_changes: LastChanges | None = None


class Conflict(Record, frozen=True):
    """A version that lost to a concurrent write in another region.

    Attributes:
        metadata: the metadata of the losing version.
        content: the content of the losing version, if no other row still references it.
        is_hidden: whether the losing version exists only in this record.
        noted_hlc: the time at which this region learned of the conflict.
    """

    metadata: ObjectMetadata
    content: Content
    winner: VersionName
    is_hidden: bool
    noted_hlc: Hlc


class Register(Record, frozen=True):
    """A last-writer-wins register: the timestamp of an entity's last update or deletion.

    Attributes:
        detail: information that is retained about a deleted entity.
    """

    hlc: Hlc
    is_removed: bool = False
    detail: str = ""


class StreamPosition(Record, frozen=True):
    """The position of a replication stream or other consumer in the log.

    Attributes:
        sequence_number: the last record that has been fully processed.
    """

    sequence_number: Annotated[int, msgspec.Meta(ge=0)]
    hlc: Hlc


class AccessKey(Record, frozen=True):
    """An access key.

    Attributes:
        sealed_secret: the encrypted secret, which `rucket.service.identity.users` decrypts.
        sealed_for: the user's name when the secret was encrypted. Empty if the name is unchanged.
        user_created_hlc: the user's creation time, which distinguishes users that had the same ID.
            It is 0 for keys created before cluster version 4.
    """

    access_key_id: str
    user_name: str
    sealed_secret: bytes
    created_hlc: int = 0
    sealed_for: str = ""
    user_created_hlc: Hlc = 0
