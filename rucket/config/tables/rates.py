"""The type of the rate limits that Rucket chooses by itself unless they are set."""

from __future__ import annotations

from typing import Annotated, Final

from pydantic import AfterValidator

_BYTES_PER_S_MIN: Final = 64 * 1024


def _check_rate(bytes_per_s: int) -> int:
    if 0 < bytes_per_s < _BYTES_PER_S_MIN:
        raise ValueError(
            "the rate must be greater than or equal to 64 KiB per second, or 0 for automatic pacing"
        )
    return bytes_per_s


RateOrAutomatic = Annotated[int, AfterValidator(_check_rate)]
