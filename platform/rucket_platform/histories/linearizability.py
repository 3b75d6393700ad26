"""Checks whether the history of a key is linearizable.

A completed operation takes effect at some instant between its start and end. An operation with an
unknown outcome takes effect at any instant after its start, or never. These rules also hold across
crashes: acknowledged or observed values persist, and unwritten values never appear.

`check_key` processes the starts and ends in time order and tracks every *configuration* that is
consistent with the history so far. A configuration is the current value and the set of pending
operations that have taken effect.

Source: Lowe, "Testing for linearizability" (2017), just-in-time linearization.
"""

from __future__ import annotations

from typing import TYPE_CHECKING

from rucket_platform.histories.history import Kind, OperationOutcome

if TYPE_CHECKING:
    from collections.abc import Iterator, Sequence

    from rucket_platform.histories.history import Operation

UNSEEN = "(a value that no client has read)"
CONFIGURATION_COUNT_MAX = 200_000


class ConsistencyError(Exception):
    """No order of the operations explains what the clients saw."""

    def __init__(self, key: str, operation: Operation, operations: Sequence[Operation]) -> None:
        lines = "\n  ".join(str(known) for known in operations)
        super().__init__(
            f"the history of key {key} is not linearizable. No valid order of operations explains "
            f"this result:\n  {operation}\nThe history is:\n  {lines}"
        )
        self.key = key
        self.operation = operation


class HistoryTooComplexError(Exception):
    """The history has too many unresolved operations to be checked."""


def check_key(key: str, operations: Sequence[Operation]) -> None:
    """Checks the operations on a key that initially does not exist.

    Raises:
        ConsistencyError: The operations are not linearizable.
    """
    search = _Search(operations)
    events = []
    for number, operation in enumerate(operations):
        events.append((operation.started_s, 1, number))
        if operation.outcome is not OperationOutcome.UNKNOWN:
            # At equal timestamps, starts sort before ends, because the operations may have
            # overlapped.
            events.append((operation.ended_s, 2, number))
    for _, event_type, number in sorted(events):
        if event_type == 1:
            search.start(number)
        elif not search.end(number):
            raise ConsistencyError(key, operations[number], operations)


class _Search:
    """Tracks the configurations that are consistent with the history so far.

    A configuration consists of the key's value and two sets of operations that have taken effect:
    in-flight operations that complete later in the history, and operations with unknown outcomes.

    Two rules prune the search. Without them, a one-second outage would create too many
    configurations.

    First, an operation with an unknown outcome can always be applied later, or never. A
    configuration that has applied only a subset of these operations therefore subsumes one that has
    applied more, so only the minimal sets are kept. Second, equivalent operations are
    interchangeable, so the oldest is always applied first.
    """

    def __init__(self, operations: Sequence[Operation]) -> None:
        self._operations = operations
        self._values = _merge_unread_values(operations)
        self._pending: dict[int, None] = {}
        self._indeterminate: dict[tuple[Kind, str | None, tuple[str | None, ...]], list[int]] = {}
        self._configurations: dict[tuple[str | None, frozenset[int]], list[frozenset[int]]] = {
            (None, frozenset()): [frozenset()]
        }

    def start(self, number: int) -> None:
        """Marks an operation as started, which allows it to take effect."""
        operation = self._operations[number]
        if operation.outcome is OperationOutcome.UNKNOWN:
            equivalent = (operation.kind, operation.expected, self._values[number])
            self._indeterminate.setdefault(equivalent, []).append(number)
        else:
            self._pending[number] = None

    def end(self, target: int) -> bool:
        """Marks an operation as finished, keeping only configurations in which it took effect.

        Returns False if no configuration remains.

        Raises:
            HistoryTooComplexError: There are too many configurations.
        """
        found: dict[tuple[str | None, frozenset[int]], list[frozenset[int]]] = {}
        seen = {state: list(used) for state, used in self._configurations.items()}
        worklist = [(state, used) for state, sets in self._configurations.items() for used in sets]
        count = 0
        while worklist:
            (value, effective), used = worklist.pop()
            if target in effective:
                _add_if_minimal(found, (value, effective - {target}), used)
                continue
            for number, after in self._steps(value, effective, used):
                if number in self._pending:
                    state, used_after = (after, effective | {number}), used
                else:
                    state, used_after = (after, effective), used | {number}
                if _add_if_minimal(seen, state, used_after):
                    worklist.append((state, used_after))
            count += 1
            if count > CONFIGURATION_COUNT_MAX:
                raise HistoryTooComplexError(
                    f"the history is too complex to check: {len(self._pending)} operations are "
                    "in progress at once"
                )
        del self._pending[target]
        self._configurations = found
        return bool(found)

    def _steps(
        self, value: str | None, effective: frozenset[int], used: frozenset[int]
    ) -> Iterator[tuple[int, str | None]]:
        """Yields each operation that can take effect next, with the resulting value."""
        candidates = [number for number in self._pending if number not in effective]
        for equivalent in self._indeterminate.values():
            unused = next((number for number in equivalent if number not in used), None)
            if unused is not None:
                candidates.append(unused)
        for number in candidates:
            for after in _effects(self._operations[number], self._values[number], value):
                yield number, after


def _add_if_minimal(
    known: dict[tuple[str | None, frozenset[int]], list[frozenset[int]]],
    state: tuple[str | None, frozenset[int]],
    used: frozenset[int],
) -> bool:
    """Adds a configuration unless a known configuration subsumes it. Returns True if added."""
    sets = known.setdefault(state, [])
    if any(smaller <= used for smaller in sets):
        return False
    sets[:] = [larger for larger in sets if not used <= larger]
    sets.append(used)
    return True


def _effects(
    operation: Operation, values: tuple[str | None, ...], current: str | None
) -> tuple[str | None, ...]:
    """Returns the values that the key can have after the operation.

    The result is empty if the operation cannot be applied to the key's current value.
    """
    match operation.kind:
        case Kind.READ:
            return (current,) if current in values else ()
        case Kind.DELETE:
            return (None,)
        case Kind.WRITE:
            return values
        case Kind.CREATE if operation.outcome is OperationOutcome.REFUSED:
            return () if current is None else (current,)
        case Kind.CREATE:
            return values if current is None else ()
        case Kind.REPLACE if operation.outcome is OperationOutcome.REFUSED:
            return () if current == operation.expected else (current,)
        case Kind.REPLACE:
            return values if current == operation.expected else ()


def _merge_unread_values(operations: Sequence[Operation]) -> list[tuple[str | None, ...]]:
    """Returns each operation's values, with `UNSEEN` in place of values that were never read.

    Using a single placeholder reduces the number of configurations.
    """
    seen = {
        value
        for operation in operations
        if operation.kind is Kind.READ
        for value in operation.values
    }
    return [
        tuple(value if value in seen or value is None else UNSEEN for value in operation.values)
        for operation in operations
    ]
