"""The request log, which writes a line per request at low cost.

`AccessLog.write` formats a line into a bounded buffer and never blocks. `AccessLog.flush` may block
on the log's reader, so the caller runs it off the event loop every `FLUSH_INTERVAL_S`. If the
reader is too slow, lines are dropped and counted, and requests are not delayed.
"""

from __future__ import annotations

import contextlib
import os
from collections import deque
from datetime import UTC, datetime
from typing import TYPE_CHECKING, Final

from rucket.model.encoding.json_lines import encode_line
from rucket.observe.log import STANDARD_ERROR
from rucket.observe.redaction import redact_target

if TYPE_CHECKING:
    from rucket.ports.clock import Clock
    from rucket.wire.s3.protocol.request_observer import RequestReport

FLUSH_INTERVAL_S: Final = 0.1
LINES_MAX: Final = 20_000
TARGET_LENGTH_MAX: Final = 2048

# Pipe writes up to this size (PIPE_BUF) do not interleave with writes from other processes.
_WRITE_SIZE_BYTES_MAX: Final = 4096

_MS_PER_S: Final = 1000


class AccessLog:
    """Buffers and writes request log lines.

    Args:
        clock: provides the timestamp for warnings about dropped lines.
        process: the process name to include in every line.
        pretty: True for human-readable lines, False for JSON.
    """

    def __init__(
        self, clock: Clock, process: str, *, pretty: bool, descriptor: int = STANDARD_ERROR
    ) -> None:
        self._clock = clock
        self._process = process
        self._descriptor = descriptor
        self._format = self._format_pretty if pretty else self._format_json
        self._lines: deque[bytes] = deque()
        self._dropped = 0
        self._second = -1
        self._second_text = ""
        self._encode = encode_line

    def write(self, request: RequestReport) -> None:
        """Buffers a line for `request`."""
        if len(self._lines) < LINES_MAX:
            self._lines.append(self._format(request))
        else:
            self._dropped += 1

    def flush(self) -> None:
        """Writes the buffered lines. May block on the log's reader."""
        dropped, self._dropped = self._dropped, 0
        if dropped:
            self._lines.append(self._dropped_line(dropped))
        chunk: list[bytes] = []
        size_bytes = 0
        for _ in range(len(self._lines)):
            line = self._lines.popleft()
            if chunk and size_bytes + len(line) > _WRITE_SIZE_BYTES_MAX:
                self._write_out(chunk)
                chunk, size_bytes = [], 0
            chunk.append(line)
            size_bytes += len(line)
        if chunk:
            self._write_out(chunk)

    def _write_out(self, lines: list[bytes]) -> None:
        with contextlib.suppress(OSError):  # a logging failure must not stop the server
            os.write(self._descriptor, b"".join(lines))

    def _format_json(self, request: RequestReport) -> bytes:
        fields = {
            "timestamp": self._timestamp(request.finished_ms),
            "level": "info",
            "process": self._process,
            "event": "request",
            "request_id": request.request_id,
            "remote": request.remote,
            "access_key_id": request.access_key_id,
            "operation": request.operation,
            "method": request.method,
            "target": _loggable_target(request.target),
            "status": request.status,
            "error_code": request.error_code,
            "request_bytes": request.request_bytes,
            "response_bytes": request.response_bytes,
            "duration_ms": round(request.duration_s * _MS_PER_S, 3),
        }
        if request.trace_id:
            fields["trace_id"] = request.trace_id
        return self._encode(fields) + b"\n"

    def _format_pretty(self, request: RequestReport) -> bytes:
        line = (
            f"{self._timestamp(request.finished_ms)} info     {self._process:<12} {request.status} "
            f"{request.method} {_loggable_target(request.target)}  {request.operation} "
            f"{request.error_code or 'ok'}  {request.duration_s * _MS_PER_S:.1f}ms "
            f"in={request.request_bytes} out={request.response_bytes} from={request.remote} "
            f"key={request.access_key_id or '-'} request_id={request.request_id}"
        )
        if request.trace_id:
            line += f" trace_id={request.trace_id}"
        # Escape unprintable characters, so that client input cannot forge log lines.
        return f"{line if line.isprintable() else ascii(line)[1:-1]}\n".encode()

    def _dropped_line(self, count: int) -> bytes:
        event = "access log lines dropped: the log consumer is too slow"
        if self._format == self._format_pretty:
            prefix = f"{self._timestamp(self._clock.wall_ms())} warning  {self._process:<12}"
            return f"{prefix} {event}  count={count}\n".encode()
        now = self._timestamp(self._clock.wall_ms())
        fields = {"timestamp": now, "level": "warning", "process": self._process}
        return self._encode({**fields, "event": event, "count": count}) + b"\n"

    def _timestamp(self, time_ms: int) -> str:
        second, millisecond = divmod(time_ms, _MS_PER_S)
        if second != self._second:
            moment = datetime.fromtimestamp(second, UTC)
            self._second_text = moment.strftime("%Y-%m-%dT%H:%M:%S")
            self._second = second
        return f"{self._second_text}.{millisecond:03d}Z"


def _loggable_target(target: str) -> str:
    if len(target) > TARGET_LENGTH_MAX:
        target = f"{target[:TARGET_LENGTH_MAX]}..."
    return redact_target(target) if "?" in target else target
