"""Parses and formats the times to which a prefix can be restored.

Several writes can share a millisecond. The suffix ``~N`` is an HLC counter that separates them.
"""

from __future__ import annotations

import re
from typing import Final

from rucket.model.encoding.dates import LATEST_MS, parse_iso8601
from rucket.model.errors import InvalidArgument
from rucket.model.hlc import LOGICAL_BITS, LOGICAL_MASK, physical_ms_of
from rucket.wire.http.timestamps import format_exact_iso8601

_TIME: Final = re.compile(r"([0-9-]+T[0-9:.,]+(?:Z|[+-][0-9:]+))(?:~([0-9]{1,5}))?")


def parse_restore_time(text: str) -> int:
    """Returns the last HLC timestamp that a time includes.

    Raises:
        InvalidArgument: The time is malformed or has no time zone.
    """
    if match := _TIME.fullmatch(text.strip().replace(" ", "T", 1)):
        time_ms, counter = parse_iso8601(match[1]), int(match[2] or LOGICAL_MASK)
        if time_ms is not None and time_ms >= 0 and counter <= LOGICAL_MASK:
            return time_ms << LOGICAL_BITS | counter
    raise InvalidArgument(
        "The time is invalid. Specify a date, a time and a time zone, such as "
        "2026-03-01T14:30:00Z or 2026-03-01T15:30:00+01:00.",
        ArgumentName="time",
    )


def format_restore_time(hlc: int) -> str:
    """Returns the time that includes exactly the writes up to an HLC timestamp."""
    return f"{format_exact_iso8601(min(physical_ms_of(hlc), LATEST_MS))}~{hlc & LOGICAL_MASK}"
