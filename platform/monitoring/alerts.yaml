# Prometheus alerting rules for every state that needs an operator. The rules use the target labels
# `region` and `node` from prometheus.yaml. If a metric has its own label with such a name, Prometheus
# renames it to `exported_region` or `exported_node`. That label identifies the peer concerned.
#
# `critical` means that data or service is being lost. `warning` means that it will be without action.
# `runbook` names a section of the manual. Run `make monitoring-test` to test the rules.

groups:
  - name: rucket-servers
    rules:
      - alert: RucketRegionDown
        expr: max by (region) (up{job="rucket"}) == 0
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: Region {{ $labels.region }} is down
          description: Prometheus cannot scrape any node of this region.
          runbook: docs/guides/troubleshooting.md#the-server-doesnt-start
      - alert: RucketRegionAbsent
        # A pod that is Pending or deleted is not a target, so its `up` disappears instead of becoming 0.
        expr: count by (region) (last_over_time(up{job="rucket"}[1d])) unless on (region) up{job="rucket"}
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: Region {{ $labels.region }} has no targets
          description: All of its pods are Pending or deleted. If you removed the region, silence this alert for one day.
          runbook: docs/guides/deploy-kubernetes.md#a-lost-node-or-zone
      - alert: RucketNodeDown
        expr: up{job="rucket"} == 0
        for: 2m
        labels: {severity: warning}
        annotations:
          summary: Node {{ $labels.node }} of region {{ $labels.region }} is down
          description: Prometheus cannot scrape {{ $labels.instance }}.
          runbook: docs/guides/troubleshooting.md#the-server-doesnt-start
      - alert: RucketProcessMissing
        expr: |
          (
              label_replace(up{job="rucket"} == 1, "role", "gateway", "", "")
            or
              label_replace(up{job="rucket"} == 1, "role", "node", "", "")
            or
              label_replace(up{job="rucket"} == 1, "role", "maintenance", "", "")
          )
          unless on (instance, role) rucket_process_up > 0
        for: 2m
        labels: {severity: critical}
        annotations:
          summary: The {{ $labels.role }} process on node {{ $labels.node }} in region {{ $labels.region }} is not running
          description: The process keeps exiting or does not start. Check the server log for the cause.
          runbook: docs/guides/troubleshooting.md#it-runs-and-says
      - alert: RucketInternalErrors
        # The second half catches a server's first error, because a series that starts at 1 shows no increase.
        expr: |
          increase(rucket_errors_total{code="InternalError"}[10m]) > 0
          or
          (rucket_errors_total{code="InternalError"} unless rucket_errors_total offset 10m)
            and on (instance) up{job="rucket"} offset 10m == 1
        labels: {severity: warning}
        annotations:
          summary: Internal errors on node {{ $labels.node }} of region {{ $labels.region }}
          description: Requests failed with status 500. Search the server log for "failed, request id".
          runbook: docs/guides/troubleshooting.md#alerts
      - alert: RucketRequestsShed
        expr: sum by (region, node) (increase(rucket_requests_total{operation="Shed"}[5m])) > 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: Node {{ $labels.node }} in region {{ $labels.region }} is overloaded
          description: The node rejected {{ $value | humanize }} requests with SlowDown in 5 minutes. Reduce the load or add capacity.
          runbook: docs/guides/sizing.md#limits

  - name: rucket-devices
    rules:
      - alert: RucketDeviceFailed
        expr: rucket_storage_device_state{state=~"failed|lost"} == 1
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: Device {{ $labels.path }} on node {{ $labels.node }} in region {{ $labels.region }} is {{ $labels.state }}
          description: A failed device is read-only. Objects on a lost device are available only if other nodes store them.
          runbook: docs/guides/devices.md#when-a-device-fails
      - alert: RucketDeviceHanging
        expr: rucket_storage_device_hanging > 0
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: Device {{ $labels.device }} on node {{ $labels.node }} in region {{ $labels.region }} is unresponsive
          description: I/O requests to the device are not completing, so its data cannot be read. Check dmesg for the cause.
          runbook: docs/guides/devices.md#when-a-device-fails
      - alert: RucketDeviceNearlyFull
        # Above 85% usage, a node does not take over the replicas of a failed node (cluster.repair_fill_max).
        expr: |
          rucket_storage_device_free_bytes
            / (rucket_storage_device_free_bytes + rucket_storage_device_used_bytes) < 0.15
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: Device {{ $labels.path }} on node {{ $labels.node }} in region {{ $labels.region }} is nearly full
          description: The device has {{ $value | humanizePercentage }} free space.
          runbook: docs/guides/devices.md#when-a-disk-is-full
      - alert: RucketDeviceFull
        expr: |
          rucket_storage_device_free_bytes
            / (rucket_storage_device_free_bytes + rucket_storage_device_used_bytes) < 0.03
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: Device {{ $labels.path }} on node {{ $labels.node }} in region {{ $labels.region }} is full
          description: The device has {{ $value | humanizePercentage }} free space. Writes fail with status 503 when no space is left.
          runbook: docs/guides/devices.md#when-a-disk-is-full
      - alert: RucketGarbageOld
        # One hour more than the default storage.garbage.reader_lease_s. All nodes of a cluster report
        # the same garbage, and max ignores the NaN of a node that is behind.
        expr: max by (region) (rucket_garbage_oldest_age_seconds) > 7 * 3600
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: Garbage collection in region {{ $labels.region }} is stalled
          description: Deleted data has been awaiting garbage collection for {{ $value | humanizeDuration }} and still uses disk space.
          runbook: docs/guides/jobs.md#when-garbage-is-old
      - alert: RucketMasterKeyMissing
        expr: rucket_encryption_missing_master_keys > 0
        for: 5m
        labels: {severity: critical}
        annotations:
          summary: Node {{ $labels.node }} lacks a master key
          description: The node cannot decrypt some stored objects. The number of missing keys is {{ $value }}.
          runbook: docs/guides/encryption.md#missing-keys
      - alert: RucketLifecycleWaiting
        expr: max by (region) (rucket_lifecycle_waiting_seconds) > 3600
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: Lifecycle rules in region {{ $labels.region }} are not being applied
          description: Lifecycle actions have been waiting for {{ $value | humanizeDuration }}, because the region may lack changes.
          runbook: docs/guides/jobs.md#when-lifecycle-rules-wait
      - alert: RucketDeviceUndrainable
        expr: rucket_storage_device_undrainable > 0
        labels: {severity: warning}
        annotations:
          summary: Device {{ $labels.device }} on node {{ $labels.node }} in region {{ $labels.region }} cannot be drained
          description: The device holds {{ $value }} damaged blobs or segments. Do not remove the device yet.
          runbook: docs/guides/devices.md#taking-a-device-out

  - name: rucket-integrity
    rules:
      - alert: RucketDamageFound
        expr: increase(rucket_scrub_errors_total[1h]) > 0
        labels: {severity: critical}
        annotations:
          summary: Corruption ({{ $labels.kind }}) on node {{ $labels.node }} of region {{ $labels.region }}
          description: The scrubber found corrupt data. The server log identifies the affected data.
          runbook: docs/guides/jobs.md#when-something-is-found
      - alert: RucketScrubLate
        # Two scrub cycles of 7 days. If you change storage.scrub.cycle_days, use twice that value here.
        # A timestamp of 0 means that the server has never completed a cycle.
        expr: |
          time() - rucket_scrub_last_cycle_completed_timestamp_seconds > 14 * 86400
            and (
                  rucket_scrub_last_cycle_completed_timestamp_seconds > 0
                or
                  rucket_scrub_last_cycle_completed_timestamp_seconds offset 14d == 0
            )
        for: 1h
        labels: {severity: warning}
        annotations:
          summary: Scrub of node {{ $labels.node }} in region {{ $labels.region }} is overdue
          description: The scrubber has not completed a cycle for 14 days. Raise storage.scrub.max_bytes_per_s.
          runbook: docs/guides/jobs.md#the-scrubber
      - alert: RucketCheckpointsFail
        expr: increase(rucket_checkpoint_failed_total[1h]) > 0
        labels: {severity: warning}
        annotations:
          summary: Checkpoints are failing on node {{ $labels.node }} of region {{ $labels.region }}
          description: The write-ahead log grows until a checkpoint succeeds. Check the server log for the cause.
          runbook: docs/guides/troubleshooting.md#alerts

  - name: rucket-cluster
    rules:
      - alert: RucketLeaderMissing
        expr: max by (region) (rucket_cluster_has_leader) == 0
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: Region {{ $labels.region }} has no leader
          description: No node reports a Raft leader, so the cluster cannot serve requests.
          runbook: docs/guides/troubleshooting.md#alerts
      - alert: RucketQuorumOutOfReach
        expr: rucket_cluster_voters_in_reach <= floor(rucket_cluster_voters / 2)
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: Node {{ $labels.node }} of region {{ $labels.region }} cannot reach a quorum
          description: The node can reach only {{ $value }} of the voters. Without a majority, it returns status 503.
          runbook: docs/guides/troubleshooting.md#alerts
      - alert: RucketVoterOutOfReach
        expr: max by (region) (rucket_cluster_voters - rucket_cluster_voters_in_reach) > 0
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: Voters of region {{ $labels.region }} are unreachable
          description: "Unreachable voters: {{ $value }}. The cluster tolerates fewer node failures until they return."
          runbook: docs/guides/cluster.md#a-node-that-stays-away
      - alert: RucketNodeOutOfReach
        expr: count by (region, exported_node) (rucket_cluster_node_in_reach == 0)
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: Node {{ $labels.exported_node }} of region {{ $labels.region }} is unreachable
          description: This node is unreachable from {{ $value }} of its peers.
          runbook: docs/guides/cluster.md#a-node-that-stays-away
      - alert: RucketNodeWithoutPod
        expr: |
          count by (region, exported_node) (rucket_cluster_node_in_reach == 0)
            and on (region) up{job="rucket", pod!=""}
            unless on (region, exported_node) label_replace(up{job="rucket"}, "exported_node", "$1", "node", "(.*)")
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: Node {{ $labels.exported_node }} of region {{ $labels.region }} has no running pod
          description: The pod is Pending, or it was removed without a drain. Evictions are blocked until the pod returns or the node is removed.
          runbook: docs/guides/deploy-kubernetes.md#more-and-fewer-nodes
      - alert: RucketNodeNotReady
        expr: rucket_cluster_is_ready == 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: Node {{ $labels.node }} of region {{ $labels.region }} is not ready
          description: The node is missing metadata that its peers have, so it returns status 503.
          runbook: docs/guides/cluster.md#damaged-or-outdated-metadata
      - alert: RucketNodeBehind
        expr: max by (region, exported_node) (rucket_cluster_behind_entries) > 10000
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: Node {{ $labels.exported_node }} of region {{ $labels.region }} is falling behind
          description: The node is {{ $value }} entries behind in the Raft log.
          runbook: docs/guides/troubleshooting.md#alerts
      - alert: RucketNodeClockWrong
        expr: max by (region, exported_node) (abs(rucket_cluster_clock_deviation_seconds)) > 0.5
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: Clock of node {{ $labels.exported_node }} in region {{ $labels.region }} is wrong
          description: The node's clock differs from most other clocks in the cluster by {{ $value | humanizeDuration }}. Check NTP on the node.
          runbook: docs/guides/troubleshooting.md#alerts
      - alert: RucketConnectionsRefused
        expr: increase(rucket_cluster_refused_connections_total[10m]) > 0
        labels: {severity: warning}
        annotations:
          summary: Connections to node {{ $labels.node }} of region {{ $labels.region }} are refused ({{ $labels.reason }})
          description: Two nodes have different values of cluster.secret, cluster.peer_keys or cluster.peers, or another program is connecting to the port. The server log shows the remote address.
          runbook: docs/guides/troubleshooting.md#it-runs-and-says
      - alert: RucketReplicasMissing
        expr: sum by (region) (rucket_repair_missing_blobs) > 0
        for: 1h
        labels: {severity: warning}
        annotations:
          summary: Replicas of {{ $value }} blobs are missing in region {{ $labels.region }}
          description: Objects are under-replicated and tolerate fewer node failures.
          runbook: docs/guides/cluster.md#a-node-that-stays-away
      - alert: RucketFragmentsUnfit
        expr: sum by (region) (rucket_repair_unfit_blobs) > 0
        for: 6h
        labels: {severity: warning}
        annotations:
          summary: Region {{ $labels.region }} has {{ $value }} blobs with more fragments than nodes
          description: These erasure-coded blobs have not been re-encoded for the smaller cluster. Check the leader's log for the cause.
          runbook: docs/guides/cluster.md#adding-and-removing-nodes
      - alert: RucketBlobsLost
        expr: rucket_repair_unrecoverable_blobs > 0 or increase(rucket_repair_lost_blobs_total[1h]) > 0
        labels: {severity: critical}
        annotations:
          summary: Blobs of region {{ $labels.region }} are lost
          description: Node {{ $labels.node }} has found unrecoverable objects. List them with rucket cluster lost-objects, and restore them from a backup.
          runbook: docs/guides/cluster.md#lost-objects

  - name: rucket-replication
    rules:
      - alert: RucketRegionBehind
        expr: max by (region, exported_region) (rucket_replication_lag_seconds) > 300
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: Replication from region {{ $labels.region }} to {{ $labels.exported_region }} is lagging
          description: If region {{ $labels.region }} failed permanently, the last {{ $value | humanizeDuration }} of changes would be lost. Run `rucket geo status` in that region to find the cause.
          runbook: docs/guides/regions.md#replicating-regions
      - alert: RucketRegionsDiffer
        expr: max by (region, exported_region, kind) (rucket_region_comparison_differences) > 0
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: Regions {{ $labels.region }} and {{ $labels.exported_region }} have {{ $labels.kind }} differences
          description: The last comparison left {{ $value }} differences. Run `rucket geo verify` for details.
          runbook: docs/guides/regions.md#results
      - alert: RucketRegionComparisonOverdue
        expr: time() - max by (region, exported_region) (rucket_region_comparison_timestamp_seconds) > 172800
        for: 1h
        labels: {severity: warning}
        annotations:
          summary: Region {{ $labels.region }} has no recent comparison with {{ $labels.exported_region }}
          description: Differences go unnoticed, and tombstones accumulate. Run `rucket geo status` to find the cause.
          runbook: docs/guides/regions.md#results
      - alert: RucketRegionClockWrong
        expr: rucket_hlc_ahead_seconds > 0.5 and increase(rucket_hlc_waits_total[10m]) > 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: The clock in region {{ $labels.region }} is ahead of the clock in region {{ $labels.exported_region }}
          description: The clock is ahead by {{ $value | humanizeDuration }}. Writes from this region replicate late and can override newer writes. Check NTP in both regions.
          runbook: docs/guides/regions.md#what-regions-promise
      - alert: RucketBucketReplicationBehind
        expr: max by (region, target) (rucket_bucket_replication_lag_seconds) > 900
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: Bucket replication from region {{ $labels.region }} to {{ $labels.target }} is lagging
          description: The lag is {{ $value | humanizeDuration }}. The target is down or too slow.
          runbook: docs/guides/bucket-replication.md#what-is-promised
      - alert: RucketBucketReplicationFailed
        expr: |
          increase(rucket_bucket_replication_failed_total[10m]) > 0
          or
          (rucket_bucket_replication_failed_total > 0 unless rucket_bucket_replication_failed_total offset 10m)
            and on (instance) up{job="rucket"} offset 10m == 1
        labels: {severity: warning}
        annotations:
          summary: Bucket replication from region {{ $labels.region }} to {{ $labels.target }} is failing
          description: The target permanently rejected some objects. The log of node {{ $labels.node }} lists them.
          runbook: docs/guides/bucket-replication.md#what-is-promised

  - name: rucket-deliveries
    rules:
      - alert: RucketEventsLost
        expr: increase(rucket_events_lost_records_total[1h]) > 0
        labels: {severity: critical}
        annotations:
          summary: Event notifications of region {{ $labels.region }} were lost
          description: The event receiver fell too far behind, so undelivered events were discarded.
          runbook: docs/guides/notifications.md#what-is-promised
      - alert: RucketEventsBehind
        expr: |
          min_over_time(rucket_events_backlog_records[30m]) > 0
            and delta(rucket_events_backlog_records[30m]) > 0
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: Event backlog in region {{ $labels.region }} is growing
          description: The event receiver is down or too slow. The backlog is at least {{ $value }} records.
          runbook: docs/guides/notifications.md#what-is-promised
      - alert: RucketNotificationsLost
        expr: time() - max by (region, target) (rucket_notification_last_loss_timestamp_seconds > 0) < 3600
        labels: {severity: critical}
        annotations:
          summary: Bucket notifications for target {{ $labels.target }} of region {{ $labels.region }} were lost
          description: The target fell too far behind, so undelivered notifications were discarded.
          runbook: docs/guides/notifications.md#when-events-are-lost
      - alert: RucketNotificationsDelayed
        expr: max by (region, target) (rucket_notification_oldest_event_age_seconds) > 300
        labels: {severity: warning}
        annotations:
          summary: Bucket notifications for target {{ $labels.target }} of region {{ $labels.region }} are delayed
          description: The target is down or too slow. Events are lost if the backlog exceeds notifications.backlog_bytes_max.
          runbook: docs/guides/notifications.md#when-a-target-is-down
      - alert: RucketNotificationsRefused
        expr: increase(rucket_notification_refused_total[1h]) > 0
        labels: {severity: warning}
        annotations:
          summary: Bucket notifications for target {{ $labels.target }} of region {{ $labels.region }} were dropped
          description: A bucket has a rule for the target, but the bucket's owner is no longer allowed to use the target.
          runbook: docs/guides/notifications.md#when-events-are-lost
      - alert: RucketAuditRecordsDropped
        expr: |
          increase(rucket_audit_records_dropped_total[10m]) > 0
          or
          (rucket_audit_records_dropped_total > 0 unless rucket_audit_records_dropped_total offset 10m)
            and on (instance) up{job="rucket"} offset 10m == 1
        labels: {severity: critical}
        annotations:
          summary: Audit records from node {{ $labels.node }} were dropped
          description: The audit {{ $labels.sink }} is failing or too slow, so the queue of per-request audit records is full.
          runbook: docs/guides/audit-log.md#when-records-are-dropped-or-delayed
      - alert: RucketAuditChangesWait
        expr: min by (region, sink) (rucket_audit_oldest_change_age_seconds) > 600
        labels: {severity: warning}
        annotations:
          summary: Audit records from region {{ $labels.region }} are not being delivered
          description: Records of configuration changes have been queued for the audit {{ $labels.sink }} for more than ten minutes. They are kept until it accepts them.
          runbook: docs/guides/audit-log.md#when-records-are-dropped-or-delayed
      - alert: RucketAccessLogLinesLost
        expr: |
          increase(rucket_access_log_lines_total{outcome=~"refused|dropped"}[10m]) > 0
          or
          (rucket_access_log_lines_total{outcome=~"refused|dropped"} unless rucket_access_log_lines_total offset 10m)
            and on (instance) up{job="rucket"} offset 10m == 1
        labels: {severity: warning}
        annotations:
          summary: Access log lines from region {{ $labels.region }} were {{ $labels.outcome }}
          description: The target bucket rejected the lines, or the queue was full. Check the log of node {{ $labels.node }} for the cause.
          runbook: docs/guides/audit-log.md#what-is-promised
      - alert: RucketAccessLogsWait
        expr: rucket_access_log_waiting_seconds > 900
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: Access log delivery is delayed on node {{ $labels.node }} of region {{ $labels.region }}
          description: The oldest line has been queued for {{ $value | humanizeDuration }}. Check the server log for the cause.
          runbook: docs/guides/troubleshooting.md#alerts

  - name: rucket-roles
    rules:
      - alert: RucketRoleTrustsAnyRepository
        expr: max by (region, arn) (rucket_role_trusts_any_repository) > 0
        labels: {severity: critical}
        annotations:
          summary: Role {{ $labels.arn }} in region {{ $labels.region }} trusts other people's repositories
          description: The trust policy allows GitHub Actions or GitLab.com without naming an owner.
          runbook: docs/guides/single-sign-on.md#public-ci-services

  - name: rucket-quotas
    rules:
      - alert: RucketBucketQuotaNearlyReached
        expr: |
          max by (region, bucket) (rucket_bucket_quota_used_bytes / (rucket_bucket_quota_limit_bytes > 0)) >= 0.9
          or
          max by (region, bucket) (rucket_bucket_quota_used_objects / (rucket_bucket_quota_limit_objects > 0)) >= 0.9
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: Bucket {{ $labels.bucket }} in region {{ $labels.region }} is close to its quota
          description: The bucket has used {{ $value | humanizePercentage }} of its quota. Writes that would exceed the quota are refused.
          runbook: docs/guides/buckets.md#when-a-bucket-nears-its-quota

  - name: rucket-backups
    rules:
      - alert: RucketBackupOverdue
        # The timestamp is 0 before the first backup, and then so is the value of this alert.
        expr: |
          time() - (max by (region) (rucket_backup_last_completed_timestamp_seconds) > 0)
            > 2 * max by (region) (rucket_backup_interval_seconds)
          or
          max by (region) (rucket_backup_last_completed_timestamp_seconds) == 0
            and max by (region) (rucket_backup_interval_seconds)
        for: 1h
        labels: {severity: warning}
        annotations:
          summary: Backup of region {{ $labels.region }} is overdue
          description: "{{ if eq $value 0.0 }}No backup has completed yet{{ else }}The newest complete backup is {{ $value | humanizeDuration }} old{{ end }}. The leader's log gives the reason."
          runbook: docs/guides/backup.md#by-schedule
