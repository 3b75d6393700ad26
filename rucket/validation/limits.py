"""Validates rate limits and compression choices for the admin API, ``[declare]`` and stack files.

All functions raise `InvalidField`.
"""

from __future__ import annotations

from typing import TYPE_CHECKING, Final, get_args

from rucket.model.buckets.compression import Algorithm, BucketCompression
from rucket.model.buckets.rate_limits import RATE_MAX, RateLimits
from rucket.model.invalid_field import InvalidField
from rucket.validation.units import parse_quantity, syntax_hint

if TYPE_CHECKING:
    from collections.abc import Mapping

RATE_NAMES: Final = RateLimits.__struct_fields__


def read_rate_limits(values: Mapping[str, object]) -> RateLimits | None:
    """Validates rates by name. Returns None if no rate has a value."""
    rates = {name: _read_rate(name, value) for name, value in values.items() if value is not None}
    return RateLimits(**rates) if rates else None


def _read_rate(name: str, value: object) -> int:
    if name not in RATE_NAMES:
        raise InvalidField(name, f"this key is unknown. Use one of {', '.join(RATE_NAMES)}")
    rate = parse_quantity(name, value)
    if isinstance(rate, bool) or not isinstance(rate, int | float) or rate % 1:
        expected = syntax_hint(name) or "expected a whole number"
        raise InvalidField(name, f"{expected}, not {value!r}")
    if not 1 <= rate <= RATE_MAX:
        raise InvalidField(
            name, f"the rate must be 1 to {RATE_MAX}, not {value}. For no limit, remove the rate"
        )
    return int(rate)


def read_compression(algorithm: object, *, compress_encrypted: bool) -> BucketCompression | None:
    """Validates a bucket's choice. Returns None if the bucket follows the server's default."""
    if compress_encrypted and algorithm != "zstd":
        raise InvalidField("compress_encrypted", "this option requires the compression zstd")
    if algorithm is None:
        return None
    for known in get_args(Algorithm):
        if algorithm == known:
            return BucketCompression(known, compress_encrypted)
    raise InvalidField("", f"the compression must be zstd or none, not {algorithm!r}")
