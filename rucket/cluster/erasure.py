"""Erasure coding of blobs. No I/O.

A blob is split into stripes. Each stripe is encoded as `data_count` data pieces and `parity_count`
parity pieces::

|    blob         stripe of 1 MiB │ stripe of 1 MiB │ remainder
|    fragment 0      piece 0.0    │    piece 0.1    │ piece 0.2
|    fragment 1      piece 1.0    │    piece 1.1    │ piece 1.2

Each piece starts with an 80-byte header that holds the fragment number and the stripe size. A node
stores the concatenated pieces of one fragment as a blob. Any `data_count` fragments can reconstruct
the rest. The code and the piece format are those of PyECLib (Reed-Solomon with a Cauchy matrix,
using ISA-L), as in OpenStack Swift. Writes and the reads of full stripes call ISA-L directly
(`rucket.cluster.isa_l`). PyECLib does the rest, and everything if the direct calls are unavailable.
"""

from __future__ import annotations

import struct
import zlib
from functools import cached_property, lru_cache
from typing import TYPE_CHECKING, Any, Final, NamedTuple

from rucket.cluster.isa_l import CauchyCode, load_library
from rucket.model.encoding.raw_buffers import uninitialized
from rucket.model.errors import CorruptionError

if TYPE_CHECKING:
    from collections.abc import Callable, Iterator, Mapping, Sequence

    from rucket.ports.disk import Buffer

STRIPE_SIZE_BYTES: Final = 1024 * 1024
HEADER_SIZE_BYTES: Final = 80

_BACKEND: Final = "isa_l_rs_cauchy"
_COUNT_MIN: Final = 2
_COUNT_MAX: Final = 16
_TRIAL_PIECE_BYTES: Final = 251

_METADATA: Final = struct.Struct("<4sI4sQ39s")
"""The start of a header. Its numbers are the size of the piece's data and the size of the stripe.

Source: liberasurecode, include/erasurecode/erasurecode.h, `fragment_header_t`.
"""

_HEADER: Final = struct.Struct(f"<{_METADATA.size}s8sI9s")
"""A header. Its number is the CRC32 of the metadata."""


class Profile(NamedTuple):
    """The numbers of data and parity fragments. Up to `parity_count` fragments may be lost."""

    data_count: int
    parity_count: int

    @property
    def fragment_count(self) -> int:
        """The total number of fragments."""
        return self.data_count + self.parity_count

    def __str__(self) -> str:
        return f"{self.data_count}+{self.parity_count}"


def parse_profile(text: str) -> Profile:
    """Parses a profile such as ``8+4``.

    Raises:
        ValueError: The text is not a valid profile.
    """
    data, plus, parity = text.partition("+")
    counts = [int(each) if each.isascii() and each.isdecimal() else 0 for each in (data, parity)]
    if not plus or not all(_COUNT_MIN <= count <= _COUNT_MAX for count in counts):
        raise ValueError(
            f"{text!r} is not a valid erasure coding profile. Use DATA+PARITY with each number "
            f"from {_COUNT_MIN} to {_COUNT_MAX}, such as 8+4"
        )
    return Profile(*counts)


def profile_for(preferred: Profile, node_count: int) -> Profile | None:
    """Adapts the preferred profile to the given number of nodes, changing as little as possible.

    The nodes are assumed to fail independently.

    Returns None if erasure coding would save no space over replication.
    """
    data_count = min(preferred.data_count, node_count - _COUNT_MIN)
    if data_count < _COUNT_MIN:
        return None
    return Profile(data_count, min(preferred.parity_count, node_count - data_count))


def profile_for_domains(
    preferred: Profile, node_count: int, replica_count: int, largest_share: Callable[[int], int]
) -> Profile | None:
    """Returns the best profile for a cluster in which a whole failure domain can fail.

    Each fragment gets its own node. Returns None if no profile is suitable.

    Args:
        preferred: The preferred profile.
        replica_count: The number of replicas of a replicated blob.
        largest_share: Returns how many of a given number of holders may fail together.
    """
    found = (
        profile
        for profile in candidate_profiles(preferred, replica_count)
        if profile.fragment_count <= node_count
        and largest_share(profile.fragment_count) <= profile.parity_count
    )
    return next(found, None)


def candidate_profiles(preferred: Profile, replica_count: int) -> Iterator[Profile]:
    """Yields the profiles that may stand in for `preferred`, starting with the best profile.

    Each profile tolerates the loss of at least as many holders as replication does
    (`replica_count` - 1), unless the preferred profile itself tolerates fewer.
    """
    parity_count_min = min(preferred.parity_count, max(_COUNT_MIN, replica_count - 1))
    for data_count in reversed(range(_COUNT_MIN, preferred.data_count + 1)):
        for parity_count in reversed(range(parity_count_min, preferred.parity_count + 1)):
            count = data_count + parity_count
            is_space_efficient = (
                count < replica_count * data_count
                or count * preferred.data_count <= preferred.fragment_count * data_count
            )
            if is_space_efficient:
                yield Profile(data_count, parity_count)


class PieceHeader(NamedTuple):
    """The header of a piece.

    Attributes:
        stripe_size_bytes: The size of the stripe that the piece belongs to.
    """

    number: int
    stripe_size_bytes: int


class Coder:
    """Encodes and decodes stripes using a given erasure coding profile."""

    def __init__(self, profile: Profile) -> None:
        # Client commands import this module on macOS, where pyeclib is not installed.
        from pyeclib.ec_iface import ECDriver, ECDriverError  # noqa: PLC0415

        self.profile = profile
        self._driver_error: type[Exception] = ECDriverError
        self._driver: Any = ECDriver(k=profile.data_count, m=profile.parity_count, ec_type=_BACKEND)
        self._parse_header = lru_cache(maxsize=128)(self._parse_new_header)
        self._templates = [each[:HEADER_SIZE_BYTES] for each in self._driver.encode(b"\0")]
        self._headers = lru_cache(maxsize=8)(self._encode_headers)

    @cached_property
    def _direct(self) -> CauchyCode | None:
        """The direct calls to ISA-L, if they are available and give the same bytes as PyECLib."""
        if (library := load_library()) is None:
            return None
        code, count = CauchyCode(library, *self.profile), self.profile.data_count
        stripe = bytes(index * index % 257 % 256 for index in range(count * _TRIAL_PIECE_BYTES))
        encoded = self._driver.encode(stripe)
        if self._headers(len(stripe)) != [each[:HEADER_SIZE_BYTES] for each in encoded]:
            return None
        pieces = [memoryview(each)[HEADER_SIZE_BYTES:] for each in encoded]
        parity = [memoryview(bytearray(_TRIAL_PIECE_BYTES)) for _ in pieces[count:]]
        code.compute(dict(enumerate(pieces[:count])), dict(enumerate(parity, count)))
        return code if parity == pieces[count:] else None

    @property
    def _full_headers(self) -> list[bytes]:
        """A header has no checksum of its data, so all full stripes have the same headers."""
        return self._headers(STRIPE_SIZE_BYTES)  # Simulators scale this size down.

    def _encode_headers(self, stripe_size_bytes: int) -> list[bytes]:
        """Adapts PyECLib's headers to another size. `_direct` checks that the result is valid."""
        body_bytes, headers = self.piece_size_bytes(stripe_size_bytes) - HEADER_SIZE_BYTES, []
        for template in self._templates:
            metadata, versions, _, padding = _HEADER.unpack(template)
            number, _, backend_size, _, rest = _METADATA.unpack(metadata)
            metadata = _METADATA.pack(number, body_bytes, backend_size, stripe_size_bytes, rest)
            headers.append(_HEADER.pack(metadata, versions, zlib.crc32(metadata), padding))
        return headers

    @property
    def stripe_size_bytes(self) -> int:
        """The size of every stripe except a blob's last."""
        return STRIPE_SIZE_BYTES

    @property
    def full_piece_size_bytes(self) -> int:
        """The size of every piece except a fragment's last, including the header."""
        return self.piece_size_bytes(STRIPE_SIZE_BYTES)

    def size_of_stripe(self, stripe: int, blob_size_bytes: int) -> int:
        """Returns how many bytes of a blob belong to the stripe with the given index."""
        return max(0, min(STRIPE_SIZE_BYTES, blob_size_bytes - stripe * STRIPE_SIZE_BYTES))

    def piece_size_bytes(self, stripe_size_bytes: int) -> int:
        """Returns the size of each piece of a stripe, including the header."""
        return HEADER_SIZE_BYTES + -(-stripe_size_bytes // self.profile.data_count)

    def fragment_size_bytes(self, blob_size_bytes: int) -> int:
        """Returns the size of each fragment of a blob."""
        stripe_count, rest = divmod(blob_size_bytes, STRIPE_SIZE_BYTES)
        size_bytes = stripe_count * self.piece_size_bytes(STRIPE_SIZE_BYTES)
        return size_bytes + (self.piece_size_bytes(rest) if rest else 0)

    def last_piece(self, fragment_size_bytes: int) -> tuple[int, int]:
        """Returns the offset and size of a fragment's last piece."""
        full_size_bytes = self.piece_size_bytes(STRIPE_SIZE_BYTES)
        offset = (fragment_size_bytes - 1) // full_size_bytes * full_size_bytes
        return offset, fragment_size_bytes - offset

    def blob_size_bytes(self, fragment_size_bytes: int, last_header: bytes) -> int:
        """Computes the size of a blob from one of its fragments.

        Raises:
            CorruptionError: The data is not a valid fragment.
        """
        offset, size_bytes = self.last_piece(fragment_size_bytes)
        stripe_size_bytes = self.parse_header(last_header).stripe_size_bytes
        if self.piece_size_bytes(stripe_size_bytes) != size_bytes:
            raise CorruptionError(
                "the last stripe of a fragment",
                f"the size in the header does not match the stored size of {size_bytes} bytes",
            )
        return offset // self.piece_size_bytes(STRIPE_SIZE_BYTES) * STRIPE_SIZE_BYTES + (
            stripe_size_bytes
        )

    def encode(self, stripe: Buffer) -> Sequence[Buffer]:
        """Returns the pieces of a stripe, ordered by fragment number. They are new buffers."""
        encoded: list[bytes] = self._driver.encode(bytes(stripe))
        return encoded

    def encode_in_place(self, pieces: Sequence[memoryview], stripe_size_bytes: int) -> None:
        """Completes all pieces of a stripe, whose bytes already follow the data pieces' headers.

        Every other byte is overwritten, so the pieces may contain old data.

        Raises:
            ValueError: The number or the size of the pieces is wrong.
        """
        count, piece_bytes = self.profile.data_count, self.piece_size_bytes(stripe_size_bytes)
        if list(map(len, pieces)) != [piece_bytes] * self.profile.fragment_count:
            raise ValueError(f"the pieces do not match a stripe of {stripe_size_bytes} bytes")
        bodies = [piece[HEADER_SIZE_BYTES:] for piece in pieces]
        if self._direct is None:
            stripe = b"".join(bodies[:count])[:stripe_size_bytes]
            for piece, encoded in zip(pieces, self.encode(stripe), strict=True):
                piece[:] = encoded
            return
        number, offset = divmod(stripe_size_bytes, len(bodies[0]))
        for body in bodies[number:count]:  # The padding of a tiny stripe spans several pieces.
            body[offset:], offset = bytes(len(body) - offset), 0
        for piece, header in zip(pieces, self._headers(stripe_size_bytes), strict=True):
            piece[:HEADER_SIZE_BYTES] = header
        self._direct.compute(
            dict(enumerate(bodies[:count])), dict(enumerate(bodies[count:], count))
        )

    def _new_full_piece(self, number: int) -> bytearray:
        """Returns a piece of a full stripe. The caller must fill all bytes after the header."""
        piece = uninitialized(self.full_piece_size_bytes)
        piece[:HEADER_SIZE_BYTES] = self._full_headers[number]
        return piece

    def parse_header(self, header: Buffer) -> PieceHeader:
        """Parses the header of a piece.

        Raises:
            CorruptionError: The header is invalid.
        """
        if len(header) < HEADER_SIZE_BYTES:
            raise CorruptionError("a fragment", "the fragment header is truncated")
        return self._parse_header(bytes(header[:HEADER_SIZE_BYTES]))

    def _parse_new_header(self, header: bytes) -> PieceHeader:
        try:
            fields = self._driver.get_metadata(header, 1)
        except self._driver_error as error:
            raise CorruptionError("a fragment", "the fragment header is invalid") from error
        return PieceHeader(fields["index"], fields["orig_data_size"])

    def decode(self, pieces: Sequence[Buffer]) -> bytes:
        """Decodes a stripe from at least `data_count` distinct pieces.

        Raises:
            CorruptionError: There are too few pieces, or they are inconsistent.
        """
        try:
            stripe: bytes = self._driver.decode(list(map(bytes, pieces)))
        except self._driver_error as error:
            raise self._invalid_fragment(pieces) from error
        return stripe

    def rebuild(self, pieces: Sequence[Buffer], number: int) -> Buffer:
        """Reconstructs the piece with the given number from at least `data_count` other pieces.

        Raises:
            CorruptionError: There are too few pieces, or they are inconsistent.
        """
        if self._direct is not None and (sources := self._full_bodies(pieces)):
            built = self._new_full_piece(number)
            self._direct.compute(sources, {number: memoryview(built)[HEADER_SIZE_BYTES:]})
            return built
        try:
            piece: bytes = self._driver.reconstruct(list(map(bytes, pieces)), [number])[0]
        except self._driver_error as error:
            raise self._invalid_fragment(pieces) from error
        return piece

    def rebuild_runs(self, runs: Sequence[memoryview], numbers: Sequence[int]) -> Sequence[Buffer]:
        """Like `rebuild`, but for consecutive pieces of several fragments.

        The code works byte by byte, so one call covers all full stripes together with their
        headers. The computed headers are meaningless, and are then overwritten.
        """
        step, size_bytes = self.full_piece_size_bytes, len(runs[0])
        offsets = range(0, size_bytes, step)
        if self._direct is None or not (sources := self._full_runs(runs)):
            stripes = [[run[offset : offset + step] for run in runs] for offset in offsets]
            return [b"".join(self.rebuild(each, number) for each in stripes) for number in numbers]
        built = {number: memoryview(uninitialized(size_bytes)) for number in numbers}
        self._direct.compute(sources, built)
        for number, run in built.items():
            header = self._full_headers[number]
            for offset in offsets:
                run[offset : offset + HEADER_SIZE_BYTES] = header
        return [built[number] for number in numbers]

    def _full_runs(self, runs: Sequence[memoryview]) -> dict[int, memoryview] | None:
        """Returns the runs by fragment number, if they are exactly enough runs of full stripes."""
        step, size_bytes = self.full_piece_size_bytes, len(runs[0])
        if size_bytes % step:
            return None
        piece_format, by_number = f"{HEADER_SIZE_BYTES}s{step - HEADER_SIZE_BYTES}x", {}
        for run in runs:
            if len(run) != size_bytes or len(set(struct.iter_unpack(piece_format, run))) != 1:
                return None
            number, stripe_size_bytes = self.parse_header(run)
            if stripe_size_bytes != STRIPE_SIZE_BYTES or number >= self.profile.fragment_count:
                return None
            by_number[number] = run
        is_enough = len(by_number) == self.profile.data_count
        return dict(sorted(by_number.items())) if is_enough else None

    def _full_bodies(self, pieces: Sequence[Buffer]) -> dict[int, memoryview] | None:
        """Returns the data of the pieces, if they are exactly enough pieces of a full stripe."""
        bodies, size_bytes = {}, self.full_piece_size_bytes
        for piece in pieces:
            if len(piece) != size_bytes:
                return None
            number, stripe_size_bytes = self.parse_header(piece)
            if stripe_size_bytes != STRIPE_SIZE_BYTES or number >= self.profile.fragment_count:
                return None
            bodies[number] = memoryview(piece)[HEADER_SIZE_BYTES:]
        return dict(sorted(bodies.items())) if len(bodies) == self.profile.data_count else None

    def data_of(self, pieces: Sequence[memoryview]) -> Iterator[memoryview]:
        """Yields a stripe in parts, given `data_count` distinct pieces.

        Data pieces are neither decoded nor copied. Only missing data pieces are reconstructed.

        Raises:
            CorruptionError: There are too few pieces, or they are inconsistent.
        """
        headers = [self.parse_header(piece) for piece in pieces]
        remaining_bytes = headers[0].stripe_size_bytes
        expected, by_number = (remaining_bytes, self.piece_size_bytes(remaining_bytes)), {}
        for header, piece in zip(headers, pieces, strict=True):
            if (header.stripe_size_bytes, len(piece)) != expected:
                raise self._invalid_fragment(pieces)
            by_number[header.number] = piece
        for number in range(self.profile.data_count):
            piece = by_number.get(number) or memoryview(self.rebuild(pieces, number))
            part = piece[HEADER_SIZE_BYTES : HEADER_SIZE_BYTES + remaining_bytes]
            remaining_bytes -= len(part)
            yield part

    def rebuild_slice(self, slices: Mapping[int, Buffer], number: int) -> memoryview:
        """Reconstructs a range of a piece from the same range of `data_count` other pieces.

        The code works byte by byte, so the ranges are themselves the pieces of a shorter stripe.
        Encoding a stripe of that size provides their headers.

        Raises:
            CorruptionError: There are too few ranges.
        """
        (size_bytes,) = set(map(len, slices.values()))
        blanks = self.encode(bytes(size_bytes * self.profile.data_count))
        pieces = [bytes(blanks[each][:HEADER_SIZE_BYTES]) + data for each, data in slices.items()]
        return memoryview(self.rebuild(pieces, number))[HEADER_SIZE_BYTES:]

    def _invalid_fragment(self, pieces: Sequence[Buffer]) -> CorruptionError:
        detail = f"the stripe cannot be decoded from the {len(pieces)} available pieces"
        return CorruptionError(f"a stripe with erasure coding profile {self.profile}", detail)


coder_for = lru_cache(maxsize=64)(Coder)
"""Returns the cached coder for a profile."""
