"""Converts stored values for display. Secrets and object data are replaced by their sizes."""

from __future__ import annotations

import contextlib
import json
from datetime import UTC, datetime
from typing import Any

import msgspec

from rucket.model.errors import CorruptionError, UnknownFormatError
from rucket.model.hlc import HlcTimestamp
from rucket.model.objects.encryption import decode_encryption_record

_SIZE_ONLY = frozenset({"sealed_secret", "inline", "wrapped_key"})
_ENCRYPTION_RECORDS = frozenset({"encryption", "expected", "record"})
_DOCUMENTS = frozenset({"configurations", "document"})  # bucket configurations, shown as text
_TIMESTAMP_FIELDS = frozenset({"hlc", "created_hlc", "initiated_hlc", "since_hlc"})
_MS_PER_S = 1000


def printable(value: object, name: str = "") -> Any:
    """Converts `value` to a JSON-compatible form.

    Bytes become hexadecimal strings, except that secrets and object data are reduced to their size.
    Bucket configurations become text, records become dictionaries, and HLC timestamps gain a
    readable time.
    """
    match value:
        case bytes():
            return _printable_bytes(value, name)
        case int() if value and name in _TIMESTAMP_FIELDS:
            return {"stamp": value, "time": time_of(value)}
        case msgspec.Struct():
            fields = {field: getattr(value, field) for field in value.__struct_fields__}
            return {field: printable(content, field) for field, content in fields.items()}
        case dict():
            return {
                key.hex() if isinstance(key, bytes) else str(key): printable(
                    content, name if name in _DOCUMENTS else str(key)
                )
                for key, content in value.items()
            }
        case tuple() | list():
            return [printable(content, name) for content in value]
        case _:
            return value


def _printable_bytes(value: bytes, name: str) -> Any:
    if name in _DOCUMENTS:
        return value.decode("utf-8", "replace")
    if name in _ENCRYPTION_RECORDS:
        with contextlib.suppress(CorruptionError, UnknownFormatError):
            return printable(decode_encryption_record(value))
    is_hidden = name in _SIZE_ONLY or name in _ENCRYPTION_RECORDS
    return {"size_bytes": len(value)} if is_hidden else value.hex()


def time_of(hlc: int) -> str:
    """Formats the physical part of an HLC timestamp as RFC 3339. Empty if it is out of range."""
    try:
        timestamp = datetime.fromtimestamp(HlcTimestamp(hlc).physical_ms / _MS_PER_S, UTC)
    except OverflowError, ValueError, OSError:
        return ""
    return timestamp.isoformat(timespec="milliseconds").replace("+00:00", "Z")


def to_json_line(value: object) -> str:
    """Formats `value` as a single line of JSON."""
    return json.dumps(printable(value), ensure_ascii=False)
