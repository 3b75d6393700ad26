"""Serializes restarts across a deployment, covering both host nodes and Kubernetes regions."""

from __future__ import annotations

import threading
from collections import Counter
from contextlib import contextmanager
from typing import TYPE_CHECKING

if TYPE_CHECKING:
    from collections.abc import Iterator


class RestartLock:
    """A lock that lets one node restart at a time, region by region.

    Attributes:
        failed_nodes: For each stack whose rolling update has halted, the node that failed.
    """

    def __init__(self) -> None:
        self._condition = threading.Condition()
        self._is_held = False
        self._region = ("", "")
        self._waiting: Counter[tuple[str, str]] = Counter()
        self.failed_nodes: dict[str, str] = {}

    @property
    def waiting_count(self) -> int:
        """The number of nodes that are waiting to restart."""
        with self._condition:
            return self._waiting.total()

    @contextmanager
    def acquire(self, region: tuple[str, str]) -> Iterator[None]:
        """Wait until a node of `region` may restart, and hold the lock during the block.

        Priority goes to nodes in the same region as the previous lock holder.
        """

        def is_next() -> bool:
            return not self._is_held and (region == self._region or not self._waiting[self._region])

        with self._condition:
            self._waiting[region] += 1
            self._condition.wait_for(is_next)
            self._waiting[region] -= 1
            self._is_held, self._region = True, region
        try:
            yield
        finally:
            with self._condition:
                self._is_held = False
                self._condition.notify_all()
