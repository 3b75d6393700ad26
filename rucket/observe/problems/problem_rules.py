"""The alert rules, which each node evaluates locally.

``make docs-pages`` generates ``platform/monitoring/alerts.yaml`` and the alert reference from them.

A rule's messages may contain the labels of the matching series, ``{here}`` for the evaluating node,
and the value as ``{count}``, ``{duration}`` or ``{percent}``. A summary identifies its problem
across nodes and over time, so it must not contain the value.
"""

from __future__ import annotations

from dataclasses import dataclass
from typing import TYPE_CHECKING, Final

from rucket.model.hlc import JUMP_MS_MIN
from rucket.model.jobs.holds import HoldReason
from rucket.observe.metrics.health_metrics import CERTIFICATE_WARNING_S, SLOW_DISK_S
from rucket.observe.problems.conditions import (
    above,
    both,
    counted,
    either,
    growing,
    increased,
    increased_or_appeared,
    is_zero,
)
from rucket.observe.problems.metric_conditions import (
    FULL_SHARE,
    QUORUM_UNREACHABLE,
    VOTERS_UNREACHABLE,
    backup_older_than,
    certificate_expired,
    certificate_expires_within,
    clock_deviation_above,
    comparison_older_than,
    events_lost_within,
    free_share_below,
    full_below,
    missing_processes,
    notifications_lost_within,
    outage_with_free_share_below,
    outside_maintenance,
    paused_during_trouble,
    probe_unfinished_after,
    quota_usage_at_least,
    scrub_older_than,
    with_job_label,
)
from rucket.ports.jobs import JobName
from rucket.ports.monitoring import Severity

if TYPE_CHECKING:
    from rucket.observe.problems.conditions import Condition

_MINUTE: Final = 60
_HOUR: Final = 60 * _MINUTE
_CRITICAL: Final = Severity.CRITICAL
_WARNING: Final = Severity.WARNING
_CLOCK_DEVIATION_S_MAX: Final = 0.5
_REGION_CLOCK_AHEAD_S_MIN: Final = 0.01

_HELD: Final = "rucket_job_held_seconds"
_BROKEN: Final = "rucket_region_link_broken"
ROUTINE_HOLDS: Final = (
    HoldReason.BACKUP_RUNNING,
    HoldReason.READS_OPEN,
    HoldReason.IMPORT_UNFINISHED,
    HoldReason.PLACEMENT_UNSETTLED,
    HoldReason.REPAIR_UNFINISHED,
)
"""The holds that last for hours on a healthy server."""

ROOT_KEYS_DIFFER: Final = "RucketRootKeysDiffer"
ROOT_KEY_ROTATION_S: Final = 30 * 60
NODE_DOWN: Final = "RucketNodeDown"
"""The alert for an unresponsive node. It is raised by the node that collects the problems."""

SETTINGS_DIFFER: Final = "RucketSettingsDiffer"
"""The alert for a setting that is not in force. A node describes each such setting itself."""

PROCESS_MISSING: Final = "RucketProcessMissing"
LEADER_MISSING: Final = "RucketLeaderMissing"
VOTER_UNREACHABLE: Final = "RucketVoterOutOfReach"
NODE_UNREACHABLE: Final = "RucketNodeOutOfReach"
NODE_NOT_READY: Final = "RucketNodeNotReady"
DATABASE_UNAVAILABLE: Final = "RucketDatabaseUnavailable"
DEVICE_FAILED: Final = "RucketDeviceFailed"
DEVICE_HANGING: Final = "RucketDeviceHanging"
REPLICAS_MISSING: Final = "RucketReplicasMissing"
JOB_PAUSED: Final = "RucketJobPaused"
JOB_HELD: Final = "RucketJobHeld"
REGION_UNREACHABLE: Final = "RucketRegionUnreachable"
REGION_REFUSES_CHANGES: Final = "RucketRegionRefusesChanges"
REGION_BLOCKS_CHANGES: Final = "RucketRegionBlocksChanges"
REGION_CATCHING_UP: Final = "RucketRegionCatchingUp"
SETTINGS_CONFLICT: Final = "RucketSettingsConflict"
DATABASE_METRIC: Final = "rucket_database_available"
"""Only the nodes of a cluster that uses a database have this metric."""

NEEDS_PROMETHEUS: Final = {
    "RucketRegionDown": "No node of the region is running, so none can report it.",
    "RucketRegionAbsent": "Only service discovery in Kubernetes knows that all pods are gone.",
    "RucketNodeWithoutPod": "Only service discovery in Kubernetes knows which pods exist.",
}
"""The alerts that the server cannot evaluate, each with the reason."""


@dataclass(frozen=True, slots=True)
class Rule:
    """An alert's condition and the messages that describe it.

    Attributes:
        hold_s: how long the condition must last before the problem is confirmed.
        is_leader_only: whether only the leader of a cluster has meaningful values.
        notice_s: how long the condition is only a notice, because it also occurs briefly on a
            healthy store. Any other condition is a problem at once, even before it is confirmed.
    """

    name: str
    severity: Severity
    hold_s: float
    condition: Condition
    summary: str
    description: str
    is_leader_only: bool = False
    notice_s: float = 0


RULES: Final = (
    Rule(
        PROCESS_MISSING,
        _CRITICAL,
        2 * _MINUTE,
        missing_processes(),
        "The {role} process on node {here} is not running",
        "The process keeps exiting or does not start.",
    ),
    Rule(
        "RucketInternalErrors",
        _WARNING,
        0,
        increased_or_appeared("rucket_errors_total", 10 * _MINUTE, code=("InternalError",)),
        "Internal errors on node {here}",
        "Requests failed with status 500 during the last 10 minutes.",
    ),
    Rule(
        "RucketRequestsShed",
        _WARNING,
        5 * _MINUTE,
        increased(
            "rucket_requests_total", 5 * _MINUTE, "sum by (region, node)", operation=("Shed",)
        ),
        "Node {here} is overloaded",
        "The node rejected requests with SlowDown during the last 5 minutes.",
        notice_s=5 * _MINUTE,
    ),
    Rule(
        "RucketCertificateExpiring",
        _WARNING,
        10 * _MINUTE,
        certificate_expires_within(CERTIFICATE_WARNING_S),
        "A certificate on node {here} expires soon ({setting} {path})",
        "The certificate expires in {duration}. Connections that depend on it will then fail.",
        notice_s=10 * _MINUTE,
    ),
    Rule(
        "RucketCertificateExpired",
        _CRITICAL,
        0,
        certificate_expired(),
        "A certificate on node {here} has expired ({setting} {path})",
        "The certificate expired {duration} ago. Connections that depend on it fail.",
    ),
    Rule(
        DEVICE_FAILED,
        _CRITICAL,
        _MINUTE,
        above("rucket_storage_device_state", 0, state=("failed", "lost")),
        "Device {path} on node {here} is marked as {state}",
        "In the failed state, a device is read-only. In the lost state, its objects are "
        "available only if other nodes store them.",
    ),
    Rule(
        "RucketDevicesUnprotected",
        _WARNING,
        0,
        above("rucket_storage_unprotected_devices", 1),
        "Node {here} does not survive a disk failure",
        "Objects are spread over {count} directories without parity, unlike on MinIO. If one disk "
        "fails, its objects are lost. The first directory also holds all metadata.",
    ),
    Rule(
        DEVICE_HANGING,
        _CRITICAL,
        _MINUTE,
        either(above("rucket_storage_device_hanging", 0), probe_unfinished_after(7)),
        "Device {device} on node {here} is unresponsive",
        "I/O requests to the device are not completing, so requests for its data wait or fail.",
    ),
    Rule(
        "RucketDiskSlow",
        _WARNING,
        _MINUTE,
        above("rucket_storage_sync_probe_seconds", SLOW_DISK_S),
        "The disk of {path} on node {here} is slow",
        "A sync takes {duration}, which delays the writes that wait for this disk.",
        notice_s=_MINUTE,
    ),
    Rule(
        "RucketDeviceNearlyFull",
        _WARNING,
        10 * _MINUTE,
        free_share_below(0.15),  # Background work stops at about this level.
        "Device {path} on node {here} is nearly full",
        "The device has {percent} free space.",
        notice_s=10 * _MINUTE,
    ),
    Rule(
        "RucketDeviceFull",
        _CRITICAL,
        _MINUTE,
        full_below(FULL_SHARE),
        "Device {path} on node {here} is full",
        "The device has only {percent} of its space left. Writes fail with status 503 when no "
        "space is left.",
    ),
    Rule(
        "RucketDataDirectoryFull",
        _CRITICAL,
        _MINUTE,
        above("rucket_storage_data_directory_full", 0),
        "The data directory of node {here} is full",
        "Writes fail with status 503. The remaining space is kept for deletes and for a "
        "checkpoint of the index.",
    ),
    Rule(
        "RucketGarbageOld",
        _WARNING,
        15 * _MINUTE,
        # One hour more than the default of storage.garbage.reader_lease_s.
        above("rucket_garbage_oldest_age_seconds", 7 * _HOUR, "max by (region)"),
        "Garbage collection is stalled",
        "Deleted data has been awaiting garbage collection for {duration} and still uses disk "
        "space.",
    ),
    Rule(
        "RucketMasterKeyMissing",
        _CRITICAL,
        5 * _MINUTE,
        above("rucket_encryption_missing_master_keys", 0),
        "A master key is missing",
        "This node cannot decrypt some stored objects. The number of missing keys is {count}.",
    ),
    Rule(
        JOB_PAUSED,
        _WARNING,
        0,
        paused_during_trouble(),
        "Job {job} is paused",
        "The store cannot recover from a failure or free its disks until the job is resumed.",
    ),
    Rule(
        JOB_HELD,
        _WARNING,
        30 * _MINUTE,
        either(
            above(_HELD, 0, reason=(HoldReason.PAUSED,)),
            # A leader election interrupts most jobs for a few seconds.
            above(_HELD, 15, reason=tuple(it for it in HoldReason if it not in ROUTINE_HOLDS)),
            above(_HELD, 24 * _HOUR, reason=ROUTINE_HOLDS),
        ),
        "Job {job} on node {here} is leaving work undone ({reason})",
        "The job has been in this state for {duration}. Run `{command}`.",
        notice_s=2 * _MINUTE,
    ),
    Rule(
        "RucketLifecycleWaiting",
        _WARNING,
        5 * _MINUTE,
        above("rucket_lifecycle_waiting_seconds", _HOUR, "max by (region)"),
        "Lifecycle rules are not being applied",
        "Lifecycle actions have been waiting for {duration}, because this region may lack changes.",
    ),
    Rule(
        "RucketDeviceUndrainable",
        _WARNING,
        0,
        above("rucket_storage_device_undrainable", 0),
        "Device {device} on node {here} cannot be drained",
        "Damaged blobs or segments on the device: {count}. Do not remove the device yet.",
    ),
    Rule(
        "RucketDamageFound",
        _CRITICAL,
        0,
        increased("rucket_scrub_errors_total", _HOUR),
        "Corruption ({kind}) on node {here}",
        "The scrubber found corrupt data during the last hour.",
    ),
    Rule(
        "RucketScrubLate",
        _WARNING,
        _HOUR,
        scrub_older_than(cycles=2),
        "The scrub of node {here} is overdue",
        "The scrubber has not completed a cycle for {duration}.",
    ),
    Rule(
        "RucketScrubTooSlow",
        _WARNING,
        0,
        above("rucket_scrub_cycle_duration_ratio", 1),
        "The scrubber of node {here} is missing its cycle",
        "A scrub cycle takes at least {percent} of the time that storage.scrub.cycle_days allows.",
    ),
    Rule(
        "RucketCheckpointsFail",
        _WARNING,
        0,
        increased("rucket_checkpoint_failed_total", _HOUR),
        "Checkpoints are failing on node {here}",
        "The write-ahead log grows until a checkpoint succeeds.",
    ),
    Rule(
        DATABASE_UNAVAILABLE,
        _CRITICAL,
        30,
        is_zero(DATABASE_METRIC),
        "The metadata database does not complete {operation}s",
        "Node {here} returns status 503, because PostgreSQL is unreachable or rejects statements.",
    ),
    Rule(
        "RucketDatabaseConnectionsExhausted",
        _WARNING,
        0,
        increased("rucket_database_errors_total", 10 * _MINUTE, cause=("exhausted",)),
        "Node {here} lacks connections to the metadata database",
        "Requests have failed, because no connection to PostgreSQL became free in time.",
    ),
    Rule(
        LEADER_MISSING,
        _CRITICAL,
        _MINUTE,
        is_zero("rucket_cluster_has_leader", "max by (region)"),
        "The cluster has no leader",
        "The reachable nodes cannot serve requests, because none of them reports a leader.",
    ),
    Rule(
        "RucketQuorumOutOfReach",
        _CRITICAL,
        _MINUTE,
        QUORUM_UNREACHABLE,
        "Node {here} cannot reach a quorum",
        "The node can reach only {count} of the voters. Without a majority, it returns status 503.",
    ),
    Rule(
        VOTER_UNREACHABLE,
        _WARNING,
        _MINUTE,
        outside_maintenance(VOTERS_UNREACHABLE),
        "Some voters are unreachable",
        "Unreachable voters: {count}. The cluster tolerates fewer node failures until they return.",
    ),
    Rule(
        NODE_UNREACHABLE,
        _WARNING,
        _MINUTE,
        outside_maintenance(
            counted(is_zero("rucket_cluster_node_in_reach"), "region, exported_node"),
            "region, exported_node",
        ),
        "Node {node} is unreachable from a peer",
        "Node {node} cannot be reached from node {here} over the metadata connection.",
    ),
    Rule(
        NODE_NOT_READY,
        _WARNING,
        5 * _MINUTE,
        is_zero("rucket_cluster_is_ready"),
        "Node {here} is not ready",
        "The node has not caught up with the cluster's metadata, so it returns status 503.",
    ),
    Rule(
        "RucketNodeBehind",
        _WARNING,
        5 * _MINUTE,
        above("rucket_cluster_behind_entries", 10_000, "max by (region, exported_node)"),
        "Node {node} is falling behind",
        "The node is {count} entries behind in the Raft log.",
        notice_s=5 * _MINUTE,
    ),
    Rule(
        "RucketNodeSlow",
        _WARNING,
        _MINUTE,
        above("rucket_cluster_node_slow", 0, "max by (region, exported_node)"),
        "Node {node} is slow",
        "Most heartbeats of the node take more than half a second. Other nodes avoid the node if "
        "they can.",
        notice_s=_MINUTE,
    ),
    Rule(
        "RucketNodeClockWrong",
        _WARNING,
        _MINUTE,
        clock_deviation_above(_CLOCK_DEVIATION_S_MAX),
        "The clock of node {node} is wrong",
        "The node's clock differs from most other clocks in the cluster by {duration}.",
    ),
    Rule(
        "RucketConnectionsRefused",
        _WARNING,
        0,
        increased("rucket_cluster_refused_connections_total", 10 * _MINUTE),
        "Connections to node {here} are refused ({reason})",
        "Two nodes have different cluster settings, or another program is connecting to the "
        "cluster port.",
    ),
    Rule(
        REPLICAS_MISSING,
        _WARNING,
        _HOUR,
        outside_maintenance(above("rucket_repair_missing_blobs", 0, "sum by (region)")),
        "Replicas are missing",
        "Some objects are under-replicated and tolerate fewer node failures.",
    ),
    Rule(
        "RucketRedundancyExhausted",
        _WARNING,
        15 * _MINUTE,
        outside_maintenance(above("rucket_cluster_redundancy_exhausted", 0, "max by (region)")),
        "No further disk can be lost",
        "So many disks or nodes are down that the loss of another disk can make objects "
        "unreadable or stop the cluster.",
        notice_s=2 * _MINUTE,
    ),
    Rule(
        "RucketFragmentsUnfit",
        _WARNING,
        6 * _HOUR,
        above("rucket_repair_unfit_blobs", 0, "sum by (region)"),
        "Some blobs do not fit the cluster's layout",
        "Erasure-coded blobs that still need to be re-encoded for fewer nodes or disks: {count}.",
        notice_s=6 * _HOUR,
    ),
    Rule(
        "RucketBlobsLost",
        _CRITICAL,
        0,
        either(
            above("rucket_repair_unrecoverable_blobs", 0),
            increased("rucket_repair_lost_blobs_total", _HOUR),
        ),
        "Objects are lost",
        "Node {here} has found objects that it cannot recover from other nodes.",
    ),
    Rule(
        "RucketRegionBehind",
        _WARNING,
        5 * _MINUTE,
        above("rucket_replication_lag_seconds", 300, "max by (region, exported_region)"),
        "Replication to region {region} is lagging",
        "If the local region failed permanently, the last {duration} of changes would be lost.",
    ),
    Rule(
        REGION_UNREACHABLE,
        _WARNING,
        _MINUTE,
        above(_BROKEN, 0, "max by (region, exported_region)", state=("unreachable",)),
        "Region {region} is unreachable",
        "The region is down, or the link to it is cut. New objects have no replica there, and "
        "changes to existing buckets and identities get 503.",
    ),
    Rule(
        REGION_REFUSES_CHANGES,
        _WARNING,
        _MINUTE,
        above(_BROKEN, 0, "max by (region, exported_region)", state=("refused",)),
        "Region {region} refuses replication",
        "The region responds, but does not store the changes from this region.",
    ),
    Rule(
        REGION_CATCHING_UP,
        _CRITICAL,
        15 * _MINUTE,
        above("rucket_region_catching_up", 0, "max by (region)"),
        "This region does not serve clients yet",
        "Requests get 503 until the region has caught up with the other regions.",
    ),
    Rule(
        SETTINGS_CONFLICT,
        _WARNING,
        0,
        above("rucket_region_setting_conflicts", 0, "max by (region)"),
        "Some settings were changed in two regions at once",
        "Changes to buckets or identities that are not in force as they were requested: {count}.",
    ),
    Rule(
        REGION_BLOCKS_CHANGES,
        _WARNING,
        5 * _MINUTE,
        above("rucket_region_blocks_changes", 0, "max by (region, exported_region)"),
        "Region {region} does not confirm changes",
        "Changes to buckets and identities get 503, and revocations may not apply in that region.",
    ),
    Rule(
        "RucketOutageFillsDevice",
        _WARNING,
        5 * _MINUTE,
        outage_with_free_share_below(0.4),
        "Device {path} on node {here} may fill up while another region is unavailable",
        "The device has {percent} free space, and expiry or purging waits for that region.",
        notice_s=5 * _MINUTE,
    ),
    Rule(
        "RucketRegionsDiffer",
        _WARNING,
        15 * _MINUTE,
        above("rucket_region_comparison_differences", 0, "max by (region, exported_region, kind)"),
        "The comparison with region {region} left {kind} differences",
        "Clients may see different data in the two regions. The number of differences is {count}.",
        notice_s=2 * _MINUTE,
    ),
    Rule(
        "RucketRegionDataLost",
        _CRITICAL,
        0,
        above("rucket_region_lost_versions", 0, "max by (region, exported_region)"),
        "Region {region} has lost object data",
        "Versions that have not yet been fetched from another region: {count}. Do not remove any "
        "region.",
    ),
    Rule(
        "RucketRegionComparisonOverdue",
        _WARNING,
        _HOUR,
        comparison_older_than(48 * _HOUR),
        "There is no recent comparison with region {region}",
        "Differences go unnoticed, and tombstones accumulate.",
        notice_s=_HOUR,
    ),
    Rule(
        ROOT_KEYS_DIFFER,
        _WARNING,
        ROOT_KEY_ROTATION_S,
        above("rucket_region_root_key_differs", 0, "max by (region, exported_region)"),
        "Region {region} has a different root key",
        "Clients of the root user lose access in a failover, and a replaced key may still work.",
        is_leader_only=True,
        notice_s=ROOT_KEY_ROTATION_S,
    ),
    Rule(
        "RucketRegionOutdated",
        _CRITICAL,
        _MINUTE,
        above("rucket_region_outdated", 0, "max by (region, exported_region)"),
        "Region {region} must be upgraded",
        "Its cluster version is too old for this release, so changes wait in both directions.",
        is_leader_only=True,
    ),
    Rule(
        "RucketRegionClockWrong",
        _WARNING,
        5 * _MINUTE,
        both(
            # The gauge includes network delay. A wait proves that a change came from the future.
            above("rucket_hlc_ahead_seconds", _REGION_CLOCK_AHEAD_S_MIN),
            increased("rucket_hlc_waits_total", 10 * _MINUTE),
        ),
        "This region's clock is ahead of the clock in region {region}",
        "The difference is {duration}. Writes from this region replicate late and can override "
        "newer writes.",
    ),
    Rule(
        "RucketClockJumped",
        _WARNING,
        0,
        above("rucket_clock_jump_seconds", 0),
        "The clock of node {here} has jumped forward",
        "The clock is {duration} ahead of the other regions or nodes. The node uses their time for "
        "expirations, and rejects the signatures of clients whose clocks are correct.",
    ),
    Rule(
        "RucketLogAhead",
        _CRITICAL,
        0,
        above("rucket_log_ahead_seconds", JUMP_MS_MIN // 1000),
        "The log of node {here} has timestamps in the future",
        "The timestamps are {duration} ahead of the node's clock. New objects get dates in the "
        "future, so they expire late and do not replicate to other regions.",
    ),
    Rule(
        "RucketBucketReplicationBehind",
        _WARNING,
        5 * _MINUTE,
        above("rucket_bucket_replication_lag_seconds", 900, "max by (region, target)"),
        "Bucket replication to {target} is lagging",
        "The lag is {duration}. The target is down or too slow.",
    ),
    Rule(
        "RucketBucketReplicationFailed",
        _WARNING,
        0,
        increased_or_appeared("rucket_bucket_replication_failed_total", 10 * _MINUTE),
        "Bucket replication to {target} is failing",
        "The target permanently rejected some objects. The log of node {here} lists them.",
    ),
    Rule(
        "RucketEventsLost",
        _CRITICAL,
        0,
        # Nodes of earlier releases have only the counter.
        either(events_lost_within(_HOUR), increased("rucket_events_lost_records_total", _HOUR)),
        "Event notifications were lost",
        "The event receiver fell too far behind, or every node was rebuilt while events were "
        "waiting.",
    ),
    Rule(
        "RucketEventsBehind",
        _WARNING,
        10 * _MINUTE,
        growing("rucket_events_backlog_records", 30 * _MINUTE),
        "The event backlog is growing",
        "The event receiver is down or too slow. The backlog is {count} records.",
        notice_s=10 * _MINUTE,
    ),
    Rule(
        "RucketNotificationsLost",
        _CRITICAL,
        0,
        notifications_lost_within(_HOUR),
        "Bucket notifications for target {target} were lost",
        "The target fell too far behind, or every node was rebuilt while notifications were "
        "waiting.",
    ),
    Rule(
        "RucketNotificationsDelayed",
        _WARNING,
        0,
        above("rucket_notification_oldest_event_age_seconds", 300, "max by (region, target)"),
        "Bucket notifications for target {target} are delayed",
        "The target is down or too slow. The oldest event has waited for {duration}.",
        is_leader_only=True,
    ),
    Rule(
        "RucketNotificationsSetAside",
        _WARNING,
        0,
        above("rucket_notification_set_aside_events", 0, "max by (region, target)"),
        "Bucket notifications for target {target} were set aside",
        "The target does not accept some events. They are retried, and later events of the same "
        "keys wait for them.",
        is_leader_only=True,
    ),
    Rule(
        "RucketNotificationsRefused",
        _WARNING,
        0,
        increased("rucket_notification_refused_total", _HOUR),
        "Bucket notifications for target {target} were dropped",
        "A bucket has a rule for the target, but the bucket's owner is no longer allowed to use "
        "the target.",
    ),
    Rule(
        "RucketRoleTrustsAnyRepository",
        _CRITICAL,
        0,
        above("rucket_role_trusts_any_repository", 0, "max by (region, arn)"),
        "Role {arn} trusts other people's repositories",
        "The trust policy allows GitHub Actions or GitLab.com without naming an owner.",
    ),
    Rule(
        "RucketGrantNamesNobody",
        _WARNING,
        0,
        above("rucket_grant_names_nobody", 0, "max by (region, resource, principal)"),
        "The policy of {resource} has a grant to {principal} that names nobody",
        "The user or role did not exist when the grant was bound to an ID. No later holder of the "
        "name gets the grant.",
    ),
    Rule(
        "RucketAuditRecordsDropped",
        _CRITICAL,
        0,
        increased_or_appeared("rucket_audit_records_dropped_total", 10 * _MINUTE),
        "Audit records from node {here} were dropped",
        "The audit {sink} is failing or too slow, so the queue of per-request audit records is "
        "full. Records are also dropped if a gateway is killed.",
    ),
    Rule(
        "RucketAuditChangesWait",
        _WARNING,
        0,
        above("rucket_audit_oldest_change_age_seconds", 600, "min by (region, sink)"),
        "Audit records are not being delivered to the {sink}",
        "Records of configuration changes have been queued for {duration}. They are kept until "
        "the {sink} accepts them.",
        is_leader_only=True,
    ),
    Rule(
        "RucketAccessLogLinesLost",
        _WARNING,
        0,
        increased_or_appeared(
            "rucket_access_log_lines_total", 10 * _MINUTE, outcome=("refused", "dropped")
        ),
        "Access log lines from node {here} were {outcome}",
        "The target bucket rejected the lines, or the queue was full.",
    ),
    Rule(
        "RucketAccessLogsWait",
        _WARNING,
        5 * _MINUTE,
        above("rucket_access_log_waiting_seconds", 900),
        "Access log delivery is delayed on node {here}",
        "The oldest line has been queued for {duration}.",
    ),
    Rule(
        "RucketDeclarationNotInForce",
        _WARNING,
        0,
        above("rucket_declaration_not_in_force", 0),
        "The declaration of {item} is not fully in force on node {here}",
        "The cause is {cause}. Rucket does not widen access until you choose a value.",
    ),
    Rule(
        "RucketBucketQuotaNearlyReached",
        _WARNING,
        5 * _MINUTE,
        either(*(quota_usage_at_least(0.9, unit) for unit in ("objects", "bytes"))),
        "Bucket {bucket} is close to its quota",
        "The bucket has used {percent} of its quota. Writes that would exceed it are refused.",
        notice_s=5 * _MINUTE,
    ),
    Rule(
        "RucketImportBlocksBucket",
        _WARNING,
        0,
        above("rucket_bucket_import_running", 0),
        "An import blocks writes to bucket {bucket}",
        "The bucket refuses writes until its object import is finished or abandoned.",
    ),
    Rule(
        "RucketBackupFailing",
        _WARNING,
        5 * _MINUTE,
        with_job_label(above(_HELD, 0, job=(JobName.BACKUP,), reason=(HoldReason.FAILING,))),
        "The scheduled backup is failing",
        "The attempts on node {here} have failed for {duration}.",
    ),
    Rule(
        "RucketBackupOverdue",
        _WARNING,
        _HOUR,
        backup_older_than(intervals=2),
        "A backup is overdue",
        "No backup has completed during the last two backup intervals.",
        is_leader_only=True,
        notice_s=_HOUR,
    ),
)
