"""Copies the quarantined files of a drained device to a device that stays in use.

The intact blocks of such a file may be the last data of an object. A file is left behind if its
blob has been deleted, or if the node has an intact copy.
"""

from __future__ import annotations

import logging
from typing import TYPE_CHECKING, Final

from rucket.model.errors import CorruptionError, DeviceUnavailableError
from rucket.model.identifiers.slot_ids import blob_of
from rucket.store.blobs.evacuation.draining import has_intact_copy
from rucket.store.blobs.passes import PassRunner

if TYPE_CHECKING:
    from collections.abc import Iterator

    from rucket.model.names import BlobId
    from rucket.observe.metrics.device_metrics import DeviceDrainMetrics
    from rucket.store.blobs.evacuation.rescue import BlobsByPrefix
    from rucket.store.blobs.node_blobs import NodeBlobs
    from rucket.store.blobs.quarantine import NodeQuarantine

_LOOKUP_COST_BYTES: Final = 64 * 1024

_logger = logging.getLogger(__name__)


class QuarantineDrain:
    """Copies one device's quarantine in bounded steps. Blocking and not thread-safe.

    Attributes:
        is_complete: Whether the device's quarantine holds nothing that may still be needed.
        stuck_count: The number of files that the last pass could not read.
    """

    def __init__(
        self,
        number: int,
        quarantine: NodeQuarantine,
        node_blobs: NodeBlobs,
        referenced_blobs: BlobsByPrefix,
        observer: DeviceDrainMetrics,
    ) -> None:
        self.is_complete = False
        self.stuck_count = 0
        self._number = number
        self._quarantine = quarantine
        self._node_blobs = node_blobs
        self._referenced_blobs = referenced_blobs
        self._observer = observer
        self._passes = PassRunner(self._pass)

    def step(self) -> int:
        """See `DeviceDrain.step`."""
        if self.is_complete:
            return 0
        size_bytes = self._passes.step()
        return 0 if self._passes.is_complete else size_bytes

    def _pass(self) -> Iterator[int]:
        stuck_count = 0
        for file_id in self._quarantine.on_device(self._number).blob_ids():
            yield _LOOKUP_COST_BYTES
            try:
                yield from self._copy_if_needed(file_id)
            except CorruptionError as error:
                stuck_count += 1
                _logger.error(  # noqa: TRY400 - the message says it all
                    "draining device %d: cannot copy the quarantined file %s: %s. If you do not "
                    "need its intact blocks, delete it from the device's quarantine directory",
                    self._number,
                    file_id.hex(),
                    error,
                )
        self._node_blobs.require_present(self._number)
        self._observer.passed(stuck_count)
        self.stuck_count, self.is_complete = stuck_count, not stuck_count

    def _copy_if_needed(self, file_id: BlobId) -> Iterator[int]:
        if not any(True for _ in self._referenced_blobs(blob_of(file_id))):
            return
        if (yield from has_intact_copy(self._node_blobs, self._number, file_id)):
            return
        budgets = self._node_blobs.budgets()
        if not budgets:
            raise DeviceUnavailableError(
                f"cannot copy the quarantine of device {self._number}, because no other device is "
                "writable. Repair or add a device"
            )
        if not any(self._quarantine.on_device(each).holds(file_id) for each in budgets):
            target = max(budgets, key=lambda each: budgets[each].free_bytes)
            source = self._quarantine.on_device(self._number)
            yield from source.copy_to(self._quarantine.on_device(target), file_id)
