"""The features, operator actions and faults that a seed switches on."""

from __future__ import annotations

import enum
import random
from dataclasses import dataclass

from tests.simulation.seeds import compresses

PLAIN, VERSIONED, MIXED, REPLICA = "plain", "versioned", "mixed", "replica"
"""The buckets. Clients keep suspending and enabling versioning in the third one."""

ARCHIVE, LOGS, SHARED = "archive", "logs", "shared"
"""The target of moves, the bucket that fills a disk, and the bucket whose policy changes."""

LOCK_BUCKETS = LOCKED, LOCKABLE, IMPORTED = "locked", "lockable", "imported"
"""The buckets with Object Lock. Clients enable it in the second one while the run is under way."""


class Feature(enum.StrEnum):
    """Something that clients use, the operator does, or the environment causes."""

    VERSIONING = "versioning"
    EXPIRATION = "expiration"
    TRANSITION = "transition"
    ENCRYPTION = "encryption"
    RENAME = "rename"
    MULTIPART = "multipart"
    QUOTAS = "quotas"
    BUCKET_DELETION = "bucket-deletion"
    BUCKET_REPLICATION = "bucket-replication"
    GLOBAL_WRITES = "global-writes"
    NOTIFICATIONS = "notifications"
    SCRUBBING = "scrubbing"
    KEY_ROTATION = "key-rotation"
    DRAINING = "draining"
    BACKUP = "backup"
    RESTORE = "restore"
    NODE_STOP = "node-stop"
    NODE_REPLACEMENT = "node-replacement"
    REGION_LOSS = "region-loss"
    REGION_REMOVAL = "region-removal"
    REGION_REFILL = "region-refill"
    REGION_OUTAGE = "region-outage"
    PARTITION = "partition"
    UNMOUNTED_DEVICE = "unmounted-device"
    CRASHES = "crashes"
    OBJECT_LOCK = "object-lock"
    IAM = "iam"
    MOVES = "moves"
    IMPORT = "import"
    FULL_DISK = "full-disk"
    DEVICE_LOSS = "device-loss"
    CORRUPTION = "corruption"
    SLOW_LINK = "slow-link"
    WRONG_CLOCK = "wrong-clock"
    CLOCK_JUMP = "clock-jump"
    REMOVED_REGION_RUNS = "removed-region-runs"
    OLD_SNAPSHOT = "old-snapshot"
    OLD_BACKUP = "old-backup"
    DATABASE = "database"
    DATABASE_OUTAGE = "database-outage"
    DATABASE_RESTART = "database-restart"
    DATABASE_FAILOVER = "database-failover"


class Metadata(enum.StrEnum):
    """Where a cluster keeps its metadata. A single server has no choice."""

    EMBEDDED = "embedded"
    DATABASE = "database"


_PREREQUISITES = {
    Feature.KEY_ROTATION: Feature.ENCRYPTION,
    Feature.BUCKET_REPLICATION: Feature.VERSIONING,
    Feature.RESTORE: Feature.BACKUP,
    Feature.BACKUP: Feature.RESTORE,  # Only a restore can check that a backup has finished.
}
DAMAGE_FEATURES = {Feature.DEVICE_LOSS, Feature.CORRUPTION}
_BACKUPS = {Feature.BACKUP, Feature.RESTORE, Feature.OLD_BACKUP}
EXCLUSIONS = (
    (DAMAGE_FEATURES, _BACKUPS),  # A damaged part or hidden version fails every backup.
    ({Feature.DEVICE_LOSS}, {Feature.DRAINING}),  # Both need the spare device.
)
CLUSTER_FEATURES = {Feature.NODE_STOP, Feature.NODE_REPLACEMENT}
DATABASE_FAULTS = (Feature.DATABASE_OUTAGE, Feature.DATABASE_RESTART, Feature.DATABASE_FAILOVER)
_COMMON_FEATURES = [it for it in Feature if it not in (Feature.DATABASE, *DATABASE_FAULTS)]
_REGION_DESTRUCTIONS = (
    Feature.REGION_LOSS,
    Feature.REGION_REMOVAL,
    Feature.REGION_REFILL,
    Feature.REMOVED_REGION_RUNS,
    Feature.OLD_SNAPSHOT,
    Feature.OLD_BACKUP,
)
_LAYOUT_WEIGHTS = {(1,): 2, (1, 1): 7, (1, 1, 1): 6, (3,): 1, (4,): 1, (3, 1): 2, (3, 1, 1): 1}


@dataclass(frozen=True, slots=True)
class Plan:
    """The parameters of a run.

    Attributes:
        node_counts: the number of nodes in each region. A region with one node is a single server.
        duration_s: how long clients send requests, in simulated seconds.
        pause_s: the average time between two requests of a client.
        is_concentrated: whether procedures and faults hit the same region at about the same time.
        slow_share: the share of objects whose transfer to another region takes seconds.
        idles: whether the run skips status polls, which would keep the servers active.
    """

    node_counts: tuple[int, ...]
    features: frozenset[Feature] = frozenset()
    duration_s: float = 10.0
    pause_s: float = 0.3
    packed_size_bytes_max: int = 0
    is_concentrated: bool = False
    slow_share: float = 0.0
    idles: bool = False
    compresses: bool = False

    @classmethod
    def of(cls, seed: int, metadata: Metadata | None = None) -> Plan:
        """Returns the plan of a seed. Clusters are rare, because each node costs CPU time.

        Args:
            metadata: replaces the seed's choice. With a database, every plan has a cluster.
        """
        source = random.Random(f"{seed}/product")
        layouts = [it for it in _LAYOUT_WEIGHTS if max(it) > 1 or metadata is not Metadata.DATABASE]
        (layout,) = source.choices(layouts, [_LAYOUT_WEIGHTS[it] for it in layouts])
        share = source.choice((0.2, 0.35, 0.6))
        features = {each for each in _COMMON_FEATURES if source.random() < share}
        features |= {_PREREQUISITES[each] for each in features & _PREREQUISITES.keys()}
        if max(layout) == 1:
            features -= CLUSTER_FEATURES
        else:
            features |= _database_features(seed, metadata)
        if len(layout) == 1:
            features -= {Feature.PARTITION, Feature.GLOBAL_WRITES, Feature.SLOW_LINK}
            features -= DAMAGE_FEATURES | {Feature.CLOCK_JUMP}
        for one, other in EXCLUSIONS:
            if features & one and features & other:
                features -= source.choice((one, other))
        has_slow_objects = max(layout) == 1 and not features & {
            Feature.FULL_DISK,
            Feature.SLOW_LINK,
        }
        # At least one region keeps its data.
        destructions = [each for each in _REGION_DESTRUCTIONS if each in features]
        source.shuffle(destructions)
        return cls(
            node_counts=tuple(source.sample(layout, len(layout))),
            features=frozenset(features.difference(destructions[len(layout) - 1 :])),
            duration_s=source.uniform(7.0, 12.0),
            packed_size_bytes_max=source.choice((0, 16 * 1024)),
            is_concentrated=source.random() < 0.5,
            slow_share=source.choice((0.0, 0.15)) if has_slow_objects else 0.0,
            compresses=compresses(seed),
        )


def _database_features(seed, metadata):
    """Has its own random stream, so that a seed has the same other features in both modes."""
    if metadata is Metadata.EMBEDDED or (metadata is None and seed % 2 == 0):
        return set()
    source = random.Random(f"{seed}/metadata")
    return {Feature.DATABASE, *(each for each in DATABASE_FAULTS if source.random() < 0.6)}
