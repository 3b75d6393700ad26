"""Reads a few stored blobs in the way that clients would, to learn whether objects are readable.

Counting failed disks cannot show that. Repair may have replaced their data long ago, and a new disk
works although it is still empty.
"""

from __future__ import annotations

from contextlib import closing
from itertools import groupby
from operator import itemgetter
from typing import TYPE_CHECKING, Final, NamedTuple

from rucket.model.errors import CorruptionError, DeviceError, OverloadedError
from rucket.model.identifiers.slot_ids import layout_of
from rucket.model.names import BlobId
from rucket.ports.index import Table
from rucket.ports.tasks import for_each_concurrently
from rucket.service.data.blocking_work import BlockingWork
from rucket.state.rows import filter_referenced

if TYPE_CHECKING:
    from collections.abc import Collection

    from rucket.ports.blobs import Blobs
    from rucket.ports.index import Snapshot
    from rucket.service.context import ServiceContext

SAMPLES_PER_KIND: Final = 8

_BYTE_VALUES: Final = 256


class BlobSample(NamedTuple):
    """The blobs that were tried, and those among them that could not be read."""

    tried: Collection[BlobId] = ()
    unreadable: Collection[BlobId] = ()

    @property
    def is_mostly_unreadable(self) -> bool:
        """Whether most erasure-coded blobs, or most other blobs, are unreadable.

        The two groups count separately, because they survive different failures.
        """
        return any(
            2 * _count(self.unreadable, is_coded=is_coded) > _count(self.tried, is_coded=is_coded)
            for is_coded in (True, False)
        )


def _count(blob_ids: Collection[BlobId], *, is_coded: bool) -> int:
    return sum((layout_of(each) is not None) == is_coded for each in blob_ids)


async def read_sample(context: ServiceContext) -> BlobSample:
    """Reads the first byte of each sampled blob. A device that hangs delays the result.

    Raises:
        OperatingError: The index cannot be read.
    """
    blobs, tasks = context.blobs, context.tasks
    tried, failed = await context.index.query(choose_blobs), []

    async def read(blob_id: BlobId) -> None:
        device = blobs.device_of(blob_id)
        try:
            await BlockingWork(tasks, "sample blob", device, _read_start, blobs, blob_id).result()
        except OverloadedError:
            pass
        except (FileNotFoundError, CorruptionError, DeviceError) as error:
            if not (isinstance(error, DeviceError) and error.is_inconclusive):
                failed.append(blob_id)

    await for_each_concurrently(tasks, tried, read, SAMPLES_PER_KIND)
    # A blob may have been deleted since it was chosen.
    return BlobSample(tried, await context.index.query(filter_referenced, failed))


def _read_start(blobs: Blobs, blob_id: BlobId) -> None:
    with closing(blobs.open(blob_id)) as reader:
        reader.read(0, min(1, reader.size_bytes))


def choose_blobs(snapshot: Snapshot) -> list[BlobId]:
    """Returns blobs of each kind, spread over the devices and the random parts of the IDs.

    The choice is deterministic, so that all gateways reach the same conclusion.
    """
    chosen: dict[bytes, None] = {}
    for _, of_kind in groupby(_first_blobs(snapshot), itemgetter(0)):
        firsts = list(of_kind)
        for number in range(SAMPLES_PER_KIND):
            first = firsts[number * len(firsts) // SAMPLES_PER_KIND]
            start = first[:2] + bytes([number * _BYTE_VALUES // SAMPLES_PER_KIND])
            rows = snapshot.scan(Table.BLOB_REFERENCES, start, _end_of_device(first), 1)
            chosen[rows[0][0] if rows else first] = None
    return [BlobId(each) for each in chosen]


def _first_blobs(snapshot: Snapshot) -> list[bytes]:
    """Returns the first ID of each kind and device, which are the first two bytes of an ID."""
    firsts, start = [], b""
    while rows := snapshot.scan(Table.BLOB_REFERENCES, start, None, 1):
        firsts.append(rows[0][0])
        start = _end_of_device(firsts[-1])
    return firsts


def _end_of_device(blob_id: bytes) -> bytes:
    """Returns the key that follows all IDs with the same kind and device."""
    return (int.from_bytes(blob_id[:2]) + 1).to_bytes(2)
