"""Scales down the sizes of fragment transfers, so that a few KiB span several stripes and runs."""

from contextlib import contextmanager

import pytest

from rucket.cluster import erasure, fragment_runs
from rucket.cluster.fragments import streams

STRIPE_BYTES = 2048
PAGE_BYTES = 64
TRANSFER_LIMITS = (
    (erasure, "STRIPE_SIZE_BYTES", STRIPE_BYTES),
    (fragment_runs, "RUN_SIZE_BYTES", STRIPE_BYTES),
    (fragment_runs, "RUN_ALIGNMENT_BYTES", PAGE_BYTES),
    (streams, "WINDOW_BYTES_MAX", 8 * STRIPE_BYTES),
    (streams, "UNCOUNTED_BYTES_MAX", STRIPE_BYTES // 8),
)


@contextmanager
def small_stripes():
    """Applies the limits."""
    with pytest.MonkeyPatch.context() as patch:
        for limit in TRANSFER_LIMITS:
            patch.setattr(*limit)
        yield
