"""Whether the index of this node shows what its cluster knows.

A node that comes back goes through all states that the cluster had meanwhile. A node that removes
copies by such a state, counting on those of others, meets nodes that count on its own.
"""

from __future__ import annotations

from typing import TYPE_CHECKING, Final, NoReturn

from rucket.model.errors import OperatingError

if TYPE_CHECKING:
    from collections.abc import Callable

    from rucket.service.gateway import Gateway

LOOK_S: Final = 2.0
PATIENCE_S: Final = 5.0
AGE_S_MAX: Final = 10.0


class CurrentIndex:
    """Asks again and again, for callers that can't wait for an answer.

    Args:
        refresh: called after each read barrier, to update whatever the callers derive from the
            index. They would otherwise act on an old placement for a moment after a long pause.
    """

    def __init__(self, gateway: Gateway, refresh: Callable[[], None] = lambda: None) -> None:
        self._refresh = refresh
        self._gateway = gateway
        self._seen_s = float("-inf")

    def __call__(self) -> bool:
        """Whether it did, `AGE_S_MAX` ago at most. Doesn't block."""
        return self._gateway.clock.monotonic_s() - self._seen_s <= AGE_S_MAX

    async def watch(self) -> NoReturn:
        """Asks, for ever."""
        tasks, cluster = self._gateway.tasks, self._gateway.cluster
        assert cluster is not None, "there are other nodes"
        while True:
            asked_s = self._gateway.clock.monotonic_s()
            try:
                await tasks.within(PATIENCE_S, cluster.read_barrier())
                self._refresh()
                self._seen_s = asked_s
            except (OperatingError, TimeoutError):
                pass  # it is out of date before long
            await tasks.sleep(LOOK_S)
