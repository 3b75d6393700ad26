"""The product's timers and limits, scaled down so that a simulated run takes about a minute."""

from __future__ import annotations

from contextlib import ExitStack, contextmanager
from typing import TYPE_CHECKING, Final

from rucket.cluster import members
from rucket.cluster.blobs import (
    group_census,
    group_references,
    repair_log_tail,
    repair_transfers,
    replica_repair,
    surplus_deletion,
    surplus_replicas,
)
from rucket.cluster.consensus import raft_log
from rucket.cluster.fragments import open_fragments
from rucket.cluster.log import catch_up, raft_log_storage
from rucket.daemon.membership import disk_reporter, index_freshness
from rucket.jobs.pacing import governor
from rucket.jobs.reclaiming import compaction, garbage, missed_deletions
from rucket.jobs.redundancy import reencoding, repair
from rucket.model.algorithms import work_queue
from rucket.service.s3 import ingest
from rucket.store.blobs import passes
from rucket.wire.sigv4 import header_auth
from tests.simulation.consensus.cluster import replaced
from tests.simulation.product.transfers.limits import TRANSFER_LIMITS
from tests.unit.state.applied_log import removing_at_most

if TYPE_CHECKING:
    from collections.abc import Iterator

OUT_AFTER_S: Final = 5.0
ORPHAN_INTERVAL_S: Final = 3.0


@contextmanager
def small_limits(*, has_short_journals: bool) -> Iterator[None]:
    """Shortens the product's timers and lowers its batch sizes for the duration of a run."""
    limits = [
        *TRANSFER_LIMITS,
        (open_fragments, "OPEN_S_MAX", 2.0),
        (repair_log_tail, "IN_FLIGHT_GRACE_MS", 1000),
        (replica_repair, "COMPARISON_INTERVAL_S", 15.0),
        (replica_repair, "RETRY_S", 2.0),
        (repair_transfers, "RETRY_S", 2.0),
        (repair_transfers, "BLOCKED_RETRY_S", 2.0),
        (disk_reporter, "RECOVERY_DELAY_S", 2.0),
        (replica_repair, "BLOBS_PER_CENSUS", 8),
        (repair_transfers, "BLOBS_PER_CENSUS", 8),
        (passes, "BYTES_PER_STEP", 32 * 1024),
        (work_queue, "BYTES_PER_STEP", 1),  # Transfers interleave, and faults strike in between.
        (repair, "STEP_S", 0.05),
        (governor, "CAUTIOUS_INTENSITY", 3.0),  # Most simulated repairs end before the first poll.
        (governor, "BASELINE_S", 0.2),
        (governor, "PAUSE_S_MAX", 0.05),
        (group_census, "DIGEST_BLOBS_MIN", 1),
        (group_references, "INITIAL_ROW_COUNT", 4),
        (group_references, "LOOKAHEAD_SLICES", 2),
        (reencoding, "SCAN_INTERVAL_S_MIN", 2.0),
        (reencoding, "SCAN_INTERVAL_S_MAX", 10.0),
        (reencoding, "RETRY_S", 1.0),
        (reencoding, "REDUNDANCY_WAIT_S_MAX", 6.0),
        (garbage, "ORPHAN_INTERVAL_S", ORPHAN_INTERVAL_S),
        (compaction, "CLOSE_REMOVED_INTERVAL_S", 2.0),
        (garbage, "ORPHAN_RETRY_S", 1.0),
        (missed_deletions, "INTERVAL_S", 2.0),
        (ingest, "SMALL_SIZE_BYTES_MAX", 2000),  # Smaller bodies are never erasure-coded.
        (header_auth, "SKEW_MS_MAX", 10**9),  # Nodes with a stepped clock still serve requests.
        (index_freshness, "POLL_INTERVAL_S", 0.5),
        (index_freshness, "AGE_S_MAX", 2.0),
        (surplus_deletion, "SETTLED_S", 4.0),
        (members, "LEAVING_GRACE_S", 0.5),
        (surplus_replicas, "INTERVAL_S", 10.0),
        (surplus_replicas, "RETRY_S", 1.0),
    ]
    if has_short_journals:
        limits += [
            (raft_log_storage, "RAFT_LOG_SIZE_BYTES_MAX", 4000),
            (raft_log, "SUMMARY_INTERVAL_BYTES", 500),
            (raft_log, "RECORD_SIZE_BYTES_MIN", 0),
            (catch_up, "CHUNK_SIZE_BYTES", 4000),
        ]
    with ExitStack() as stack, removing_at_most(2):
        for module, name, limit in limits:
            stack.enter_context(replaced(module, name, limit))
        yield
