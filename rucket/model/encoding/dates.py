"""Parses date strings from documents that Rucket stores exactly as the client sent them."""

from __future__ import annotations

import re
from datetime import UTC, datetime, timedelta

# datetime.fromisoformat would accept any character between the date and the time.
_ISO8601_PATTERN = re.compile(r"[0-9-]+(T[0-9:.,]+(Z|[+-][0-9:]+)?)?")

LATEST_MS = 253_402_300_799_999
"""The latest representable time, at the end of the year 9999."""

_EPOCH = datetime(1970, 1, 1, tzinfo=UTC)
_MILLISECOND = timedelta(milliseconds=1)


def parse_iso8601(text: str) -> int | None:
    """Parses an ISO 8601 date or timestamp into milliseconds since the Unix epoch.

    The time zone defaults to UTC. Returns None if the string is invalid or the UTC time is out of
    range, for example after the year 9999.
    """
    text = text.strip()
    if _ISO8601_PATTERN.fullmatch(text) is None:
        return None
    try:
        moment = datetime.fromisoformat(text)
        if moment.tzinfo is None:
            moment = moment.replace(tzinfo=UTC)
        return (moment.astimezone(UTC) - _EPOCH) // _MILLISECOND
    except ValueError, OverflowError:
        return None
