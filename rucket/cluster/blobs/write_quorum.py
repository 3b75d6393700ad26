"""Write quorums: how many replicas, or fragments, of a new blob are durable before its answer."""

from __future__ import annotations

from typing import TYPE_CHECKING

from rucket import removal

if TYPE_CHECKING:
    from collections.abc import Callable, Sequence

    from rucket.model.names import BlobId
    from rucket.ports.copies import Member
    from rucket.ports.threads import Threads


class WriteQuorum:
    """Counts the nodes that have taken replicas of some blobs, until a quorum has or can't.

    Args:
        count: how many nodes will tell.
        needed_count: how many have to have them.
    """

    def __init__(
        self, threads: Threads, blob_ids: Sequence[BlobId], count: int, needed_count: int
    ) -> None:
        self._lock = threads.lock()
        self._decided = threads.signal()
        self._blob_ids = blob_ids
        self._pending_count = count
        self._needed_count = needed_count
        self._holders: list[Member] = []
        self._is_given_up = False
        self._is_decided = needed_count == 0 or self.is_hopeless
        if self._is_decided:
            self._decided.set()

    @property
    def is_hopeless(self) -> bool:
        """Whether too few can get them any more."""
        return len(self._holders) + self._pending_count < self._needed_count

    def told_by(self, member: Member) -> Callable[[bool], None]:
        """A callback that is told, once, whether a node has the blobs."""

        def ended(has_them: bool) -> None:  # noqa: FBT001 - a port calls it
            with self._lock:
                self._pending_count -= 1
                if has_them:
                    self._holders.append(member)
                is_unwanted = has_them and self._is_given_up
                decides = not self._is_decided and (
                    len(self._holders) >= self._needed_count or self.is_hopeless
                )
                self._is_decided = self._is_decided or decides
            if decides:
                self._decided.set()
            if is_unwanted:
                removal.recall_unpublished(member, self._blob_ids)

        return ended

    def wait(self) -> bool:
        """Returns whether enough have them, as soon as that is clear. Blocks."""
        self._decided.wait()
        return not self.is_hopeless

    def give_up(self) -> None:
        """No node is to keep them, whether it has them now or gets them yet."""
        with self._lock:
            self._is_given_up = True
            holders = list(self._holders)
        for member in holders:
            removal.recall_unpublished(member, self._blob_ids)
