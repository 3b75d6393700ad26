"""Typed access to the notes of streams (`rucket.state.rules.stream_rules`). No I/O.

Each kind of note is declared once, as a `Note` constant beside the type of its value. No other
code builds the key of a note, or encodes its value. `tests/golden/test_stream_notes.py` enforces
this rule, and pins the stored bytes of each kind.
"""

from __future__ import annotations

from typing import TYPE_CHECKING, Final, NamedTuple

import msgspec

from rucket.model.errors import CorruptionError
from rucket.model.records import UNDECODABLE
from rucket.ports.index import Table
from rucket.state.commands import StreamNote
from rucket.state.rows import ordered, prefix_end

if TYPE_CHECKING:
    from collections.abc import Callable

    from rucket.ports.index import Snapshot, Transaction
    from rucket.state.rows import Codec


class Encoding[T](NamedTuple):
    """Converts the values of notes that, unlike those of a `Codec`, have no format version."""

    encode: Callable[[T], bytes]
    decode: Callable[[bytes], T]


RAW: Final = Encoding[bytes](bytes, bytes)
TEXT: Final = Encoding[str](str.encode, bytes.decode)


def unsigned(size_bytes: int) -> Encoding[int]:
    """Returns the encoding of big-endian unsigned integers."""
    return Encoding(lambda number: number.to_bytes(size_bytes), int.from_bytes)


def packed[T](decoder: msgspec.msgpack.Decoder[T], description: str = "") -> Encoding[T]:
    """Returns the plain MessagePack encoding of the decoder's type.

    An invalid value raises a `CorruptionError` with the description, or msgspec's own error if
    there is no description.
    """

    def decode(value: bytes) -> T:
        try:
            return decoder.decode(value)
        except UNDECODABLE as error:
            raise CorruptionError(description, str(error)) from error

    return Encoding(msgspec.msgpack.encode, decode if description else decoder.decode)


class Note[T, D](msgspec.Struct, frozen=True):
    """A kind of note, whose values have the type `T`.

    If a stream has many notes of one kind, `kind[name]` selects the note with that name. It also
    limits `scan` and `names` to the notes whose names begin with `name`.

    Attributes:
        stream: The name of the stream. If several streams have the note, this is a pattern such as
            ``geo/*``, with ``|`` between alternatives, and the methods need the argument `stream`.
        prefix: The start of the note's key, which `name` completes.
        default: The result of reading a note that does not exist.
    """

    stream: str
    prefix: bytes
    codec: Codec[T] | Encoding[T]
    default: D
    name: bytes = b""

    def __getitem__(self, name: str | bytes) -> Note[T, D]:
        suffix = name.encode() if isinstance(name, str) else name
        return Note(self.stream, self.prefix, self.codec, self.default, self.name + suffix)

    def update(self, value: T) -> StreamNote:
        """Builds the part of a `NoteStream` command that stores a value."""
        return StreamNote(self.prefix + self.name, self.codec.encode(value))

    def deletion(self) -> StreamNote:
        """Builds the part of a `NoteStream` command that deletes the note."""
        return StreamNote(self.prefix + self.name, None)

    def store(self, transaction: Transaction, value: T, stream: str = "") -> None:
        """Stores a value while `apply` executes another command."""
        transaction.put(Table.STREAMS, self.row_key(stream), self.codec.encode(value))

    def read(self, snapshot: Snapshot, stream: str = "") -> T | D:
        """Returns the value, or the default. Raises the codec's errors."""
        value = self.encoded(snapshot, stream)
        return self.default if value is None else self.codec.decode(value)

    def reader(self) -> Callable[[Snapshot], T | D]:
        """Returns `read` with a precomputed key, for a note that every request reads."""
        key, default, decode = self.row_key(), self.default, self.codec.decode

        def read(snapshot: Snapshot) -> T | D:
            value = snapshot.get(Table.STREAMS, key)
            return default if value is None else decode(value)

        return read

    def exists(self, snapshot: Snapshot, stream: str = "") -> bool:
        """Returns whether the note is stored, even if its value is invalid."""
        return self.encoded(snapshot, stream) is not None

    def encoded(self, snapshot: Snapshot, stream: str = "") -> bytes | None:
        """Returns the stored bytes, or None if the note does not exist."""
        return snapshot.get(Table.STREAMS, self.row_key(stream))

    def scan(
        self, snapshot: Snapshot, limit: int, after: bytes = b"", stream: str = ""
    ) -> dict[bytes, T]:
        """Returns a page of values by name, in order. The page starts after the name `after`."""
        rows = self._rows(snapshot, limit, after, stream)
        return {name: self.codec.decode(value) for name, value in rows}

    def names(
        self, snapshot: Snapshot, limit: int, after: bytes = b"", stream: str = ""
    ) -> list[bytes]:
        """Returns the names that `scan` would find, without decoding their values."""
        return [name for name, _ in self._rows(snapshot, limit, after, stream)]

    def row_key(self, stream: str = "") -> bytes:
        """Returns the key of the note's row in the table STREAMS."""
        assert stream or not self.stream.endswith("*"), "the caller names one of the streams"
        return ordered(stream or self.stream) + self.prefix + self.name

    def _rows(
        self, snapshot: Snapshot, limit: int, after: bytes, stream: str
    ) -> list[tuple[bytes, bytes]]:
        selected = self.row_key(stream)
        kind = selected.removesuffix(self.name)
        # Without a prefix and a name, the range would include the row of the stream's position.
        first = max(selected, kind + after + b"\0") if after or not self.prefix else selected
        rows = snapshot.scan(Table.STREAMS, first, prefix_end(selected), limit)
        return [(key[len(kind) :], value) for key, value in rows]
