"""Turns a node's repair progress into the forecast that operators see."""

from __future__ import annotations

import math
from typing import TYPE_CHECKING, Final

import msgspec

from rucket.ports.jobs import JobName
from rucket.state.job_controls import read_job_controls

if TYPE_CHECKING:
    from rucket.ports.cluster import RepairProgress
    from rucket.service.context import ServiceContext

RATE_AGE_MS_MAX: Final = 5 * 60 * 1000
"""A node that has not updated its rate for this long is probably stuck."""


class RepairForecast(msgspec.Struct, frozen=True):
    """What remains of a node's repair. None means that a value is unknown.

    Attributes:
        remaining_bytes, bytes_per_s: See `RepairProgress`.
        remaining_s: The time that the remaining bytes take at that rate.
    """

    remaining_bytes: int | None = None
    bytes_per_s: int | None = None
    remaining_s: int | None = None


def forecast_repair(context: ServiceContext, progress: RepairProgress) -> RepairForecast:
    """Returns the forecast. The time is unknown while repair is paused or makes no progress."""
    remaining_bytes, rate = progress.remaining_bytes, progress.bytes_per_s
    if remaining_bytes is None:
        return RepairForecast()
    is_stale = context.clock.wall_ms() - progress.measured_ms > RATE_AGE_MS_MAX
    with context.index.snapshot() as snapshot:
        is_paused = JobName.REPAIR in read_job_controls(snapshot).paused
    if remaining_bytes == 0:  # A paused job does not notice new losses.
        return RepairForecast() if is_paused else RepairForecast(0, remaining_s=0)
    if not rate or is_stale or is_paused:
        return RepairForecast(remaining_bytes)
    return RepairForecast(remaining_bytes, rate, math.ceil(remaining_bytes / rate))
