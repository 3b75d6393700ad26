"""The log commands, which represent every possible change to metadata.

A command is a request. `rucket.state.apply` decides the outcome in log order, using only the
command, its timestamp and the rows. Conditions such as If-Match are therefore part of the command.
A gateway's snapshot may be stale, so commands identify the state they rely on by ID (`bucket_id`, a
part's `version_id`, a blob ID), and `apply` checks those IDs again.

A command is encoded as a MessagePack array of the tag followed by the fields. Tags and field
positions must never change. New fields are appended and have defaults, and new commands take the
next tag. An unknown command stops the node with `UnknownFormatError`, because it comes from a newer
version of Rucket. Decoding validates the IDs and numbers that form row keys, so `apply` can handle
every decoded command.

`region` is the originating region in a multi-region deployment. If it is set, `apply` records the
history that other regions need. The field is empty if there is only a single region.

`blobs_begun_hlc` is a log timestamp at which the command's new blobs did not exist yet. It is 0 if
the command has no new blobs (`rucket.state.rules.abandoned_blobs`).
"""

from __future__ import annotations

from typing import TYPE_CHECKING, Annotated, Literal, get_args

import msgspec

from rucket.model.buckets.notifications import EventOrigin  # noqa: TC001 -- msgspec reads annotations
from rucket.model.encoding.decoders import msgpack_decoder
from rucket.model.entities import Entity, EntityWrite  # noqa: TC001 -- msgspec reads annotations
from rucket.model.errors import UnknownFormatError
from rucket.model.formats import unknown_format
from rucket.model.objects.encryption import KeyId  # noqa: TC001 -- msgspec reads annotations
from rucket.model.records import (
    UNDECODABLE,
    AccessKey,
    BucketNumber,
    BucketState,
    Content,
    CopiedVersion,
    Extent,
    Hlc,
    Id,
    Move,
    MultipartUpload,
    NodeDevice,
    NodeState,
    ObjectMetadata,
    Part,
    PartNumber,
    PlacementChoice,
    Record,
    Restoration,
    Retention,
    StreamPosition,
    Tombstone,
    User,
    VersionName,
)
from rucket.model.setting_requests import Dependencies  # noqa: TC001 -- msgspec reads annotations
from rucket.ports.index import Table  # noqa: TC001 -- msgspec reads annotations

if TYPE_CHECKING:
    from collections.abc import Callable


class WriteCondition(Record, frozen=True):
    """The preconditions of a write. ETags are unquoted, and ``*`` matches any object.

    Attributes:
        if_match: The current object must have one of these ETags.
        if_none_match: The current object must have none of these ETags.
    """

    if_match: tuple[str, ...] = ()
    if_none_match: tuple[str, ...] = ()


class DeleteCondition(Record, frozen=True):
    """The preconditions of a delete. Fields that are None impose no condition.

    Source: S3 API, DeleteObject (If-Match, x-amz-if-match-size, x-amz-if-match-last-modified-time).
    """

    if_match: str | None = None
    if_match_size_bytes: int | None = None
    if_match_last_modified_s: int | None = None


class ExaminedRules(Record, frozen=True):
    """The bucket settings on which a lifecycle action is based
    (`rucket.state.versions.expirations`).

    Attributes:
        deadline_ms: The latest log time for the action, or 0. Other regions may change the
            settings, so the knowledge that they have not done so expires.
    """

    bucket_name: str
    digest: bytes
    deadline_ms: int = 0


class ExaminedVersion(Record, frozen=True):
    """The state of a version on which a lifecycle action is based.

    Attributes:
        revision: See `rucket.state.versions.revisions`.
        newer: A newer version that must still exist, or None if this version must be the newest.
        keep_count: The number of newer noncurrent versions that must exist.
    """

    name: VersionName
    revision: str
    newer: VersionName | None = None
    keep_count: Annotated[int, msgspec.Meta(ge=0, lt=1 << 31)] = 0


class Expiration(Record, frozen=True):
    """Restricts a deletion to the version that a lifecycle rule has expired.

    Attributes:
        marker_hlc: The timestamp for a new delete marker, or 0 for that of the log entry. All
            writes that have yet to arrive from other regions are newer, so they stay current.
        marker_has_id: Whether the marker gets a version ID although versioning is suspended,
            because a null marker would replace an older null version.
    """

    rules: ExaminedRules
    version: ExaminedVersion
    marker_hlc: Hlc = 0
    marker_has_id: bool = False


class HomeLease(Record, frozen=True):
    """Restricts a conditional write to the time in which its region is the bucket's home.

    Requires cluster version 9.

    Attributes:
        placement_hlc: The last change to the bucket's multi-region settings. A later change ends
            the lease.
        until_ms: The latest timestamp that the write may have, or 0 for no limit.
    """

    bucket_name: str
    placement_hlc: Hlc
    until_ms: Annotated[int, msgspec.Meta(ge=0)] = 0


class CreateBucket(Record, frozen=True, tag=1):
    """Creates a bucket. Has no effect if the same owner already has the bucket.

    `versioning` and `configurations` are the initial values of those fields in `BucketInfo`.
    """

    commit_id: Id
    name: str
    owner_id: str
    location: str = ""
    home_region: str = ""
    versioning: str = ""
    configurations: dict[str, bytes] = {}
    region: str = ""


class DeleteBucket(Record, frozen=True, tag=2):
    """Deletes an empty bucket and its incomplete uploads."""

    commit_id: Id
    bucket_id: BucketNumber
    name: str
    region: str = ""


class PutObject(Record, frozen=True, tag=3):
    """Creates a new current version of an object, with `commit_id` as the version ID.

    `shares_blobs` indicates that the blobs of `content` already belong to another object
    (CopyObject). If any such blob is no longer in use, the source has changed and the command is
    rejected.

    `bucket_name` and `is_copy` are used for events (`rucket.state.delivery.events`). `versioning`
    is the bucket's versioning state as seen by the gateway. If that state has changed, the command
    is rejected and the gateway retries.

    If `authorization_epoch` is not 0, the command is rejected unless that epoch is still current
    (`rucket.state.access.authorization_epoch`). The field requires cluster version 5.

    `moved_from` is the former name of a moved object that keeps its stored bytes
    (`rucket.state.versions.moves`). The field requires cluster version 7.

    `copied_from` is the source of a copy. It is ignored below cluster version 10.
    """

    commit_id: Id
    bucket_id: BucketNumber
    key: str
    metadata: ObjectMetadata
    content: Content
    condition: WriteCondition = WriteCondition()
    shares_blobs: bool = False
    bucket_name: str = ""
    is_copy: bool = False
    versioning: str = ""
    region: str = ""
    blobs_begun_hlc: int = 0
    authorization_epoch: int = 0
    moved_from: tuple[str, VersionName] | None = None
    home_lease: HomeLease | None = None
    copied_from: CopiedVersion | None = None


class DeleteObject(Record, frozen=True, tag=4):
    """Deletes an object. Deleting a missing object succeeds, unless the condition requires an ETag.

    If `version` is set, that version is permanently deleted. Otherwise, an unversioned bucket
    deletes the current version. A versioned bucket adds a delete marker with `commit_id` as its
    version ID and `requester_id` as its owner. `versioning` works as in `PutObject`.

    `bypasses_governance` indicates that the requester is allowed to bypass governance retention and
    has asked to do so. `asked_at_ms` is the wall-clock time of the request, or 0 if no version is
    permanently deleted. A retention period expires only when both this time and the HLC timestamp
    are past its end, because the HLC stays ahead after a clock error.

    `expiration` is set by the lifecycle job, and requires cluster version 6. `move` is set if the
    deletion completes a move, and requires cluster version 7.
    """

    commit_id: Id
    bucket_id: BucketNumber
    key: str
    condition: DeleteCondition = DeleteCondition()
    bucket_name: str = ""
    versioning: str = ""
    version: VersionName | None = None
    requester_id: str = ""
    bypasses_governance: bool = False
    asked_at_ms: int = 0
    region: str = ""
    expiration: Expiration | None = None
    move: Move | None = None
    home_lease: HomeLease | None = None


class CreateMultipartUpload(Record, frozen=True, tag=5):
    """Starts a multipart upload, with `commit_id` as the upload ID."""

    commit_id: Id
    bucket_id: BucketNumber
    key: str
    upload: MultipartUpload


class PutPart(Record, frozen=True, tag=6):
    """Adds a part to an upload, replacing any part with the same number.

    `commit_id` becomes the version ID of the part. If `replaces` is set, the outcome is
    `Conflicted` unless the stored part has that version ID. This requires cluster version 10.
    """

    commit_id: Id
    bucket_id: BucketNumber
    key: str
    upload_id: bytes
    part_number: PartNumber
    part: Part
    content: Content
    shares_blobs: bool = False
    blobs_begun_hlc: int = 0
    replaces: bytes = b""


class ChosenPart(Record, frozen=True):
    """A part selected for the final object, with the version ID that the gateway read."""

    part_number: PartNumber
    version_id: bytes


class CompleteMultipartUpload(Record, frozen=True, tag=7):
    """Assembles an object from the parts of an upload, with `commit_id` as the version ID.

    `metadata` and `content` were built from `parts`. If any of those parts has since been replaced,
    the command is rejected and the gateway retries. `parts_digest` identifies the request's part
    list, so that a repeated request gets the same response.
    """

    commit_id: Id
    bucket_id: BucketNumber
    key: str
    upload_id: bytes
    parts: tuple[ChosenPart, ...]
    parts_digest: bytes
    metadata: ObjectMetadata
    content: Content
    condition: WriteCondition = WriteCondition()
    bucket_name: str = ""
    versioning: str = ""
    region: str = ""
    home_lease: HomeLease | None = None


class AbortMultipartUpload(Record, frozen=True, tag=8):
    """Aborts an upload and releases its parts.

    `rules` is set by the lifecycle job, and requires cluster version 6.
    """

    commit_id: Id
    bucket_id: BucketNumber
    key: str
    upload_id: bytes
    rules: ExaminedRules | None = None


class PutUser(Record, frozen=True, tag=9):
    """Creates a user if `must_be_new` is set, and otherwise updates an existing user."""

    commit_id: Id
    user: User
    must_be_new: bool = False
    region: str = ""
    dependencies: Dependencies | None = None


class DeleteUser(Record, frozen=True, tag=10):
    """Deletes a user who owns no buckets, along with the user's access keys."""

    commit_id: Id
    name: str
    region: str = ""


class PutAccessKey(Record, frozen=True, tag=11):
    """Adds an access key to a user. An existing access key is never reassigned."""

    commit_id: Id
    access_key: AccessKey
    region: str = ""
    dependencies: Dependencies | None = None


class DeleteAccessKey(Record, frozen=True, tag=12):
    """Deletes an access key."""

    commit_id: Id
    user_name: str
    access_key_id: str
    region: str = ""


class ForgetGarbage(Record, frozen=True, tag=13):
    """Removes blobs from the garbage list after they have been deleted from the devices."""

    commit_id: Id
    blob_ids: tuple[bytes, ...]


class RewrapDataKey(Record, frozen=True, tag=14):
    """Rewraps an object's data key with another master key. The object data does not change.

    The encryption record is replaced by `record` only if it still equals `expected`. If `upload_id`
    is set, the command applies to that incomplete upload and `version_id` is empty. `hlc` is the
    timestamp of the version. It is 0 in commands that were written before Rucket supported
    versioning, and then refers to the current version. From cluster version 10, an empty `expected`
    matches an unencrypted upload, which thereby becomes encrypted.
    """

    commit_id: Id
    bucket_id: BucketNumber
    key: str
    version_id: bytes
    expected: bytes
    record: bytes
    upload_id: bytes = b""
    hlc: int = 0


class PutBucketConfiguration(Record, frozen=True, tag=15):
    """Sets a bucket's configuration document, or deletes it if `document` is None.

    `configuration` is a key of `BucketInfo.configurations`. `seen` has the `document_digest` of
    each document that the request was checked against. The outcome is `Conflicted` if one differs.
    """

    commit_id: Id
    bucket_id: BucketNumber
    bucket_name: str
    configuration: str
    document: bytes | None = None
    region: str = ""
    dependencies: Dependencies | None = None
    seen: tuple[tuple[str, bytes], ...] = ()


class PutBucketVersioning(Record, frozen=True, tag=16):
    """Enables or suspends versioning on a bucket."""

    commit_id: Id
    bucket_id: BucketNumber
    bucket_name: str
    versioning: str
    region: str = ""
    dependencies: Dependencies | None = None


class ObjectChanges(Record, frozen=True):
    """In-place changes to a version. A value of None leaves the attribute unchanged.

    A `retention` without a mode removes the retention.
    """

    tags: dict[str, str] | None = None
    acl: bytes | None = None
    retention: Retention | None = None
    legal_hold: bool | None = None
    restoration: Restoration | None = None


class ChangeObject(Record, frozen=True, tag=17):
    """Modifies a version in place, without changing its data or Last-Modified.

    Attributes:
        version: The version to modify, or None for the newest version.
        bypasses_governance, asked_at_ms: See `DeleteObject`.
    """

    commit_id: Id
    bucket_id: BucketNumber
    key: str
    version: VersionName | None
    changes: ObjectChanges
    bypasses_governance: bool = False
    bucket_name: str = ""
    asked_at_ms: int = 0
    region: str = ""


class MoveContent(Record, frozen=True, tag=18):
    """Moves a version to different blobs, optionally in a different storage class.

    The command applies only if the version's content still equals `expected`. Each blob in
    `content` is either new or already belonged to the version.
    """

    commit_id: Id
    bucket_id: BucketNumber
    key: str
    version: VersionName
    expected: Content
    content: Content
    storage_class: str
    blobs_begun_hlc: int = 0


class ClearLeftovers(Record, frozen=True, tag=19):
    """Processes a batch of deferred deletions that earlier commands left behind."""

    commit_id: Id


class RenameObject(Record, frozen=True, tag=20):
    """Renames an object in an unversioned bucket, replacing any object at the new key.

    The gateway evaluates the conditions against its snapshot. If either object has since been
    replaced, the command is rejected and the gateway retries. Last-Modified and all other metadata
    are preserved.

    Attributes:
        source_key, source: The object to rename.
        replaced: The existing object at `key`, or None.
        placement_group: The placement group of `key`.
        size_bytes, etag, owner_id: Properties of the object, used for the event.
    """

    commit_id: Id
    bucket_id: BucketNumber
    source_key: str
    source: VersionName
    key: str
    replaced: VersionName | None
    placement_group: int
    bucket_name: str
    size_bytes: int
    etag: str
    owner_id: str
    region: str = ""
    home_lease: HomeLease | None = None


class ChangeClusterNode(Record, frozen=True, tag=21):
    """Adds a node to the cluster or updates a node. Fields that are None are left unchanged.

    For a removed node, only the state can be changed. When a node registers itself, the command has
    an address and no state. `is_out` and `maintenance_until_ms` require cluster version 3, the
    disk counts require version 8, and `devices` requires version 9.
    """

    commit_id: Id
    name: str
    address: str | None = None
    location: str | None = None
    weight: float | None = None
    may_vote: bool | None = None
    state: NodeState | None = None
    is_out: bool | None = None
    maintenance_until_ms: int | None = None
    disk_count: int | None = None
    writable_disk_count: int | None = None
    devices: tuple[NodeDevice, ...] | None = None


class PauseMoving(Record, frozen=True, tag=22):
    """Pauses or resumes rebalancing, which moves blobs that are misplaced but fully replicated."""

    commit_id: Id
    is_paused: bool


class ForgetCluster(Record, frozen=True, tag=23):
    """Removes all membership information when the cluster is dissolved or bootstrapped again."""

    commit_id: Id


class StreamNote(Record, frozen=True):
    """A key-value pair that is stored with a stream. A value of None deletes the pair."""

    key: bytes
    value: bytes | None


class NoteStream(Record, frozen=True, tag=24):
    """Saves a stream's position and notes, so that any node can resume the stream.

    A stream delivers log entries to external consumers.

    Attributes:
        position: The new position, or None to leave the position unchanged.
        only_advances: Ignore a position that is behind the stored position. Requires cluster
            version 4.
    """

    commit_id: Id
    name: str
    position: StreamPosition | None
    notes: tuple[StreamNote, ...] = ()
    only_advances: bool = False


class EndStream(Record, frozen=True, tag=25):
    """Deletes a stream, so that the log is no longer retained for it."""

    commit_id: Id
    name: str


class ImportTerms(Record, frozen=True):
    """The conditions under which an import stores a version.

    Attributes:
        replaced: The version that must currently have the new version's ID, if any.
        asked_at_ms: See `DeleteObject`.
    """

    pass_id: str
    replaced: VersionName | None = None
    asked_at_ms: int = 0


class EventName(Record, frozen=True):
    """Identifies an event by ``BUCKET/KEY`` and the timestamp of its log record."""

    path: Annotated[str, msgspec.Meta(min_length=1)]
    hlc: Hlc


class SetAsideEvent(Record, frozen=True):
    """An event that waits outside the log (`rucket.state.set_aside`).

    The message is encoded for each attempt, so a corrected `format` setting applies to it. Most
    fields are those of `rucket.state.delivery.events.Event`.

    Attributes:
        due_ms: The wall-clock time of the next attempt.
        error: The last error. It is empty if the event only waits for an earlier event.
    """

    name: EventName
    kind: str
    commit_id: bytes
    rule_id: str
    bucket_owner_id: str
    size_bytes: int
    etag: str
    version_id: str
    origin: EventOrigin | None
    is_expiration: bool
    metadata: ObjectMetadata | None
    changes: ObjectChanges | None
    due_ms: Annotated[int, msgspec.Meta(ge=0)] = 0
    error: str = ""
    failure_count: Annotated[int, msgspec.Meta(ge=0)] = 0


class SetEventsAside(Record, frozen=True, tag=53):
    """Stores events so that a notification target can pass them. Requires cluster version 6."""

    commit_id: Id
    target: str
    events: tuple[SetAsideEvent, ...]


class UpdateSetAsideEvents(Record, frozen=True, tag=54):
    """Reschedules events, or removes them if `due_ms` is None. Requires cluster version 6.

    `error` records a failed attempt.
    """

    commit_id: Id
    target: str
    names: tuple[EventName, ...]
    due_ms: Annotated[int, msgspec.Meta(ge=0)] | None
    error: str = ""


class MergeVersion(Record, frozen=True, tag=26):
    """Inserts a version or delete marker from another region, ordered by its timestamp.

    If `upload_id` is set, `content` refers to the parts of that upload
    (`rucket.state.commands.PutPart`), and the upload at `upload_key` is ended. If `winner` is set,
    the version has lost a conflict to that version and is stored as hidden.

    `bucket` replaces `bucket_id` if the bucket has been deleted here. It requires cluster version 6
    (`rucket.state.rules.bucket_revival`).

    `imported` is set if the version comes from an import. The upload then belongs to the version's
    own bucket and key. It requires cluster version 6 (`rucket.state.rules.import_rules`).

    `overtakes` applies to a delete marker, and works as in `MergeRemoval`.
    """

    commit_id: Id
    bucket_id: BucketNumber
    bucket_name: str
    key: str
    metadata: ObjectMetadata
    content: Content
    upload_id: bytes = b""
    upload_key: str = ""
    winner: VersionName | None = None
    blobs_begun_hlc: int = 0
    bucket: BucketState | None = None
    imported: ImportTerms | None = None
    overtakes: bool = False


class ChangeImport(Record, frozen=True, tag=48):
    """Begins a pass of an import, or ends the import. Requires cluster version 6."""

    commit_id: Id
    bucket_id: BucketNumber
    bucket_name: str
    action: Literal["begin", "finish", "abandon"]
    source: str = ""
    pass_id: str = ""
    region: str = ""


class ChangeImportedVersion(Record, frozen=True, tag=49):
    """Changes an imported version, or deletes it if `changes` is None.

    Requires cluster version 6.
    """

    commit_id: Id
    bucket_id: BucketNumber
    bucket_name: str
    key: str
    version: VersionName
    pass_id: str
    changes: ObjectChanges | None = None
    asked_at_ms: int = 0


class MergeRemoval(Record, frozen=True, tag=27):
    """Deletes a version that was permanently deleted in another region.

    `version` is `NULL_VERSION` for objects in an unversioned bucket.

    `overtakes` is set if earlier writes of the deleting region may still be in transit
    (`rucket.state.rules.overtaking_deletions`). It is ignored below cluster version 10.
    """

    commit_id: Id
    bucket_id: BucketNumber
    bucket_name: str
    key: str
    version: VersionName
    tombstone: Tombstone
    overtakes: bool = False


class MergeBucket(Record, frozen=True, tag=28):
    """Merges the state of a bucket from another region, keeping whichever parts are newer.

    `is_needed` indicates that the bucket contains objects. In that case, the bucket is restored if
    this region has deleted it.
    """

    commit_id: Id
    state: BucketState
    is_needed: bool = False


class MergeUser(Record, frozen=True, tag=29):
    """Applies another region's change to a user. If `user` is None, the change is a deletion.

    `changed_hlc` is the timestamp of the change. `removed` lists the deleted users who had this
    name. It maps each canonical ID to the time when that user and their access keys were deleted.
    `facts` holds the user's attributes. They are merged individually in cluster version 4 and
    later, and ignored in earlier versions.
    """

    commit_id: Id
    name: str
    user: User | None
    changed_hlc: Hlc
    removed: dict[str, Hlc] = {}
    facts: tuple[Entity, ...] = ()


class MergeAccessKey(Record, frozen=True, tag=30):
    """Applies another region's change to an access key. `canonical_id` identifies its owner."""

    commit_id: Id
    access_key_id: str
    access_key: AccessKey | None
    changed_hlc: Hlc
    canonical_id: str = ""


class JoinRegions(Record, frozen=True, tag=31):
    """Joins multi-region replication as the region `name`, or leaves if `name` is empty."""

    commit_id: Id
    name: str


class ForgottenRow(Record, frozen=True):
    """Identifies a row by key. Matches only if the row was recorded at `noted_hlc`."""

    key: bytes
    noted_hlc: Hlc


class ForgetHistory(Record, frozen=True, tag=32):
    """Removes expired conflicts and any tombstones that are no longer needed by any region."""

    commit_id: Id
    tombstones: tuple[ForgottenRow, ...] = ()
    conflicts: tuple[ForgottenRow, ...] = ()


class MoveExtent(Record, frozen=True, tag=33):
    """Updates one extent of a row to refer to a different blob. Nothing else changes.

    The command applies only if the row still references `extent`. `moved` contains the same bytes.

    Attributes:
        table: OBJECTS, OBJECT_VERSIONS, PARTS or CONFLICTS.
        shares_blobs: See `PutObject`.
    """

    commit_id: Id
    table: Table
    row_key: bytes
    extent: Extent
    moved: Extent
    shares_blobs: bool = False
    blobs_begun_hlc: int = 0


class RaiseClusterVersion(Record, frozen=True, tag=34):
    """Activates a cluster version that all nodes support (`rucket.state.cluster_version`)."""

    commit_id: Id
    version: Annotated[int, msgspec.Meta(ge=0, lt=1 << 16)]


class DeclarePlacement(Record, frozen=True, tag=35):
    """Declares the placement that a node is configured with.

    The cluster's placement changes once all nodes declare the same placement.
    """

    commit_id: Id
    node: str
    choice: PlacementChoice


class GiveBucket(Record, frozen=True, tag=36):
    """Transfers a bucket and all its objects, whoever owns them, to a new owner.

    ACL grants no longer apply afterwards.

    Attributes:
        ownership: The ownership controls document that makes the bucket owner own all objects.
    """

    commit_id: Id
    bucket_id: BucketNumber
    bucket_name: str
    owner_id: str
    ownership: bytes


class AbandonBlobs(Record, frozen=True, tag=37):
    """Prevents later commands from referencing these blobs, so that they can be deleted as orphans.

    Requires cluster version 4. See `rucket.state.rules.abandoned_blobs`.
    """

    commit_id: Id
    blob_ids: tuple[Id, ...]


class PutEntities(Record, frozen=True, tag=38):
    """Writes or deletes replicated entities atomically (`rucket.state.regions.entities`).

    `seen` has the stored values from which the writes were derived. The outcome is `Conflicted` if
    one differs. Older nodes ignore this field, so it is empty before cluster version 9.
    """

    commit_id: Id
    writes: tuple[EntityWrite, ...]
    region: str = ""
    dependencies: Dependencies | None = None
    seen: tuple[EntityWrite, ...] = ()


class MergeEntities(Record, frozen=True, tag=39):
    """Merges entities from another region or a backup, using the merge rule of each kind."""

    commit_id: Id
    entities: tuple[Entity, ...]


class ConvertUsers(Record, frozen=True, tag=40):
    """Converts the next batch of users from whole records to individually replicated attributes.

    See `rucket.state.rules.user_conversion`.
    """

    commit_id: Id


class CreateIamUser(Record, frozen=True, tag=42):
    """Creates an IAM user together with the user's initial attributes. Requires cluster version 5.

    `root_created_hlc` identifies the account's root user, and is 0 for a configured root user.
    """

    commit_id: Id
    user: User
    writes: tuple[EntityWrite, ...]
    root_created_hlc: Hlc
    region: str = ""
    dependencies: Dependencies | None = None


class DeleteIamUser(Record, frozen=True, tag=43):
    """Deletes the IAM user with this name and ID, unless the user has access keys or policies.

    Requires cluster version 5.
    """

    commit_id: Id
    name: str
    user_id: str
    region: str = ""


class DeclaredSettings(Record, frozen=True):
    """A node's shared settings (`rucket.state.keys.shared_settings`).

    Attributes:
        values: The value or the fingerprints of each setting, by the name of the setting.
        unchecked: The keys that the node is still trying on the stored data.
        disproved: The keys that have stored data, of which the node can decrypt nothing.
    """

    values: dict[str, tuple[bytes, ...]]
    unchecked: tuple[str, ...] = ()
    disproved: tuple[str, ...] = ()

    def value_of(self, setting: str) -> tuple[bytes, ...]:
        """Returns the value of a setting, which is empty if the node lacks the setting."""
        return self.values.get(setting, ())


class DeclareMasterKeys(Record, frozen=True, tag=45):
    """Declares a node's master keys (`rucket.state.keys.master_keys`). Requires cluster version 6.

    Attributes:
        node: The name of the node, or an empty string for a standalone server.
        key_ids: The node's keys, starting with the first key in its configuration.
        peers: All nodes that the node knows of, including nodes that have not registered yet.
        required: The keys without which the node refuses to start.
        settings: The node's other keys and shared settings. Requires cluster version 10.
    """

    commit_id: Id
    node: str
    key_ids: tuple[KeyId, ...]
    peers: tuple[str, ...] = ()
    required: tuple[KeyId, ...] = ()
    settings: DeclaredSettings | None = None


class CountMasterKeyUsage(Record, frozen=True, tag=46):
    """Extends the counters of `rucket.state.keys.master_key_usage`. Requires cluster version 6.

    The command applies only if `position` is the first uncounted row. If `position` is None and
    all rows have been counted, the counters are discarded so that counting starts again.
    """

    commit_id: Id
    position: bytes | None
    row_count: Annotated[int, msgspec.Meta(ge=1, le=10_000)]


class RewrapConflict(Record, frozen=True, tag=47):
    """Like `RewrapDataKey`, for a row of CONFLICTS. Requires cluster version 6."""

    commit_id: Id
    row_key: bytes
    expected: bytes
    record: bytes


class ResealedSecret(Record, frozen=True):
    """Two encryptions of the secret of an access key, or of an entity of `entity_kind`."""

    key_id: str
    expected: bytes
    sealed: bytes
    entity_kind: int | None = None


class ResealSecrets(Record, frozen=True, tag=55):
    """Replaces the encrypted secrets that have the expected value. Requires cluster version 9."""

    commit_id: Id
    secrets: tuple[ResealedSecret, ...]


class BoundPolicy(Record, frozen=True):
    """A policy before and after binding. `owner` is a bucket's name or a role's ID."""

    owner: str
    is_role: bool
    expected: bytes
    bound: bytes


class BindGrants(Record, frozen=True, tag=56):
    """Binds the grants of earlier releases to IDs. Requires cluster version 10 in all regions.

    See `rucket.state.rules.grant_binding`.
    """

    commit_id: Id
    policies: tuple[BoundPolicy, ...]


Command = (
    CreateBucket
    | DeleteBucket
    | PutObject
    | DeleteObject
    | CreateMultipartUpload
    | PutPart
    | CompleteMultipartUpload
    | AbortMultipartUpload
    | PutUser
    | DeleteUser
    | PutAccessKey
    | DeleteAccessKey
    | ForgetGarbage
    | AbandonBlobs
    | RewrapDataKey
    | RewrapConflict
    | ResealSecrets
    | DeclareMasterKeys
    | CountMasterKeyUsage
    | PutBucketConfiguration
    | PutBucketVersioning
    | ChangeObject
    | MoveContent
    | ClearLeftovers
    | RenameObject
    | ChangeClusterNode
    | PauseMoving
    | ForgetCluster
    | NoteStream
    | EndStream
    | SetEventsAside
    | UpdateSetAsideEvents
    | MergeVersion
    | ChangeImport
    | ChangeImportedVersion
    | MergeRemoval
    | MergeBucket
    | MergeUser
    | MergeAccessKey
    | JoinRegions
    | ForgetHistory
    | MoveExtent
    | RaiseClusterVersion
    | GiveBucket
    | DeclarePlacement
    | PutEntities
    | MergeEntities
    | ConvertUsers
    | BindGrants
    | CreateIamUser
    | DeleteIamUser
)

SettingCommand = (
    PutBucketConfiguration
    | PutBucketVersioning
    | PutUser
    | CreateIamUser
    | PutAccessKey
    | PutEntities
)
"""The commands whose requests are recorded if they have `dependencies`, from cluster version 9.

See `rucket.state.grants.request_recording`.
"""


class Audited(Record, frozen=True, tag=41):
    """An envelope for a command and its audit record. Requires cluster version 5.

    `decode_command` returns the enclosed command, so most readers of the log ignore envelopes.

    Attributes:
        command: The encoded command, which has the same commit ID and is not an envelope.
        record: A JSON object (`rucket.state.delivery.audit_outbox`).
        sinks: The names of the audit sinks to deliver the record to.
    """

    commit_id: Id
    command: bytes
    record: bytes
    sinks: tuple[str, ...]


class Attributed(Record, frozen=True, tag=44):
    """An envelope that records what caused a change to an object. Requires cluster version 5.

    Only event notifications use the origin (`rucket.state.delivery.events`). `command` holds the
    encoded command, as in `Audited`.
    """

    commit_id: Id
    command: bytes
    origin: EventOrigin


Envelope = Audited | Attributed

COMMAND_FORMAT_VERSION = 2
_PREFIX = bytes([COMMAND_FORMAT_VERSION])

_encoder = msgspec.msgpack.Encoder()
_decode = msgpack_decoder(Command | Envelope).decode
_decoders: dict[int, Callable[[memoryview], Command | Envelope]] = {1: _decode, 2: _decode}
"""The decoder for each `format_version`. Versions 1 and 2 have the same encoding, but handle large
deletions differently (`rucket.state.versions.deferred_deletions`).
"""

_newest_tag = max(kind.__struct_config__.tag for kind in get_args(Command | Envelope))


class MalformedCommandError(ValueError):
    """The payload is not a valid command."""


def encode_command(command: Record) -> bytes:
    """Encodes a command as a `format_version` byte followed by MessagePack."""
    return _PREFIX + _encoder.encode(command)


def decode_command(payload: bytes | memoryview) -> Command:
    """Decodes a payload that `encode_command` produced.

    Raises:
        UnknownFormatError: The command was written by a newer version of Rucket.
        MalformedCommandError: The payload is not a valid command.
    """
    decoded = decode_envelope(payload)
    return enclosed_command(decoded) if isinstance(decoded, Envelope) else decoded


def enclosed_command(envelope: Envelope) -> Command:
    """Extracts the command from an envelope. Raises the same errors as `decode_command`."""
    command = decode_envelope(envelope.command)
    if isinstance(command, Envelope) or command.commit_id != envelope.commit_id:
        raise MalformedCommandError(
            "a command envelope is malformed: it contains another envelope, or a command with a "
            "different commit ID"
        )
    return command


def decode_envelope(payload: bytes | memoryview) -> Command | Envelope:
    """Like `decode_command`, but does not unwrap an `Audited` or `Attributed` envelope."""
    if not payload:
        raise MalformedCommandError("an empty payload is not a valid command")
    decode = _decoders.get(payload[0])
    if decode is None:
        raise unknown_format("a command", payload[0], _decoders)
    try:
        return decode(memoryview(payload)[1:])
    except UNDECODABLE as error:
        _refuse_newer_command(payload)
        raise MalformedCommandError(str(error)) from error


def _refuse_newer_command(payload: bytes | memoryview) -> None:
    try:
        fields = msgspec.msgpack.decode(memoryview(payload)[1:])
    except UNDECODABLE:
        return
    tag = fields[0] if isinstance(fields, list) and fields else None
    if isinstance(tag, int) and tag > _newest_tag:
        raise UnknownFormatError("a command", tag, _newest_tag, "tag")
