"""Splits the messages of the blob link into frames and reassembles them. Performs no I/O.

::

    frame = lane (u8), message size (u32), payload size (u32), payload

A lane is a queue whose messages are delivered in order. Frames from the lanes are sent round-robin,
so a frame waits for at most one frame from each of the other lanes. All integers are big-endian.
"""

from __future__ import annotations

import enum
import struct
from collections import deque
from typing import TYPE_CHECKING, Final

from rucket.model.encoding.raw_buffers import uninitialized
from rucket.model.messages.replica_messages import BATCH_SIZE_BYTES_MAX, MalformedMessageError

if TYPE_CHECKING:
    from collections.abc import Sequence

FRAME_HEADER: Final = struct.Struct(">BII")
PAYLOAD_SIZE_BYTES_MAX: Final = 256 * 1024
MESSAGE_SIZE_BYTES_MAX: Final = BATCH_SIZE_BYTES_MAX + 4096

_TAIL_BYTES_MAX: Final = 4096
"""A remainder of up to this size is sent with the preceding frame, which saves a system call."""

_FIRST_BUFFER_BYTES: Final = PAYLOAD_SIZE_BYTES_MAX + _TAIL_BYTES_MAX
_BUFFER_GROWTH: Final = 4
"""A buffer grows as data arrives, so a frame header alone cannot claim much memory."""


@enum.unique
class Lane(enum.IntEnum):
    """A message category. Each category has its own queue."""

    CONTROL = 0
    """The lane for messages without blob data."""

    SMALL = 1
    """The lane for batches of small blobs and for replies to small reads."""

    MEDIUM = 2
    """The lane for uploads that fit in a single message."""

    BULK = 3
    """The lane for multi-chunk uploads and for replies to large reads."""


_LANE_COUNT: Final = len(Lane)


class _Outgoing:
    """The unsent parts of a message."""

    __slots__ = ("parts", "remaining_bytes", "size_bytes")

    def __init__(self, parts: Sequence[bytes | bytearray | memoryview]) -> None:
        self.parts = deque(memoryview(part) for part in parts if part)
        self.size_bytes = self.remaining_bytes = sum(map(len, parts))


class FrameWriter:
    """Queues messages and splits them into frames without copying them.

    Attributes:
        queued_bytes: the total size of the message data that `take` has not returned yet.
    """

    def __init__(self) -> None:
        self.queued_bytes = 0
        self._lanes: dict[int, deque[_Outgoing]] = {}  # in round-robin order

    def add(self, lane: Lane, parts: Sequence[bytes | bytearray | memoryview]) -> None:
        """Queues a message that consists of the given buffers."""
        message = _Outgoing(parts)
        assert 0 < message.size_bytes <= MESSAGE_SIZE_BYTES_MAX, "the message size is out of range"
        self._lanes.setdefault(lane, deque()).append(message)
        self.queued_bytes += message.size_bytes

    def take(self) -> list[bytes | memoryview]:
        """Dequeues the next frames and returns their buffers.

        The total payload is less than twice the maximum payload of a frame.
        """
        buffers: list[bytes | memoryview] = []
        until_bytes = self.queued_bytes - PAYLOAD_SIZE_BYTES_MAX
        if until_bytes <= _TAIL_BYTES_MAX:
            until_bytes = 0
        while self._lanes and self.queued_bytes > until_bytes:
            lane = next(iter(self._lanes))
            messages = self._lanes.pop(lane)
            self._append_frame(lane, messages[0], buffers)
            if not messages[0].remaining_bytes:
                messages.popleft()
            if messages:
                self._lanes[lane] = messages
        return buffers

    def take_message(self) -> list[bytes | memoryview]:
        """Dequeues the next message without framing it. Do not mix this method with `take`."""
        lane = next(iter(self._lanes))
        messages = self._lanes.pop(lane)
        message = messages.popleft()
        if messages:
            self._lanes[lane] = messages
        self.queued_bytes -= message.size_bytes
        return list(message.parts)

    def _append_frame(
        self, lane: int, message: _Outgoing, buffers: list[bytes | memoryview]
    ) -> None:
        wanted_bytes = min(message.remaining_bytes, PAYLOAD_SIZE_BYTES_MAX)
        buffers.append(FRAME_HEADER.pack(lane, message.size_bytes, wanted_bytes))
        message.remaining_bytes -= wanted_bytes
        self.queued_bytes -= wanted_bytes
        while wanted_bytes:
            part = message.parts.popleft()
            if len(part) > wanted_bytes:
                message.parts.appendleft(part[wanted_bytes:])
                part = part[:wanted_bytes]
            buffers.append(part)
            wanted_bytes -= len(part)


class FrameReader:
    """Reassembles messages from a byte stream. Holds at most one partial message per lane."""

    def __init__(self) -> None:
        self._header = bytearray()
        self._messages: dict[int, bytearray] = {}
        self._filled_bytes = [0] * _LANE_COUNT
        self._message_bytes = [0] * _LANE_COUNT
        self._lane = 0
        self._payload_remaining_bytes = 0

    def feed(self, data: memoryview) -> list[bytearray]:
        """Consumes the next bytes of the stream, and returns the messages that they complete.

        Raises:
            MalformedMessageError: a frame header is invalid. The stream cannot be read any further.
        """
        complete = []
        while data:
            if not self._payload_remaining_bytes:
                missing_bytes = FRAME_HEADER.size - len(self._header)
                self._header += data[:missing_bytes]
                data = data[missing_bytes:]
                if len(self._header) == FRAME_HEADER.size:
                    self._begin_frame(*FRAME_HEADER.unpack(self._header))
                    self._header.clear()
                continue
            lane, part = self._lane, data[: self._payload_remaining_bytes]
            message, start = self._messages[lane], self._filled_bytes[lane]
            size_bytes = len(part)
            self._filled_bytes[lane] = end = start + size_bytes
            memoryview(message)[start:end] = part
            data = data[size_bytes:]
            self._payload_remaining_bytes -= size_bytes
            if end == self._message_bytes[lane]:
                complete.append(self._messages.pop(lane))
        return complete

    def _begin_frame(self, lane: int, message_bytes: int, payload_bytes: int) -> None:
        if lane >= _LANE_COUNT or message_bytes > MESSAGE_SIZE_BYTES_MAX:
            raise MalformedMessageError(
                f"a frame header has an invalid message size ({message_bytes} bytes) or channel "
                f"number ({lane})"
            )
        if lane not in self._messages:
            self._messages[lane] = uninitialized(min(message_bytes, _FIRST_BUFFER_BYTES))
            self._message_bytes[lane], self._filled_bytes[lane] = message_bytes, 0
        elif message_bytes != self._message_bytes[lane]:
            raise MalformedMessageError(
                "the frames of a message specify different total sizes "
                f"({self._message_bytes[lane]} and {message_bytes} bytes)"
            )
        buffer, filled_bytes = self._messages[lane], self._filled_bytes[lane]
        remaining_bytes = message_bytes - filled_bytes
        if not 0 < payload_bytes <= min(remaining_bytes, PAYLOAD_SIZE_BYTES_MAX):
            raise MalformedMessageError(
                f"a frame has an invalid payload size of {payload_bytes} bytes (the rest of the "
                f"message is {remaining_bytes} bytes long)"
            )
        if filled_bytes + payload_bytes > len(buffer):
            self._messages[lane] = uninitialized(min(message_bytes, _BUFFER_GROWTH * len(buffer)))
            memoryview(self._messages[lane])[:filled_bytes] = memoryview(buffer)[:filled_bytes]
        self._lane, self._payload_remaining_bytes = lane, payload_bytes
