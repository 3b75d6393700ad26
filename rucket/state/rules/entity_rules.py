"""Applies the commands that write and merge replicated entities of any kind. No I/O."""

from __future__ import annotations

from typing import TYPE_CHECKING, Final

from rucket.model.entities import Entity, EntityWrite
from rucket.model.errors import InvalidRequest
from rucket.state.cluster_version import cluster_version
from rucket.state.entity_kinds import KINDS, VIEWS, is_storable
from rucket.state.outcomes import Committed, Conflicted, Outcome, Rejected
from rucket.state.regions.entities import put_entity, stored_value
from rucket.state.regions.setting_requests import SETTING_REQUEST

if TYPE_CHECKING:
    from collections.abc import Sequence

    from rucket.ports.index import Snapshot, Transaction
    from rucket.state.commands import MergeEntities, PutEntities
    from rucket.state.entity_kinds import View


UNSTORABLE: Final = Rejected(
    InvalidRequest.code,
    "A record is malformed, or its kind needs a newer cluster version. Finish the upgrade and "
    "try again.",
)


def put_entities(command: PutEntities, hlc: int, transaction: Transaction) -> Outcome:
    """Applies all writes, or none if any is rejected. The last write to an entity wins."""
    if not are_storable(transaction, command.writes):
        return UNSTORABLE
    if any(stored_value(transaction, each.key) != each.value for each in command.seen):
        return Conflicted()
    groups = _by_view_and_owner(list({write.key: write for write in command.writes}.values()))
    for view, writes in groups:
        if view is not None and (rejected := view.check(transaction, writes)) is not None:
            return rejected
    for view, writes in groups:
        entities = [Entity(write.key, write.value, hlc) for write in writes]
        if view is not None:
            view.write(entities, command.region, transaction)
            continue
        for entity in entities:
            put_entity(transaction, entity)
    return Committed(hlc)


def merge_entities(command: MergeEntities, hlc: int, transaction: Transaction) -> Outcome:
    """Merges each entity, using the merge rule for its kind.

    If an entity's timestamp is still in the future, the command must be retried later. This ensures
    that any local write made after the merge takes precedence over the merged entity.
    """
    if not are_storable(transaction, command.entities):
        return UNSTORABLE
    # A request has a single writer, and must be stored no later than the row that it has written.
    ordered = (each for each in command.entities if each.key.kind != SETTING_REQUEST.number)
    if any(entity.newest_hlc >= hlc for entity in ordered):
        return Conflicted()
    return Committed(hlc, existed=not merge_all(command.entities, transaction))


def merge_all(entities: Sequence[Entity], transaction: Transaction) -> bool:
    """Merges validated entities, and returns whether any row changed."""
    has_changed = False
    for view, group in _by_view_and_owner(entities):
        if view is not None:
            has_changed |= view.merge(group, transaction)
            continue
        for entity in group:
            has_changed |= KINDS[entity.key.kind].merge(transaction, entity)
    return has_changed


def are_storable(snapshot: Snapshot, entities: Sequence[Entity | EntityWrite]) -> bool:
    """Returns whether all entities are well-formed and supported by the active cluster version."""
    version = cluster_version(snapshot)
    return all(is_storable(entity, version) for entity in entities)


def _by_view_and_owner[E: (Entity, EntityWrite)](
    entities: Sequence[E],
) -> list[tuple[View | None, list[E]]]:
    groups: dict[tuple[View | None, str], list[E]] = {}
    for entity in entities:
        groups.setdefault((VIEWS.get(entity.key.kind), entity.key.owner), []).append(entity)
    return [(view, group) for (view, _), group in groups.items()]
