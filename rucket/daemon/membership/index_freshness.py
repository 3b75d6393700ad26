"""Tracks whether this node's index has caught up with the cluster.

A returning node replays every state that the cluster went through in its absence. It must not
remove replicas based on such a stale state. Otherwise, this node and its peers could each delete a
replica on the assumption that the others still have theirs.
"""

from __future__ import annotations

from typing import TYPE_CHECKING, Final, NoReturn

from rucket.model.errors import OperatingError
from rucket.ports.tasks import next_change_poll

if TYPE_CHECKING:
    from collections.abc import Callable

    from rucket.service.context import ServiceContext

POLL_INTERVAL_S: Final = 2.0
WAIT_S_MAX: Final = 5.0
AGE_S_MAX: Final = 10.0


class IndexFreshness:
    """Issues periodic read barriers on behalf of callers that cannot wait for a barrier.

    Args:
        refresh: called after each read barrier, to update whatever the callers derive from the
            index. Without it, the callers could briefly use an outdated placement after a long
            pause.
    """

    def __init__(self, context: ServiceContext, refresh: Callable[[], None] = lambda: None) -> None:
        self._refresh = refresh
        self._context = context
        self._confirmed_s = float("-inf")

    def __call__(self) -> bool:
        """Whether the index was up to date within the last `AGE_S_MAX`. Does not block."""
        return self._context.clock.monotonic_s() - self._confirmed_s <= AGE_S_MAX

    async def watch(self) -> NoReturn:
        """Issues read barriers until cancelled."""
        tasks, cluster = self._context.tasks, self._context.cluster
        assert cluster is not None, "index freshness is tracked only in a cluster"
        while True:
            requested_s = self._context.clock.monotonic_s()
            try:
                await tasks.within(WAIT_S_MAX, cluster.read_barrier())
                self._refresh()
                self._confirmed_s = requested_s
            except OperatingError, TimeoutError:
                tasks.note_activity()  # the last successful check will soon expire
            await next_change_poll(tasks, POLL_INTERVAL_S, slack_s=AGE_S_MAX / 2)
