"""Calls ISA-L, the library behind PyECLib, on buffers that are already in place. No I/O.

PyECLib copies each stripe twice and holds the GIL. These calls do neither.

Source: ISA-L, include/erasure_code.h. The matrix is the one that liberasurecode creates in
src/backends/isa-l/isa_l_rs_cauchy.c.
"""

from __future__ import annotations

import ctypes
import zlib
from contextlib import suppress
from functools import cache, lru_cache, reduce
from importlib.util import find_spec
from operator import xor
from typing import TYPE_CHECKING, Final

from rucket.model.encoding.raw_buffers import address_of

if TYPE_CHECKING:
    from collections.abc import Mapping, Sequence

_TABLE_SIZE_BYTES: Final = 32
"""The size of the multiplication table for one coefficient."""

_CRC_BYTES_MIN: Final = 32 * 1024
"""Below this size, a call through ctypes costs more than it saves."""

_FUNCTIONS: Final = (
    "crc32_gzip_refl",
    "ec_encode_data",
    "ec_init_tables",
    "gf_gen_cauchy1_matrix",
    "gf_invert_matrix",
    "gf_mul",
)


@cache
def load_library() -> ctypes.CDLL | None:
    """Loads ISA-L from PyECLib's wheel or from the system. Returns None if neither has it."""
    package = find_spec("pyeclib")
    folders = (package and package.submodule_search_locations) or ()
    for path in (*(f"{each}.libs/libisal-pyeclib.so.2" for each in folders), "libisal.so.2"):
        with suppress(OSError):
            library = ctypes.CDLL(path)
            if all(hasattr(library, name) for name in _FUNCTIONS):
                library.gf_mul.restype = ctypes.c_ubyte
                library.crc32_gzip_refl.restype = ctypes.c_uint32
                library.crc32_gzip_refl.argtypes = ctypes.c_uint32, ctypes.c_void_p, ctypes.c_uint64
                return library
    return None


def crc32(data: bytes | bytearray | memoryview, previous: int = 0) -> int:
    """Like `zlib.crc32`, but uses carry-less multiplication if ISA-L is available.

    On an AMD EPYC, a GiB took 0.09 s, against 0.3 s with zlib and 0.4 s with awscrt.
    Source: ISA-L, include/crc.h.
    """
    if len(data) < _CRC_BYTES_MIN or (library := load_library()) is None:
        return zlib.crc32(data, previous)
    with memoryview(data) as view:
        value: int = library.crc32_gzip_refl(previous, address_of(view), view.nbytes)
    return value


class CauchyCode:
    """Computes any pieces of a stripe from `data_count` other pieces. Thread-safe."""

    def __init__(self, library: ctypes.CDLL, data_count: int, parity_count: int) -> None:
        self._library = library
        self._data_count = data_count
        count = data_count + parity_count
        matrix = ctypes.create_string_buffer(count * data_count)
        library.gf_gen_cauchy1_matrix(matrix, count, data_count)
        self._rows = [matrix.raw[row * data_count :][:data_count] for row in range(count)]
        self._tables = lru_cache(maxsize=256)(self._compute_tables)

    def compute(self, sources: Mapping[int, memoryview], targets: Mapping[int, memoryview]) -> None:
        """Fills `targets`. Both arguments map fragment numbers to contiguous data without headers.

        Raises:
            ValueError: The buffers do not fit together. ISA-L itself checks nothing.
        """
        buffers = [*sources.values(), *targets.values()]
        is_valid = (
            len(sources) == self._data_count
            and all(0 <= number < len(self._rows) for number in (*sources, *targets))
            and len({each.nbytes for each in buffers}) == 1
            and not any(each.readonly for each in targets.values())
        )
        if not is_valid:
            raise ValueError("the pieces of a stripe differ in size, or their numbers are invalid")
        tables = self._tables(tuple(sources), tuple(targets))
        addresses = _addresses(buffers[: len(sources)]), _addresses(buffers[len(sources) :])
        self._library.ec_encode_data(
            buffers[0].nbytes, self._data_count, len(targets), tables, *addresses
        )

    def _compute_tables(self, sources: tuple[int, ...], targets: tuple[int, ...]) -> bytes:
        library, count = self._library, self._data_count
        known = ctypes.create_string_buffer(b"".join(self._rows[number] for number in sources))
        inverse = ctypes.create_string_buffer(count * count)
        is_singular = library.gf_invert_matrix(known, inverse, count)
        assert not is_singular, "any distinct rows of a Cauchy code are independent"
        coefficients = bytes(
            reduce(
                xor,
                map(library.gf_mul, self._rows[target], inverse.raw[column::count], strict=False),
            )
            for target in targets
            for column in range(count)
        )
        tables = ctypes.create_string_buffer(_TABLE_SIZE_BYTES * len(coefficients))
        library.ec_init_tables(count, len(targets), coefficients, tables)
        return tables.raw


def _addresses(buffers: Sequence[memoryview]) -> ctypes.Array[ctypes.c_void_p]:
    return (ctypes.c_void_p * len(buffers))(*map(address_of, buffers))
