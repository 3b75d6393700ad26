# The Prometheus group of each alert, and its messages where they differ from the built-in messages,
# usually to name the region. Conditions, delays and severities come from rucket/observe/problems/problem_rules.py.
# Only the alerts that have no rule are defined here, such as those about scrape targets and the canary.

rucket-servers:
  RucketRegionDown:
    expr: max by (region) (up{job="rucket"}) == 0
    for: 1m
    severity: critical
    summary: Region {{ $labels.region }} is down
    description: Prometheus cannot scrape any node of this region.
    guide: docs/guides/troubleshooting.md#the-server-does-not-start
    steps:
      - Request `/minio/health/ready` from a node of the region. If the node responds, fix the path from Prometheus to the metrics port.
      - If the region is down and you have other regions, direct clients to them. If the outage will last, [declare the region away](../guides/regions.md#when-a-region-is-down).
      - Start the region's machines and services with their existing data. If a server does not start, read the last line of its log.
      - If the data is lost, follow [Disaster recovery](../guides/disaster-recovery.md).
  RucketRegionAbsent:
    # A pod that is Pending or deleted is not a target, so its `up` disappears instead of becoming 0.
    expr: count by (region) (last_over_time(up{job="rucket"}[1d])) unless on (region) up{job="rucket"}
    for: 1m
    severity: critical
    summary: Region {{ $labels.region }} has no targets
    description: All of its pods are Pending or deleted. If you removed the region, silence this alert for one day.
    guide: docs/guides/deploy-kubernetes.md#a-lost-node-or-zone
    steps:
      - List the pods in the release's namespace, and read the events of a Pending pod with `kubectl describe pod`.
      - Fix the cause, such as a lost Kubernetes node, an exhausted quota or an unbound claim. Do not delete the claims, because they hold the data.
      - If the StatefulSet was scaled to zero, restore its previous number of replicas.
      - If you removed the region on purpose, silence this alert for one day.
  RucketNodeDown:
    expr: |
      up{job="rucket"} == 0
        unless on (region, node) label_replace(rucket_cluster_node_in_maintenance == 1, "node", "$1", "exported_node", "(.*)")
    for: 2m
    severity: warning
    summary: Node {{ $labels.node }} of region {{ $labels.region }} is down
    description: Prometheus cannot scrape {{ $labels.instance }}.
  RucketSettingsDiffer:
    expr: rucket_settings_not_in_force > 0
    for: 10m
    severity: warning
    summary: Node {{ $labels.node }} of region {{ $labels.region }} has settings that are not in force
    description: Run `rucket admin problems` to see the settings. A node with a wrong value can stop serving.
  RucketProcessMissing:
    summary: The {{ $labels.role }} process on node {{ $labels.node }} in region {{ $labels.region }} is not running
    description: The process keeps exiting or does not start. Check the server log for the cause.
  RucketInternalErrors:
    summary: Internal errors on node {{ $labels.node }} of region {{ $labels.region }}
    description: Requests failed with status 500. Search the server log for "failed, request id".
  RucketRequestsShed:
    summary: Node {{ $labels.node }} in region {{ $labels.region }} is overloaded
    description: The node rejected {{ $value | humanize }} requests with SlowDown in 5 minutes. Reduce the load or add capacity.
  RucketCertificateExpiring:
    summary: A certificate on node {{ $labels.node }} in region {{ $labels.region }} expires soon ({{ $labels.setting }} {{ $labels.path }})
  RucketCertificateExpired:
    summary: A certificate on node {{ $labels.node }} in region {{ $labels.region }} has expired ({{ $labels.setting }} {{ $labels.path }})
rucket-devices:
  RucketDeviceFailed:
    summary: Device {{ $labels.path }} on node {{ $labels.node }} in region {{ $labels.region }} is {{ $labels.state }}
    description: A failed device is read-only. Objects on a lost device are available only if other nodes store them.
  RucketDevicesUnprotected:
    summary: Node {{ $labels.node }} in region {{ $labels.region }} does not survive a disk failure
  RucketDeviceHanging:
    summary: Device {{ $labels.device }} on node {{ $labels.node }} in region {{ $labels.region }} is unresponsive
    description: I/O requests to the device are not completing, so its data cannot be read. Check dmesg for the cause.
  RucketDiskSlow:
    summary: The disk of {{ $labels.path }} on node {{ $labels.node }} in region {{ $labels.region }} is slow
  RucketDeviceNearlyFull:
    summary: Device {{ $labels.path }} on node {{ $labels.node }} in region {{ $labels.region }} is nearly full
  RucketDeviceFull:
    summary: Device {{ $labels.path }} on node {{ $labels.node }} in region {{ $labels.region }} is full
    description: The device has {{ $value | humanizePercentage }} free space. Writes fail with status 503 when no space is left.
  RucketDataDirectoryFull:
    summary: The data directory of node {{ $labels.node }} in region {{ $labels.region }} is full
  RucketGarbageOld:
    summary: Garbage collection in region {{ $labels.region }} is stalled
  RucketMasterKeyMissing:
    summary: Node {{ $labels.node }} lacks a master key
    description: The node cannot decrypt some stored objects. The number of missing keys is {{ $value }}.
  RucketJobPaused:
    summary: Job {{ $labels.exported_job }} in region {{ $labels.region }} is paused
  RucketJobHeld:
    summary: Job {{ $labels.exported_job }} on node {{ $labels.node }} in region {{ $labels.region }} is leaving work undone ({{ $labels.reason }})
  RucketLifecycleWaiting:
    summary: Lifecycle rules in region {{ $labels.region }} are not being applied
    description: Lifecycle actions have been waiting for {{ $value | humanizeDuration }}, because the region may lack changes.
  RucketDeviceUndrainable:
    summary: Device {{ $labels.device }} on node {{ $labels.node }} in region {{ $labels.region }} cannot be drained
    description: The device holds {{ $value }} damaged blobs or segments. Do not remove the device yet.
rucket-integrity:
  RucketDamageFound:
    summary: Corruption ({{ $labels.kind }}) on node {{ $labels.node }} of region {{ $labels.region }}
    description: The scrubber found corrupt data. The server log identifies the affected data.
  RucketScrubLate:
    summary: Scrub of node {{ $labels.node }} in region {{ $labels.region }} is overdue
    description: The scrubber has not completed a cycle for 14 days. Raise storage.scrub.max_bytes_per_s.
  RucketScrubTooSlow:
    summary: Scrubber of node {{ $labels.node }} in region {{ $labels.region }} is missing its cycle
    description: A scrub cycle takes at least {{ $value | humanizePercentage }} of the time that storage.scrub.cycle_days allows.
  RucketCheckpointsFail:
    summary: Checkpoints are failing on node {{ $labels.node }} of region {{ $labels.region }}
    description: The write-ahead log grows until a checkpoint succeeds. Check the server log for the cause.
rucket-cluster:
  RucketDatabaseUnavailable:
    summary: The metadata database does not complete {{ $labels.operation }}s for node {{ $labels.node }} of region {{ $labels.region }}
    description: PostgreSQL is unreachable or rejects Rucket's statements. Run `rucket cluster status` on the node to see the error.
  RucketDatabaseConnectionsExhausted:
    summary: Node {{ $labels.node }} of region {{ $labels.region }} lacks connections to the metadata database
  RucketLeaderMissing:
    summary: Region {{ $labels.region }} has no leader
    description: No node reports a leader, so the cluster cannot serve requests.
  RucketQuorumOutOfReach:
    summary: Node {{ $labels.node }} of region {{ $labels.region }} cannot reach a quorum
  RucketVoterOutOfReach:
    summary: Voters of region {{ $labels.region }} are unreachable
  RucketNodeOutOfReach:
    summary: Node {{ $labels.exported_node }} of region {{ $labels.region }} is unreachable
    description: This node is unreachable from {{ $value }} of its peers.
  RucketNodeWithoutPod:
    expr: |
      count by (region, exported_node) (rucket_cluster_node_in_reach == 0)
        and on (region) up{job="rucket", pod!=""}
        unless on (region, exported_node) label_replace(up{job="rucket"}, "exported_node", "$1", "node", "(.*)")
    for: 5m
    severity: warning
    summary: Node {{ $labels.exported_node }} of region {{ $labels.region }} has no running pod
    description: The pod is Pending, or it was removed without a drain. Evictions are blocked until the pod returns or the node is removed.
    guide: docs/guides/deploy-kubernetes.md#scaling
    steps:
      - If the node's pod is Pending, read its events with `kubectl describe pod`, and fix the cause.
      - If the pod was removed with `kubectl scale`, scale the StatefulSet back up. Then lower `replicaCount` with Helm, which drains the node.
      - If the node's volume is lost and you no longer need the pod, see `rucket cluster remove-node --help`.
  RucketNodeNotReady:
    summary: Node {{ $labels.node }} of region {{ $labels.region }} is not ready
    description: The node is missing metadata that its peers have, so it returns status 503.
  RucketNodeBehind:
    summary: Node {{ $labels.exported_node }} of region {{ $labels.region }} is falling behind
  RucketNodeSlow:
    summary: Node {{ $labels.exported_node }} of region {{ $labels.region }} is slow
  RucketNodeClockWrong:
    summary: Clock of node {{ $labels.exported_node }} in region {{ $labels.region }} is wrong
    description: The node's clock differs from most other clocks in the cluster by {{ $value | humanizeDuration }}. Check NTP on the node.
  RucketConnectionsRefused:
    summary: Connections to node {{ $labels.node }} of region {{ $labels.region }} are refused ({{ $labels.reason }})
    description: Two nodes have different values of cluster.secret, cluster.peer_keys or cluster.peers, or another program is connecting to the port. The server log shows the remote address.
  RucketReplicasMissing:
    summary: Replicas of {{ $value }} blobs are missing in region {{ $labels.region }}
    description: Objects are under-replicated and tolerate fewer node failures.
  RucketRedundancyExhausted:
    summary: Region {{ $labels.region }} cannot lose another disk
  RucketFragmentsUnfit:
    summary: Region {{ $labels.region }} has {{ $value }} blobs that do not fit its layout
    description: These erasure-coded blobs have not been re-encoded for fewer nodes or disks. Check the leader's log for the cause.
  RucketBlobsLost:
    summary: Blobs of region {{ $labels.region }} are lost
    description: Node {{ $labels.node }} has found unrecoverable objects. List them with rucket cluster lost-objects, and restore them from a backup.
rucket-replication:
  RucketRegionBehind:
    summary: Replication from region {{ $labels.region }} to {{ $labels.exported_region }} is lagging
    description: If region {{ $labels.region }} failed permanently, the last {{ $value | humanizeDuration }} of changes would be lost. Run `rucket geo status` in that region to find the cause.
  RucketRegionUnreachable:
    summary: Region {{ $labels.exported_region }} is unreachable from region {{ $labels.region }}
  RucketRegionRefusesChanges:
    summary: Region {{ $labels.exported_region }} refuses replication from region {{ $labels.region }}
  RucketRegionCatchingUp:
    summary: Region {{ $labels.region }} does not serve clients yet
  RucketSettingsConflict:
    summary: Region {{ $labels.region }} has settings that were changed in two regions at once
  RucketRegionBlocksChanges:
    summary: Region {{ $labels.exported_region }} does not confirm the changes of region {{ $labels.region }}
  RucketOutageFillsDevice:
    summary: Device {{ $labels.path }} on node {{ $labels.node }} in region {{ $labels.region }} may fill up while another region is unavailable
    description: The device has {{ $value | humanizePercentage }} free space, and expiry or purging waits for that region. See `rucket geo away --help`.
  RucketRegionsDiffer:
    summary: Regions {{ $labels.region }} and {{ $labels.exported_region }} have {{ $labels.kind }} differences
    description: The last comparison left {{ $value }} differences. Run `rucket geo verify` for details.
  RucketRegionDataLost:
    summary: Region {{ $labels.exported_region }} has lost object data
    description: '{{ $value }} versions have not yet been fetched from another region. Do not remove any region. Run `rucket geo verify` for details.'
  RucketRegionComparisonOverdue:
    summary: Region {{ $labels.region }} has no recent comparison with {{ $labels.exported_region }}
    description: Differences go unnoticed, and tombstones accumulate. Run `rucket geo status` to find the cause.
  RucketRootKeysDiffer:
    summary: Regions {{ $labels.region }} and {{ $labels.exported_region }} have different root keys
  RucketRegionOutdated:
    summary: Region {{ $labels.region }} refuses region {{ $labels.exported_region }}, which must be upgraded
  RucketRegionClockWrong:
    summary: The clock in region {{ $labels.region }} is ahead of the clock in region {{ $labels.exported_region }}
    description: The clock is ahead by {{ $value | humanizeDuration }}. Writes from this region replicate late and can override newer writes. Check NTP in both regions.
  RucketClockJumped:
    summary: The clock of node {{ $labels.node }} in region {{ $labels.region }} has jumped forward
    description: The clock is {{ $value | humanizeDuration }} ahead of the other regions or nodes. Check NTP.
  RucketLogAhead:
    summary: The log of node {{ $labels.node }} in region {{ $labels.region }} has timestamps in the future
    description: The timestamps are {{ $value | humanizeDuration }} ahead of the clock. New objects get dates in the future, and do not replicate to other regions.
  RucketBucketReplicationBehind:
    summary: Bucket replication from region {{ $labels.region }} to {{ $labels.target }} is lagging
  RucketBucketReplicationFailed:
    summary: Bucket replication from region {{ $labels.region }} to {{ $labels.target }} is failing
rucket-deliveries:
  RucketEventsLost:
    summary: Event notifications of region {{ $labels.region }} were lost
  RucketEventsBehind:
    summary: Event backlog in region {{ $labels.region }} is growing
    description: The event receiver is down or too slow. The backlog is at least {{ $value }} records.
  RucketNotificationsLost:
    summary: Bucket notifications for target {{ $labels.target }} of region {{ $labels.region }} were lost
  RucketNotificationsDelayed:
    summary: Bucket notifications for target {{ $labels.target }} of region {{ $labels.region }} are delayed
    description: The target is down or too slow. Events are lost if the backlog exceeds notifications.backlog_bytes_max.
  RucketNotificationsSetAside:
    summary: Bucket notifications for target {{ $labels.target }} of region {{ $labels.region }} were set aside
  RucketNotificationsRefused:
    summary: Bucket notifications for target {{ $labels.target }} of region {{ $labels.region }} were dropped
  RucketAuditRecordsDropped: {}
  RucketAuditChangesWait:
    summary: Audit records from region {{ $labels.region }} are not being delivered
    description: Records of configuration changes have been queued for the audit {{ $labels.sink }} for more than ten minutes. They are kept until it accepts them.
  RucketAccessLogLinesLost:
    summary: Access log lines from region {{ $labels.region }} were {{ $labels.outcome }}
    description: The target bucket rejected the lines, or the queue was full. Check the log of node {{ $labels.node }} for the cause.
  RucketAccessLogsWait:
    summary: Access log delivery is delayed on node {{ $labels.node }} of region {{ $labels.region }}
    description: The oldest line has been queued for {{ $value | humanizeDuration }}. Check the server log for the cause.
rucket-roles:
  RucketRoleTrustsAnyRepository:
    summary: Role {{ $labels.arn }} in region {{ $labels.region }} trusts other people's repositories
rucket-grants:
  RucketGrantNamesNobody:
    summary: The policy of {{ $labels.resource }} in region {{ $labels.region }} has a grant to {{ $labels.principal }} that names nobody
rucket-declarations:
  RucketDeclarationNotInForce:
    summary: The declaration of {{ $labels.item }} is not fully in force in region {{ $labels.region }}
rucket-quotas:
  RucketBucketQuotaNearlyReached:
    summary: Bucket {{ $labels.bucket }} in region {{ $labels.region }} is close to its quota
    description: The bucket has used {{ $value | humanizePercentage }} of its quota. Writes that would exceed the quota are refused.
rucket-imports:
  RucketImportBlocksBucket:
    summary: An import blocks writes to bucket {{ $labels.bucket }} in region {{ $labels.region }}
rucket-backups:
  RucketBackupFailing:
    summary: The scheduled backup of region {{ $labels.region }} is failing
  RucketBackupOverdue:
    summary: Backup of region {{ $labels.region }} is overdue
    description: '{{ if eq $value 0.0 }}No backup has completed yet{{ else }}The newest complete backup is {{ $value | humanizeDuration }} old{{ end }}. The leader''s log gives the reason.'
rucket-canary:
  RucketCanaryDamage:
    expr: rucket_canary_damaged_objects > 0
    for: ""
    severity: critical
    summary: The canary found {{ $labels.kind }} objects in region {{ $labels.region }}
    description: Acknowledged writes or deletions are affected. The canary's log names the objects.
    scope: &canary It also needs the canary.
    guide: docs/guides/canary.md#when-the-canary-finds-damage
    steps:
      - Find the keys in the canary's log. Assume that other objects in the region are affected too.
      - Check whether a person, a lifecycle rule or a restore has changed the canary's bucket.
      - Otherwise, run `rucket admin problems`, keep all disks and backups, and follow [Disaster recovery](../guides/disaster-recovery.md).
      - When you know the cause, create the file `acknowledge` in the canary's state directory.
  RucketCanaryFailing:
    expr: |
      sum without (result) (rate(rucket_canary_checks_total{check!="integrity", result="failed"}[2m]))
        / sum without (result) (rate(rucket_canary_checks_total[2m])) > 0.5
    for: 30s
    severity: critical
    summary: The canary's {{ $labels.check }} check fails in region {{ $labels.region }}
    description: '{{ $value | humanizePercentage }} of these checks failed in the last two minutes.'
    scope: *canary
    guide: docs/guides/canary.md#checks
    steps:
      - Read the error in the canary's log.
      - If the region does not respond, check its nodes, its certificate and the network path from the canary.
      - If access is denied or the bucket is missing, run `rucketctl up` to restore the canary's user and bucket.
  RucketCanaryReplicationStalled:
    expr: rucket_canary_replication_pending_seconds > 60
    for: ""
    severity: warning
    summary: Changes from region {{ $labels.region }} do not reach region {{ $labels.destination }}
    description: A write or a deletion has been missing for {{ $value | humanizeDuration }}.
    scope: *canary
    guide: docs/guides/canary.md#checks
    steps:
      - In the source region, run `rucket geo status`. For bucket replication, run `rucket admin replication status rucket-canary`.
      - Run `rucket admin job list` to see whether replication is paused or held.
      - Check the network between the regions, and the free space at the destination.
  RucketCanaryNotChecking:
    expr: |
      max without (check, destination) (
        rucket_canary_unchecked_seconds > 300
        or sum without (result) (rate(rucket_canary_checks_total{result!="not_checked"}[5m])) == 0
        or sum without (result) (rate(rucket_canary_replication_checks_total{result!="not_checked"}[5m])) == 0
      )
    for: 2m
    severity: warning
    summary: The canary has no current results for region {{ $labels.region }}
    description: At least one check has neither passed nor failed for five minutes, so damage could go unnoticed.
    scope: *canary
    guide: docs/guides/canary.md#checks
    steps:
      - Search the canary's log for `not checked`, which is followed by the reason.
      - Fix any failing check first, because other checks depend on its objects.
      - If the log shows no reason, restart the canary.
  RucketCanaryDown:
    # A target can also disappear, but a new pod has new labels. So the targets are counted, and a
    # short overlap of two pods does not raise the expected number.
    expr: |
      up{job="rucket-canary"} == 0
      or
      max_over_time(min_over_time(count without (instance, pod) (up{job="rucket-canary"})[15m:5m])[1d:5m])
        > count without (instance, pod) (up{job="rucket-canary"})
      or
      count without (instance, pod) (last_over_time(up{job="rucket-canary"}[1d]))
        unless ignoring (instance, pod) up{job="rucket-canary"}
    for: 2m
    severity: warning
    summary: A canary is not running
    description: Prometheus cannot scrape {{ or $labels.instance "a canary that ran earlier" }}. If you turned it off, silence this alert for one day.
    scope: *canary
    guide: docs/guides/canary.md#in-a-stack
    steps:
      - Read the last line of the canary's log. The canary exits if it cannot save its manifest.
      - Fix the cause, and run `rucketctl up` to start the canary again.
      - If you turned the canary off on purpose, silence this alert for one day.
# The Helm chart defines this rule in templates/monitoring.yaml, so it appears only in the reference.
rucket-presence:
  RucketPodsAbsent:
    expr: absent(up{job="rucket", namespace="NAMESPACE", service="NAME-headless"})
    for: 5m
    severity: critical
    summary: StatefulSet {{ name }} in namespace {{ namespace }} has no running pod
    description: All pods are Pending or deleted, or Prometheus does not select the ServiceMonitor.
    scope: Only the Helm chart installs this rule.
    guide: docs/guides/deploy-kubernetes.md#a-lost-node-or-zone
    steps:
      - List the pods in the release's namespace, and read the events of a Pending pod with `kubectl describe pod`.
      - Fix the cause, such as a lost Kubernetes node, an exhausted quota or an unbound claim. Do not delete the claims, because they hold the data.
      - If the StatefulSet was scaled to zero, restore its previous number of replicas.
      - If the pods are running, set the ServiceMonitor's labels in the chart's values to the labels that your Prometheus selects.
