"""An incremental decoder for ``aws-chunked`` bodies. Performs no I/O.

::

    signed      size[;chunk-signature=…]CRLF data CRLF … 0;chunk-signature=…CRLF CRLF
    +trailer    … 0;chunk-signature=…CRLF name:value CRLF x-amz-trailer-signature:…CRLF CRLF
    unsigned    size CRLF data CRLF … 0 CRLF name:value CRLF CRLF

    SIZE_LINE ──size > 0──> DATA ──all of it──> DATA_END ──CRLF, signature right──┐
        ^  │                                                                      │
        └──┼──────────────────────────────────────────────────────────────────────┘
           └──size 0, signature right──> TRAILER (or LAST_LINE) ──blank line──> DONE

Data is hashed and passed on as it arrives, and each chunk's signature is checked at the end of the
chunk. Memory use is therefore independent of the chunk size. **Nothing that ``feed`` returns is
verified until ``finish`` has returned.** The caller writes the data to an unreferenced blob and
commits only after ``finish``. A wrong signature, length or trailer raises before then.

The decoder also accepts variations that real clients send: LF instead of CRLF in trailers, and a
blank line before the trailers or their signature. Source: S3 API Reference, "Transferring Payload
in Multiple Chunks" and "Including Trailing Headers".
"""

from __future__ import annotations

import hashlib
import hmac
from enum import Enum
from typing import TYPE_CHECKING

from rucket.model.errors import IncompleteBody, InvalidRequest, S3Error, SignatureDoesNotMatch
from rucket.wire.sigv4.signature import sign

if TYPE_CHECKING:
    from collections.abc import Iterator

    from rucket.wire.sigv4.payload_hash import PayloadKind
    from rucket.wire.sigv4.signature import SigningContext

SIZE_LINE_BYTES_MAX = 512
TRAILER_BYTES_MAX = 8 * 1024
CHUNKS_PER_STEP = 1024
_SIZE_DIGITS_MAX = 16
_TAIL_BYTES_MAX = 4
_EMPTY_SHA256 = hashlib.sha256(b"").hexdigest()
_SIGNATURE_EXTENSION = b"chunk-signature="
_TRAILER_SIGNATURE = "x-amz-trailer-signature"
_HEX_DIGITS = b"0123456789abcdefABCDEF"


class _State(Enum):
    SIZE_LINE = "the size of the next chunk"
    DATA = "the bytes of a chunk"
    DATA_END = "the CRLF after a chunk"
    LAST_LINE = "the CRLF after the last chunk"
    TRAILER = "the trailing headers"
    DONE = "nothing more"


class ChunkedPayloadDecoder:
    """Decodes and verifies a single body.

    Args:
        context: the verified request's signing context, whose payload kind sets the framing.
        decoded_length: the ``x-amz-decoded-content-length``, or None if it is not required.
        trailer_names: the lowercase names in ``x-amz-trailer``. Exactly these trailers must arrive.
    """

    def __init__(
        self,
        context: SigningContext,
        decoded_length: int | None,
        trailer_names: frozenset[str] = frozenset(),
    ) -> None:
        kind = context.payload.kind
        assert kind.is_chunked, kind
        self._context = context
        self._kind: PayloadKind = kind
        self._decoded_length = decoded_length
        self._trailer_names = trailer_names if kind.has_trailer else frozenset()
        self._state = _State.SIZE_LINE
        self._line = b""  # an incomplete line
        self._received_bytes = 0
        self._chunk_remaining = 0
        self._chunk_signature = ""
        self._previous_signature = context.seed_signature
        self._chunk_hash = hashlib.sha256()
        self._trailer_bytes = 0
        self._trailers: dict[str, str] = {}
        self._tail_bytes = 0

    @property
    def is_done(self) -> bool:
        """Whether the body has ended and everything in it has been verified."""
        return self._state is _State.DONE

    def feed(self, data: bytes | bytearray) -> list[memoryview]:
        """Decodes the next bytes of the body.

        Hashing releases the GIL for pieces above 2 KiB, so this can usefully run in a thread.

        Returns:
            The payload pieces in order, as unverified views of ``data``.

        Raises:
            SignatureDoesNotMatch: the signature of a chunk or the trailers is wrong.
            IncompleteBody: the payload is longer than ``decoded_length``.
            InvalidRequest: the framing or a trailer is malformed.
        """
        return list(self._pieces(data, memoryview(data)))

    def _pieces(self, data: bytes | bytearray, view: memoryview) -> Iterator[memoryview]:
        position, end = 0, len(data)
        while position < end:
            if self._state is _State.DATA:
                piece = view[position : position + self._chunk_remaining]
                position += len(piece)
                self._consume_data(piece)
                yield piece
            elif self._state is _State.DONE:
                self._consume_tail(data[position : position + _TAIL_BYTES_MAX + 1])
                break
            else:
                position = self._consume_line(data, position)

    def feed_in_place(self, data: bytearray) -> bytearray:
        """Like `feed`, but removes the framing in place and returns the same buffer.

        This avoids a second buffer, and it moves the bytes while they are still in the CPU cache
        after hashing.
        """
        for _ in self.feed_in_steps(data):
            pass
        return data

    def feed_in_steps(self, data: bytearray) -> Iterator[None]:
        """Like `feed_in_place`, but pauses after every `CHUNKS_PER_STEP` chunks.

        A large buffer of tiny chunks takes seconds, so an event loop must run between the steps.
        """
        size_bytes = 0
        with memoryview(data) as target:
            for count, piece in enumerate(self._pieces(data, target), 1):
                with piece:
                    target[size_bytes : size_bytes + len(piece)] = piece
                    size_bytes += len(piece)
                if not count % CHUNKS_PER_STEP:
                    yield
        del data[size_bytes:]

    def finish(self) -> dict[str, str]:
        """Checks that the body is complete. Call this after the last `feed`.

        Returns:
            The announced trailers, by lowercase name.

        Raises:
            IncompleteBody: the body ended early, or its length is not ``decoded_length``.
            InvalidRequest: an announced trailer is missing.
        """
        if self._state is not _State.DONE:
            raise IncompleteBody("The request body terminated unexpectedly")
        if self._decoded_length is not None and self._received_bytes != self._decoded_length:
            raise _wrong_length()
        return self._trailers

    def _consume_data(self, piece: memoryview) -> None:
        if self._kind.has_chunk_signatures:
            self._chunk_hash.update(piece)
        self._chunk_remaining -= len(piece)
        self._received_bytes += len(piece)
        if not self._chunk_remaining:
            self._state = _State.DATA_END

    def _consume_line(self, data: bytes | bytearray, position: int) -> int:
        """Buffers a line and processes it once it is complete. Returns the next position in
        `data`.
        """
        newline = data.find(b"\n", position)
        stop = len(data) if newline < 0 else newline + 1
        limit = TRAILER_BYTES_MAX if self._state is _State.TRAILER else SIZE_LINE_BYTES_MAX
        if len(self._line) + stop - position > limit:
            raise _malformed(self._state)
        if newline < 0:
            self._line += data[position:stop]
        else:
            line, self._line = self._line + data[position:stop], b""
            self._process_line(line)
        return stop

    def _process_line(self, line: bytes) -> None:
        if self._state is _State.TRAILER:
            self._process_trailer_line(line)
            return
        if not line.endswith(b"\r\n"):
            raise _malformed(self._state)
        if self._state is _State.SIZE_LINE:
            self._process_size_line(line[:-2])
        elif line != b"\r\n":
            raise _malformed(self._state)
        elif self._state is _State.DATA_END:
            self._verify_chunk()
            self._state = _State.SIZE_LINE
        else:
            self._state = _State.DONE

    def _process_size_line(self, line: bytes) -> None:
        digits, _, extension = line.partition(b";")
        if not digits or len(digits) > _SIZE_DIGITS_MAX or digits.strip(_HEX_DIGITS):
            raise _malformed(_State.SIZE_LINE)
        self._chunk_remaining = int(digits, 16)
        if (
            self._decoded_length is not None
            and self._received_bytes + self._chunk_remaining > self._decoded_length
        ):
            raise _wrong_length()
        if self._kind.has_chunk_signatures:
            extension = extension.strip()
            if not extension.startswith(_SIGNATURE_EXTENSION):
                raise _malformed(_State.SIZE_LINE)
            signature = extension.removeprefix(_SIGNATURE_EXTENSION)
            self._chunk_signature = signature.decode("latin-1")
            self._chunk_hash = hashlib.sha256()
        if self._chunk_remaining:
            self._state = _State.DATA
            return
        self._verify_chunk()
        self._state = _State.TRAILER if self._kind.has_trailer else _State.LAST_LINE

    def _verify_chunk(self) -> None:
        if not self._kind.has_chunk_signatures:
            return
        self._previous_signature = self._verify_signature(
            self._chunk_signature,
            f"AWS4-HMAC-SHA256-PAYLOAD\n{self._context.timestamp}\n{self._context.scope}\n"
            f"{self._previous_signature}\n{_EMPTY_SHA256}\n{self._chunk_hash.hexdigest()}",
        )

    def _verify_signature(self, signature: str, text: str) -> str:
        expected = sign(self._context.signing_key, text)
        if not hmac.compare_digest(expected.encode(), signature.encode()):
            raise SignatureDoesNotMatch(StringToSign=text, SignatureProvided=signature)
        return expected

    def _process_trailer_line(self, line: bytes) -> None:
        self._trailer_bytes += len(line)
        if self._trailer_bytes > TRAILER_BYTES_MAX:
            raise _malformed_trailer()
        text = line.rstrip(b"\r\n").decode("latin-1")
        if not text:
            # A blank line ends the body only after all trailers and their signature have arrived.
            if (
                len(self._trailers) == len(self._trailer_names)
                and not self._kind.has_chunk_signatures
            ):
                self._state = _State.DONE
            return
        name, colon, value = text.partition(":")
        name, value = name.strip().lower(), value.strip()
        if not colon:
            raise _malformed_trailer()
        if name == _TRAILER_SIGNATURE and self._kind.has_chunk_signatures:
            self._verify_trailers(value)
            self._state = _State.DONE
        elif name in self._trailer_names and name not in self._trailers:
            self._trailers[name] = value
        else:
            raise _malformed_trailer()

    def _verify_trailers(self, signature: str) -> None:
        if len(self._trailers) != len(self._trailer_names):
            raise _malformed_trailer()
        lines = "".join(f"{name}:{self._trailers[name]}\n" for name in sorted(self._trailers))
        digest = hashlib.sha256(lines.encode("latin-1")).hexdigest()
        self._verify_signature(
            signature,
            f"AWS4-HMAC-SHA256-TRAILER\n{self._context.timestamp}\n{self._context.scope}\n"
            f"{self._previous_signature}\n{digest}",
        )

    def _consume_tail(self, data: bytes | bytearray) -> None:
        """Tolerates the extra blank line that some clients send. Any other trailing data is an
        error.
        """
        self._tail_bytes += len(data)
        if self._tail_bytes > _TAIL_BYTES_MAX or data.strip(b"\r\n"):
            raise _malformed(_State.DONE)


def _wrong_length() -> S3Error:
    return IncompleteBody(
        "You did not provide the number of bytes specified by the x-amz-decoded-content-length "
        "HTTP header."
    )


def _malformed(state: _State) -> S3Error:
    return InvalidRequest(f"The aws-chunked body is malformed; expected {state.value}.")


def _malformed_trailer() -> S3Error:
    return InvalidRequest(
        "The request contained trailing data that was not well-formed or did not conform to our "
        "published schema."
    )
