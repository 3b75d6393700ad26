"""The JSON file that persists a `ScrubCursor` across restarts. The file is replaced atomically.

::

    {"format_version": 1, "check": CRC32C of the JSON of "cursor", "cursor": {…}}

The file is only a hint. Without it, the scrubber starts a new cycle.
"""

from __future__ import annotations

import posixpath
from typing import TYPE_CHECKING, Any, Final

from rucket.model.jobs.scrub_cursor import ScrubCursor, ScrubStage
from rucket.store.small_documents import DocumentFormat

if TYPE_CHECKING:
    from rucket.ports.disk import Disk

SCRUB_CURSOR_FORMAT_VERSION = 1


def _to_json(cursor: ScrubCursor) -> dict[str, Any]:
    fields = {
        "cycle_started_ms": cursor.cycle_started_ms,
        "stage": cursor.stage.value,
        "table": cursor.table,
        "position": cursor.position.hex(),
        "offset_bytes": cursor.offset_bytes,
        "error_count": cursor.error_count,
        "last_completed_ms": cursor.last_completed_ms,
    }
    if cursor.first_blob:  # Older releases ignore this field and stop at the last blob.
        fields["first_blob"] = cursor.first_blob.hex()
    return fields


def _from_json(fields: dict[str, Any]) -> ScrubCursor:
    return ScrubCursor(
        cycle_started_ms=int(fields["cycle_started_ms"]),
        stage=ScrubStage(fields["stage"]),
        table=int(fields["table"]),
        position=bytes.fromhex(fields["position"]),
        offset_bytes=int(fields["offset_bytes"]),
        error_count=int(fields["error_count"]),
        last_completed_ms=int(fields["last_completed_ms"]),
        first_blob=bytes.fromhex(fields.get("first_blob", "")),
    )


SCRUB_CURSOR: Final = DocumentFormat(SCRUB_CURSOR_FORMAT_VERSION, "cursor", _to_json, _from_json)


class ScrubCursorFile:
    """Implements `CursorStore` from `rucket.jobs.scrubbing.scrubber`. All calls block."""

    def __init__(self, disk: Disk, path: str) -> None:
        self._disk = disk
        self._path = path

    def load(self) -> ScrubCursor | None:
        """Returns the saved cursor, or None if no cursor has been saved.

        Raises:
            CorruptionError, UnknownFormatError: The file is corrupt or has an unknown format.
            DeviceError: The file cannot be read.
        """
        try:
            return SCRUB_CURSOR.read(self._disk, self._path)
        except FileNotFoundError:
            return None

    def save(self, cursor: ScrubCursor) -> None:
        """Atomically replaces the saved cursor.

        Raises:
            StorageFullError, DeviceError: The file cannot be written. The old cursor is kept.
        """
        self._disk.make_directory(posixpath.dirname(self._path))
        SCRUB_CURSOR.write(self._disk, self._path, cursor)
