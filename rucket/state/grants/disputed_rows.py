"""Shows identities as another region's clients asked for them in disputed requests. No I/O.

See `rucket.state.grants.setting_conflicts`. A declaration that differs from the stored permissions
is such a request too (`rucket.state.declarations`).
"""

from __future__ import annotations

from typing import TYPE_CHECKING, override

import msgspec

from rucket.ports.index import Snapshot, Table
from rucket.state.declarations import DECLARED_LIMIT, values_by_owner
from rucket.state.grants.setting_conflicts import setting_conflicts
from rucket.state.regions.entities import ENTITY, entity_row_key
from rucket.state.regions.setting_requests import BUCKET_SETTING

if TYPE_CHECKING:
    from rucket.ports.index import FullRow, Row

Choice = frozenset[tuple[bytes, bytes | None]]
"""Some disputed entities, each as its row key and one of the values that were asked for."""


def disputed_values(snapshot: Snapshot) -> dict[bytes, list[bytes | None]]:
    """Returns the other values that apply to each disputed entity, by row key."""
    declared: dict[bytes, list[bytes | None]] = {
        entity_row_key(DECLARED_LIMIT.key(owner_id)): [
            DECLARED_LIMIT.codec.encode(msgspec.structs.replace(each, is_chosen=True))
            for each in (limit, *limit.further)
        ]
        for owner_id, limit in values_by_owner(snapshot, DECLARED_LIMIT).items()
    }
    requested = {
        entity_row_key(setting.entity_key): [each.value for each in conflict.disputed]
        for setting, conflict in setting_conflicts(snapshot).items()
        if setting.kind != BUCKET_SETTING and conflict.disputed
    }
    return requested | declared


class DisputedRows(Snapshot):
    """A snapshot in which some entities have the values of disputed requests."""

    def __init__(
        self, snapshot: Snapshot, disputed: dict[bytes, list[bytes | None]], choice: Choice
    ) -> None:
        self._snapshot = snapshot
        self._disputed = disputed
        self._chosen = dict(choice)
        self._read_keys: dict[bytes, None] = {}

    def further_choices(self) -> list[Choice]:
        """Returns the choices that also replace one more of the entities which have been read."""
        return [
            frozenset({*self._chosen.items(), (key, value)})
            for key in self._read_keys
            if key not in self._chosen
            for value in self._disputed[key]
        ]

    def _replaced(self, table: Table, key: bytes, stored: bytes) -> bytes:
        if table is not Table.ENTITIES or key not in self._disputed:
            return stored
        self._read_keys[key] = None
        if key not in self._chosen:
            return stored
        entity = msgspec.structs.replace(ENTITY.decode(stored), value=self._chosen[key])
        return ENTITY.encode(entity)

    @override
    def get(self, table: Table, key: bytes) -> bytes | None:
        stored = self._snapshot.get(table, key)
        return None if stored is None else self._replaced(table, key, stored)

    @override
    def scan(self, table: Table, start: bytes, stop: bytes | None, limit: int) -> list[Row]:
        rows = self._snapshot.scan(table, start, stop, limit)
        return [(key, self._replaced(table, key, value)) for key, value in rows]

    @override
    def get_with_attachment(self, table: Table, key: bytes) -> tuple[bytes, bytes] | None:
        return self._snapshot.get_with_attachment(table, key)  # Identities have no attachments.

    @override
    def scan_with_attachments(self, table: Table, start: bytes, limit: int) -> list[FullRow]:
        return self._snapshot.scan_with_attachments(table, start, limit)
