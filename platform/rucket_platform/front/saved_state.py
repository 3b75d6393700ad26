"""Remembers the clients' region across restarts, and shares it with a standby.

During a restart on a host, two processes serve one port. A process cannot hold the other's clients,
so it moves clients away from a healthy region only while it is alone.
"""

from __future__ import annotations

import fcntl
import logging
from contextlib import contextmanager
from typing import IO, TYPE_CHECKING

from rucket_platform.clients.front_control import read_request, read_routing, write_routing
from rucket_platform.errors import LoadBalancerError
from rucket_platform.front.handover import PostponedError

if TYPE_CHECKING:
    from collections.abc import Iterator
    from pathlib import Path

    from rucket_platform.clients.front_control import PinRequest, Routing

_logger = logging.getLogger(__name__)


class SavedState:
    """The load balancer's state directory. Without a directory, nothing is saved.

    The constructor waits until another process has finished moving its clients.

    Raises:
        LoadBalancerError: The directory cannot be used.
    """

    def __init__(self, directory: Path | None) -> None:
        self._directory = directory
        self._lock: IO[str] | None = None
        self._is_failing = False
        if directory is None:
            return
        try:
            directory.mkdir(mode=0o700, parents=True, exist_ok=True)
            self._lock = (directory / "routing.lock").open("a+")
            fcntl.lockf(self._lock, fcntl.LOCK_SH)
        except OSError as error:
            raise LoadBalancerError(
                f"cannot use the state directory {directory}: {error}. Make it writable, or choose "
                "another --state-dir."
            ) from error

    def close(self) -> None:
        """Release the directory."""
        if self._lock is not None:
            self._lock.close()

    def read(self) -> Routing | None:
        """Return what this process or another process has saved last."""
        if self._directory is None or self._is_failing:
            return None  # After a failed write, the file may be outdated.
        return read_routing(self._directory)

    def request(self) -> PinRequest | None:
        """Return the operator's current request, if there is one."""
        return None if self._directory is None else read_request(self._directory)

    def write(self, routing: Routing) -> None:
        """Save the state. A failure is only logged, because clients must still be served."""
        if self._directory is None:
            return
        try:
            write_routing(self._directory, routing)
        except OSError as error:
            if not self._is_failing:
                _logger.warning(
                    "cannot save the clients' region in %s: %s. Free some space there, or correct "
                    "the permissions",
                    self._directory,
                    error,
                )
            self._is_failing = True
        else:
            self._is_failing = False

    @contextmanager
    def alone(self) -> Iterator[None]:
        """Keep other processes from starting during the block.

        Raises:
            PostponedError: Another process is running.
        """
        if self._lock is None:
            yield
            return
        try:
            fcntl.lockf(self._lock, fcntl.LOCK_EX | fcntl.LOCK_NB)
        except BlockingIOError, PermissionError:
            raise PostponedError("a second load balancer process is running") from None
        try:
            yield
        finally:
            fcntl.lockf(self._lock, fcntl.LOCK_SH)
