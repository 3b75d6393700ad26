"""Copies the readable blobs off a read-only device, so that the device can be removed.

For each referenced blob that the device should have:

1. Skip the blob if a device that stays in use has an intact copy.
2. Copy the blob, verifying each block, then link and sync the copy. Log and skip unreadable blobs.
3. Remove the copy if the blob is no longer referenced.

Nothing is deleted from the source device, which may refuse deletes, and clients continue to read
from it. Because the device's contents do not change, each blob needs to be checked only once per
server run. Deleted blobs are not copied, even if the device still has them. A crash at any step is
safe. A skipped blob stops counting once it has been deleted or repaired.

On a cluster node, the index does not show which blobs the device should have. The index also
references the blobs of other nodes, and it may lag behind the cluster. A cluster node therefore
copies every blob that is on the device, and leaves unreferenced copies to orphan collection.
"""

from __future__ import annotations

import logging
from functools import partial
from typing import TYPE_CHECKING, Final

from rucket import blob_deletion
from rucket.model.errors import CorruptionError, DeviceError, FilePermissionError, NoFreeDiskError
from rucket.model.identifiers.slot_ids import blob_of
from rucket.model.names import BlobId
from rucket.store.blobs.blob_ids import BlobKind
from rucket.store.blobs.evacuation.draining import copy_blob, has_intact_copy, source_reader
from rucket.store.blobs.evacuation.hidden_fragments import (
    WAITING_REASON,
    DrainAction,
    IsCounted,
    drain_action,
)
from rucket.store.blobs.passes import BYTES_PER_STEP

if TYPE_CHECKING:
    from collections.abc import Callable, Iterator

    from rucket.observe.metrics.device_metrics import DeviceDrainMetrics
    from rucket.store.blobs.device_blobs import DeviceBlobs
    from rucket.store.blobs.node_blobs import NodeBlobs

    BlobsByPrefix = Callable[[bytes], Iterator[bytes]]
    """Returns the referenced blob IDs that start with a prefix."""

    _Work = Callable[[], Iterator[int]]
    """Starts or restarts the work on one blob. The iterator yields the cost of each step."""

_CHECK_COST_BYTES: Final = 64 * 1024
_LOOKUP_COST_BYTES: Final = 4096

_logger = logging.getLogger(__name__)


class DeviceRescue:
    """Copies a device's blobs to other devices in bounded steps. Blocking and not thread-safe.

    Args:
        source: The blobs of the device. No process may write new blobs to the device.
        referenced_blobs: Looks up the referenced blobs in the index.
        is_surplus: Returns whether the cluster has a file's blob in full without that file.

    Attributes:
        is_complete: Whether all referenced blobs exist on other devices.
        stuck_count: The number of blobs that the last pass could not copy.
    """

    def __init__(
        self,
        number: int,
        source: DeviceBlobs,
        node_blobs: NodeBlobs,
        referenced_blobs: BlobsByPrefix,
        observer: DeviceDrainMetrics,
        is_counted: IsCounted = lambda _file_id, _header: False,
        is_surplus: Callable[[BlobId], bool] = lambda _: False,
    ) -> None:
        self._is_surplus = is_surplus
        self._is_counted = is_counted
        self._deferred: set[BlobId] = set()
        self.is_complete = False
        self.stuck_count = 0
        self._number = number
        self._source = source
        self._node_blobs = node_blobs
        self._referenced_blobs = referenced_blobs
        self._observer = observer
        self._skipped: dict[BlobId, None] = {}
        self._has_listing_failed = False
        self._work = self._plan()
        self._current: _Work | None = None
        self._running: Iterator[int] = iter(())

    def step(self) -> int:
        """Performs a bounded amount of work.

        Returns:
            The number of bytes read and written, or 0 when every blob has been checked.

        Raises:
            CorruptionError: Index rows cannot be read. The next step starts over.
            DeviceError: No other device accepts blobs. The next step retries the same blob.
            StorageFullError: The other devices are full. The next step retries the same blob.
        """
        cost_bytes = 0
        while cost_bytes < BYTES_PER_STEP:
            if self._current is None and not self._start_next():
                self._finish_pass()
                return 0
            try:
                cost_bytes += next(self._running)
            except StopIteration:
                self._current = None
            except BaseException:
                assert self._current is not None
                self._running = self._current()
                raise
        return cost_bytes

    def _start_next(self) -> bool:
        try:
            self._current = next(self._work, None)
            if self._current is None and not self.is_complete:
                self._node_blobs.require_present(self._number)
        except BaseException:
            self._work, self._skipped, self._has_listing_failed = self._plan(), {}, False
            raise
        if self._current is None:
            return False
        self._running = self._current()
        return True

    def _finish_pass(self) -> None:
        skipped_count = len(self._skipped) + self._has_listing_failed
        self._observer.passed(skipped_count)
        self.stuck_count = skipped_count
        self.is_complete = not skipped_count
        self._work = (partial(self._review, blob_id) for blob_id in list(self._skipped))

    def _plan(self) -> Iterator[_Work]:
        """Yields the work for each blob that the device has or should have."""
        is_cluster_node = self._node_blobs.has_replicas
        prefixes = tuple(bytes([kind, self._number]) for kind in BlobKind)
        handle = self._rescue_if_stored if is_cluster_node else self._rescue
        # The index also finds the blobs that a listing omits because their headers are unreadable.
        for prefix in prefixes:
            yield from (partial(handle, BlobId(each)) for each in self._referenced_blobs(prefix))
        source = self._source
        try:
            for store in (source,) if is_cluster_node else (source.files, source.mirrors):
                for blob_id, _ in store.walk_ids(None):
                    if is_cluster_node or (
                        not blob_id.startswith(prefixes) and self._is_referenced(blob_id)
                    ):
                        yield partial(handle, blob_id)
        except FilePermissionError:
            raise
        except (DeviceError, FileNotFoundError) as error:
            self._has_listing_failed = True
            self._log_failure("the replicas and relocated blobs", error)

    def _rescue_if_stored(self, blob_id: BlobId) -> Iterator[int]:
        yield _LOOKUP_COST_BYTES
        try:
            self._source.open(blob_id).close()
        except FileNotFoundError:
            return  # If this node should hold the blob, repair fetches it from another node.
        except CorruptionError, DeviceError:
            pass  # `_rescue` reports the error, unless another device has a copy.
        if blob_id not in self._skipped:
            yield from self._rescue(blob_id)

    def _review(self, blob_id: BlobId) -> Iterator[int]:
        yield _LOOKUP_COST_BYTES
        if self._is_surplus(blob_id):  # The file cannot be deleted from a read-only device.
            self._skipped.pop(blob_id, None)
        elif blob_id in self._deferred:
            self._skipped.pop(blob_id, None)
            yield from self._rescue(blob_id)
        elif not self._is_referenced(blob_id) or (
            yield from has_intact_copy(self._node_blobs, self._number, blob_id)
        ):
            self._skipped.pop(blob_id, None)

    def _is_referenced(self, blob_id: BlobId) -> bool:
        return any(True for _ in self._referenced_blobs(blob_of(blob_id)))

    def _log_failure(self, description: str, error: Exception | str) -> None:
        _logger.error(
            "failed device %d: cannot copy %s to other devices: %s",
            self._number,
            description,
            error,
        )

    def _skip_blob(self, blob_id: BlobId, error: Exception | str) -> None:
        if self._is_referenced(blob_id):  # Otherwise, the blob was deleted in the meantime.
            self._skipped[blob_id] = None
            self._log_failure(f"blob {blob_id.hex()}", error)

    def _rescue(self, blob_id: BlobId) -> Iterator[int]:
        yield _CHECK_COST_BYTES
        action = drain_action(self._node_blobs, self._number, blob_id, self._is_counted)
        if action is not DrainAction.COPY:
            self._deferred.add(blob_id)  # The file on another device is not a copy.
        if action is DrainAction.WAIT:
            self._skip_blob(blob_id, WAITING_REASON)
            return
        if action is DrainAction.DISCARD or (
            action is DrainAction.COPY
            and (yield from has_intact_copy(self._node_blobs, self._number, blob_id))
        ):
            return
        try:
            reader = self._source.open(blob_id)
        except FilePermissionError:
            raise  # The blob can be moved once its owner is corrected.
        except (CorruptionError, DeviceError, FileNotFoundError) as error:
            self._skip_blob(blob_id, error)
            return
        try:
            read = source_reader(reader.read, blob_id)
            is_copied = yield from copy_blob(
                self._node_blobs, self._number, blob_id, reader.size_bytes, read, self._is_counted
            )
        except (CorruptionError, NoFreeDiskError) as error:
            if isinstance(error, NoFreeDiskError):
                self._deferred.add(blob_id)  # A disk may respond again, or regain free space.
            self._skip_blob(blob_id, error)
            return
        finally:
            reader.close()
        if not is_copied:
            self._deferred.add(blob_id)
            self._skip_blob(blob_id, "another job is changing its files, so it will be retried")
        elif self._node_blobs.has_replicas or self._is_referenced(blob_id):
            self._observer.moved(reader.size_bytes)
        else:  # The blob was deleted during the copy, possibly before the copy was linked.
            blob_deletion.remove_device_copies(self._node_blobs, self._number, blob_id)
