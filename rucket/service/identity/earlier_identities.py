"""Repeats a lookup of identities in the states that pending grants have replaced.

See `rucket.state.grants.ordering`.
"""

from __future__ import annotations

from contextlib import nullcontext
from dataclasses import replace
from typing import TYPE_CHECKING, TypeVar, cast

from typing_extensions import override

from rucket.model.errors import AccessDenied
from rucket.ports.index import IndexReader
from rucket.state.grants.earlier_rows import EarlierRows, ReplacedRows
from rucket.state.grants.ordering import EARLIER_STATES_MAX

if TYPE_CHECKING:
    from collections.abc import Callable, Sequence
    from contextlib import AbstractContextManager

    from rucket.policy.requester import Requester
    from rucket.ports.index import ReadSnapshot, Snapshot
    from rucket.service.context import ServiceContext

T = TypeVar("T")


class _EarlierIndex(IndexReader):
    def __init__(self, rows: EarlierRows) -> None:
        self._rows = rows

    @override
    def snapshot(self) -> AbstractContextManager[ReadSnapshot]:
        return nullcontext(cast("ReadSnapshot", self._rows))  # Identities are never grouped.


def in_earlier_states(
    context: ServiceContext, snapshot: Snapshot, find: Callable[[ServiceContext], T]
) -> list[T]:
    """Returns the results of `find` in each earlier state, which is usually an empty list.

    Raises:
        AccessDenied: So many pending grants affect the result that they cannot all be checked.
    """
    if isinstance(snapshot, EarlierRows):
        return []
    replaced = context.identities.get(snapshot, "replaced-rows", ReplacedRows)
    results: list[T] = []
    number = replaced.count or None
    while number is not None:
        if len(results) > 4 * EARLIER_STATES_MAX:
            raise AccessDenied(
                "Many changes to these permissions are still waiting for replication from another "
                "region. Try again later."
            )
        rows = EarlierRows(snapshot, replaced, number)
        # The new context has an empty cache, so every row that matters is read.
        results.append(find(replace(context, index=_EarlierIndex(rows))))
        number = rows.previous
    return results


def with_earlier(requester: Requester, states: Sequence[Requester]) -> Requester:
    """Returns a requester whose requests must also be allowed in each of the given states."""
    current = replace(requester, earlier=()) if requester.earlier else requester
    earlier = tuple(dict.fromkeys(each for each in states if each != current))
    return replace(current, is_root=False, earlier=earlier) if earlier else current
