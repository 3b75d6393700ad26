"""The first cluster version of each feature.

A feature may be used only once the cluster version has reached the feature's version, because a
rolling upgrade runs two releases side by side (`rucket.state.cluster_version`). Old logs replay
under these numbers, so a released number must never change.
"""

from typing import Final

ABSENCE_VERSION: Final = 3  # Nodes can be marked out, and can announce maintenance.
BUCKET_TRANSFER_VERSION: Final = 3  # A bucket can be transferred to another owner.
DISABLED_USERS_VERSION: Final = 3  # Users can be disabled.
HOST_DOMAINS_VERSION: Final = 3  # Hosts are failure domains, and nodes agree on placement.
INDEXED_POSITION_VERSION: Final = 3  # Log followers keep their positions in the index.
JOINING_VERSION: Final = 3  # The index records whether a node has ever joined.
RELEASED_HOLDS_VERSION: Final = 3  # A version records whether it has ever had a legal hold.

ABANDON_BLOBS_VERSION: Final = 4  # All nodes apply `AbandonBlobs`.
ADVANCING_STREAMS_VERSION: Final = 4  # A late report cannot move a stream's position back.
ENTITIES_VERSION: Final = 4  # The index stores entities.
FOREIGN_TOMBSTONES_VERSION: Final = 4  # Tombstones of a conflicting remote bucket are kept.

AUDIT_VERSION: Final = 5  # Commands may carry audit records.
EPOCH_VERSION: Final = 5  # The index stores the authorization epoch.
GROUPS_VERSION: Final = 5  # All nodes support requests for placement groups and batches of blobs.
IAM_VERSION: Final = 5  # The index stores IAM records.
KEY_USES_VERSION: Final = 5  # The index records when access keys were last used.
LINK_VERSION: Final = 5  # All nodes support the blob link.
MIRRORS_VERSION: Final = 5  # Replicas are spread over all devices and packed into mirrors.
NEW_KEYS_VERSION: Final = 5  # All nodes support the newer condition keys (`is_new_key`).
NOTIFICATIONS_VERSION: Final = 5  # Buckets have notification rules, and events have an origin.
QUOTAS_VERSION: Final = 5  # Quotas are enforced.
REVISIONS_VERSION: Final = 5  # All nodes support `revision_condition`.
SERVICE_KEYS_VERSION: Final = 5  # The index stores service keys.
SESSIONS_VERSION: Final = 5  # Temporary credentials are issued.

COMPATIBILITY_VERSION: Final = 6  # A bucket can strip leading slashes and expire idle uploads.
DELEGATION_VERSION: Final = 6  # All nodes enforce a `Delegation`.
DELETION_MARKERS_VERSION: Final = 6  # Deleted groups and policies leave a marker.
EXPIRATIONS_VERSION: Final = 6  # Commands may carry the facts behind a lifecycle action.
IGNORED_ACLS_VERSION: Final = 6  # A bucket can ignore ACLs.
IMPORTS_VERSION: Final = 6  # Versions can be imported with the IDs of another store.
MASTER_KEYS_VERSION: Final = 6  # The index records master keys and their usage.
MINIO_EVENTS_VERSION: Final = 6  # Rules may use MinIO's event names. Origins have a user agent.
PENDING_FROM_VERSION: Final = 6  # Every node retries and reports pending versions.
RECORDED_PURGES_VERSION: Final = 6  # The index records which tombstones may have been purged.
RETURNED_VERSIONS_VERSION: Final = 6  # A region records when its own versions come back.
REVIVAL_VERSION: Final = 6  # `MergeVersion` may carry the state of a bucket.
SET_ASIDE_VERSION: Final = 6  # The index stores events that a target has not accepted.
TAG_TIMES_VERSION: Final = 6  # A tag change that may start replication has a timestamp.

DATABASE_VERSION: Final = 6  # A data directory can be bound to a metadata database.

ADMISSION_VERSION: Final = 7  # A region rejects old state that could revive deleted data.
ARRIVALS_VERSION: Final = 7  # A version records when it arrived under its key.
CHECKED_REMOVALS_VERSION: Final = 7  # A removal carries the lock state that it saw.
DATABASE_FORMAT_2_VERSION: Final = 7  # A metadata database has format 2.
FINAL_DELETIONS_VERSION: Final = 7  # A deleted IAM user keeps the time of its deletion.
HOLDS_VERSION: Final = 7  # A region reports the whole history of a key on request.
LIFECYCLE_PROGRESS_VERSION: Final = 7  # The index stores the progress of a lifecycle pass.
LOG_OUTLINES_VERSION: Final = 7  # A database's log stores the commands about blobs separately.
MOVES_VERSION: Final = 7  # A version that was moved between buckets names its source.
RECREATION_VERSION: Final = 7  # A recreated bucket inherits no settings from the deleted bucket.
REFETCH_VERSION: Final = 7  # Lost object data is fetched from another region.
RESTRICTIONS_VERSION: Final = 7  # Restrictions overtake object data between regions.
SHARED_COUNTS_VERSION: Final = 7  # With a database, one node counts the unavailable replicas.
SUMMARIES_VERSION: Final = 7  # Segments and mirrors have summaries.
TRANSFERS_VERSION: Final = 7  # A region receives medium objects whole, and pieces of any size.

HELD_KEYS_VERSION: Final = 8  # Bucket replication defers the keys that may have old state.
FURTHER_KEYS_VERSION: Final = 8  # A new key or secret from another region is not a pending grant.
GRANT_TIMES_VERSION: Final = 8  # Earlier states keep their end times and deleted IAM records.
PERMISSION_STATUS_VERSION: Final = 8  # A restriction lane stores its peer's pending grants.
EVENT_LOSSES_VERSION: Final = 8  # The index records when the event stream last lost events.
SLOTS_VERSION: Final = 8  # A node may hold several fragments of a blob, each on another disk.

ABAC_VERSION: Final = 9  # All nodes obey a bucket's ABAC switch.
CHECKED_SETTINGS_VERSION: Final = 9  # A bucket's new document carries the documents that it saw.
COMPRESSION_VERSION: Final = 9  # All nodes read compressed objects.
DEVICE_CLASSES_VERSION: Final = 9  # A node's row has the numbers and classes of its devices.
GUARANTEES_VERSION: Final = 9  # What one region acknowledges holds in all regions.
KEPT_RETRIES_VERSION: Final = 9  # A failed attempt does not postpone a requested event retry.
TENANT_LIMITS_VERSION: Final = 9  # Rate limits and the quotas of accounts are enforced.

BOUND_GRANTS_VERSION: Final = 10  # Every grant is bound to an ID, and IDs count for no size limit.
DECLARED_ACCESS_VERSION: Final = 10  # Applied declarations are recorded, and can limit requests.
ENCRYPTED_COPIES_VERSION: Final = 10  # A part copy can encrypt an unencrypted upload.
WRAPPED_BACKUP_KEYS_VERSION: Final = 10  # The sealing keys of earlier backups are encrypted.
SHARED_SETTINGS_VERSION: Final = 10  # The index records the settings that nodes must share.
