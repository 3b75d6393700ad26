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
          description: No node of it answers Prometheus.
          runbook: docs/operations/troubleshooting.md#the-server-doesnt-start
      - alert: RucketRegionAbsent
        # A pod that is Pending or deleted is not a target, so its `up` disappears instead of becoming 0.
        expr: count by (region) (last_over_time(up{job="rucket"}[1d])) unless on (region) up{job="rucket"}
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: Region {{ $labels.region }} has no targets
          description: All of its pods are Pending or deleted. If you removed the region, silence this alert for one day.
          runbook: docs/operations/deploy-kubernetes.md#a-lost-node-or-zone
      - alert: RucketNodeDown
        expr: up{job="rucket"} == 0
        for: 2m
        labels: {severity: warning}
        annotations:
          summary: Node {{ $labels.node }} of region {{ $labels.region }} is down
          description: "{{ $labels.instance }} doesn't answer Prometheus."
          runbook: docs/operations/troubleshooting.md#the-server-doesnt-start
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
          summary: Process {{ $labels.role }} of node {{ $labels.node }} in region {{ $labels.region }} is missing
          description: It ends again and again, or doesn't start. The server's log says why.
          runbook: docs/operations/troubleshooting.md#it-runs-and-says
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
          description: Requests were answered 500. The server's log has "failed, request id" for each.
          runbook: docs/operations/troubleshooting.md#alerts
      - alert: RucketRequestsShed
        expr: sum by (region, node) (increase(rucket_requests_total{operation="Shed"}[5m])) > 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: Overload of node {{ $labels.node }} in region {{ $labels.region }}
          description: "Requests answered SlowDown in 5 minutes: {{ $value | humanize }}. There are more clients than it can take."
          runbook: docs/operations/sizing.md#limits

  - name: rucket-devices
    rules:
      - alert: RucketDeviceFailed
        expr: rucket_storage_device_state{state=~"failed|lost"} == 1
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: Device {{ $labels.path }} of node {{ $labels.node }} in region {{ $labels.region }} is {{ $labels.state }}
          description: A failed device is only read. Objects on a lost one are there only if other nodes have them.
          runbook: docs/operations/devices.md#when-a-device-fails
      - alert: RucketDeviceHanging
        expr: rucket_storage_device_hanging > 0
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: Device {{ $labels.device }} of node {{ $labels.node }} in region {{ $labels.region }} hangs
          description: It doesn't answer, so that what is on it can't be read. dmesg may say why.
          runbook: docs/operations/devices.md#when-a-device-fails
      - alert: RucketDeviceNearlyFull
        # Above 85% usage, a node does not take over the replicas of a failed node (cluster.repair_fill_max).
        expr: |
          rucket_storage_device_free_bytes
            / (rucket_storage_device_free_bytes + rucket_storage_device_used_bytes) < 0.15
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: Device {{ $labels.path }} of node {{ $labels.node }} in region {{ $labels.region }} is nearly full
          description: "{{ $value | humanizePercentage }} of it are free."
          runbook: docs/operations/devices.md#when-a-disk-is-full
      - alert: RucketDeviceFull
        expr: |
          rucket_storage_device_free_bytes
            / (rucket_storage_device_free_bytes + rucket_storage_device_used_bytes) < 0.03
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: Device {{ $labels.path }} of node {{ $labels.node }} in region {{ $labels.region }} is full
          description: "{{ $value | humanizePercentage }} of it are free. Without room, writes are answered 503."
          runbook: docs/operations/devices.md#when-a-disk-is-full
      - alert: RucketGarbageOld
        # One hour more than the default storage.garbage.reader_lease_s. All nodes of a cluster report
        # the same garbage, and max ignores the NaN of a node that is behind.
        expr: max by (region) (rucket_garbage_oldest_age_seconds) > 7 * 3600
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: Garbage collection in region {{ $labels.region }} is stalled
          description: Deleted data has waited for {{ $value | humanizeDuration }} and still uses disk space.
          runbook: docs/operations/garbage-collection.md#when-garbage-is-old
      - alert: RucketDeviceUndrainable
        expr: rucket_storage_device_undrainable > 0
        labels: {severity: warning}
        annotations:
          summary: Device {{ $labels.device }} of node {{ $labels.node }} in region {{ $labels.region }} can't be drained
          description: "{{ $value }} blobs or segments on it are damaged. Don't take it away yet."
          runbook: docs/operations/devices.md#taking-a-device-out

  - name: rucket-integrity
    rules:
      - alert: RucketDamageFound
        expr: increase(rucket_scrub_errors_total[1h]) > 0
        labels: {severity: critical}
        annotations:
          summary: Corruption ({{ $labels.kind }}) on node {{ $labels.node }} of region {{ $labels.region }}
          description: The scrubber found stored data damaged. The server's log names it.
          runbook: docs/operations/integrity.md#when-something-is-found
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
          summary: Scrubber of node {{ $labels.node }} in region {{ $labels.region }} is late
          description: It ended no cycle for 14 days. Raise storage.scrub.max_bytes_per_s.
          runbook: docs/operations/integrity.md#the-scrubber
      - alert: RucketCheckpointsFail
        expr: increase(rucket_checkpoint_failed_total[1h]) > 0
        labels: {severity: warning}
        annotations:
          summary: Checkpoints on node {{ $labels.node }} of region {{ $labels.region }} fail
          description: The log grows until one succeeds. The server's log says why.
          runbook: docs/operations/troubleshooting.md#alerts

  - name: rucket-cluster
    rules:
      - alert: RucketLeaderMissing
        expr: max by (region) (rucket_cluster_has_leader) == 0
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: Leader of region {{ $labels.region }} is missing
          description: No node knows of one, so that nothing is answered.
          runbook: docs/operations/troubleshooting.md#alerts
      - alert: RucketQuorumOutOfReach
        expr: rucket_cluster_voters_in_reach <= floor(rucket_cluster_voters / 2)
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: Quorum of region {{ $labels.region }} is out of reach of node {{ $labels.node }}
          description: "Voters that it reaches: {{ $value }}. That is no majority, so it answers 503."
          runbook: docs/operations/troubleshooting.md#alerts
      - alert: RucketVoterOutOfReach
        expr: max by (region) (rucket_cluster_voters - rucket_cluster_voters_in_reach) > 0
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: Voters of region {{ $labels.region }} are out of reach
          description: "Away: {{ $value }}. Until they are back, fewer nodes may be lost."
          runbook: docs/operations/cluster.md#a-node-that-stays-away
      - alert: RucketNodeOutOfReach
        expr: count by (region, exported_node) (rucket_cluster_node_in_reach == 0)
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: Node {{ $labels.exported_node }} of region {{ $labels.region }} is out of reach
          description: "Nodes that don't reach it: {{ $value }}."
          runbook: docs/operations/cluster.md#a-node-that-stays-away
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
          runbook: docs/operations/deploy-kubernetes.md#more-and-fewer-nodes
      - alert: RucketNodeNotReady
        expr: rucket_cluster_is_ready == 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: Node {{ $labels.node }} of region {{ $labels.region }} isn't ready
          description: It lacks metadata that others have, and answers 503.
          runbook: docs/operations/cluster.md#damaged-or-outdated-metadata
      - alert: RucketNodeBehind
        expr: max by (region, exported_node) (rucket_cluster_behind_entries) > 10000
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: Node {{ $labels.exported_node }} of region {{ $labels.region }} falls behind
          description: It lacks {{ $value }} entries of the replicated log.
          runbook: docs/operations/troubleshooting.md#alerts
      - alert: RucketNodeClockWrong
        expr: max by (region, exported_node) (abs(rucket_cluster_clock_deviation_seconds)) > 0.5
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: Clock of node {{ $labels.exported_node }} in region {{ $labels.region }} is wrong
          description: It is {{ $value | humanizeDuration }} from those of the majority. Mend its NTP.
          runbook: docs/operations/troubleshooting.md#alerts
      - alert: RucketConnectionsRefused
        expr: increase(rucket_cluster_refused_connections_total[10m]) > 0
        labels: {severity: warning}
        annotations:
          summary: Connections to node {{ $labels.node }} of region {{ $labels.region }} are refused ({{ $labels.reason }})
          description: cluster.secret, cluster.peer_keys or cluster.peers of two nodes differ, or another program uses the port. The server's log has its address.
          runbook: docs/operations/troubleshooting.md#it-runs-and-says
      - alert: RucketReplicasMissing
        expr: sum by (region) (rucket_repair_missing_blobs) > 0
        for: 1h
        labels: {severity: warning}
        annotations:
          summary: Replicas of {{ $value }} blobs are missing in region {{ $labels.region }}
          description: Objects are under-replicated, and survive the loss of fewer nodes.
          runbook: docs/operations/cluster.md#a-node-that-stays-away
      - alert: RucketFragmentsUnfit
        expr: sum by (region) (rucket_repair_unfit_blobs) > 0
        for: 6h
        labels: {severity: warning}
        annotations:
          summary: Fragments of {{ $value }} blobs in region {{ $labels.region }} are more than there are nodes
          description: They aren't written anew. The log of the node that leads says why.
          runbook: docs/operations/cluster.md#adding-and-removing-nodes
      - alert: RucketBlobsLost
        expr: rucket_repair_unrecoverable_blobs > 0 or increase(rucket_repair_lost_blobs_total[1h]) > 0
        labels: {severity: critical}
        annotations:
          summary: Blobs of region {{ $labels.region }} are lost
          description: Node {{ $labels.node }} has found unrecoverable objects. List them with rucket cluster lost-objects, and restore them from a backup.
          runbook: docs/operations/cluster.md#lost-objects

  - name: rucket-replication
    rules:
      - alert: RucketRegionBehind
        expr: max by (region, exported_region) (rucket_replication_lag_seconds) > 300
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: Replication from region {{ $labels.region }} to {{ $labels.exported_region }} lags
          description: "{{ $value | humanizeDuration }} of changes would be lost with region {{ $labels.region }}. `rucket geo status` there says why."
          runbook: docs/operations/regions.md#replicating-regions
      - alert: RucketRegionClockWrong
        expr: rucket_hlc_ahead_seconds > 0.5 and increase(rucket_hlc_waits_total[10m]) > 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: Clock of region {{ $labels.region }} is ahead of {{ $labels.exported_region }}
          description: By {{ $value | humanizeDuration }}. Its writes arrive late, and win where they shouldn't. Mend NTP in both.
          runbook: docs/operations/regions.md#what-regions-promise
      - alert: RucketBucketReplicationBehind
        expr: max by (region, target) (rucket_bucket_replication_lag_seconds) > 900
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: Replication of buckets from region {{ $labels.region }} to {{ $labels.target }} lags
          description: By {{ $value | humanizeDuration }}. The target is away, or too slow.
          runbook: docs/operations/bucket-replication.md#what-is-promised
      - alert: RucketBucketReplicationFailed
        expr: |
          increase(rucket_bucket_replication_failed_total[10m]) > 0
          or
          (rucket_bucket_replication_failed_total > 0 unless rucket_bucket_replication_failed_total offset 10m)
            and on (instance) up{job="rucket"} offset 10m == 1
        labels: {severity: warning}
        annotations:
          summary: Replication of buckets from region {{ $labels.region }} to {{ $labels.target }} fails
          description: The target refuses objects for good. The log of node {{ $labels.node }} names them.
          runbook: docs/operations/bucket-replication.md#what-is-promised

  - name: rucket-deliveries
    rules:
      - alert: RucketEventsLost
        expr: increase(rucket_events_lost_records_total[1h]) > 0
        labels: {severity: critical}
        annotations:
          summary: Events of region {{ $labels.region }} are lost
          description: Their receiver was away for longer than the log is kept.
          runbook: docs/operations/events.md#what-is-promised
      - alert: RucketEventsBehind
        expr: |
          min_over_time(rucket_events_backlog_records[30m]) > 0
            and delta(rucket_events_backlog_records[30m]) > 0
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: Backlog of events in region {{ $labels.region }} grows
          description: Their receiver is away or too slow. It is {{ $value }} records or more.
          runbook: docs/operations/events.md#what-is-promised
      - alert: RucketAccessLogLinesLost
        expr: |
          increase(rucket_access_log_lines_total{outcome=~"refused|dropped"}[10m]) > 0
          or
          (rucket_access_log_lines_total{outcome=~"refused|dropped"} unless rucket_access_log_lines_total offset 10m)
            and on (instance) up{job="rucket"} offset 10m == 1
        labels: {severity: warning}
        annotations:
          summary: Access log lines of region {{ $labels.region }} are {{ $labels.outcome }}
          description: A bucket's target doesn't take them, or too many waited. The log of node {{ $labels.node }} says which.
          runbook: docs/operations/access-logs.md#what-is-promised
      - alert: RucketAccessLogsWait
        expr: rucket_access_log_waiting_seconds > 900
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: Access logs on node {{ $labels.node }} of region {{ $labels.region }} wait
          description: The oldest line has waited for {{ $value | humanizeDuration }}. The server's log says why.
          runbook: docs/operations/troubleshooting.md#alerts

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
          runbook: docs/operations/backup.md#by-schedule
