"""Compares the results of two runs."""

from __future__ import annotations

from dataclasses import dataclass
from typing import TYPE_CHECKING

if TYPE_CHECKING:
    from conformance.results import Run


@dataclass(frozen=True, slots=True)
class Difference:
    """The tests common to two runs, grouped by how their outcome changed."""

    newly_passing: tuple[str, ...]
    newly_failing: tuple[str, ...]
    changed_cause: tuple[tuple[str, str, str], ...]
    common_count: int


def compare(first: Run, second: Run) -> Difference:
    """Find the tests that newly pass, newly fail, or fail for a different reason in `second`."""
    before = first.by_id
    common = [result for result in second.results if result.node_id in before]
    return Difference(
        newly_passing=tuple(
            after.node_id
            for after in common
            if after.has_passed and not before[after.node_id].has_passed
        ),
        newly_failing=tuple(
            after.node_id
            for after in common
            if before[after.node_id].has_passed and not after.has_passed
        ),
        changed_cause=tuple(
            (after.node_id, before[after.node_id].cause, after.cause)
            for after in common
            if not after.has_passed
            and not before[after.node_id].has_passed
            and before[after.node_id].cause != after.cause
        ),
        common_count=len(common),
    )
