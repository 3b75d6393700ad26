"""The cluster versions at which earlier releases changed the rules of `apply`.

An old log replays under the rules that wrote it, so these numbers must never change. No request or
job sees such a version, and only `rucket.state` and `rucket.upgrade` may import this module.
"""

from typing import Final

JOINING_VERSION: Final = 3  # The index records whether a node has ever joined.
RELEASED_HOLDS_VERSION: Final = 3  # A version records whether it has ever had a legal hold.

ADVANCING_STREAMS_VERSION: Final = 4  # A late report cannot move a stream's position back.
ENTITIES_VERSION: Final = 4  # The index stores entities.
FOREIGN_TOMBSTONES_VERSION: Final = 4  # Tombstones of a conflicting remote bucket are kept.

EPOCH_VERSION: Final = 5  # The index stores the authorization epoch.
IAM_VERSION: Final = 5  # The index stores IAM records.
KEY_USES_VERSION: Final = 5  # The index records when access keys were last used.
NOTIFICATIONS_VERSION: Final = 5  # Buckets have notification rules, and events have an origin.
QUOTAS_VERSION: Final = 5  # Quotas are enforced.
SERVICE_KEYS_VERSION: Final = 5  # The index stores service keys.
SESSIONS_VERSION: Final = 5  # Temporary credentials are issued.

DELETION_MARKERS_VERSION: Final = 6  # Deleted groups and policies leave a marker.
IMPORTS_VERSION: Final = 6  # Versions can be imported with the IDs of another store.
MASTER_KEYS_VERSION: Final = 6  # The index records master keys and their usage.
RETURNED_VERSIONS_VERSION: Final = 6  # A region records when its own versions come back.
TAG_TIMES_VERSION: Final = 6  # A tag change that may start replication has a timestamp.

OLD_STATE_CHECKS_VERSION: Final = 7  # A region rejects old state that could revive deleted data.
ARRIVALS_VERSION: Final = 7  # A version records when it arrived under its key.
CHECKED_REMOVALS_VERSION: Final = 7  # A removal carries the lock state that it saw.
FINAL_DELETIONS_VERSION: Final = 7  # A deleted IAM user keeps the time of its deletion.
MOVES_VERSION: Final = 7  # A version that was moved between buckets names its source.
RECREATION_VERSION: Final = 7  # A recreated bucket inherits no settings from the deleted bucket.
RESTRICTIONS_VERSION: Final = 7  # Restrictions overtake object data between regions.

FURTHER_KEYS_VERSION: Final = 8  # A new key or secret from another region is not a pending grant.
GRANT_TIMES_VERSION: Final = 8  # Earlier states keep their end times and deleted IAM records.
SLOTS_VERSION: Final = 8  # A node may hold several fragments of a blob, each on another disk.

GUARANTEES_VERSION: Final = 9  # What one region acknowledges holds in all regions.
KEPT_RETRIES_VERSION: Final = 9  # A failed attempt does not postpone a requested event retry.
TENANT_LIMITS_VERSION: Final = 9  # Rate limits and the quotas of accounts are enforced.
