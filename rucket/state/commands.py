"""The commands: every way in which metadata can change, as a value that goes into the log.

A command is a wish; `rucket.state.apply` decides its outcome, in log order, from nothing but the
command, its stamp and the rows. So conditions (If-Match …) are part of a command, and a gateway's
findings from a snapshot are only as good as the ids by which the command names them (`bucket_id`, a
part's `version_id`, a blob): apply checks them again.

Encoding: a MessagePack array, the tag first, then the fields in order. Tags and positions are
forever; new fields go to the end and have defaults, new commands get the next tag. A command a node
doesn't know stops it (`UnknownFormatError`): it was written by a newer Rucket. Ids and numbers that
keys of rows are made of are checked by decoding, so that `apply` has a row for every command that
decodes.

`region` is the origin of a command, where regions replicate: `apply` then notes the history that
the others need. It is empty on a server that is the only region.

`blobs_begun_hlc` is a timestamp of the log at which the command's new blobs did not exist yet. It
is 0 if the command has no new blobs (`rucket.state.rules.abandoned_blobs`).
"""

from __future__ import annotations

from typing import TYPE_CHECKING, Annotated, get_args

import msgspec

from rucket.model.entities import Entity, EntityWrite  # noqa: TC001 -- msgspec reads annotations
from rucket.model.errors import UnknownFormatError
from rucket.model.formats import unknown_format
from rucket.model.records import (
    UNDECODABLE,
    AccessKey,
    BucketNumber,
    BucketState,
    Content,
    Extent,
    Hlc,
    Id,
    MultipartUpload,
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
from rucket.ports.index import Table  # noqa: TC001 -- msgspec reads annotations

if TYPE_CHECKING:
    from collections.abc import Callable


class WriteCondition(Record, frozen=True):
    """When a write may happen. Entity tags without quotes; ``*`` stands for any object.

    Attributes:
        if_match: the current object must have one of these.
        if_none_match: the current object must have none of these.
    """

    if_match: tuple[str, ...] = ()
    if_none_match: tuple[str, ...] = ()


class DeleteCondition(Record, frozen=True):
    """When a delete may happen; None asks nothing. Source: S3 API, DeleteObject, If-Match,
    x-amz-if-match-size, x-amz-if-match-last-modified-time.
    """

    if_match: str | None = None
    if_match_size_bytes: int | None = None
    if_match_last_modified_s: int | None = None


class CreateBucket(Record, frozen=True, tag=1):
    """Makes a bucket; a no-op for a bucket that its owner makes again.

    `versioning` and `configurations`: as in `BucketInfo`, from the beginning.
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
    """Removes an empty bucket and the uploads pending in it."""

    commit_id: Id
    bucket_id: BucketNumber
    name: str
    region: str = ""


class PutObject(Record, frozen=True, tag=3):
    """Makes a new current version of an object. `commit_id` is its version id.

    `shares_blobs` says that the blobs of `content` belong to another object already (CopyObject):
    if one of them is no longer in use, the source has changed and the command is rejected.
    `bucket_name` and `is_copy` are for events of the object (`rucket.state.events`). `versioning`
    is that of the bucket as the gateway saw it: where it has changed, the command is rejected and
    the gateway looks again.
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


class DeleteObject(Record, frozen=True, tag=4):
    """Deletes an object. Deleting a missing one succeeds, unless it was to have a certain entity
    tag.

    With a `version`, that one goes for good. Without, the current version goes where the bucket has
    no versioning; where it has, a delete marker comes on top, whose version id is `commit_id` and
    whose owner is `requester_id`. `versioning`: see `PutObject`. `bypasses_governance` says that
    the requester may remove versions locked in governance mode, and asks for it. `asked_at_ms` is
    the wall clock at that time, 0 where no version is to go for good: stamps stay ahead of a clock
    that was wrong once, so a lock ends only when both say so.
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


class CreateMultipartUpload(Record, frozen=True, tag=5):
    """Starts an upload. `commit_id` is its upload id."""

    commit_id: Id
    bucket_id: BucketNumber
    key: str
    upload: MultipartUpload


class PutPart(Record, frozen=True, tag=6):
    """Adds a part to an upload, over one of the same number. `commit_id` is its version id."""

    commit_id: Id
    bucket_id: BucketNumber
    key: str
    upload_id: bytes
    part_number: PartNumber
    part: Part
    content: Content
    shares_blobs: bool = False
    blobs_begun_hlc: int = 0


class ChosenPart(Record, frozen=True):
    """A part that goes into the object, as the gateway saw it."""

    part_number: PartNumber
    version_id: bytes


class CompleteMultipartUpload(Record, frozen=True, tag=7):
    """Makes an object of the parts of an upload. `commit_id` is its version id.

    `metadata` and `content` were put together from the parts in `parts`; if one of them has been
    replaced since, the command is rejected and the gateway looks again. `parts_digest` stands for
    the request's list of parts: the same request, repeated later, gets the same answer.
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


class AbortMultipartUpload(Record, frozen=True, tag=8):
    """Ends an upload and gives up its parts."""

    commit_id: Id
    bucket_id: BucketNumber
    key: str
    upload_id: bytes


class PutUser(Record, frozen=True, tag=9):
    """Makes a user, or changes one that exists; `must_be_new` says which is meant."""

    commit_id: Id
    user: User
    must_be_new: bool = False
    region: str = ""


class DeleteUser(Record, frozen=True, tag=10):
    """Removes a user who owns no bucket, with all access keys."""

    commit_id: Id
    name: str
    region: str = ""


class PutAccessKey(Record, frozen=True, tag=11):
    """Gives a user another access key. One that exists already is never taken over."""

    commit_id: Id
    access_key: AccessKey
    region: str = ""


class DeleteAccessKey(Record, frozen=True, tag=12):
    """Takes an access key away."""

    commit_id: Id
    user_name: str
    access_key_id: str
    region: str = ""


class ForgetGarbage(Record, frozen=True, tag=13):
    """Forgets unreferenced blobs, which have been removed from the devices."""

    commit_id: Id
    blob_ids: tuple[bytes, ...]


class RewrapDataKey(Record, frozen=True, tag=14):
    """Puts an object's data key under another master key; its bytes stay as they are.

    Only a row that still has the record `expected` gets `record`. With an `upload_id`, it is that
    of a pending upload, and `version_id` is empty. `hlc` is the version's stamp; 0, from before
    there were versions, means the current one.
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
    """Gives a bucket an S3 document in place of the one it had under this name; None takes it away.

    `configuration` is a name in `BucketInfo.configurations`.
    """

    commit_id: Id
    bucket_id: BucketNumber
    bucket_name: str
    configuration: str
    document: bytes | None = None
    region: str = ""


class PutBucketVersioning(Record, frozen=True, tag=16):
    """Enables versioning of a bucket, or suspends it."""

    commit_id: Id
    bucket_id: BucketNumber
    bucket_name: str
    versioning: str
    region: str = ""


class ObjectChanges(Record, frozen=True):
    """Changes of a version in place; None leaves an attribute as it is. A `retention` without a
    mode takes the retention away.
    """

    tags: dict[str, str] | None = None
    acl: bytes | None = None
    retention: Retention | None = None
    legal_hold: bool | None = None
    restoration: Restoration | None = None


class ChangeObject(Record, frozen=True, tag=17):
    """Changes a version in place; bytes and Last-Modified stay.

    Attributes:
        version: None for the newest.
        bypasses_governance, asked_at_ms: see `DeleteObject`.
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
    """Moves a version to other blobs, maybe in another storage class.

    Only a version that still has the content `expected` gets `content`, whose blobs are new or were
    its own before.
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
    """Removes some of the rows that commands left because they would have taken too long."""

    commit_id: Id


class RenameObject(Record, frozen=True, tag=20):
    """Gives an object another key, in place of any object that has it, in a bucket without
    versions.

    Conditions have been judged by the gateway's snapshot: where one of the two objects has been
    replaced by now, the command is rejected and the gateway looks again. Last-Modified stays, as
    all else.

    Attributes:
        source_key, source: the renamed object.
        replaced: the object that had `key`; None for none.
        placement_group: that of `key`.
        size_bytes, etag, owner_id: of the object, for its event.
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


class ChangeClusterNode(Record, frozen=True, tag=21):
    """Adds a node to the cluster, or changes one: None leaves a field as it is. Of a node that is
    gone only the state can be changed. A node's own description has an address and no state. The
    last two fields need cluster version 3.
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


class PauseMoving(Record, frozen=True, tag=22):
    """Pauses or resumes the moving of misplaced blobs that have enough copies."""

    commit_id: Id
    is_paused: bool


class ForgetCluster(Record, frozen=True, tag=23):
    """Removes all that is known of the nodes of the cluster: it has ended, or begins anew."""

    commit_id: Id


class StreamNote(Record, frozen=True):
    """A note of a stream; None forgets it."""

    key: bytes
    value: bytes | None


class NoteStream(Record, frozen=True, tag=24):
    """Notes the position of a stream that follows the log for receivers outside, and its notes. So
    any node of a cluster can go on with it.

    Attributes:
        position: None leaves it where it is.
        only_advances: from cluster version 4 on, a position behind the stored one is ignored.
    """

    commit_id: Id
    name: str
    position: StreamPosition | None
    notes: tuple[StreamNote, ...] = ()
    only_advances: bool = False


class EndStream(Record, frozen=True, tag=25):
    """Forgets a stream: the log is no longer kept for it."""

    commit_id: Id
    name: str


class MergeVersion(Record, frozen=True, tag=26):
    """Puts a version of another region, or a delete marker, at its place by its stamp. With an
    `upload_id`, `content` is that of its parts (`rucket.state.commands.PutPart`), and the upload,
    called `upload_key`, ends. A version that has lost against a `winner` is kept hidden.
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


class MergeRemoval(Record, frozen=True, tag=27):
    """Removes a version that was removed for good in another region.

    `version` is `NULL_VERSION` for objects of a bucket without versions.
    """

    commit_id: Id
    bucket_id: BucketNumber
    bucket_name: str
    key: str
    version: VersionName
    tombstone: Tombstone


class MergeBucket(Record, frozen=True, tag=28):
    """Brings a bucket to its state in another region, as far as that is newer.

    `is_needed` says that there are objects in it: then it comes back where it was removed.
    """

    commit_id: Id
    state: BucketState
    is_needed: bool = False


class MergeUser(Record, frozen=True, tag=29):
    """Makes, changes or removes (None) a user as another region did at `changed_hlc`.

    `removed` says by canonical id when users of that name were removed, with all access keys.
    `facts` are merged one by one from cluster version 4 on, and ignored before.
    """

    commit_id: Id
    name: str
    user: User | None
    changed_hlc: Hlc
    removed: dict[str, Hlc] = {}
    facts: tuple[Entity, ...] = ()


class MergeAccessKey(Record, frozen=True, tag=30):
    """The same for an access key, which the user with this canonical id has."""

    commit_id: Id
    access_key_id: str
    access_key: AccessKey | None
    changed_hlc: Hlc
    canonical_id: str = ""


class JoinRegions(Record, frozen=True, tag=31):
    """Joins this region to others, by its name among them; an empty `name` ends that."""

    commit_id: Id
    name: str


class ForgottenRow(Record, frozen=True):
    """A row by its key; only while it is the one that was noted at `noted_hlc`."""

    key: bytes
    noted_hlc: Hlc


class ForgetHistory(Record, frozen=True, tag=32):
    """Removes tombstones that no region needs, and conflicts that were kept long enough."""

    commit_id: Id
    tombstones: tuple[ForgottenRow, ...] = ()
    conflicts: tuple[ForgottenRow, ...] = ()


class MoveExtent(Record, frozen=True, tag=33):
    """Has a row name another blob for some of its bytes; all else of it stays.

    Only a row that names `extent` still gets `moved`, with the same bytes, in its place.

    Attributes:
        table: OBJECTS, OBJECT_VERSIONS, PARTS or CONFLICTS.
        shares_blobs: see `PutObject`.
    """

    commit_id: Id
    table: Table
    row_key: bytes
    extent: Extent
    moved: Extent
    shares_blobs: bool = False
    blobs_begun_hlc: int = 0


class RaiseClusterVersion(Record, frozen=True, tag=34):
    """Has the rules of a later cluster version count (`rucket.state.cluster_version`). Every node
    knows them.
    """

    commit_id: Id
    version: Annotated[int, msgspec.Meta(ge=0, lt=1 << 16)]


class DeclarePlacement(Record, frozen=True, tag=35):
    """Declares the placement in the configuration of a node. The cluster's changes once all nodes
    declare the same.
    """

    commit_id: Id
    node: str
    choice: PlacementChoice


class GiveBucket(Record, frozen=True, tag=36):
    """Hands a bucket over, with all objects in it, also those of other owners. Grants by ACLs end.

    Attributes:
        ownership: the document that makes the bucket's owner the owner of all its objects.
    """

    commit_id: Id
    bucket_id: BucketNumber
    bucket_name: str
    owner_id: str
    ownership: bytes


class AbandonBlobs(Record, frozen=True, tag=37):
    """Prevents later commands from introducing these blobs, so that a node can delete them as
    orphans (`rucket.state.rules.abandoned_blobs`). Requires cluster version 4.
    """

    commit_id: Id
    blob_ids: tuple[Id, ...]


class PutEntities(Record, frozen=True, tag=38):
    """Writes or deletes replicated entities atomically (`rucket.state.entities`)."""

    commit_id: Id
    writes: tuple[EntityWrite, ...]
    region: str = ""


class MergeEntities(Record, frozen=True, tag=39):
    """Merges entities from another region or a backup, each by the rule of its kind."""

    commit_id: Id
    entities: tuple[Entity, ...]


class ConvertUsers(Record, frozen=True, tag=40):
    """Converts the next batch of users to facts (`rucket.state.rules.user_conversion`)."""

    commit_id: Id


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
    | MergeVersion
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
)

COMMAND_FORMAT_VERSION = 2
_PREFIX = bytes([COMMAND_FORMAT_VERSION])

_encoder = msgspec.msgpack.Encoder()
_decode = msgspec.msgpack.Decoder(Command).decode
_decoders: dict[int, Callable[[memoryview], Command]] = {1: _decode, 2: _decode}
"""By format_version: the decoder of its commands. Those of 1 and 2 look the same, but differ in
long removals (`rucket.state.deferred_deletions`).
"""

_newest_tag = max(kind.__struct_config__.tag for kind in get_args(Command))


class MalformedCommandError(ValueError):
    """The bytes aren't a command."""


def encode_command(command: Record) -> bytes:
    """One byte of format_version, then the command as MessagePack."""
    return _PREFIX + _encoder.encode(command)


def decode_command(payload: bytes | memoryview) -> Command:
    """The command that `encode_command` made `payload` of.

    Raises:
        UnknownFormatError: a newer Rucket wrote it.
        MalformedCommandError: it isn't a command.
    """
    if not payload:
        raise MalformedCommandError("an empty payload is no command")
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
