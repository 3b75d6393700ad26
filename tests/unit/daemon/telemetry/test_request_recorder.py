"""What a gateway process notes of its requests."""

from __future__ import annotations

from typing import TYPE_CHECKING

import pytest

from rucket.daemon.telemetry.bucket_logs import BucketAccessLogs
from rucket.daemon.telemetry.request_recorder import RequestRecorder
from rucket.disk.os_disk import OsDisk
from rucket.runtime.system import SystemClock, SystemRandom
from rucket.store.access_log_spool import AccessLogWriter, SpoolLimits
from rucket.wire.s3.protocol.request_observer import RequestReport
from rucket.wire.s3.server_access_log import ServerAccessLog
from tests.unit.fakes import Node

if TYPE_CHECKING:
    from pathlib import Path

_REPORT = RequestReport(
    finished_ms=1_700_000_000_123,
    request_id="REQUEST",
    remote="127.0.0.1:1",
    access_key_id="ALICEKEY",
    operation="GetObject",
    method="GET",
    target="/bucket/key",
    status=200,
    error_code="",
    request_bytes=0,
    response_bytes=1,
    duration_s=0.001,
    fallback="blob",
)


@pytest.mark.parametrize("count", [1, 64, 1000])
async def test_every_request_is_counted_and_logged(
    count: int, capfd: pytest.CaptureFixture[str], tmp_path: Path
) -> None:
    """However many there are, and though they are noted some at a time."""
    limits = SpoolLimits(age_s=1, file_size_bytes=1, size_bytes=1)
    clock = SystemClock()
    writer = AccessLogWriter(OsDisk(), str(tmp_path), clock, SystemRandom(), limits)

    logs = BucketAccessLogs(ServerAccessLog(Node().gateway), writer)
    recorder = RequestRecorder(clock, log_requests=True, pretty=False, bucket_logs=logs)
    for _ in range(count):
        recorder.finished(_REPORT)

    recorder.close()

    assert capfd.readouterr().err.count('"request_id":"REQUEST"') == count
    counted = recorder._metrics._requests_total.labels("GetObject", "200")
    assert counted._value.get() == count
    assert recorder._metrics._fallbacks_total.labels("blob")._value.get() == count
