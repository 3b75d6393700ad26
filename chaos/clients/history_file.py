"""Serializes everything that the clients observed, so that other checkers can examine a run."""

from __future__ import annotations

import gzip
import io
import json
import math
from dataclasses import asdict, fields
from enum import Enum
from typing import TYPE_CHECKING, Any

if TYPE_CHECKING:
    from collections.abc import Sequence

    from chaos.clients.workload import ClientRecords
    from chaos.scenario import Event
    from rucket_platform.histories.regions.calls import RegionHistory
    from rucket_platform.histories.regions.schedule import Schedule


def history_file(records: ClientRecords, events: Sequence[Event]) -> bytes:
    """Return gzip-compressed JSON Lines. The field `type` says what each line describes."""
    groups: dict[str, Sequence[Any]] = {
        "fault": events,
        "request": records.attempts,
        "operation": records.history.operations,
        "listing": records.listings,
        "version_write": records.versions.writes,
        "version_read": records.versions.reads,
        "unreplicated_write": records.lost_writes or (),
    }
    buffer = io.BytesIO()
    with gzip.open(buffer, "wt", encoding="utf-8") as file:
        for kind, entries in groups.items():
            for entry in entries:
                names = (field.name for field in fields(entry) if field.name != "planned")
                values = {name: _plain(getattr(entry, name)) for name in names}
                print(json.dumps({"type": kind, **values}), file=file)
        final = {
            "type": "final",
            "values": records.final_values,
            "versions": records.versions.listed,
            "corrupt_reads": records.torn_reads,
            "last_modified": records.modified_s,
        }
        print(json.dumps(final), file=file)
    return buffer.getvalue()


def region_history_file(history: RegionHistory, schedule: Schedule) -> bytes:
    """Return the requests and the faults of a run on distant regions, in the same format."""
    lines = [
        *({"type": type(it).__name__.lower(), **asdict(it)} for it in schedule.faults),
        *({"type": "settled", "at_s": at_s} for at_s in schedule.settled_s),
        *({"type": "call", **asdict(call), "kind": call.kind.name} for call in history.calls),
    ]
    return gzip.compress("".join(f"{json.dumps(it, default=_plain)}\n" for it in lines).encode())


def _plain(value: object) -> object:
    if isinstance(value, Enum):
        return value.value
    if isinstance(value, frozenset):
        return sorted(value)
    return None if value == math.inf else value
