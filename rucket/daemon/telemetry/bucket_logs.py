"""Writes bucket access logs from a gateway process.

Lines are formatted in batches on the event loop and written by a thread. The buffer is bounded.
When it is full, lines are dropped and counted, so requests are never delayed.
"""

from __future__ import annotations

import logging
from typing import TYPE_CHECKING, Final

from rucket.model.errors import OperatingError
from rucket.observe.metrics.job_metrics import AccessLogMetrics

if TYPE_CHECKING:
    from collections.abc import Sequence

    from rucket.store.access_log_spool import AccessLogWriter
    from rucket.wire.s3.protocol.request_observer import RequestReport
    from rucket.wire.s3.server_access_log import ServerAccessLog

_BUFFER_BYTES_MAX: Final = 4 * 1024 * 1024

_logger = logging.getLogger(__name__)


class BucketAccessLogs:
    """Buffers the bucket access log lines for the requests that this process handles."""

    def __init__(self, log: ServerAccessLog, writer: AccessLogWriter) -> None:
        self._log = log
        self._writer = writer
        self._metrics = AccessLogMetrics()
        self._buffer: list[bytes] = []
        self._buffered_bytes = 0
        self._is_failing = False

    @property
    def has_open_file(self) -> bool:
        """Whether a spool file has lines that cannot be delivered yet."""
        return self._writer.has_open_file

    def record(self, reports: Sequence[RequestReport]) -> None:
        """Formats and buffers the log lines for a batch of requests."""
        try:
            lines = self._log.lines(reports)
        except OperatingError as error:
            _logger.warning(
                "%d requests could not be written to bucket access logs: %s", len(reports), error
            )
            return
        if not lines:
            return
        if self._buffered_bytes >= _BUFFER_BYTES_MAX:
            self._metrics.dropped(len(lines))
            return
        self._buffer += lines
        self._buffered_bytes += sum(map(len, lines))

    def flush(self) -> None:
        """Writes the buffered lines. This call blocks."""
        lines, self._buffer, self._buffered_bytes = self._buffer, [], 0
        try:
            if not lines:
                self._writer.finish_if_due()
            elif not self._writer.write(lines):
                self._record_dropped(lines, "the queue of undelivered access log lines is full")
            else:
                self._is_failing = False
        except OperatingError as error:
            self._record_dropped(lines, str(error))

    def close(self) -> None:
        """Writes the remaining lines and closes the spool file. This call blocks."""
        self.flush()
        self._writer.finish()

    def _record_dropped(self, lines: Sequence[bytes], reason: str) -> None:
        self._metrics.dropped(len(lines))
        if not self._is_failing:
            self._is_failing = True
            _logger.warning("dropping bucket access log lines: %s", reason)
