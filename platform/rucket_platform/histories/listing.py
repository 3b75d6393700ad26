"""Checks listings against the histories of the keys that they cover.

No S3 store guarantees that a paginated listing is linearizable, so the check is weaker. A key that
existed throughout the listing must appear, and a key that did not exist at any point during the
listing must not appear.
"""

from __future__ import annotations

from dataclasses import dataclass
from typing import TYPE_CHECKING

from rucket_platform.histories.history import Kind, OperationOutcome

if TYPE_CHECKING:
    from collections.abc import Iterable, Mapping, Sequence

    from rucket_platform.histories.history import Operation


@dataclass(frozen=True, slots=True)
class Listing:
    """The keys returned by one paginated listing of the workload's prefix."""

    client: str
    keys: frozenset[str]
    started_s: float
    ended_s: float


def listing_problems(
    listings: Iterable[Listing], operations: Mapping[str, Sequence[Operation]]
) -> list[str]:
    """Return a line for each violation in `listings`.

    Args:
        listings: Listings that each cover all keys in `operations`.
        operations: The operations by key. No key exists initially.
    """
    problems = []
    for listing in listings:
        for key, history in operations.items():
            if key not in listing.keys and _existed_throughout(history, listing):
                problems.append(
                    f"the key {key} is missing from {_describe(listing)}, although the object "
                    "existed at that time"
                )
            if key in listing.keys and not _may_have_existed(history, listing):
                problems.append(
                    f"the key {key} appears in {_describe(listing)}, although the object did not "
                    "exist at that time"
                )
        problems += [
            f"the key {key}, which no client wrote, appears in {_describe(listing)}"
            for key in sorted(listing.keys - operations.keys())
        ]
    return problems


def _describe(listing: Listing) -> str:
    return f"{listing.client}'s listing of {listing.started_s:.3f}..{listing.ended_s:.3f} s"


def _is_write(operation: Operation) -> bool:
    writes = operation.kind in {Kind.WRITE, Kind.CREATE, Kind.REPLACE}
    return writes and operation.outcome is not OperationOutcome.REFUSED


def _existed_throughout(history: Sequence[Operation], listing: Listing) -> bool:
    """Return whether the key was written before the listing and cannot have been deleted since."""
    written_s = [
        operation.started_s
        for operation in history
        if _is_write(operation)
        and operation.outcome is OperationOutcome.DONE
        and operation.ended_s < listing.started_s
    ]
    if not written_s:
        return False
    newest_s = max(written_s)
    return not any(
        operation.kind is Kind.DELETE
        and operation.outcome is not OperationOutcome.REFUSED
        and operation.ended_s >= newest_s
        and operation.started_s <= listing.ended_s
        for operation in history
    )


def _may_have_existed(history: Sequence[Operation], listing: Listing) -> bool:
    """Return whether any write could have been in effect during the listing."""
    return any(
        _is_write(operation)
        and operation.started_s <= listing.ended_s
        and not _was_deleted_since(operation, history, listing)
        for operation in history
    )


def _was_deleted_since(write: Operation, history: Sequence[Operation], listing: Listing) -> bool:
    return any(
        operation.kind is Kind.DELETE
        and operation.outcome is OperationOutcome.DONE
        and operation.started_s > write.ended_s
        and operation.ended_s < listing.started_s
        for operation in history
    )
