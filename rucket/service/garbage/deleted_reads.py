"""Aborts the reads of deleted objects before their data fills the disk.

A read keeps its own blobs, and no quota counts them once the object is deleted. A client could
therefore fill the disk by starting a slow download of each version before it is overwritten. The
reads of a gateway may keep only as much deleted data as the node has left for new objects. A single
deleted version is always kept, so that a lone download survives even on a full disk.
"""

from __future__ import annotations

import logging
from collections import Counter
from dataclasses import dataclass, field
from typing import TYPE_CHECKING, Final

from rucket.model.errors import OperatingError
from rucket.ports.index import Table, preload
from rucket.state.rows import reference_count

if TYPE_CHECKING:
    from collections.abc import Callable, Sequence

    from rucket.model.names import BlobId
    from rucket.model.records import ObjectMetadata
    from rucket.ports.index import Snapshot
    from rucket.ports.tasks import Task
    from rucket.service.context import ServiceContext
    from rucket.service.data.open_readers import LongRead

CHECK_INTERVAL_S: Final = 5.0
_BLOBS_PER_QUERY: Final = 500

_logger = logging.getLogger(__name__)


@dataclass(slots=True)
class _ReadVersion:
    """A version and its open reads. Its whole size counts, because a short range can keep a large
    blob.
    """

    metadata: ObjectMetadata
    reads: list[LongRead] = field(default_factory=list)


class DeletedReadLimit:
    """Enforces the limit for one gateway process.

    Args:
        available_bytes: Returns the space that this node has for new objects of a storage class,
            or None if the space is unknown. The call blocks.
    """

    def __init__(
        self, context: ServiceContext, available_bytes: Callable[[str], int | None]
    ) -> None:
        self._context = context
        self._available_bytes = available_bytes
        self._task: Task[None] | None = None
        self._due_s = 0.0
        self._was_exceeded = False

    def poll(self) -> None:
        """Starts a check in the background if one is due."""
        context = self._context
        if len(context.readers.pinned_reads) < 2:  # noqa: PLR2004 - one version is always kept
            self._was_exceeded = False
        elif context.clock.monotonic_s() >= self._due_s and (not self._task or self._task.done()):
            self._due_s = context.clock.monotonic_s() + CHECK_INTERVAL_S
            self._task = context.tasks.spawn(self._check(), "limit reads of deleted objects")

    async def _check(self) -> None:
        try:
            excess = await self._find_excess()
        except OperatingError as error:
            _logger.warning("cannot check the space that reads of deleted objects use: %s", error)
            return
        # A single measurement may only show garbage that is about to be collected.
        is_confirmed, self._was_exceeded = self._was_exceeded, bool(excess)
        if not excess or not is_confirmed:
            return
        for version in excess:
            for read in version.reads:
                read.abort()
        _logger.warning(
            "aborted the downloads or copies of %d deleted objects with %d bytes, because this "
            "node is short of space",
            len(excess),
            _size_bytes(excess),
        )

    async def _find_excess(self) -> list[_ReadVersion]:
        """Returns the deleted versions whose reads must end."""
        by_name: dict[tuple[int, bytes], _ReadVersion] = {}
        for read, metadata in self._context.readers.pinned_reads.items():
            name = metadata.hlc, metadata.version_id
            by_name.setdefault(name, _ReadVersion(metadata)).reads.append(read)
        excess: list[_ReadVersion] = []
        for storage_class in sorted({each.metadata.storage_class for each in by_name.values()}):
            versions = [it for it in by_name.values() if it.metadata.storage_class == storage_class]
            space = await self._context.tasks.run_blocking(self._available_bytes, storage_class)
            if space is not None and len(versions) > 1 and _size_bytes(versions) > space:
                deleted = [each for each in versions if await self._is_deleted(each)]
                excess += _choose_excess(deleted, space)
        return excess

    async def _is_deleted(self, version: _ReadVersion) -> bool:
        blob_ids = list(dict.fromkeys(each for read in version.reads for each in read.blob_ids))
        for start in range(0, len(blob_ids), _BLOBS_PER_QUERY):
            batch = blob_ids[start : start + _BLOBS_PER_QUERY]
            if await self._context.index.query(_is_any_unreferenced, batch):
                return True
            await self._context.tasks.sleep(0)
        return False


def _is_any_unreferenced(snapshot: Snapshot, blob_ids: Sequence[BlobId]) -> bool:
    preload(snapshot, [Table.BLOB_REFERENCES], blob_ids)
    return not all(reference_count(snapshot, each) for each in blob_ids)


def _choose_excess(deleted: list[_ReadVersion], available_bytes: int) -> list[_ReadVersion]:
    """Chooses versions until the rest is no larger than the space that is then available.

    The owner who keeps the most data comes first, and each owner's oldest read comes first.
    """
    by_owner = Counter[str]()
    for each in deleted:
        by_owner[each.metadata.owner_id] += each.metadata.size_bytes
    kept_bytes, chosen = _size_bytes(deleted), []
    for each in sorted(deleted, key=lambda version: -by_owner[version.metadata.owner_id])[:-1]:
        if kept_bytes <= available_bytes:
            break
        chosen.append(each)
        kept_bytes -= each.metadata.size_bytes
        available_bytes += each.metadata.size_bytes
    return chosen


def _size_bytes(versions: Sequence[_ReadVersion]) -> int:
    return sum(each.metadata.size_bytes for each in versions)
