"""One value of every kind that is written to disk or sent between processes, with all its fields
set. What their bytes are is in the files beside this one."""

from __future__ import annotations

from rucket.datadir.key_registry import RegisteredKey, encode_registry
from rucket.datadir.member_registry import MEMBERS
from rucket.model.buckets.compatibility import BucketCompatibility
from rucket.model.buckets.configurations import Tag, encode_configuration
from rucket.model.buckets.notifications import (
    EventOrigin,
    FilterRule,
    KeyFilter,
    NotificationConfiguration,
    NotificationFilter,
    NotificationRule,
    QueueConfiguration,
    StoredNotifications,
)
from rucket.model.buckets.replication import (
    ReplicationAnd,
    ReplicationDestination,
    ReplicationFilter,
    ReplicationRule,
    RuleSpan,
    StoredReplication,
    Switch,
)
from rucket.model.encoding.bind_address import BindAddress
from rucket.model.encoding.crc32c import crc32c
from rucket.model.entities import Entity, EntityWrite
from rucket.model.identifiers.imported_ids import imported_id, origin_of
from rucket.model.jobs.scrub_cursor import ScrubCursor, ScrubStage
from rucket.model.objects.encryption import EncryptionRecord, encode_encryption_record
from rucket.model.records import (
    NULL_VERSION,
    AccessKey,
    AgreedPlacement,
    BucketInfo,
    BucketState,
    BucketStatistics,
    Checksum,
    ClusterNode,
    CompletedUpload,
    Compression,
    Conflict,
    Content,
    Extent,
    IamUser,
    MultipartUpload,
    NodeState,
    ObjectMetadata,
    Part,
    PartSummary,
    PlacementChoice,
    QuotaCounters,
    Register,
    ReplicationStatus,
    Restoration,
    Retention,
    Stream,
    StreamPosition,
    Tombstone,
    User,
    VersionHistory,
    VersionName,
)
from rucket.ports.index import Table
from rucket.ports.log import LogEntry
from rucket.service.bucket_replication.notes import (
    COMPARISONS,
    FAILURES,
    Failure,
    FailureKey,
    PendingComparison,
)
from rucket.state import rows
from rucket.state.commands import (
    COMMAND_FORMAT_VERSION,
    AbandonBlobs,
    AbortMultipartUpload,
    Attributed,
    BindGrants,
    BoundPolicy,
    ChangeClusterNode,
    ChangeImport,
    ChangeImportedVersion,
    ChangeObject,
    ChosenPart,
    ClearLeftovers,
    Command,
    CompleteMultipartUpload,
    ConvertUsers,
    CountMasterKeyUsage,
    CreateBucket,
    CreateIamUser,
    CreateMultipartUpload,
    DeclareMasterKeys,
    DeclarePlacement,
    DeleteAccessKey,
    DeleteBucket,
    DeleteCondition,
    DeleteIamUser,
    DeleteObject,
    DeleteUser,
    EndStream,
    EventName,
    ForgetCluster,
    ForgetGarbage,
    ForgetHistory,
    ForgottenRow,
    GiveBucket,
    JoinRegions,
    MergeAccessKey,
    MergeBucket,
    MergeEntities,
    MergeRemoval,
    MergeUser,
    MergeVersion,
    MoveContent,
    MoveExtent,
    NoteStream,
    ObjectChanges,
    PauseMoving,
    PutAccessKey,
    PutBucketConfiguration,
    PutBucketVersioning,
    PutEntities,
    PutObject,
    PutPart,
    PutUser,
    RaiseClusterVersion,
    RenameObject,
    ResealedSecret,
    ResealSecrets,
    RewrapConflict,
    RewrapDataKey,
    SetAsideEvent,
    SetEventsAside,
    StreamNote,
    UpdateSetAsideEvents,
    WriteCondition,
    encode_command,
)
from rucket.state.delivery.notification_streams import SAVED_RULES, BucketRules
from rucket.state.iam.user_facts import INLINE_POLICY
from rucket.state.keys.master_key_usage import KEY_USAGE, KeyUsage
from rucket.state.keys.master_keys import DECLARED_KEYS, MasterKeys
from rucket.state.outcomes import (
    Committed,
    Conflicted,
    Outcome,
    OutcomeRow,
    Rejected,
    encode_outcome,
    encode_outcome_row,
    noop_row,
)
from rucket.state.regions import entities
from rucket.store.backup_manifest import BACKUP_MANIFEST, BackupManifest
from rucket.store.backups.blob_pieces import encode_piece
from rucket.store.backups.manifest import CLUSTER_BACKUP, ClusterBackup, RowChunk, backup_name_at
from rucket.store.blobs.blob_ids import PackedOrigin, packed_blob_id
from rucket.store.blobs.device_records import (
    DEVICE_IDENTITY,
    DEVICE_REGISTRY,
    DeviceIdentity,
    DeviceUse,
    KnownDevice,
)
from rucket.store.blobs.files.blob_file_format import encode_tail
from rucket.store.blobs.packed.relocation_map_format import RecordLocation, encode_relocation_map
from rucket.store.blobs.packed.segment_format import (
    TOMBSTONE,
    RecordHeader,
    encode_record_header,
    encode_segment_header,
)
from rucket.store.blobs.packed.segment_format import SegmentHeader as PackedSegmentHeader
from rucket.store.blobs.summaries.summary_format import ScannedRecord, encode_head, encode_table
from rucket.store.checkpoints.checkpoint_format import (
    CheckpointHeader,
    TableRow,
    Trailer,
    header_chain,
)
from rucket.store.checkpoints.checkpoint_format import encode_frame as encode_rows_frame
from rucket.store.log_cursors import LOG_CURSOR
from rucket.store.scrub_cursor_file import SCRUB_CURSOR
from rucket.store.wal.frame import SegmentHeader, encode_frame

ID = bytes(range(16))
OTHER_ID = bytes(range(16, 32))
HLC = (1_790_000_000_000 << 16) | 7
CHECKSUM = Checksum("CRC64NVME", "AAAAAAAAAAA=", "FULL_OBJECT")
CONTENT = Content(None, (Extent(ID, 5_242_880, 1024), Extent(OTHER_ID, 17)))
METADATA = ObjectMetadata(
    version_id=ID,
    hlc=HLC,
    size_bytes=5_242_897,
    etag="d41d8cd98f00b204e9800998ecf8427e-2",
    owner_id="a" * 64,
    content_headers={"content-type": "text/plain", "cache-control": "no-store"},
    user_metadata={"mtime": "1790000000.5"},
    checksum=CHECKSUM,
    parts=(PartSummary(1, 5_242_880, CHECKSUM, OTHER_ID), PartSummary(2, 17)),
    storage_class="STANDARD_IA",
    tags={"k": "v"},
    acl=b"acl",
    retention=Retention("GOVERNANCE", 1_800_000_000_000),
    legal_hold=True,
    encryption=b"encryption",
    placement_group=42,
    home_region="eu",
    replication_status=ReplicationStatus("pending", ("us",), HLC, "because"),
    is_delete_marker=False,
    is_null_version=False,
    streams=(Stream(OTHER_ID, 5_242_880), Stream(ID, 17)),
    restoration=Restoration(1_790_000_000_000, 1_790_000_000_001),
    history=VersionHistory({"us": HLC}, {"tags": HLC + 1}),
)
UPLOAD = MultipartUpload(ID, HLC, "a" * 64, METADATA, "CRC32", "COMPOSITE")
PART = Part(HLC, 17, "0cc175b9c0f1b6a831c399e269772661", CHECKSUM, OTHER_ID, ID)
IAM = IamUser("a" * 64, "Bob", "/team/", {"own": b"{}"}, ("arn",), ("BOBKEY",), HLC)
USER = User("alice", "a" * 64, "Alice", "alice@example.com", HLC, "500000000001", IAM)
ACCESS_KEY = AccessKey("ALICEKEY", "alice", b"sealed", HLC)
GRAVE = Tombstone(HLC, "eu", {"us": HLC}, HLC + 1, "a" * 64)
BUCKET = BucketInfo(7, "bucket", "a" * 64, HLC, "eu-west-1", "eu", "Enabled", {"cors": b"<C/>"})
CONDITION = WriteCondition(("etag", "*"), ("other",))

DEVICE = DeviceIdentity("0123456789abcdef", "fedcba9876543210", 3)
DEVICES = (
    KnownDevice(0, "00112233445566ff", "blobs"),
    KnownDevice(3, "fedcba9876543210", "/mnt/a disk/é"),
    KnownDevice(4, "0123456789abcdef", "/mnt/slow", DeviceUse.DRAINING, was_drained=True),
)

ENTITY = Entity(
    INLINE_POLICY.key("a" * 64, "read"), INLINE_POLICY.codec.encode(b"{}"), HLC, HLC + 1
)

SET_ASIDE = SetAsideEvent(
    EventName("bucket/key", HLC),
    "ObjectCreated:Put",
    ID,
    "rule",
    "owner",
    3,
    "etag",
    "version",
    EventOrigin("PutObject", user_agent="agent"),
    is_expiration=False,
    metadata=None,
    changes=None,
    due_ms=7,
    error="error",
    failure_count=1,
)
COMMANDS: list[Command] = [
    CreateBucket(ID, "bucket", "a" * 64, "eu-west-1", "eu"),
    DeleteBucket(ID, 7, "bucket"),
    PutObject(ID, 7, "key/é", METADATA, CONTENT, CONDITION, True, "bucket", True),  # noqa: FBT003
    PutObject(ID, 7, "small", METADATA, Content(b"inline")),
    DeleteObject(ID, 7, "key", DeleteCondition("etag", 17, 1_790_000_000), "bucket"),
    CreateMultipartUpload(ID, 7, "key", UPLOAD),
    PutPart(ID, 7, "key", OTHER_ID, 10_000, PART, CONTENT, True),  # noqa: FBT003
    CompleteMultipartUpload(
        ID,
        7,
        "key",
        OTHER_ID,
        (ChosenPart(1, ID),),
        b"digest",
        METADATA,
        CONTENT,
        CONDITION,
        "bucket",
    ),
    AbortMultipartUpload(ID, 7, "key", OTHER_ID),
    PutUser(ID, USER, must_be_new=True),
    DeleteUser(ID, "alice"),
    PutAccessKey(ID, ACCESS_KEY),
    DeleteAccessKey(ID, "alice", "ALICEKEY"),
    ForgetGarbage(ID, (ID, OTHER_ID)),
    RewrapDataKey(ID, 7, "key", OTHER_ID, b"expected", b"record", b"upload"),
    PutBucketConfiguration(ID, 7, "bucket", "encryption", b"<S/>"),
    PutBucketConfiguration(ID, 7, "bucket", "encryption"),
    DeleteObject(
        ID,
        7,
        "key",
        versioning="Enabled",
        version=VersionName(HLC, OTHER_ID),
        requester_id="a" * 64,
    ),
    PutBucketVersioning(ID, 7, "bucket", "Enabled"),
    ChangeObject(ID, 7, "key", None, ObjectChanges(tags={"a": "b"}, legal_hold=True)),
    ChangeObject(ID, 7, "key", NULL_VERSION, ObjectChanges(retention=Retention("GOVERNANCE", 1))),
    MoveContent(ID, 7, "key", VersionName(HLC, ID), CONTENT, Content(b"moved"), "GLACIER_IR"),
    ClearLeftovers(ID),
    RenameObject(ID, 7, "old", VersionName(HLC, ID), "new", None, 5, "bucket", 9, "etag", "owner"),
    ChangeClusterNode(ID, "node-4", "10.0.0.4:9002", "zone=a,rack=7", 2.0, True, NodeState.LEAVING),  # noqa: FBT003
    ChangeClusterNode(ID, "node-4", is_out=True, maintenance_until_ms=1_790_000_000_000),
    PauseMoving(ID, is_paused=True),
    ForgetCluster(ID),
    NoteStream(ID, "geo/us", StreamPosition(1001, HLC), (StreamNote(b"key", b"value"),)),
    NoteStream(ID, "geo/us", None, (StreamNote(b"key", None),)),
    EndStream(ID, "geo/us"),
    MergeVersion(ID, 7, "bucket", "key", METADATA, CONTENT, OTHER_ID, "upload"),
    MergeRemoval(ID, 7, "bucket", "key", VersionName(HLC, OTHER_ID), GRAVE),
    MergeBucket(ID, BucketState("bucket", BUCKET, HLC, HLC, {"cors": HLC}), is_needed=True),
    MergeBucket(
        ID, BucketState("bucket", None, HLC, 0, {}, {"a" * 64: HLC}, {"a/acl": (HLC, None)})
    ),
    MergeUser(ID, "alice", USER, HLC, {"b" * 64: HLC}, (ENTITY,)),
    MergeAccessKey(ID, "ALICEKEY", ACCESS_KEY, HLC, "a" * 64),
    JoinRegions(ID, "eu"),
    ForgetHistory(ID, (ForgottenRow(b"key", HLC),), (ForgottenRow(b"other", HLC),)),
    MoveExtent(ID, Table.PARTS, b"key", Extent(ID, 17, 5), Extent(OTHER_ID, 17), True),  # noqa: FBT003
    RaiseClusterVersion(ID, 3),
    GiveBucket(ID, 7, "bucket", "b" * 64, b"ownership"),
    AbandonBlobs(ID, (ID, bytes(16))),
    DeclarePlacement(ID, "node-4", PlacementChoice("zone-aware", 3)),
    PutEntities(ID, (EntityWrite(ENTITY.key, ENTITY.value), EntityWrite(ENTITY.key, None)), "eu"),
    MergeEntities(ID, (ENTITY,)),
    ConvertUsers(ID),
    CreateIamUser(ID, USER, (EntityWrite(ENTITY.key, ENTITY.value),), HLC, "eu"),
    DeleteIamUser(ID, "500000000001/ada", "AIDAEXAMPLE", "eu"),
    DeclareMasterKeys(ID, "one", (bytes(range(8)),), ("one", "two")),
    CountMasterKeyUsage(ID, b"\x05row", 500),
    SetEventsAside(ID, "hook:webhook", (SET_ASIDE,)),
    UpdateSetAsideEvents(ID, "hook:webhook", (SET_ASIDE.name,), 7, "error"),
    RewrapConflict(ID, b"row", b"expected", b"record"),
    ChangeImport(ID, 7, "bucket", "begin", "https://old.example.com/bucket", "pass", "eu"),
    ChangeImportedVersion(ID, 7, "bucket", "key", VersionName(HLC, OTHER_ID), "pass", None, 1),
    ResealSecrets(ID, (ResealedSecret("A", b"old", b"new"), ResealedSecret("K", b"o", b"n", 70))),
    BindGrants(ID, (BoundPolicy("bucket", is_role=False, expected=b"old", bound=b"new"),)),
]

OUTCOMES: list[Outcome] = [
    Committed(HLC, ID, "etag", True, CHECKSUM),  # noqa: FBT003
    Rejected("NoSuchKey", "message", {"Key": "key"}),
    Conflicted(),
]


PACKED_SEGMENT_ID = bytes(range(6))
PACKED_BODIES = (b"a packed blob", b"one that was deleted", b"m" * 5000)
MOVED_PLACES = {
    4096: RecordLocation(3, OTHER_ID[:6], 8192),
    1 << 30: RecordLocation(3, ID[6:12], 4096),
}


def _packed_segment() -> bytes:
    segment = encode_segment_header(PackedSegmentHeader(3, PACKED_SEGMENT_ID)).ljust(4096, b"\0")
    for body in PACKED_BODIES:
        blob_id = packed_blob_id(PackedOrigin(3, PACKED_SEGMENT_ID, len(segment)))
        header = RecordHeader(blob_id, len(body), 131_072, 1_790_000_000_000, (crc32c(body),))
        encoded = encode_record_header(header, PACKED_SEGMENT_ID, len(segment))
        if b"deleted" in body:
            encoded = encoded[:4] + TOMBSTONE + encoded[12:]
        record = encoded + body
        segment += record.ljust(-(-len(record) // 4096) * 4096, b"\0")
    return segment


def golden_bytes() -> dict[str, bytes]:
    """Name of each golden file and what is in it."""
    header = SegmentHeader(3, 1001, 0x1122334455667788, 8192, 0xCAFEBABE)
    entries = [
        LogEntry(1001 + place, HLC + place, encode_command(command))
        for place, command in enumerate(COMMANDS)
    ]
    frame, _ = encode_frame(entries, header.chain, 1000, header.salt)
    files = {
        "wal-segment.v1": header.encode() + frame,
        "packed-segment.v1": _packed_segment(),
        "moved-map.v1": encode_relocation_map(PACKED_SEGMENT_ID, MOVED_PLACES),
        "summary.v1": encode_head(12288, 1_790_000_000_000)
        + encode_table(
            PACKED_SEGMENT_ID, 12288, [ScannedRecord(4096, RecordHeader(ID, 5000, 131072, 7, (1,)))]
        ),
        "blob-tail.v1": encode_tail(ID, 300_000, [1, 2, 0xFFFFFFFF]),
        "imported-id.v1": imported_id(ID, origin_of("source", "key"), 1_790_000_000_000, "v1"),
        "row-object.v1": rows.OBJECT.encode(METADATA),
        "row-content.v1": rows.CONTENT.encode(CONTENT),
        "row-content-compressed.v1": rows.CONTENT.encode(
            Content(None, (Extent(ID, 900, 0, Compression(70_032, 262_080, OTHER_ID)),))
        ),
        "row-bucket.v1": rows.BUCKET.encode(BUCKET),
        "row-statistics.v1": rows.STATISTICS.encode(BucketStatistics(3, 1 << 40, 2)),
        "row-statistics-with-quota.v1": rows.STATISTICS.encode(
            BucketStatistics(3, 1 << 40, 2, quota=QuotaCounters(1 << 41, None, 7, ID))
        ),
        "row-upload.v1": rows.UPLOAD.encode(UPLOAD),
        "row-part.v1": rows.PART.encode(PART),
        "row-completed-upload.v1": rows.COMPLETED_UPLOAD.encode(
            CompletedUpload(7, "key", b"digest", ID, "etag-2", HLC, CHECKSUM, True)  # noqa: FBT003
        ),
        "row-user.v1": rows.USER.encode(USER),
        "row-region-node.v1": rows.REGION_NODE.encode(
            ClusterNode("node-4", "10.0.0.4:9002", "zone=a,rack=7", 2.0, False, NodeState.LEAVING)  # noqa: FBT003
        ),
        "row-agreed-placement.v1": rows.AGREED_PLACEMENT.encode(
            AgreedPlacement(
                PlacementChoice("zone-aware", 3), {"node-4": PlacementChoice("replicated", 2)}
            )
        ),
        "row-region-node-out.v1": rows.REGION_NODE.encode(
            ClusterNode("node-4", "10.0.0.4:9002", is_out=True)
        ),
        "row-stream-position.v1": rows.STREAM_POSITION.encode(StreamPosition(1001, HLC)),
        "row-tombstone.v1": rows.TOMBSTONE.encode(GRAVE),
        "row-conflict.v1": rows.CONFLICT.encode(
            Conflict(METADATA, CONTENT, VersionName(HLC, OTHER_ID), True, HLC)  # noqa: FBT003
        ),
        "row-register.v1": rows.REGISTER.encode(Register(HLC, True, "detail")),  # noqa: FBT003
        "row-entity.v1": entities.ENTITY.encode(ENTITY),
        "row-access-key.v1": rows.ACCESS_KEY.encode(ACCESS_KEY),
    }
    files["scrub-cursor.v1"] = SCRUB_CURSOR.encode(
        ScrubCursor(1_790_000_000_000, ScrubStage.BLOBS, 0, ID, 8_388_608, 1, 1_789_000_000_000)
    )
    files["log-cursor.v1"] = LOG_CURSOR.encode(1_234_567)
    files["row-outcome.v2"] = b"".join(noop_row(7))
    files["backup-manifest.v1"] = BACKUP_MANIFEST.encode(
        BackupManifest(
            "0123456789abcdef",
            1_790_000_000_000,
            71,
            "00000000000000000071.ckpt",
            3,
            452_288,
            {"rucket.json": 1, "keys/sealing.key": 0xFFFFFFFF},
            [ID.hex()],
        )
    )
    cluster_backup = ClusterBackup(
        backup_name_at(1_790_000_000_000),
        1_790_000_000_000,
        "0123456789abcdef",
        71,
        (RowChunk(5, "ab" * 32, 3), RowChunk(9, "cd" * 32, 1)),
        "ef" * 32,
        (ID.hex(),),
        3,
        452_288,
    )
    files["cluster-backup.v1"] = CLUSTER_BACKUP.encode(cluster_backup)
    files["backup-piece.v1"] = encode_piece("blobs/123/abc", 8, b"contents")
    checkpoint = CheckpointHeader(1001, HLC)
    rows_of_it: list[TableRow] = [
        (Table.META, b"applied", b"value", b""),
        (Table.OBJECTS, b"key", b"", b"attachment"),
    ]
    rows_frame, chain = encode_rows_frame(rows_of_it, header_chain(checkpoint))
    files["checkpoint.v1"] = checkpoint.encode() + rows_frame + Trailer(chain, 1, 2).encode()
    files |= _of_encryption() | _of_members() | _of_replication() | _of_notifications()
    files |= _of_compatibility()
    files["device.v1"] = DEVICE_IDENTITY.encode(DEVICE)
    files["device-registry.v2"] = DEVICE_REGISTRY.encode(DEVICES)
    for command in COMMANDS:
        name = f"command-{type(command).__name__}.v{COMMAND_FORMAT_VERSION}"
        files[name] = files.get(name, b"") + encode_command(command)
    for outcome in OUTCOMES:
        files[f"outcome-{type(outcome).__name__}.v1"] = encode_outcome(outcome)
        row = encode_outcome_row(OutcomeRow(7, ID, outcome))
        files["row-outcome.v2"] = files.get("row-outcome.v2", b"") + b"".join(row)
    return files


def _of_encryption() -> dict[str, bytes]:
    record = EncryptionRecord(bytes(range(8)), ID, bytes(range(60)))
    key_id = record.key_id
    keys = [
        RegisteredKey("0001020304050607", 1_790_000_000_000),
        RegisteredKey("f0f1f2f3f4f5f6f7", 1_790_000_000_001),
    ]
    return {
        "encryption-record.v1": encode_encryption_record(record),
        "key-register.v1": encode_registry(keys),
        "master-keys.v1": DECLARED_KEYS.encode(MasterKeys(key_id, {"one": (key_id,), "two": ()})),
        "master-key-usage.v1": KEY_USAGE.encode(KeyUsage({key_id: 3}, b"\x05row")),
    }


def _of_notifications() -> dict[str, bytes]:
    events = ("s3:ObjectCreated:*",)
    key_filter = NotificationFilter(KeyFilter((FilterRule("prefix", "a/"),)))
    queue = QueueConfiguration(
        id="rule", event=events, filter=key_filter, queue="arn:minio:sqs::hook:webhook"
    )
    rules = (NotificationRule("rule", "hook:webhook", events, "a/", ".jpg"),)
    document = encode_configuration(
        StoredNotifications(NotificationConfiguration(queue_configuration=(queue,)), rules)
    )
    origin = EventOrigin("PutObject", "a" * 64, "alice", "192.0.2.1", "REQUEST")
    return {
        "notification-rules.v1": SAVED_RULES.codec.encode(BucketRules("a" * 64, document)),
        "command-Attributed.v2": encode_command(Attributed(ID, b"command", origin)),
    }


def _of_replication() -> dict[str, bytes]:
    rule = ReplicationRule(
        id="rule",
        priority=1,
        filter=ReplicationFilter(and_=ReplicationAnd(prefix="a/", tag=(Tag(key="k", value="v"),))),
        status="Enabled",
        existing_object_replication=Switch(status="Enabled"),
        destination=ReplicationDestination(bucket="arn:aws:s3:backup::there"),
        delete_marker_replication=Switch(status="Disabled"),
    )
    spans = RuleSpan(rule, HLC), RuleSpan(rule, HLC - 1, HLC)
    look = PendingComparison("bucket", "a/1", HLC, is_of_failures=True, refreshes=True)
    failure = FailureKey(7, "a/1", VersionName(HLC, ID), "there")
    note = FAILURES[failure.encode()].update(Failure("AccessDenied", 7))
    return {
        "replication-rules.v1": encode_configuration(StoredReplication("role", spans)),
        "replication-look.v1": COMPARISONS.codec.encode(look),
        "replication-failure.v1": note.key + note.value,
    }


def _of_compatibility() -> dict[str, bytes]:
    behaviors = BucketCompatibility(strip_leading_slashes=True, expire_uploads=True)
    return {"bucket-compatibility.v1": encode_configuration(behaviors)}


def _of_members() -> dict[str, bytes]:
    members = {"node-2": BindAddress("fd00::2", 9002), "node-1": BindAddress("10.0.0.1", 9002)}
    return {"members.v1": MEMBERS.encode(members)}
