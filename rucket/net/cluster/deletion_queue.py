"""Sends deletions to a peer in batches, on a temporary thread."""

from __future__ import annotations

import logging
import threading
from collections import deque
from contextlib import suppress
from typing import TYPE_CHECKING, Final

from rucket.model.errors import DeviceError
from rucket.model.messages.replica_messages import (
    IDS_PER_REQUEST_MAX,
)
from rucket.net.elastic_threads import ElasticThreads

if TYPE_CHECKING:
    from collections.abc import Callable, Sequence

    from rucket.model.names import BlobId

PENDING_DELETES_MAX: Final = 100_000

_logger = logging.getLogger(__name__)


class DeletionQueue:
    """The blobs that wait to be deleted on one peer. Thread-safe.

    The peer later removes a blob as an orphan if the blob's deletion is dropped or fails.

    Args:
        delete: deletes a batch of blobs on the peer. This call blocks, and may raise `DeviceError`.
    """

    def __init__(self, name: str, delete: Callable[[Sequence[BlobId]], None]) -> None:
        self._delete = delete
        self._lock = threading.Lock()
        self._pending: deque[BlobId] = deque()
        self._is_deleting = False
        self._thread = ElasticThreads(1, f"copies-{name}")

    def add(self, blob_ids: Sequence[BlobId]) -> None:
        """Queues blobs for deletion, unless the queue is full. Does not block."""
        with self._lock:
            if len(self._pending) > PENDING_DELETES_MAX:
                return
            self._pending.extend(blob_ids)
            should_start, self._is_deleting = not self._is_deleting, True
        if should_start:
            with suppress(RuntimeError):  # this queue is being closed
                self._thread.submit(self._run)

    def close(self) -> None:
        """Waits until the queued deletions have been sent or have failed."""
        self._thread.close()

    def _run(self) -> None:
        while True:
            with self._lock:
                count = min(len(self._pending), IDS_PER_REQUEST_MAX)
                batch = [self._pending.popleft() for _ in range(count)]
                if not batch:
                    self._is_deleting = False
                    return
            try:
                self._delete(batch)
            except DeviceError as error:
                _logger.info(
                    "failed to delete %d blobs, which will be removed later as orphans: %s",
                    count,
                    error,
                )
