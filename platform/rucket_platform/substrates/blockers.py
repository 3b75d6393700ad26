"""Waits for a cluster to allow an action, for as long as the cluster makes progress."""

from __future__ import annotations

import logging
import time
from contextlib import contextmanager, nullcontext
from dataclasses import dataclass
from typing import TYPE_CHECKING

if TYPE_CHECKING:
    from collections.abc import Callable, Iterator
    from contextlib import AbstractContextManager

    from rucket_platform.errors import PlatformError

_STALLED_REPAIR_S = 600.0
_HOST_OFF_S = 15.0
_PAUSE_S = 0.25
_PAUSE_S_MAX = 2.0

_logger = logging.getLogger(__name__)


@dataclass(frozen=True, slots=True)
class Blocker:
    """The reason why an action has to wait.

    Attributes:
        reason: Complete sentences that also explain what the operator can do.
        backlog: The amount of background work that will clear the blocker, or None if there
            is no such work.
        is_host_off: Whether a host is unreachable, which waiting is unlikely to fix.
    """

    reason: str
    backlog: int | None = None
    is_host_off: bool = False


@contextmanager
def when_unblocked(
    find_blocker: Callable[[], Blocker | None],
    *,
    title: str,
    wait_timeout_s: float,
    refuse: Callable[[str], PlatformError],
    lock: Callable[[], AbstractContextManager[None]] = nullcontext,
) -> Iterator[None]:
    """Wait until the check function reports no blocker, and then run the block.

    The lock is held from the successful check until the end of the block.

    The lock is released between checks, because another node's restart may clear the blocker.
    Time spent waiting for the lock does not count toward the timeout.

    Args:
        title: The start of the progress messages.
        wait_timeout_s: How long to wait for a blocker to clear. If background work will clear the
            blocker, the wait continues for as long as the backlog keeps shrinking.
        refuse: Builds the error from the last blocker's reason.
    """
    waited_s, pause_s = 0.0, _PAUSE_S
    smallest_backlog: int | None = None
    while True:
        with lock():
            started_s = time.monotonic()
            blocker = find_blocker()
            if blocker is None:
                yield
                return
        _logger.info("%s: %s", title, blocker.reason)
        limit_s = min(wait_timeout_s, _HOST_OFF_S) if blocker.is_host_off else wait_timeout_s
        if blocker.backlog is not None:
            limit_s = max(wait_timeout_s, _STALLED_REPAIR_S)
            # A backlog of 0 means that the work has not been counted yet.
            if blocker.backlog and (smallest_backlog is None or blocker.backlog < smallest_backlog):
                smallest_backlog, waited_s = blocker.backlog, 0.0
        if waited_s >= limit_s:
            raise refuse(blocker.reason)
        time.sleep(pause_s)
        pause_s = min(pause_s * 1.5, _PAUSE_S_MAX)
        waited_s += time.monotonic() - started_s


def wait_until_unblocked(
    find_blocker: Callable[[], Blocker | None],
    *,
    title: str,
    wait_timeout_s: float,
    refuse: Callable[[str], PlatformError],
) -> None:
    """Return once `find_blocker` reports no blocker.

    See `when_unblocked` for a description of the arguments.
    """
    with when_unblocked(find_blocker, title=title, wait_timeout_s=wait_timeout_s, refuse=refuse):
        return
