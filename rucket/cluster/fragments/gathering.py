"""Decides which nodes to read a range of a blob's fragments from. Performs no I/O.

A read is complete when it has the wanted data fragments, or any `data_count` distinct fragments.
A node's position in the placement only suggests which fragment it has, because a node keeps its
fragment when the cluster changes. Only the number that arrives with the data is trusted. For
a blob with several slots, each slot takes the place of a node (`rucket.cluster.slots`).
"""

from __future__ import annotations

from typing import TYPE_CHECKING

from rucket.model.errors import CorruptionError, DeviceError, DeviceUnavailableError

if TYPE_CHECKING:
    from collections.abc import Collection, Sequence

    from rucket.model.names import BlobId
    from rucket.ports.disk import Buffer


class FragmentNodes:
    """What a reader knows about the nodes that may have fragments of a blob.

    Args:
        names: All nodes, in the order to try them if nothing else distinguishes them.
        holders: The node that placement assigns to each fragment.

    Attributes:
        numbers: The fragment that each node returned most recently.
        slow: The nodes that are unhealthy or have delayed a read.
        failed: The nodes whose most recent read failed.
    """

    def __init__(
        self, blob_id: BlobId, data_count: int, names: Sequence[str], holders: Sequence[str] = ()
    ) -> None:
        self.blob_id = blob_id
        self.data_count = data_count
        self.names = names
        self.positions = {name: number for number, name in enumerate(holders)}
        self.numbers: dict[str, int] = {}
        self.slow: set[str] = set()
        self.failed: set[str] = set()

    def likely_number(self, name: str) -> int | None:
        """Returns the fragment that a node probably has."""
        return self.numbers.get(name, self.positions.get(name))

    def ranked(self, wanted: Collection[int]) -> list[str]:
        """Returns all nodes, starting with the best sources for the wanted fragments."""

        def rank(name: str) -> tuple[bool, ...]:
            if not wanted:
                return name in self.failed, name in self.slow
            number = self.likely_number(name)
            is_wanted = number in wanted
            # A node that has not been read yet may turn out to have a wanted fragment.
            is_second_choice = is_wanted != (name in self.numbers)
            is_failed, is_slow = name in self.failed, name in self.slow
            return is_failed, number is None, is_slow, not is_wanted, is_second_choice

        return sorted(self.names, key=rank)


class Gathering:
    """Collects the same byte range from enough fragments. Each node is tried at most once.

    Args:
        wanted: The fragments that make decoding unnecessary. Empty if all are equally useful.

    Attributes:
        found: The data by fragment number.
        pending: For each node that has not responded yet, whether it is still expected in time.
    """

    def __init__(self, nodes: FragmentNodes, wanted: Collection[int] = ()) -> None:
        self.found: dict[int, Buffer] = {}
        self.pending: dict[str, bool] = {}
        self.is_complete = False
        self._nodes = nodes
        self._wanted = frozenset(wanted)
        self._tried: set[str] = set()
        self._errors: dict[str, Exception] = {}

    @property
    def is_on_track(self) -> bool:
        """Whether the responses that are expected in time should complete the read."""
        expected = [name for name, is_expected in self.pending.items() if is_expected]
        if len(self.found) + len(expected) >= self._nodes.data_count:
            return True
        numbers = {*self.found, *map(self._nodes.likely_number, expected)}
        return bool(self._wanted) and self._wanted <= numbers

    def next_nodes(self) -> list[str]:
        """Returns the nodes to which the caller must now send a request."""
        if self.is_complete or self.is_on_track:
            return []
        nodes, chosen = self._nodes, []
        for name in nodes.ranked(self._wanted):
            if name in self._tried:
                continue
            if name in nodes.failed and len(self.found) + len(self.pending) >= nodes.data_count:
                break  # A slow node is more promising than a node that has failed.
            self._tried.add(name)
            self.pending[name] = True
            chosen.append(name)
            if self.is_on_track:
                break  # type: ignore[unreachable]  # the property depends on `pending`
        return chosen

    def hedge(self, names: Collection[str]) -> None:
        """Stops relying on slow nodes. Their responses are still used if they arrive."""
        self._nodes.slow.update(names)
        self.pending.update({name: False for name in names if name in self.pending})

    def add(self, name: str, number: int, data: Buffer) -> None:
        """Records a node's data."""
        del self.pending[name]
        self._nodes.numbers[name] = number
        self._nodes.failed.discard(name)
        if not self.is_complete:
            self.found[number] = data
            has_wanted = bool(self._wanted) and self._wanted <= self.found.keys()
            self.is_complete = has_wanted or len(self.found) >= self._nodes.data_count

    def fail(self, name: str, error: Exception) -> None:
        """Records a node's failure."""
        del self.pending[name]
        self._nodes.numbers.pop(name, None)
        self._nodes.failed.add(name)
        self._errors[name] = error

    def take(self) -> dict[int, Buffer]:
        """Returns the data. Late responses are dropped, so a stalled request retains no buffers."""
        found, self.found, self.is_complete = self.found, {}, True
        return found

    def error(self) -> Exception:
        """Explains why the read is incomplete although all nodes were tried."""
        blob, errors = f"blob {self._nodes.blob_id.hex()}", self._errors
        count = f"only {len(self.found)} of {self._nodes.data_count} required fragments"
        if down := [name for name, error in errors.items() if isinstance(error, DeviceError)]:
            return DeviceUnavailableError(
                f"{count} of {blob} are available. More fragments may be on nodes that "
                f"cannot be reached: {', '.join(down)}"
            )
        if not self.found and all(isinstance(each, FileNotFoundError) for each in errors.values()):
            return FileNotFoundError(f"{blob} does not exist")
        return CorruptionError(blob, f"{count} are readable")
