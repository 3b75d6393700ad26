# The explanation of each HoldReason. Links are relative to docs/reference/jobs.md.
paused:
  cause: An operator or `rucket database recover` paused the job.
  scope: The job
  action: Run `rucket admin job resume NAME`.
failing:
  cause: A step failed, or a bucket or object in the last pass failed.
  scope: The job, a bucket or a key
  action: Fix the error that `rucket admin job list` shows.
no-quorum:
  cause: The node cannot confirm that its index is current.
  scope: All buckets, or surplus files
  action: Start the nodes that `rucket cluster status` shows as unreachable.
database-unconfirmed:
  cause: A node that is down may know that the [database](../guides/database.md) has lost commits.
  scope: Expirations and orphans
  action: Start the node, or remove it with `rucket cluster remove-node`.
backup-running:
  cause: A backup may still need deleted data.
  scope: Garbage collection
  action: Let the backup finish.
reads-open:
  cause: A download or a copy still needs a deleted object, or a lagging node or a stopped process may need any deleted data.
  scope: Garbage collection
  action: See [Causes of delay](../guides/jobs.md#causes-of-delay).
index-damaged:
  cause: An index row is unreadable.
  scope: Orphans, or that row
  action: Wait for the [automatic repair](../guides/jobs.md#automatic-repair-of-the-index),
    or run `rucket verify`.
restore-unfinished:
  cause: A restore is running or was interrupted.
  scope: All buckets
  action: Run `rucket restore` again.
import-unfinished:
  cause: The bucket is being imported.
  scope: A bucket
  action: Finish the import, or run `rucket import abandon`.
regions-unconfigured:
  cause: The `[geo]` settings are missing, but the server has the data of a region.
  scope: '[Everything that deletes or hides data](../guides/regions.md#running-without-the-other-regions)'
  action: Restore the settings, or leave the other regions permanently.
not-joined:
  cause: This region has not joined the other regions.
  scope: All buckets
  action: Run `rucket geo join`.
catching-up:
  cause: This region is new or has old state, and [has not caught up](../guides/regions.md#catching-up).
  scope: All requests of clients
  action: Follow the advice of `rucket geo status`.
region-unavailable:
  cause: Another region is unreachable, refuses changes or has not joined.
  scope: All buckets, or that region's stream
  action: Fix the cause that `rucket geo status` shows. If the region is lost, remove it from
    `geo.regions`.
region-behind:
  cause: A change has not arrived in another region, or from it.
  scope: A key, a bucket whose settings changed, or old tombstones
  action: Run `rucket geo status` in the sending region. Free space in a full region, and restore
    or delete an unreadable version.
regions-uncompared:
  cause: A key has an undecided version, the last comparison failed, or this region may have
    old state.
  scope: A key, old tombstones, a retiring master key, or the backlog of bucket replication
  action: Run `rucket geo verify`, and [resolve undecided versions](../guides/regions.md#undecided-versions).
target-behind:
  cause: The version has not reached its [replication target](../guides/bucket-replication.md),
    or the target is not configured.
  scope: A key or a bucket
  action: Fix the cause that `rucket admin replication status` shows.
changes-lost:
  cause: A grant followed object changes that may have been lost with their region.
  scope: The new permissions of a bucket, or of identities
  action: '[Check the objects, and set the permissions again](../guides/regions.md#grants-whose-earlier-changes-were-lost).'
node-unavailable:
  cause: A node that may have a missing blob, or that must take over a surplus file, is down.
  scope: Those blobs
  action: Start the node, or remove it with `rucket cluster remove-node`.
rebalance-paused:
  cause: An operator paused `rebalance`.
  scope: Blobs that are misplaced but fully redundant
  action: Run `rucket admin job resume rebalance`.
placement-unsettled:
  cause: The placement changed during the last 30 seconds, and other nodes may still follow
    the previous one.
  scope: Surplus files and duplicate fragments
  action: The hold ends by itself.
repair-unfinished:
  cause: Other nodes have not yet fetched the blobs that this node gives up.
  scope: Surplus files
  action: Let `repair` and `re-encoding` finish. `rucket cluster list-nodes` shows the remaining
    work.
low-space:
  cause: The [space budget](storage.md#the-space-budget) keeps the remaining disk space for
    clients, or a checkpoint does not fit.
  scope: Refetching, repair, re-encoding or checkpoints
  action: Delete objects, add space, or mount a missing device. The job continues by itself.
device-blocked:
  cause: A device is lost or unreadable, or a draining device has data that is damaged, locked or waiting for repair.
  scope: That device's blobs
  action: Run `rucket admin device list`, and see [Draining a device](../guides/devices.md#draining-a-device).
