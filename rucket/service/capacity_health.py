"""Reports a cluster node as not ready when it is full, so that clients use a node with free space.

A readiness probe does not wait for the capacity check, because devices and other nodes may be slow.
The check runs on its own schedule instead. Each probe reaches only one of many gateways, so if
probes triggered the check, the other gateways would be left with stale results.
"""

from __future__ import annotations

from typing import TYPE_CHECKING, Final, NoReturn

from rucket.model.errors import OperatingError

if TYPE_CHECKING:
    from collections.abc import Callable

    from rucket.ports.tasks import Tasks

CHECK_INTERVAL_S: Final = 2.0


class CapacityHealth:
    """Checks the capacity periodically, starting with the first readiness probe.

    Args:
        is_full_unlike_peers: Returns whether this node is full while most other nodes are not.
            The call is blocking.
    """

    def __init__(self, is_full_unlike_peers: Callable[[], bool], tasks: Tasks) -> None:
        self._is_full_unlike_peers = is_full_unlike_peers
        self._tasks = tasks
        self._is_checking = False
        self._was_full_unlike_peers = False

    def is_healthy(self) -> bool:
        """Returns False if, at the last check, this node was full and most other nodes were not."""
        if not self._is_checking:
            self._is_checking = True
            self._tasks.spawn(self._check_periodically(), "room-health")
        return not self._was_full_unlike_peers

    async def _check_periodically(self) -> NoReturn:
        try:
            while True:
                try:
                    self._was_full_unlike_peers = await self._tasks.run_blocking(
                        self._is_full_unlike_peers
                    )
                except OperatingError:
                    self._was_full_unlike_peers = (
                        False  # The next write will hit the error and report it.
                    )
                await self._tasks.sleep(CHECK_INTERVAL_S)
        finally:
            self._is_checking = False
