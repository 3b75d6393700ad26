"""A history of client operations, each with the time interval in which it took effect."""

from __future__ import annotations

import enum
import math
from dataclasses import dataclass, field


class Kind(enum.Enum):
    """The effect of an operation on the value of a key."""

    WRITE = "write"
    CREATE = "create if absent"
    REPLACE = "replace if unchanged"
    DELETE = "delete"
    READ = "read"


class OperationOutcome(enum.Enum):
    """The outcome of an operation as observed by its client."""

    DONE = "done"
    REFUSED = "refused"
    UNKNOWN = "unknown"


@dataclass(slots=True)
class Operation:
    """A single operation on a key.

    Attributes:
        values: For a write, create or replace, the value to store. For a read, the values that it
            may have returned. None means that the object does not exist.
        started_s: The time at which the client sent the request.
        ended_s: The time at which the client received the response. Infinite if the outcome is
            unknown.
        expected: For a replace, the previously read value that must still be current.
        endpoint: The URL that received the request, or an empty string if it was not recorded.
    """

    client: str
    key: str
    kind: Kind
    values: tuple[str | None, ...]
    started_s: float
    ended_s: float = math.inf
    outcome: OperationOutcome = OperationOutcome.UNKNOWN
    expected: str | None = None
    endpoint: str = ""

    def __str__(self) -> str:
        """Format the operation as a human-readable line."""
        expected = "" if self.expected is None else f"{self.expected} by "
        return (
            f"{self.started_s:.6f}..{self.ended_s:.6f} {self.client} {self.kind.value} {self.key} "
            f"{expected}{'|'.join(str(value) for value in self.values)}: {self.outcome.value}"
        )


@dataclass(slots=True)
class History:
    """All operations of a run, in the order in which they were started."""

    operations: list[Operation] = field(default_factory=list)

    def start(
        self, client: str, key: str, kind: Kind, value: str | None, now_s: float
    ) -> Operation:
        """Records an operation that is about to be sent."""
        operation = Operation(client, key, kind, (value,), now_s)
        self.operations.append(operation)
        return operation

    def discard(self, operation: Operation) -> None:
        """Removes an operation that never reached a server."""
        self.operations.remove(operation)

    def read(
        self,
        client: str,
        key: str,
        values: tuple[str | None, ...],
        started_s: float,
        ended_s: float,
        *,
        endpoint: str = "",
    ) -> None:
        """Records a completed read that took effect between `started_s` and `ended_s`."""
        done = OperationOutcome.DONE
        self.operations.append(
            Operation(client, key, Kind.READ, values, started_s, ended_s, done, endpoint=endpoint)
        )

    def by_key(self) -> dict[str, list[Operation]]:
        """Returns the operations grouped by key."""
        keys: dict[str, list[Operation]] = {}
        for operation in self.operations:
            keys.setdefault(operation.key, []).append(operation)
        return keys
