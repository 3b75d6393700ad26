"""The read floor of a cluster: nothing is removed that a reader on any node may need.

::

    each node        the lowest of what its processes say, and of where its index stands
    collector        the lowest of what all nodes say

Floors only rise. So what a node said last holds while it doesn't answer: nothing is removed that
it could have needed then. A node that has been silent for as long as a reader may be doesn't
count any more.
"""

from __future__ import annotations

import logging
from typing import TYPE_CHECKING

from rucket.model.errors import DeviceError
from rucket.state.rows import applied_position

if TYPE_CHECKING:
    from collections.abc import Callable

    from rucket.cluster.members import Members
    from rucket.ports.clock import Clock
    from rucket.ports.copies import Member
    from rucket.ports.index import IndexReader
    from rucket.ports.threads import Threads

_logger = logging.getLogger(__name__)


def floor_of_member(
    index: IndexReader, lowest_floor_hlc: Callable[[], int | None], threads: Threads
) -> Callable[[], int]:
    """The read floor that this node reports. Blocks, and may be called on any thread.

    Args:
        index: for this use alone.
        lowest_floor_hlc: of the processes of this node (`rucket.store.lease_files`).
    """
    lock = threads.lock()

    def floor_hlc() -> int:
        with lock:
            # The index first: a reader that isn't seen among the floors begins later, with a newer
            # snapshot.
            with index.snapshot() as snapshot:
                _, applied_hlc = applied_position(snapshot)
            lowest = lowest_floor_hlc()
        return applied_hlc if lowest is None else min(applied_hlc, lowest)

    return floor_hlc


def floor_of_all(
    own: Callable[[], int | None], members: Members, clock: Clock, silence_s_max: float
) -> Callable[[], int | None]:
    """The `lowest_floor_hlc` of `rucket.jobs.garbage.GarbageCollector`, for a cluster. Blocks
    for as long as a node may take to answer, at most.

    Args:
        own: of the processes of this node.
        silence_s_max: one that hasn't answered for so long isn't waited for any more.
    """
    seen: dict[Member, _SeenMember] = {}

    def lowest_floor_hlc() -> int | None:
        now_s = clock.monotonic_s()
        known = {each: seen.get(each) or _SeenMember(each, now_s) for each in members.others}
        seen.clear()
        seen.update(known)
        floors = [each.ask(clock, silence_s_max) for each in known.values()]
        return min((floor for floor in [own(), *floors] if floor is not None), default=None)

    return lowest_floor_hlc


class _SeenMember:
    """The last answer of a node, and its time."""

    def __init__(self, member: Member, now_s: float) -> None:
        self._member = member
        self._answered_s = now_s
        self._floor_hlc = 0
        self._is_reported = False

    def ask(self, clock: Clock, silence_s_max: float) -> int | None:
        """Its floor; None if it has been silent for too long."""
        try:
            self._floor_hlc = self._member.floor_hlc()
        except DeviceError:
            if clock.monotonic_s() - self._answered_s < silence_s_max:
                return self._floor_hlc
            if not self._is_reported:
                self._is_reported = True
                _logger.warning(
                    "node %s hasn't answered for %.0f s: blobs that its clients read may be "
                    "removed from now on",
                    self._member.name,
                    silence_s_max,
                )
            return None
        self._answered_s = clock.monotonic_s()
        self._is_reported = False
        return self._floor_hlc
