"""Finds the stored roles that other customers of a public CI service can assume."""

from __future__ import annotations

from typing import TYPE_CHECKING, Final

from rucket.ports.index import Table
from rucket.service.authorization.trust_policy import trusts_any_repository
from rucket.state.iam.kinds import TRUST_POLICY
from rucket.state.iam.lookups import find_record
from rucket.state.regions.entities import ENTITY, kind_prefix
from rucket.state.rows import prefix_end

if TYPE_CHECKING:
    from collections.abc import Iterator

    from rucket.ports.index import Snapshot

_PAGE_SIZE: Final = 500


def find_open_roles(snapshot: Snapshot) -> Iterator[str]:
    """Yields the roles' ARNs. The cost is proportional to the number of roles in all accounts."""
    start = prefix = kind_prefix(TRUST_POLICY.number)
    while rows := snapshot.scan(Table.ENTITIES, start, prefix_end(prefix), _PAGE_SIZE):
        for _, value in rows:
            entity = ENTITY.decode(value)
            if (
                entity.value is not None
                and trusts_any_repository(TRUST_POLICY.codec.decode(entity.value).document)
                and (role := find_record(snapshot, entity.key.owner)) is not None
            ):
                yield role.arn
        start = rows[-1][0] + b"\0"
