"""Stores the entities of IAM records together with their IAM_LINKS rows. No I/O."""

from __future__ import annotations

from typing import TYPE_CHECKING

from rucket.state.cluster_version import cluster_version
from rucket.state.iam.indexing import index_record, owner_problems, purge_record
from rucket.state.iam.kinds import DELETED, RECORD, RECORD_KINDS, RecordType
from rucket.state.iam.preconditions import check_record_writes, rejection_of
from rucket.state.regions.entities import put_entity
from rucket.state.replay_versions import DELETION_MARKERS_VERSION

if TYPE_CHECKING:
    from collections.abc import Sequence

    from rucket.model.entities import Entity, EntityWrite
    from rucket.ports.index import Snapshot, Transaction
    from rucket.state.outcomes import Rejected


class RecordView:
    """The `View` for the entity kinds in `RECORD_KINDS`."""

    def check(self, snapshot: Snapshot, writes: Sequence[EntityWrite]) -> Rejected | None:
        """See `View.check`."""
        return rejection_of(lambda: check_record_writes(snapshot, writes))

    def write(self, entities: Sequence[Entity], region: str, transaction: Transaction) -> None:
        """See `View.write`."""
        record_id = entities[0].key.owner
        for entity in entities:
            put_entity(transaction, entity)
        if (
            not region
            and DELETED.get(transaction, record_id)
            and _may_purge(transaction, record_id)
        ):
            purge_record(record_id, transaction)
        else:
            index_record(record_id, transaction)

    def merge(self, entities: Sequence[Entity], transaction: Transaction) -> bool:
        """See `View.merge`."""
        merged = [RECORD_KINDS[each.key.kind].merge(transaction, each) for each in entities]
        if any(merged):
            index_record(entities[0].key.owner, transaction)
        return any(merged)

    def problems(self, snapshot: Snapshot, entity: Entity) -> list[str]:
        """See `View.problems`."""
        is_record = entity.key.kind == RECORD.number
        return owner_problems(snapshot, entity.key.owner) if is_record else []


def _may_purge(snapshot: Snapshot, record_id: str) -> bool:
    """Returns whether a deleted record can be removed from a store that has no other regions.

    Sessions refer to groups and policies by ID. An unknown ID denies everything, so a deleted group
    or policy must keep its deletion marker.
    """
    record = RECORD.get(snapshot, record_id)
    return (
        record is None
        or record.type not in (RecordType.GROUP, RecordType.POLICY)
        or cluster_version(snapshot) < DELETION_MARKERS_VERSION
    )
