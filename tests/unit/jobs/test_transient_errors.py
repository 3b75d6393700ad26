"""What a job's log says while it can't go on."""

from __future__ import annotations

from typing import TYPE_CHECKING

from rucket.jobs.runner import LOG_REPEAT_INTERVAL_S, RateLimitedErrorReporter
from rucket.model.errors import OperatingError
from tests.unit.fakes import FakeClock

if TYPE_CHECKING:
    import pytest


def test_the_same_trouble_is_told_once_an_hour(caplog: pytest.LogCaptureFixture) -> None:
    """A disk may be full for days, and the job tries every few seconds."""
    clock = FakeClock()
    trouble = RateLimitedErrorReporter("copies", clock)
    for _ in range(100):
        trouble.report(OperatingError("no room"))
        clock.now_ms += 1000
    trouble.report(OperatingError("no device"))
    clock.now_ms += round(LOG_REPEAT_INTERVAL_S * 1000)
    trouble.report(OperatingError("no device"))

    assert [record.getMessage() for record in caplog.records] == [
        "copies: no room; trying again",
        "copies: no device; trying again",
        "copies: no device; trying again",
    ]
