"""Scales the product's timers and batch sizes, in addition to those of the other simulators."""

from __future__ import annotations

from contextlib import contextmanager

import pytest

from tests.simulation.cluster import limits as cluster_limits
from tests.simulation.database.run import database_limits
from tests.simulation.product.world import limits as region_limits

_LIMITS = {
    "rucket.service.encryption.key_ring.CHUNK_SIZE_BYTES": 4096,  # Pieces consist of whole chunks.
    "rucket.jobs.reclaiming.garbage.ORPHAN_INTERVAL_S": 30.0,
    "rucket.jobs.regions.handshakes._SENT_NOTE_INTERVAL_MS": 3000,
    "rucket.jobs.keys.key_rotation.ROWS_PER_STEP": 1,
    "rucket.jobs.regions.replication._POLL_INTERVAL_S": 0.2,
    "rucket.jobs.bucket_replication.follower._POLL_INTERVAL_S": 0.5,
    "rucket.jobs.bucket_replication.follower._SAVE_INTERVAL_S": 1.0,
    "rucket.jobs.bucket_replication.follower._BUCKET_SCAN_INTERVAL_S": 2.0,
    "rucket.jobs.bucket_replication.held_keys.PATIENCE_S": 2.0,
    "rucket.jobs.lifecycle.lifecycle_job._BLOCKED_POLL_S": 0.5,
    "rucket.store.reserve.CHECK_INTERVAL_S": 2.0,
    "rucket.store.space_budget.RESERVE_BYTES_MAX": 256 * 1024,
    "rucket.store.space_budget.WORKING_BYTES_MIN": 64 * 1024,
    "rucket.store.space_budget.REPLICA_HEADROOM_BYTES": 8192,
}


@contextmanager
def small_limits():
    """Applies the limits for the duration of a run."""
    with (
        cluster_limits.small_limits(has_short_journals=True),
        database_limits(),
        region_limits.small_limits(clocks_off_ms=200),
        pytest.MonkeyPatch.context() as patch,
    ):
        for name, limit in _LIMITS.items():
            patch.setattr(name, limit)
        yield
