"""Tracks the redundancy of objects from the responses of `GET /_cluster/objects`."""

from __future__ import annotations

from dataclasses import dataclass, field
from typing import TYPE_CHECKING

if TYPE_CHECKING:
    from collections.abc import Collection, Sequence

    from rucket_platform.clients.admin import BlobLocation

_STORED_STATES = frozenset({"present", "surplus"})


def is_erasure_coded(blob: BlobLocation) -> bool:
    """Whether the blob is erasure-coded (with a layout such as `4+2`) rather than replicated."""
    return "+" in blob.layout


def is_complete(blob: BlobLocation) -> bool:
    """Whether every fragment or replica of the blob is stored on its assigned node."""
    return bool(blob.holders) and all(holder.state in _STORED_STATES for holder in blob.holders)


def has_surplus(blob: BlobLocation) -> bool:
    """Whether any node still stores a fragment or replica that is no longer assigned to it."""
    return any(holder.state == "surplus" for holder in blob.holders)


def describe(blob: BlobLocation) -> str:
    """Describe the blob's layout and the nodes that store the blob, in a single line."""
    holders = ", ".join(
        f"{holder.node or 'no node'} {holder.state}"
        + ("" if holder.fragment is None else f" #{holder.fragment}")
        for holder in blob.holders
    )
    return f"{blob.layout}: {holders}"


def _stored_by_node(blob: BlobLocation) -> dict[str, int | None]:
    return {
        holder.node: holder.fragment for holder in blob.holders if holder.state in _STORED_STATES
    }


@dataclass(slots=True)
class TrackedObject:
    """The redundancy of one object that has a single blob and is never overwritten.

    Attributes:
        first: The blob's location before the cluster changed.
        last: The blob's most recent location.
    """

    first: BlobLocation
    last: BlobLocation = field(init=False)
    _last_stored: dict[str, int | None] = field(init=False)

    def __post_init__(self) -> None:
        """Start tracking the blob from its initial location."""
        self.last = self.first
        self._last_stored = _stored_by_node(self.first)

    @property
    def target_spare_count(self) -> int:
        """The number of fragments or replicas that the object could initially afford to lose.

        Surplus fragments and replicas are not counted.
        """
        present = [holder.fragment for holder in self.first.holders if holder.state == "present"]
        return _spare_count(self.first, present)

    @property
    def has_moved(self) -> bool:
        """Whether any node now stores a fragment or replica that it did not store initially."""
        return not _stored_by_node(self.last).items() <= _stored_by_node(self.first).items()

    def spare_count(self, blob: BlobLocation, down: Collection[str] = ()) -> int:
        """Return the number of fragments or replicas that the object can afford to lose.

        The result is negative if the object is unreadable. An unresponsive node still has its disk,
        so the data that it last stored is counted. A new node that has never stored anything is not
        counted.
        """
        return _spare_count(blob, list(self._with_unresponsive(blob, down).values()))

    def record(self, blob: BlobLocation, down: Collection[str] = ()) -> None:
        """Record the blob's most recent location."""
        self._last_stored = self._with_unresponsive(blob, down)
        self.last = blob

    def _with_unresponsive(
        self, blob: BlobLocation, down: Collection[str]
    ) -> dict[str, int | None]:
        if blob.blob_id != self.last.blob_id:  # The object was re-encoded.
            return _stored_by_node(blob)
        unresponsive = {holder.node for holder in blob.holders if holder.state == "unreachable"}
        unresponsive.update(down)
        last_known = {
            node: number for node, number in self._last_stored.items() if node in unresponsive
        }
        return last_known | _stored_by_node(blob)


def _spare_count(blob: BlobLocation, numbers: Sequence[int | None]) -> int:
    if not is_erasure_coded(blob):
        return len(numbers) - 1
    # Two nodes with the same fragment contribute only one fragment to a read.
    return len(set(numbers)) - int(blob.layout.partition("+")[0])
