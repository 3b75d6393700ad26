"""Lowers the limits of replication, so that a few objects take the paths that many would take."""

from contextlib import ExitStack, contextmanager

from rucket.jobs.regions import expiry
from rucket.jobs.regions import handshakes as region_handshakes
from rucket.jobs.regions import queue as region_queue
from rucket.jobs.regions import replication as region_replication
from rucket.jobs.regions import window as region_window
from rucket.service.geo.comparison import notes as comparison_notes
from rucket.service.geo.comparison import ranges
from rucket.service.geo.progress import full_sync
from rucket.service.geo.sending import outgoing, piece_sending
from rucket.state.inspection import recount
from tests.simulation.consensus.cluster import replaced
from tests.unit.state.applied_log import removing_at_most

_ARRIVES_WITHIN_S = 10


@contextmanager
def small_limits(clocks_off_ms):
    """Applies the limits. Tombstones outlast the given error of the clocks."""
    limits = (
        (outgoing, "SMALL_SIZE_BYTES_MAX", 2000),
        (outgoing, "BATCH_SIZE_BYTES_MAX", 6000),
        (outgoing, "_CHANGES_MAX", 5),
        (piece_sending, "PIECE_SIZE_BYTES", 8192),
        (region_queue, "CHANGE_COUNT_MAX", 12),
        (region_queue, "_OFFER_SIZE_BYTES_MIN", 500),
        (region_window, "INITIAL_SIZE_BYTES", 16_384),
        (region_window, "SIZE_BYTES_MAX", 65_536),
        (region_window, "_SIZE_BYTES_MIN", 4096),
        (region_window, "_PROBE_SIZE_BYTES_MAX", 1000),
        (region_window, "_BATCH_SIZE_BYTES_MIN", 1000),
        (region_window, "_PIECE_SIZE_BYTES_MIN", 4096),
        (full_sync, "_ROWS_PER_STEP", 3),
        (region_replication, "_READ_SIZE_BYTES_MAX", 5000),
        (ranges, "ROWS_PER_RANGE", 12),
        (recount, "_ROWS_PER_SCAN", 2),
        (expiry, "_ROWS_PER_STEP", 2),
        (comparison_notes, "TOMBSTONE_MS_MIN", 2 * clocks_off_ms + 1000 * _ARRIVES_WITHIN_S),
        (region_handshakes, "_SENT_NOTE_INTERVAL_MS", 0),
        (region_replication, "_HANDSHAKE_INTERVAL_S", 1.0),
    )
    with ExitStack() as stack, removing_at_most(2):
        for module, name, limit in limits:
            stack.enter_context(replaced(module, name, limit))
        yield
