"""Removes the chunked transfer coding from a buffer in place. Source: RFC 9112 §7.1.

llhttp copies all data that passes through it, so this module skips the data of each chunk itself.
It also reads the digits of an ordinary size line. llhttp validates everything else: extensions, any
other size line, a line that arrives in pieces, the last chunk and the trailers. The accepted
framing is therefore the same as llhttp's, except that extensions and trailers have a size limit.
"""

from __future__ import annotations

import re
from typing import Final

import httptools

METADATA_BYTES_MAX: Final = 16 * 1024
"""The limit for a size line with its extensions, and for the last chunk with all trailers."""

LINES_PER_STEP_MAX: Final = 256
"""A line costs a few microseconds, so a buffer of tiny chunks must be decoded in several steps."""

_CHUNKED_HEAD: Final = b"POST / HTTP/1.1\r\ntransfer-encoding: chunked\r\n\r\n"

_CRLF: Final = b"\r\n"
_SIZE_LINE: Final = re.compile(rb"0{0,64}+([1-9a-fA-F][0-9a-fA-F]{0,14}+)(;[^\r\n]{0,1024}+)?\r\n")
_BARE_LINE_END: Final = re.compile(rb"\r[^\n]|(?<!\r)\n")
_DIGITS: Final = re.compile(rb"[0-9a-fA-F]+")


class MalformedBodyError(Exception):
    """The chunked encoding of a body is invalid."""


class _Progress:
    """Receives llhttp's callbacks. It has no reference to the parser, which avoids a cycle."""

    has_size = False
    is_complete = False

    def on_chunk_header(self) -> None:
        """Parser callback for the end of a size line."""
        self.has_size = True

    def on_message_complete(self) -> None:
        """Parser callback for the end of the trailers."""
        self.is_complete = True


def _new_parser(callbacks: object) -> httptools.HttpRequestParser:
    parser = httptools.HttpRequestParser(callbacks)
    parser.feed_data(_CHUNKED_HEAD)
    return parser


def _validate(parser: httptools.HttpRequestParser, framing: bytes | bytearray) -> None:
    try:
        parser.feed_data(framing)
    except (httptools.HttpParserError, httptools.HttpParserUpgrade) as error:
        raise MalformedBodyError(str(error)) from error


class _Metadata:
    """Validates a size line with llhttp. After the last chunk, it also validates the trailers."""

    def __init__(self) -> None:
        self._progress = _Progress()
        self._parser = _new_parser(self._progress)
        self._text = bytearray()

    def feed(self, line: bytearray) -> int | None:
        """Consumes a line or a part of it.

        Returns:
            The size of the chunk whose data follows, 0 if the body has ended, or None if more input
            is needed.
        """
        if len(self._text) + len(line) > METADATA_BYTES_MAX:
            raise MalformedBodyError("the chunk extensions or trailers are too long")
        start = max(0, len(self._text) - 1)
        self._text += line
        if _BARE_LINE_END.search(self._text, start):  # llhttp 8, in httptools 0.6.0, accepts these.
            raise MalformedBodyError("a line of the chunked encoding does not end with CRLF")
        _validate(self._parser, line)
        if not self._progress.has_size:
            return None
        digits = _DIGITS.match(self._text)
        assert digits is not None, "llhttp has accepted the size"
        return 0 if self._progress.is_complete else int(digits[0], 16) or None


class ChunkFraming:
    """The state of one chunked body.

    Attributes:
        data_bytes: how many bytes of the current chunk's data have not arrived yet.
        has_ended: whether the last chunk and the trailers have arrived.
    """

    __slots__ = ("_due", "_extensions", "_metadata", "data_bytes", "has_ended")

    def __init__(self) -> None:
        self.data_bytes = 0
        self.has_ended = False
        self._due = b""  # the missing part of the CRLF after a chunk's data
        self._metadata: _Metadata | None = None
        self._extensions: httptools.HttpRequestParser | None = None

    def strip(self, buffer: bytearray, start: int, end: int) -> tuple[int, int]:
        """Decodes `buffer[start:end]`, and moves its data so that the data begins at `start`.

        Returns:
            The end of the data, and the end of the consumed input. Input is left over after the
            end of the body or after `LINES_PER_STEP_MAX` lines, and is not modified.

        Raises:
            MalformedBodyError: the framing is invalid. Do not use this object afterwards.
        """
        filled = position = start
        line_count = 0
        while position < end and not self.has_ended:
            if self.data_bytes:
                size_bytes = min(self.data_bytes, end - position)
                if filled != position:
                    with memoryview(buffer) as view:
                        view[filled : filled + size_bytes] = view[position : position + size_bytes]
                filled += size_bytes
                position += size_bytes
                self.data_bytes -= size_bytes
                self._due = _CRLF
            elif self._due:
                found = buffer[position : min(position + len(self._due), end)]
                if not self._due.startswith(found):
                    raise MalformedBodyError("the data of a chunk is not followed by CRLF")
                position += len(found)
                self._due = self._due[len(found) :]
            elif line_count < LINES_PER_STEP_MAX:
                line_count += 1
                position = self._read_line(buffer, position, end)
            else:
                break
        return filled, position

    def _read_line(self, buffer: bytearray, position: int, end: int) -> int:
        if self._metadata is None:
            if line := _SIZE_LINE.match(buffer, position, end):
                if extensions := line[2]:
                    # A substitute chunk of one byte returns the parser to the start of a line.
                    self._extensions = self._extensions or _new_parser(None)
                    _validate(self._extensions, b"1%b\r\nx\r\n" % extensions)
                self.data_bytes = int(line[1], 16)
                return line.end()
            self._metadata = _Metadata()
        # A size line and a body both end with LF, so llhttp never sees data or the next request.
        stop = buffer.find(b"\n", position, end) + 1 or end
        size_bytes = self._metadata.feed(buffer[position:stop])
        if size_bytes is not None:
            self.data_bytes, self.has_ended, self._metadata = size_bytes, not size_bytes, None
        return stop
