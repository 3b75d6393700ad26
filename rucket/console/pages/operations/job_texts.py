"""What each background job does, and what happens while it is paused."""

from __future__ import annotations

from typing import Final, NamedTuple


class JobText(NamedTuple):
    """Describes a job's purpose and the effect of pausing it."""

    purpose: str
    pause_effect: str


UNKNOWN_JOB: Final = JobText("", "The job does no work while it is paused.")
"""The description to show if a node on a newer release reports an unknown job."""

JOB_TEXTS: Final = {
    "garbage": JobText(
        "Removes the blobs of deleted objects.",
        "While the job is paused, deleted objects keep using space.",
    ),
    "orphans": JobText(
        "Removes the blobs of interrupted uploads.",
        "While the job is paused, interrupted uploads keep using space.",
    ),
    "missed-deletions": JobText(
        "Removes blobs that could not be deleted while their node was unreachable or full.",
        "While the job is paused, these blobs keep using space until the separate orphan cleanup "
        "job finds them.",
    ),
    "compaction": JobText(
        "Reclaims the space of deleted small objects.",
        "While the job is paused, deleted small objects keep using space.",
    ),
    "drain": JobText(
        "Moves blobs off devices that are being drained.",
        "While the job is paused, devices are not drained, so they cannot be removed.",
    ),
    "checkpoints": JobText(
        "Writes checkpoints of the index.",
        "While the job is paused, the write-ahead log keeps growing.",
    ),
    "scrub": JobText(
        "Verifies stored data.", "While the job is paused, silent corruption goes unnoticed."
    ),
    "lifecycle": JobText(
        "Applies lifecycle rules.", "While the job is paused, objects do not expire or transition."
    ),
    "key-rotation": JobText(
        "Rewraps data keys with the active master key.",
        "While the job is paused, you cannot retire the previous master key.",
    ),
    "events": JobText(
        "Delivers event notifications.",
        "While the job is paused, events are queued. They are lost if the queue exceeds its limit.",
    ),
    "notifications": JobText(
        "Delivers bucket notifications to their targets.",
        "While the job is paused, notifications are queued. They are lost if the queue exceeds "
        "its limit.",
    ),
    "audit": JobText(
        "Delivers audit records for changes to identities and settings.",
        "While the job is paused, records are queued and none are lost.",
    ),
    "access-logs": JobText(
        "Delivers access logs.",
        "While the job is paused, log lines are queued. They are lost if the queue exceeds its "
        "limit.",
    ),
    "backup": JobText(
        "Runs scheduled backups.", "While the job is paused, no scheduled backups are created."
    ),
    "bucket-replication": JobText(
        "Replicates buckets to their targets.",
        "While the job is paused, changes are queued. After a long pause, all objects must be "
        "compared with the target.",
    ),
    "replication-targets": JobText(
        "Keeps track of bucket replication targets.",
        "While the job is paused, changes to the targets are not processed.",
    ),
    "region-replication": JobText(
        "Sends changes to other regions.",
        "While the job is paused, changes are queued. After a long pause, the regions need a "
        "full sync.",
    ),
    "region-comparison": JobText(
        "Compares this region with the other regions, and repairs the differences.",
        "While the job is paused, differences go unnoticed and deletion records accumulate.",
    ),
    "region-refetch": JobText(
        "Finds object data that this region has lost, and fetches it from other regions.",
        "While the job is paused, lost objects stay unreadable and `rucket geo verify` cannot "
        "finish.",
    ),
    "history": JobText(
        "Removes obsolete deletion records. Also removes old object versions that lost a write "
        "conflict.",
        "While the job is paused, obsolete records keep using space.",
    ),
    "repair": JobText(
        "Restores missing replicas and fragments.",
        "While the job is paused, objects stay under-replicated.",
    ),
    "surplus": JobText(
        "Removes replicas and fragments that a node no longer needs because other nodes now "
        "store them.",
        "While the job is paused, surplus data keeps using space and nodes cannot finish leaving "
        "the cluster.",
    ),
    "absent-replicas": JobText(
        "Counts the replicas that are unavailable because their node is down.",
        "While the job is paused, this count is not updated.",
    ),
    "rebalance": JobText(
        "Moves replicas to their assigned nodes.", "While the job is paused, no replicas are moved."
    ),
    "re-encoding": JobText(
        "Re-encodes erasure-coded objects when the number of nodes changes.",
        "While the job is paused, objects may tolerate fewer node failures.",
    ),
}
