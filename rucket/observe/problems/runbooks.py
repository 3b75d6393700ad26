"""What to do about each problem. The steps ship with the server, so they need no internet access.

The alert reference is generated from these steps, and each Prometheus alert links to them there.
`rucket.observe.problems.steps` fills in the placeholders, and selects the steps for a deployment.
"""

from __future__ import annotations

import posixpath
from typing import Final, NamedTuple

from rucket.observe.problems.steps import commands_in
from rucket.ports.monitoring import Runbook


class _Repair(NamedTuple):
    """A step whose commands complete the repair."""

    text: str


def _runbook(manual: str, *steps: str | _Repair) -> Runbook:
    return Runbook(
        tuple(step.text if isinstance(step, _Repair) else step for step in steps),
        posixpath.normpath(f"docs/guides/{manual}"),
        tuple(it for step in steps if isinstance(step, _Repair) for it in commands_in(step.text)),
    )


_START_NODES: Final = _Repair("In a stack, run `rucketctl up`, which starts what is not running.")
_MOVE_CLIENTS: Final = (
    "With other regions, send the clients to another region until the repair has finished. The "
    "endpoint of a stack does that by itself."
)
_DEVICE_NEARLY_FULL: Final = (
    ("Check whether other programs use space on the same disk."),
    ("Delete objects or old versions that you no longer need. Deletes also work on a full disk."),
    ("Run `rucket admin job list`, and resume `garbage` and `compaction` if they are paused."),
    (
        "If `garbage` has the hold `reads-open`, downloads may still need deleted objects. "
        "To end the downloads, restart the server, or one node at a time in a cluster."
    ),
    (
        "To add capacity, add a disk to `storage.devices` or add a node. Writes resume "
        "automatically."
    ),
)
_AWAY: Final = (
    "If the region stays down and has no clients, run `rucket geo away REGION`, which shows the "
    "effects and how to proceed."
)
_CERTIFICATE: Final = (
    ("If you supply the certificate, install a renewed one, including any intermediate CAs."),
    _Repair(
        "In a stack, run `rucketctl up`. It also renews the certificates that the stack issues."
    ),
    (
        "The server reloads `server.tls_cert` and the database's certificates by itself. For any "
        "other setting, restart the server."
    ),
    ("If the problem remains, search the node's log for `certificate`. The key may not match."),
)
_LEADER_MISSING: Final = (
    ("Run `rucket cluster status` on any node to find the missing nodes."),
    ("Start those nodes or fix the network. The cluster then recovers automatically."),
    _START_NODES,
    (
        "If a majority of the nodes cannot return, recover from a surviving node, as `rucket "
        "cluster recover --help` describes. Read the disaster recovery guide first, because recent "
        "writes can be lost."
    ),
)
_VOTER_UNREACHABLE: Final = (
    ("Run `rucket cluster status` to see which nodes are unreachable."),
    ("Start those nodes, or check that the firewall allows their cluster ports."),
    _START_NODES,
    ("If a node cannot return, replace it."),
)
_AUDIT_RECORDS_DROPPED: Final = (
    ("Search the node's log for `audit` to find the cause."),
    (
        "Run `rucket admin job list`. If `audit` is paused, resume it. If the leader has no such "
        "job, add the `[audit]` section to that node."
    ),
    (
        "For a file, free some disk space or correct the permissions. For a webhook, repair the "
        "receiver."
    ),
    (
        "If the destination works but is too slow, raise `audit.queue_bytes_max` or set "
        "`audit.requests` to `writes`."
    ),
)
_ACCESS_LOG_LINES_LOST: Final = (
    ("Find the reason in the node's log."),
    ("Check that the target bucket exists and that its policy or ACL allows log delivery."),
    ("Run `rucket admin job list`. If `access-logs` is paused, resume it."),
)

RUNBOOKS: Final = {
    "RucketNodeDown": _runbook(
        "troubleshooting.md#the-server-does-not-start",
        "Check that the node's machine is running.",
        _START_NODES,
        "Outside a stack, start the Rucket service. On that machine, `rucket serve --check` "
        "validates the settings.",
        "If the server does not start, read the last line of its log.",
        "If the server is running, check that the firewall allows both cluster ports: the port "
        "in `cluster.peers` and that port plus one.",
        "If the downtime is planned, run `rucket cluster maintenance NODE --for 2h`, so that the "
        "node's data is not rebuilt elsewhere.",
        "Do not stop another node until this node is back.",
    ),
    "RucketSettingsDiffer": _runbook(
        "cluster.md#changing-shared-settings",
        "If the node's value is a mistake, correct the value and restart the node.",
        "To change the setting everywhere, restart the other nodes one at a time with the value.",
        "Never change a key that encrypts stored data. Give a new KMS key a new name.",
    ),
    "RucketProcessMissing": _runbook(
        "troubleshooting.md#the-server-does-not-start",
        "Search the node's log for `a process ended`. The field `how` has the exit code or the "
        "signal.",
        "If the signal is `SIGKILL`, check `dmesg` for out-of-memory kills. Add memory, or lower "
        "`server.workers`.",
        "Otherwise, fix the error in the preceding log lines. Check that the data directory has "
        "free space and accepts writes.",
        "If the process still does not start, restart the server.",
    ),
    "RucketInternalErrors": _runbook(
        "disaster-recovery.md#recovering-a-damaged-object",
        "Search the node's log for `failed, request id`. The ID matches the client's "
        "`x-amz-request-id` header.",
        "If a blob is corrupt or missing, check its device. Upload the object again or restore it "
        "from a backup.",
        "If the error names a master key, add that key to the settings and restart the node.",
        "Report any other traceback as a bug, and include Rucket's version.",
    ),
    "RucketRequestsShed": _runbook(
        "overload.md#load-shedding",
        "Check whether the request rate has risen, and whether the node's CPUs or disks are "
        "saturated.",
        "If the node has spare capacity, raise `server.workers` or "
        "`server.requests_in_flight_max`.",
        "Otherwise, reduce the concurrency of your clients or add nodes.",
    ),
    "RucketCertificateExpiring": _runbook("monitoring.md#certificates", *_CERTIFICATE),
    "RucketCertificateExpired": _runbook("monitoring.md#certificates", *_CERTIFICATE),
    "RucketDeviceFailed": _runbook(
        "devices.md#when-a-device-fails",
        _MOVE_CLIENTS,
        "Check `dmesg` and the disk's SMART status on the node.",
        "If the disk is healthy but unmounted, mount it. The server uses it again within seconds. "
        "If the device stays `failed`, correct the cause and restart the server.",
        _Repair(
            "In a cluster, replace a broken disk with an empty one at the same path. Then run "
            "`rucket admin device replace PATH` on the node, which refills the disk."
        ),
        "On a single server, save a failing disk if it is still readable. Stop the server, copy "
        "the directory to a new disk with `cp -a`, mount that disk at the same path, and start the "
        "server.",
        "On a single server, replace an unreadable disk with an empty one. Then run `rucket admin "
        "device replace PATH`, which lists the lost objects and shows how to proceed. To continue "
        "without a disk, see `rucket admin device forget --help`.",
        "With other regions, the objects of a replaced disk are fetched from the other regions. "
        "Do not remove any region until the store is healthy.",
    ),
    "RucketDevicesUnprotected": _runbook(
        "one-machine.md#giving-an-existing-store-parity",
        "To survive a disk failure, give the store parity, or put the directories on RAID.",
        "If the disks are already redundant or you accept the risk, set "
        "`RUCKET__STORAGE__WARN_WITHOUT_REDUNDANCY=false` and restart the server.",
    ),
    "RucketDeviceHanging": _runbook(
        "devices.md#when-a-device-fails",
        _MOVE_CLIENTS,
        "Check `dmesg` on the node for I/O errors and timeouts.",
        "Check the disk's cable and controller. For a network mount, check the file server. "
        "Rucket uses the device again as soon as it responds.",
        "If the device stays unresponsive, replace it.",
    ),
    "RucketDiskSlow": _runbook(
        "monitoring.md#slow-disks-and-nodes",
        "Run `iostat -x 1` on the node to see whether the disk is saturated, and by which program.",
        "Check `dmesg` and the disk's SMART status. In a cloud, check the volume's IOPS limit.",
        "If the disk is failing, replace it. Until then, send clients to the other nodes.",
    ),
    "RucketDeviceNearlyFull": _runbook("devices.md#when-a-disk-is-full", *_DEVICE_NEARLY_FULL),
    "RucketDeviceFull": _runbook("devices.md#when-a-disk-is-full", *_DEVICE_NEARLY_FULL),
    "RucketDataDirectoryFull": _runbook(
        "devices.md#when-a-disk-is-full",
        "Delete objects, or add space to the disk that holds `storage.data_dir`. Writes resume "
        "without a restart.",
        "If writes do not resume, run `rucket admin job list`. Resume the `checkpoints` job if it "
        "is paused. If it is held, the list shows how much space it needs.",
    ),
    "RucketGarbageOld": _runbook(
        "jobs.md#causes-of-delay",
        "Run `rucket admin job list`. If the `garbage` job is paused, resume it. If it is "
        "failing, the list shows the error.",
        "Also check whether a backup is still running.",
        "In a cluster, run `rucket cluster status` and look for a node that is far behind.",
        "Search the leader's log for `cannot free the space used by deleted blobs`. That log "
        "line identifies any unresponsive device.",
    ),
    "RucketMasterKeyMissing": _runbook(
        "encryption.md#missing-keys",
        "Run `rucket admin master-key list` to find the missing key.",
        "Add the key to `storage.encryption.previous_keys`, and restart the node.",
    ),
    "RucketJobPaused": _runbook(
        "jobs.md#when-a-job-is-held",
        "If a recovery has paused the job, finish the recovery first.",
        _Repair("Run `rucket admin job resume JOB`."),
    ),
    "RucketJobHeld": _runbook(
        "jobs.md#when-a-job-is-held",
        "Run `rucket admin job list`, which shows the reason, scope and start of each hold.",
        _Repair("If the job is paused, resume it with `rucket admin job resume JOB`."),
        "If the job is failing, fix the cause of the listed error. The job retries automatically.",
        "For any other reason, run the listed command. The manual has the action for each reason.",
    ),
    "RucketLifecycleWaiting": _runbook(
        "jobs.md#when-lifecycle-rules-wait",
        "Run `rucket admin job list`, which shows what the `lifecycle` job is waiting for.",
        "If a restore was interrupted, repeat its command.",
        "If the job is waiting for another region, run `rucket geo status` in that region.",
        "If that region will be down for long, declare it away. See `rucket geo away --help`.",
        "If that region is permanently lost, remove it from `geo.regions`.",
    ),
    "RucketDeviceUndrainable": _runbook(
        "devices.md#draining-a-device",
        "Keep the device attached, and find the damaged blobs in the node's log.",
        "Upload the affected objects again, restore them from a backup, or delete them.",
        "Restart the server to retry the drain. When `rucket admin device list` shows the device "
        "as drained, follow the server's log. A machine with parity keeps using the disk.",
    ),
    "RucketDamageFound": _runbook(
        "jobs.md#scrubber-findings",
        "Find the affected objects in the node's log.",
        "Check the device with `dmesg` and SMART.",
        "A cluster replaces a damaged blob automatically. On a single server, upload the object "
        "again or restore it from a backup.",
        "A damaged index needs no action, because Rucket rebuilds it.",
    ),
    "RucketScrubLate": _runbook(
        "jobs.md#the-scrubber",
        "Run `rucket admin job list`. If the `scrub` job is paused, resume it. If it is "
        "failing, the list shows the error.",
        "If the scrubber is running but too slow, raise `storage.scrub.max_bytes_per_s` to speed "
        "it up. Alternatively, raise `storage.scrub.cycle_days` to give it more time.",
    ),
    "RucketScrubTooSlow": _runbook(
        "jobs.md#the-scrubber",
        "If the node was down or the `scrub` job was paused, no action is needed. The alert ends "
        "when the next cycle completes in time.",
        "If `storage.scrub.max_bytes_per_s` or `jobs.max_bytes_per_s` is set, raise it, or set it "
        "to 0 for an automatic rate.",
        "Otherwise, the devices or the CPU are the limit. Raise `storage.scrub.cycle_days`, or add "
        "nodes.",
    ),
    "RucketCheckpointsFail": _runbook(
        "devices.md#when-a-disk-is-full",
        "Run `rucket admin job list` to see why the `checkpoints` job failed.",
        "Fix the cause. Usually, the data directory lacks the space for another copy of the index. "
        "The write-ahead log keeps growing meanwhile, but do not delete its segments.",
        _Repair("Run `rucket admin job start checkpoints` to retry immediately."),
        "The alert ends an hour after the last failure.",
    ),
    "RucketDatabaseUnavailable": _runbook(
        "database.md#when-the-database-fails",
        "Run `rucket cluster status` on the node. The output quotes the error from PostgreSQL.",
        "If reads fail, check that a primary server is running, that the node can reach it at "
        "`database.url`, and that the password and the certificates are valid.",
        "If only commits fail, check that the database has free disk space, is not read-only, and "
        "has a running synchronous standby.",
        "Leave the nodes running. Service resumes automatically.",
    ),
    "RucketDatabaseConnectionsExhausted": _runbook(
        "database.md#connections",
        "Search the node's log for `metadata database`. The message names the exhausted limit.",
        "If the limit belongs to PostgreSQL, raise it, lower `server.workers`, or use PgBouncer in "
        "transaction mode.",
        "If the limit is `database.connections_max`, check whether PostgreSQL is overloaded before "
        "you raise that setting.",
    ),
    "RucketLeaderMissing": _runbook(
        "disaster-recovery.md#when-the-cluster-has-no-leader", *_LEADER_MISSING
    ),
    "RucketQuorumOutOfReach": _runbook(
        "disaster-recovery.md#when-the-cluster-has-no-leader", *_LEADER_MISSING
    ),
    "RucketVoterOutOfReach": _runbook("cluster.md#when-a-node-stays-down", *_VOTER_UNREACHABLE),
    "RucketNodeOutOfReach": _runbook("cluster.md#when-a-node-stays-down", *_VOTER_UNREACHABLE),
    "RucketNodeNotReady": _runbook(
        "disaster-recovery.md#damaged-or-outdated-metadata",
        "Run `rucket cluster status` on the node. The output gives the reason.",
        "If the node is receiving a snapshot or rebuilding damaged metadata, wait until it has "
        "finished.",
        "If the node is waiting for other nodes, start those nodes.",
    ),
    "RucketNodeBehind": _runbook(
        "monitoring.md#slow-disks-and-nodes",
        "Run `rucket cluster list-nodes` twice on the leader. If `behind` falls, the node is "
        "catching up and needs no action.",
        "Otherwise, compare `rucket_wal_fsync_duration_seconds` across the nodes, and check the "
        "node's free space and network.",
        "Do not stop another node until this node has caught up.",
    ),
    "RucketNodeSlow": _runbook(
        "monitoring.md#slow-disks-and-nodes",
        "Check whether the node lacks CPU time, is throttled by its container or is swapping.",
        "Check the latency and the packet loss between the node and its peers.",
        "Until the cause is fixed, send clients to the other nodes.",
    ),
    "RucketNodeClockWrong": _runbook(
        "clocks.md#when-a-clock-jumps-forward",
        "Run `rucket cluster status`. The `clock` column shows the offset of each node.",
        "Run `timedatectl` or `chronyc tracking` on the node.",
        "Fix NTP. The node needs no restart, but cannot become the leader until its clock is "
        "correct.",
    ),
    "RucketConnectionsRefused": _runbook(
        "cluster.md#creating-a-cluster",
        "Search the node's log for `refused a cluster connection`. The message shows the remote "
        "address and the reason.",
        "If the address belongs to another node, give both nodes the same `cluster.secret`, "
        "`cluster.peer_keys` and `cluster.peers`. Correct the node that differs from the majority, "
        "because a node cannot open its data with another secret.",
        "Otherwise, restrict the cluster ports with a firewall.",
    ),
    "RucketReplicasMissing": _runbook(
        "cluster.md#when-a-node-stays-down",
        "Run `rucket cluster list-nodes` to follow the repair, which needs no action.",
        "Start any node that is down. In a three-node cluster, repair cannot finish while a node "
        "is down.",
        "Run `rucket admin job list`. If the `repair` job is paused, resume it.",
        "Check that the remaining nodes have free space. They do not take over replicas if "
        "their combined disk usage is near or above `cluster.repair_fill_max`.",
    ),
    "RucketRedundancyExhausted": _runbook(
        "cluster.md#how-many-more-failures-the-cluster-survives",
        "Do not stop or restart any working node, and do not remove any working disk.",
        "Run `rucket admin status` to see which nodes and disks are down.",
        "Start the nodes that are down. Mount or replace the disks that are lost.",
        "Run `rucket cluster rebalance` to follow the repair.",
    ),
    "RucketFragmentsUnfit": _runbook(
        "cluster.md#adding-and-removing-nodes",
        "Run `rucket admin job list`. If the `re-encoding` job is paused, resume it. If it is "
        "failing, the list shows the error.",
        "If the job is running but too slow, set a high `cluster.repair_max_bytes_per_s`.",
    ),
    "RucketBlobsLost": _runbook(
        "disaster-recovery.md#lost-objects",
        "Run `rucket cluster lost-objects` to list the affected objects.",
        "Start all nodes that are down and mount any lost devices. They may hold the missing data.",
        "Restore the remaining objects from a backup, or upload them again.",
        "Delete an object only if you accept its loss, because that also deletes its remaining "
        "fragments. Keep the files in each device's `quarantine` directory until then.",
    ),
    "RucketRegionBehind": _runbook(
        "regions.md#monitoring-replication",
        "Run `rucket geo status` in the sending region. The output gives the state of each "
        "connection and the reason for a delay.",
        "Check that the other region is running and reachable, and that the "
        "`region-replication` job is not paused.",
        "Replication catches up automatically. Do not remove the sending region until "
        "`rucket geo verify` exits with 0 there.",
    ),
    "RucketRegionUnreachable": _runbook(
        "regions.md#when-a-region-is-down",
        "Check that the machines of the other region are running, and start its servers.",
        _START_NODES,
        "If the region is running, repair the link to it, and check that both regions have the "
        "same `geo.secret`. Replication then catches up by itself.",
        _AWAY,
    ),
    "RucketRegionRefusesChanges": _runbook(
        "regions.md#a-region-that-responds-but-does-not-work",
        "List the problems of the other region, and fix them. Replication then catches up by "
        "itself.",
        "Run `rucket geo status` to see the reason and the backlog.",
    ),
    "RucketRegionCatchingUp": _runbook(
        "regions.md#catching-up",
        "Run `rucket geo status` to see the progress, and what the region waits for.",
        "Start the other regions, and repair the links to them. The region then opens by itself.",
        "If the other regions are permanently lost, see `rucket geo serve --help`.",
    ),
    "RucketSettingsConflict": _runbook(
        "regions.md#conflicts",
        "Run `rucket geo conflicts`, which lists each setting with the command that stores it.",
        "Decide which value is correct, and store that value again in any region.",
    ),
    "RucketRegionBlocksChanges": _runbook(
        "regions.md#when-a-region-is-down",
        "Run `rucket geo status`, which shows why the region does not confirm changes.",
        "If the region is running, repair its link, its `geo.secret` or its clock.",
        _AWAY,
    ),
    "RucketOutageFillsDevice": _runbook(
        "regions.md#long-outages",
        "Run `rucket geo status` to see which region is unavailable, and bring it back if you can.",
        "Otherwise, declare that region away. See `rucket geo away --help`.",
        "After a restart, lifecycle rules wait until you repeat that declaration.",
        "If the region is already away, add space. Remove the region if it is permanently lost.",
    ),
    "RucketRegionsDiffer": _runbook(
        "regions.md#results",
        "Run `rucket geo verify` to repeat the comparison and see the differences.",
        "Keep or delete the undecided versions. See `rucket geo resolve --help`.",
        "Do not remove a region until the result is `equal`.",
    ),
    "RucketRegionDataLost": _runbook(
        "regions.md#lost-object-data",
        "Do not remove any region, because it may hold the only copy. The affected region fetches "
        "the data automatically.",
        "If the problem persists, run `rucket geo verify` to retry and see why.",
        "Check that the other regions are reachable and upgraded, that the affected region has "
        "free space, and that its `region-refetch` job is not paused.",
        "If no region has the data, upload the object again or delete the version. For hidden "
        "versions, see `rucket geo erase --help`. The affected region logs each key.",
    ),
    "RucketRegionComparisonOverdue": _runbook(
        "regions.md#results",
        "Run `rucket geo status` to see why the comparison has not finished.",
        "Check that the other region is reachable and upgraded, and that the `region-comparison` "
        "job is not paused in either region.",
    ),
    "RucketRegionOutdated": _runbook(
        "upgrades.md#upgrading-regions",
        "Stop all nodes of the outdated region.",
        "Start those nodes with the release that this region runs.",
        "Run `rucket geo status` in both regions until the state is `following`. Do not remove "
        "either region before that, because each has changes that the other lacks.",
    ),
    "RucketRootKeysDiffer": _runbook(
        "production.md#rotating-the-root-key",
        "If you are rotating the root key, finish the rotation on every node of every region.",
        "In a stack, declare the same `credentials` for every region, and run `rucketctl up`.",
        "Outside a stack, give every node the same `auth.access_key` and `auth.secret_key`, and "
        "restart the changed nodes one at a time.",
        "Run `rucket admin problems` in each region. That command also compares the nodes within "
        "a region, which Prometheus does not.",
    ),
    "RucketRegionClockWrong": _runbook(
        "regions.md#conflicts",
        "Run `rucket geo status` to see the difference between the clocks.",
        "Run `timedatectl` or `chronyc tracking` on the nodes of both regions, and fix NTP.",
    ),
    "RucketClockJumped": _runbook(
        "clocks.md#when-a-clock-jumps-forward",
        "Run `timedatectl` or `chronyc tracking` on the node, and fix NTP. No restart is needed.",
        "If the node's clock is correct, fix the clocks of the other regions or nodes.",
    ),
    "RucketLogAhead": _runbook(
        "clocks.md#when-the-log-has-future-timestamps",
        "Run `timedatectl` or `chronyc tracking` on the node. If the clock is behind, fix NTP.",
        "If the clock is correct, it was ahead earlier. The problem ends when the clock reaches "
        "the timestamps.",
        "If you cannot wait, copy the newer objects to another region or store, and start this "
        "region again with an empty data directory, as the guide describes.",
    ),
    "RucketBucketReplicationBehind": _runbook(
        "bucket-replication.md#delivery-guarantees",
        "Run `rucket admin job list`, which shows the last error for each target.",
        "Check that the target is running and reachable, and that the `bucket-replication` job "
        "is not paused. Replication catches up automatically.",
    ),
    "RucketBucketReplicationFailed": _runbook(
        "bucket-replication.md#delivery-guarantees",
        "Find the rejected objects and the target's error in the node's log.",
        "Fix the cause, such as a missing bucket or permission on the target.",
        "Send the rejected objects again. See `rucket admin replication retry --help`.",
    ),
    "RucketEventsLost": _runbook(
        "notifications.md#event-stream-delivery",
        "Repair the event receiver. The leader's log shows the delivery error and the range of "
        "write-ahead log records whose events were lost.",
        "The lost events are not sent again. List the affected buckets to find the changes that "
        "the receiver missed.",
        "To survive longer outages, raise `events.backlog_bytes_max`.",
        "If you were rebuilding or replacing nodes, wait for the backlog to be delivered before "
        "you erase the next node. A rebuilt node may lack the older write-ahead log records.",
    ),
    "RucketEventsBehind": _runbook(
        "notifications.md#event-stream-delivery",
        "Run `rucket admin job list`. If the `events` job is paused, resume it. If it is "
        "failing, the list shows the error.",
        "Repair or speed up the receiver before the backlog reaches `events.backlog_bytes_max`. "
        "Delivery resumes automatically.",
    ),
    "RucketNotificationsLost": _runbook(
        "notifications.md#when-events-are-lost",
        "Repair the target. The leader's log shows the delivery error and the range of "
        "write-ahead log records whose events were lost.",
        "The lost events are not sent again. List the affected buckets to find the changes that "
        "the consumer missed.",
        "To survive longer outages, raise `notifications.backlog_bytes_max`.",
        "If you were rebuilding or replacing nodes, wait for the backlog to be delivered before "
        "you erase the next node. A rebuilt node may lack the older write-ahead log records.",
    ),
    "RucketNotificationsDelayed": _runbook(
        "notifications.md#when-a-target-is-down",
        "Run `rucket admin job list`. The `notifications` job shows the last error for each "
        "target.",
        "Repair the target before the backlog reaches `notifications.backlog_bytes_max`. Delivery "
        "resumes automatically.",
    ),
    "RucketNotificationsSetAside": _runbook(
        "notifications.md#when-a-target-rejects-an-event",
        "Run `rucket admin event list` to see each event and its last error.",
        "Fix the consumer, or raise the target's `timeout_s`.",
        _Repair("Run `rucket admin event retry TARGET`."),
        "If the consumer will never accept an event, see `rucket admin event discard --help`.",
    ),
    "RucketNotificationsRefused": _runbook(
        "notifications.md#when-events-are-lost",
        "Find the names of the bucket and the notification target in the leader's log.",
        "Add the bucket's owner to the target's `users` setting, or remove the bucket's rule.",
    ),
    "RucketRoleTrustsAnyRepository": _runbook(
        "single-sign-on.md#public-ci-services",
        "Add a condition on the token's subject that names your organization, with "
        "`aws iam update-assume-role-policy`.",
        "End the role's sessions with `rucket admin session revoke --role-arn ARN`.",
    ),
    "RucketGrantNamesNobody": _runbook(
        "troubleshooting.md#a-grant-names-nobody",
        "If the grant is obsolete, remove it from the policy and from any declaration.",
        "Otherwise, create the user or role. Then store the policy with that ARN again, with "
        "`aws s3api put-bucket-policy` or `aws iam update-assume-role-policy`.",
    ),
    "RucketAuditRecordsDropped": _runbook(
        "audit-log.md#when-records-are-dropped-or-delayed", *_AUDIT_RECORDS_DROPPED
    ),
    "RucketAuditChangesWait": _runbook(
        "audit-log.md#when-records-are-dropped-or-delayed", *_AUDIT_RECORDS_DROPPED
    ),
    "RucketAccessLogLinesLost": _runbook(
        "audit-log.md#access-log-delivery", *_ACCESS_LOG_LINES_LOST
    ),
    "RucketAccessLogsWait": _runbook("audit-log.md#access-log-delivery", *_ACCESS_LOG_LINES_LOST),
    "RucketDeclarationNotInForce": _runbook(
        "declarations.md#changing-access",
        "If the cause is a file with an earlier value, restart the node with the current "
        "`[declare]` section. This problem is normal during a rolling restart. The restrictions of "
        "the earlier value can remain until you raise `declare.revision`.",
        "If the stored value differs, requests must pass both values. Store the declared value "
        "through the API, or copy the stored value into the declaration and restart the server.",
        "If two regions claim a name, the newer user, group or policy has a suffix after its name. "
        "Delete one of the two, and restart the server. The declaration adopts the other one.",
        "To apply the file as it is, raise `declare.revision` and restart the server. This "
        "overwrites the changes that were made by hand.",
        "If an access key has its declared secret but is inactive, run `aws iam update-access-key "
        "--status Active`. Delete the keys that a declared key has replaced.",
        "If the problem remains, search the log for `declaration`. A public access block may "
        "forbid the value. Wider access also waits for an unfinished upgrade or for a region.",
    ),
    "RucketBucketQuotaNearlyReached": _runbook(
        "buckets.md#when-a-bucket-nears-its-quota",
        "Run `rucket admin quota show BUCKET` to see the limits and the usage.",
        "Delete objects, old versions or unfinished uploads, which all count toward the quota. A "
        "lifecycle rule can do this automatically.",
        "If the bucket needs more space, raise the limit. See `rucket admin quota set --help`.",
    ),
    "RucketImportBlocksBucket": _runbook(
        "../getting-started/moving-from-minio.md#5-stop-the-writers-and-run-the-last-pass",
        "If the migration is still in progress, no action is needed.",
        "To complete the migration, stop the writers of the source, and repeat the import with "
        "`--finish`.",
        "To give up the migration and accept writes again, run `rucket import abandon BUCKET`.",
    ),
    "RucketBackupFailing": _runbook(
        "backup.md#scheduled-backups",
        "Run `rucket admin job list`, which shows the error.",
        "Check that the target in `backup.target` is mounted or reachable, has free space, and "
        "accepts the configured key.",
        _Repair("Run `rucket admin job start backup` to retry immediately."),
    ),
    "RucketBackupOverdue": _runbook(
        "backup.md#scheduled-backups",
        "Run `rucket admin job list`. If the `backup` job is paused, resume it. If it is "
        "failing, the list shows the error.",
        "Check that the target in `backup.target` is mounted or reachable, has free space, and "
        "accepts the configured key.",
        _Repair("Run `rucket admin job start backup` to retry immediately."),
    ),
}

DATABASE_RUNBOOKS: Final = {
    "RucketDamageFound": _runbook(
        "database.md#damaged-metadata",
        "Find the affected objects in the node's log.",
        "If a blob is damaged, check its device with `dmesg` and SMART. The cluster replaces the "
        "blob automatically.",
        "If a row is damaged, fail over to an intact standby of the database, or restore a backup.",
    ),
    "RucketLeaderMissing": _runbook(
        "database.md#when-most-nodes-are-lost",
        "Run `rucket cluster status` on any node to see the reason and the missing nodes.",
        "Start those nodes or fix the network. The cluster then recovers automatically.",
        _START_NODES,
        "If those nodes cannot return, start empty nodes with the same names and settings. The "
        "metadata is safe in the database.",
    ),
    "RucketNodeNotReady": _runbook(
        "database.md#when-the-database-fails",
        "Run `rucket cluster status` on the node. The output gives the reason.",
        "If the node cannot reach the writer or a majority of the nodes, start those nodes or fix "
        "the network.",
    ),
}
"""The runbooks that replace those in `RUNBOOKS` if a database stores the metadata."""


MACHINE_RUNBOOKS: Final = {
    "RucketDeviceFailed": _runbook(
        "devices.md#replacing-a-disk",
        "Check `dmesg` and the disk's SMART status.",
        "If the disk is healthy but unmounted, mount it. The server uses it again within seconds.",
        "Otherwise, mount an empty disk at the same path. The server fills it by itself.",
        "Keep the old disk until `rucket admin status` reports `healthy`.",
        "If too many disks have failed and none can return, erase no disk, and preview a recovery "
        "with `rucket machine recover`.",
    ),
    "RucketDeviceFull": _runbook(
        "devices.md#growing-a-machine-with-parity",
        *_DEVICE_NEARLY_FULL[:-1],
        "To add capacity, add disks to the machine. Writes resume automatically.",
    ),
    "RucketDevicesUnprotected": _runbook(
        "devices.md#replacing-a-working-disk",
        "Mount a separate, empty disk, and let it replace this directory.",
        "Until then, the failure of a single disk can stop the store or destroy data.",
    ),
    "RucketLeaderMissing": _runbook(
        "one-machine.md#when-too-many-disks-have-failed",
        "Run `rucket admin status` to see which disks are not in use.",
        "Mount those disks again if you can. The server then recovers automatically.",
        "Otherwise, erase no disk, and preview a recovery with `rucket machine recover`.",
    ),
}
"""The steps that differ on one machine with parity."""
