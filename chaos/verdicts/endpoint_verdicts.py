"""Checks guarantee 9: to its clients, an endpoint looks like one strongly consistent region."""

from __future__ import annotations

import math
from dataclasses import replace
from typing import TYPE_CHECKING, Final

from chaos.verdicts.history_verdicts import verdict_of
from rucket_platform.histories import history
from rucket_platform.histories.linearizability import ConsistencyError, check_key
from rucket_platform.histories.regions.calls import Kind

if TYPE_CHECKING:
    from collections.abc import Sequence

    from chaos.scenario import Event
    from chaos.verdicts.history_verdicts import Verdict
    from rucket_platform.histories.regions.calls import Call

PAUSE_S_MAX: Final = 11.0
"""The load balancer holds a request for at most ten seconds, and the request takes time too."""


def endpoint_verdicts(calls: Sequence[Call], moves: Sequence[Event]) -> tuple[Verdict, ...]:
    """Check the calls, which end with a read of every key in every region.

    Args:
        moves: The periods in which the clients had to move to a healthy region.
    """
    failed = [
        str(call)
        for call in calls
        if not (call.is_done or (call.is_refused and call.code in call.refusals))
    ]
    availability = verdict_of("no request fails", failed, f"{len(failed)} of {len(calls)} failed")
    return _check_order(calls), availability, _check_moves(calls, moves)


def _check_order(calls: Sequence[Call]) -> Verdict:
    operations = [operation for call in calls if (operation := _operation(call)) is not None]
    keys, errors = history.History(operations).by_key(), []
    for key, own in keys.items():
        try:
            check_key(key, own)
        except ConsistencyError as error:
            errors.append(error)
    problems = [f"no order of the requests explains {error.operation}" for error in errors]
    observed = f"{len(errors)} of {len(keys)} keys had a stale read or a lost write"
    return replace(verdict_of("guarantee 9", problems, observed), evidence=tuple(map(str, errors)))


def _operation(call: Call) -> history.Operation | None:
    """Translate a call, unless it certainly had no effect and has observed nothing."""
    outcome, ended_s = history.OperationOutcome.DONE, call.ended_s
    if call.kind is Kind.READ and (call.is_done or call.code == "NoSuchKey"):
        kind, value = history.Kind.READ, call.found
    elif call.kind in (Kind.WRITE, Kind.DELETE):
        kind = history.Kind.WRITE if call.kind is Kind.WRITE else history.Kind.DELETE
        kind, value = kind if call.expected is None else history.Kind.CREATE, call.value
        if call.code == "PreconditionFailed":
            outcome = history.OperationOutcome.REFUSED
        elif call.is_refused:
            return None
        elif not call.is_done:
            outcome, ended_s = history.OperationOutcome.UNKNOWN, math.inf
    else:
        return None
    values = (value or None,)
    return history.Operation(call.action, call.item, kind, values, call.started_s, ended_s, outcome)


def _check_moves(calls: Sequence[Call], moves: Sequence[Event]) -> Verdict:
    problems = [f"{move.name}: {move.problem}" for move in moves if move.problem]
    durations_s = [
        call.ended_s - call.started_s
        for call in calls
        if any(call.started_s <= it.end_s and it.repair_start_s <= call.ended_s for it in moves)
    ]
    if not durations_s:
        return verdict_of("clients move", [*problems, "no request ran during a move"], "no load")
    pause_s = max(durations_s)
    if pause_s > PAUSE_S_MAX:
        problems.append(f"a request took {pause_s:.1f} s, and the limit is {PAUSE_S_MAX:g} s")
    verdict = verdict_of("clients move", problems, f"the longest request took {pause_s:.2f} s")
    return replace(verdict, figures={"pause_s": pause_s})
