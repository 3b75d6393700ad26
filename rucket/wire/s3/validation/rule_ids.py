"""Assigns IDs to the rules of a bucket's configuration."""

from __future__ import annotations

from typing import TYPE_CHECKING, Final

import msgspec

if TYPE_CHECKING:
    from collections.abc import Sequence

    from rucket.model.buckets.configurations import LifecycleRule
    from rucket.model.buckets.replication import ReplicationRule
    from rucket.service.context import ServiceContext

_ID_SIZE_BYTES: Final = 12


def with_ids[Rule: (LifecycleRule, ReplicationRule)](
    context: ServiceContext, rules: Sequence[Rule], stored: Sequence[Rule]
) -> tuple[Rule, ...]:
    """Adds the missing IDs. An unchanged rule keeps its ID, so repeating it changes nothing."""
    taken = {rule.id for rule in rules}
    known = {
        msgspec.structs.replace(rule, id=None): rule.id for rule in stored if rule.id not in taken
    }

    def id_of(rule: Rule) -> str:
        earlier = rule.id or known.pop(msgspec.structs.replace(rule, id=None), None)
        return earlier or context.random.token_bytes(_ID_SIZE_BYTES).hex()

    return tuple(msgspec.structs.replace(rule, id=id_of(rule)) for rule in rules)
