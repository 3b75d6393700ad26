"""Repeats a lookup of identities in the other states that a request must pass.

These are the states that pending grants have replaced (`rucket.state.grants.ordering`), and the
states that disputed requests have asked for (`rucket.state.grants.setting_conflicts`).
"""

from __future__ import annotations

from contextlib import nullcontext
from dataclasses import replace
from functools import partial
from typing import TYPE_CHECKING, cast, override

from rucket.model.errors import AccessDenied
from rucket.ports.index import IndexReader
from rucket.state.grants.disputed_rows import DisputedRows, disputed_values
from rucket.state.grants.earlier_rows import NOW_HLC, EarlierRows, ReplacedRows, Timeline
from rucket.state.grants.grant_index import GrantIndex, derived_entries
from rucket.state.grants.ordering import EARLIER_STATES_MAX

if TYPE_CHECKING:
    from collections.abc import Callable, Iterable
    from contextlib import AbstractContextManager

    from rucket.policy.requester import Requester
    from rucket.ports.index import ReadSnapshot, Snapshot
    from rucket.service.context import ServiceContext
    from rucket.state.grants.disputed_rows import Choice


class _EarlierIndex(IndexReader):
    def __init__(self, rows: EarlierRows) -> None:
        self._rows = rows

    @override
    def snapshot(self) -> AbstractContextManager[ReadSnapshot]:
        return nullcontext(cast("ReadSnapshot", self._rows))  # Identities are never grouped.


def in_earlier_states[T](
    context: ServiceContext, snapshot: Snapshot, find: Callable[[ServiceContext], T]
) -> list[tuple[T, int]]:
    """Returns the result of `find` in each state, with the timestamp at which that state began.

    The list starts with the current state. It is empty unless a grant to an identity is pending,
    or a setting of an identity is disputed.

    Raises:
        AccessDenied: So many pending grants affect the result that they cannot all be checked.
    """
    if isinstance(snapshot, EarlierRows):
        return []
    index = GrantIndex(snapshot, context.identities.get(snapshot, "grant-index", derived_entries))
    timeline = partial(context.identities.get, snapshot, "grant-timeline", Timeline)
    replaced = ReplacedRows(snapshot, index, timeline)
    disputed = context.identities.get(snapshot, "disputed-values", disputed_values)
    if replaced.is_empty and not disputed:
        return []
    results: list[tuple[T, int]] = []
    choices: list[Choice] = [frozenset()]
    for choice in choices:  # The list grows with each disputed entity that a lookup reads.
        state, end_hlc = DisputedRows(snapshot, disputed, choice), NOW_HLC
        while True:
            if len(results) > 4 * EARLIER_STATES_MAX:
                raise AccessDenied(
                    "Many changes to these permissions are still waiting for replication from "
                    "another region, or are listed by `rucket geo conflicts`. Try again later."
                )
            rows = EarlierRows(state, replaced, end_hlc)
            # The new context has an empty cache, so every row that matters is read.
            found = find(replace(context, index=_EarlierIndex(rows)))
            results.append((found, 0 if choice else rows.since_hlc))
            if (previous_hlc := replaced.end_before(rows.since_hlc)) is None:
                break
            end_hlc = previous_hlc
        choices += [each for each in state.further_choices() if each not in choices]
    return results


def with_earlier(requester: Requester, states: Iterable[tuple[Requester, int]]) -> Requester:
    """Returns a requester whose requests must also be allowed in each of the given states.

    Args:
        states: The requester in each state and the start of that state, newest first.
    """
    current = replace(requester, earlier=(), since_hlc=0) if requester.earlier else requester
    starts = dict(states)  # A state that recurs keeps its oldest start.
    since_hlc = starts.pop(current, 0)
    if not starts:
        return current
    earlier = tuple(replace(each, since_hlc=hlc) for each, hlc in starts.items())
    return replace(current, is_root=False, earlier=earlier, since_hlc=since_hlc)
