"""Fragments of which some are enough: a blob cut into stripes, and each stripe into `data_count`
fragments of its bytes and `parity_count` more. Pure: no files.

::

    blob      stripe of 1 MiB │ stripe of 1 MiB │ the rest
    fragment        0.0       │       0.1       │   0.2       each with its number and the size of
    its fragment        1.0       │       1.1       │   1.2       stripe before it (80 bytes)

A node keeps the pieces with one number, one after the other, as its blob. Any `data_count` of them
bring back the others. The arithmetic, and how a piece looks, are those of PyECLib (Reed-Solomon
with a Cauchy matrix, by ISA-L), as OpenStack Swift keeps them.
"""

from __future__ import annotations

from functools import lru_cache
from typing import TYPE_CHECKING, Any, Final, NamedTuple

from pyeclib.ec_iface import ECDriver, ECDriverError

from rucket.model.errors import CorruptionError

if TYPE_CHECKING:
    from collections.abc import Callable, Sequence

STRIPE_SIZE_BYTES: Final = 1024 * 1024
HEADER_SIZE_BYTES: Final = 80

_BACKEND: Final = "isa_l_rs_cauchy"
_COUNT_MIN: Final = 2
_COUNT_MAX: Final = 16


class Profile(NamedTuple):
    """How many fragments there are; so many as `parity_count` may be lost."""

    data_count: int
    parity_count: int

    @property
    def fragment_count(self) -> int:
        """Of all fragments."""
        return self.data_count + self.parity_count

    def __str__(self) -> str:
        return f"{self.data_count}+{self.parity_count}"


def parse_profile(text: str) -> Profile:
    """The profile that is written as ``8+4``.

    Raises:
        ValueError: it isn't one.
    """
    data, plus, parity = text.partition("+")
    counts = [int(each) if each.isascii() and each.isdecimal() else 0 for each in (data, parity)]
    if not plus or not all(_COUNT_MIN <= count <= _COUNT_MAX for count in counts):
        raise ValueError(
            f"{text!r} is not DATA+PARITY, each from {_COUNT_MIN} to {_COUNT_MAX}; write 8+4"
        )
    return Profile(*counts)


def profile_for(wanted: Profile, node_count: int) -> Profile | None:
    """The nearest profile for so many nodes that can be lost one by one; None where fragments would
    take no less room than copies.
    """
    data_count = min(wanted.data_count, node_count - _COUNT_MIN)
    if data_count < _COUNT_MIN:
        return None
    return Profile(data_count, min(wanted.parity_count, node_count - data_count))


def profile_within(
    wanted: Profile, node_count: int, copy_count: int, largest_share: Callable[[int], int]
) -> Profile | None:
    """The same where several nodes may be lost at once, and copies bear the loss of any
    `copy_count` - 1.

    Args:
        wanted: what comes next to it is best.
        copy_count: of a blob that isn't in fragments.
        largest_share: how many of so many nodes may be lost at once.
    """
    parity_count_min = min(wanted.parity_count, max(_COUNT_MIN, copy_count - 1))

    def is_cheap(profile: Profile) -> bool:
        count, data_count = profile.fragment_count, profile.data_count
        return (
            count < copy_count * data_count
            or count * wanted.data_count <= wanted.fragment_count * data_count
        )

    found = [
        profile
        for data_count in range(_COUNT_MIN, wanted.data_count + 1)
        for parity_count in range(parity_count_min, wanted.parity_count + 1)
        for profile in [Profile(data_count, parity_count)]
        if profile.fragment_count <= node_count
        and largest_share(profile.fragment_count) <= parity_count
        and is_cheap(profile)
    ]
    return max(found, default=None)


class Piece(NamedTuple):
    """The header of a piece.

    Attributes:
        stripe_size_bytes: how many bytes its stripe has.
    """

    number: int
    stripe_size_bytes: int


class Coder:
    """Makes fragments, and blobs of them."""

    def __init__(self, profile: Profile) -> None:
        self.profile = profile
        self._driver: Any = ECDriver(k=profile.data_count, m=profile.parity_count, ec_type=_BACKEND)

    def piece_size_bytes(self, stripe_size_bytes: int) -> int:
        """How long a piece of a stripe is."""
        return HEADER_SIZE_BYTES + -(-stripe_size_bytes // self.profile.data_count)

    def fragment_size_bytes(self, blob_size_bytes: int) -> int:
        """How long a fragment of a blob is."""
        stripe_count, rest = divmod(blob_size_bytes, STRIPE_SIZE_BYTES)
        size_bytes = stripe_count * self.piece_size_bytes(STRIPE_SIZE_BYTES)
        return size_bytes + (self.piece_size_bytes(rest) if rest else 0)

    def last_piece(self, fragment_size_bytes: int) -> tuple[int, int]:
        """Where the last piece of a fragment begins, and how long it is."""
        whole = self.piece_size_bytes(STRIPE_SIZE_BYTES)
        offset = (fragment_size_bytes - 1) // whole * whole
        return offset, fragment_size_bytes - offset

    def blob_size_bytes(self, fragment_size_bytes: int, last_header: bytes) -> int:
        """How long a blob is, by one of its fragments.

        Raises:
            CorruptionError: it isn't a fragment.
        """
        offset, size_bytes = self.last_piece(fragment_size_bytes)
        stripe_size_bytes = self.look_at(last_header).stripe_size_bytes
        if self.piece_size_bytes(stripe_size_bytes) != size_bytes:
            raise CorruptionError("a fragment", f"it ends with a piece of {size_bytes} bytes")
        return offset // self.piece_size_bytes(STRIPE_SIZE_BYTES) * STRIPE_SIZE_BYTES + (
            stripe_size_bytes
        )

    def encode(self, stripe: bytes) -> list[bytes]:
        """The pieces of a stripe, in the order of their numbers."""
        pieces: list[bytes] = self._driver.encode(stripe)
        return pieces

    def look_at(self, header: bytes) -> Piece:
        """Reads the header of a piece.

        Raises:
            CorruptionError: it isn't one.
        """
        try:
            fields = self._driver.get_metadata(bytes(header[:HEADER_SIZE_BYTES]), 1)
        except ECDriverError as error:
            raise CorruptionError("a fragment", "it doesn't begin as one") from error
        return Piece(fields["index"], fields["orig_data_size"])

    def decode(self, pieces: Sequence[bytes]) -> bytes:
        """A stripe, of enough of its pieces with different numbers.

        Raises:
            CorruptionError: they aren't.
        """
        try:
            stripe: bytes = self._driver.decode(list(pieces))
        except ECDriverError as error:
            raise self._unfit(pieces) from error
        return stripe

    def rebuild(self, pieces: Sequence[bytes], number: int) -> bytes:
        """The piece with a number, of enough others.

        Raises:
            CorruptionError: they aren't.
        """
        try:
            piece: bytes = self._driver.reconstruct(list(pieces), [number])[0]
        except ECDriverError as error:
            raise self._unfit(pieces) from error
        return piece

    def _unfit(self, pieces: Sequence[bytes]) -> CorruptionError:
        detail = f"{len(pieces)} pieces don't fit together, or are fewer than needed"
        return CorruptionError(f"a stripe in fragments {self.profile}", detail)


coder_for = lru_cache(maxsize=64)(Coder)
"""The coder of a profile."""
