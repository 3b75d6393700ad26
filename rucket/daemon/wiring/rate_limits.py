"""Connects a gateway's rate limiter to the memory that it shares with the other processes."""

from __future__ import annotations

from typing import TYPE_CHECKING

from rucket.daemon.sharing.shared_limits import shared_token_buckets
from rucket.observe.metrics.rate_limit_metrics import RateLimitMetrics
from rucket.ports.index import Table
from rucket.service.limits.rate_limiter import SharedLimits
from rucket.state.access.authorization_epoch import AUTHORIZATION_EPOCH
from rucket.store.index.row_versions import group_of

if TYPE_CHECKING:
    from rucket.ports.clock import Clock
    from rucket.store.index.row_versions import RowVersions


def build_shared_limits(row_versions: RowVersions, clock: Clock) -> SharedLimits:
    """Builds the shared state for a gateway's `RateLimiter`."""
    words, group = row_versions.words, group_of(Table.META, AUTHORIZATION_EPOCH)
    return SharedLimits(
        shared_token_buckets(),
        epoch_mark=words[group : group + 1],
        committed_mark=words[:1],
        observer=RateLimitMetrics(clock.wall_ms),
    )
