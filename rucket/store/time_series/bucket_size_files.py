"""Stores the size of each bucket over time, in one small file for each bucket.

A record is appended only if the size has changed, so idle buckets cause no writes. A full file is
downsampled to the resolution used by the charts for each time range.
"""

from __future__ import annotations

from contextlib import closing, suppress
from typing import TYPE_CHECKING, Final

import msgspec

from rucket.model import layout
from rucket.ports.monitoring import RANGES, BucketSize
from rucket.store.small_documents import list_directory_or_empty, replace_small_file
from rucket.store.time_series.records import RecordFormat, open_for_writing

if TYPE_CHECKING:
    from collections.abc import Mapping, Sequence

    from rucket.ports.disk import Disk

BUCKET_COUNT_MAX: Final = 2000
RECORD_COUNT_MAX: Final = 800
"""The record count at which a file is downsampled. At most 680 records remain afterwards."""

_FORMAT: Final = RecordFormat(len(BucketSize.__struct_fields__))
_RETAINED_RANGES: Final = tuple(RANGES[name] for name in ("24h", "7d", "30d"))
_EMPTY: Final = (0, 0, 0)


class BucketSizeFiles:
    """The bucket size files in `directory`. Only one process may write. All methods block."""

    def __init__(self, disk: Disk, directory: str) -> None:
        self._disk = disk
        self._directory = directory
        self._last: dict[int, tuple[int, ...]] | None = None

    def read(self, bucket_id: int) -> list[BucketSize]:
        """Returns the recorded sizes of a bucket in the order in which they were written."""
        records = _FORMAT.read(self._disk, self._path(bucket_id), RECORD_COUNT_MAX)
        return [BucketSize(*each) for each in records]

    def record(self, sizes: Mapping[int, BucketSize]) -> None:
        """Records the current sizes of all buckets by ID, and forgets the deleted buckets.

        A bucket is tracked once it is no longer empty. At most `BUCKET_COUNT_MAX` buckets are
        tracked. When a tracked bucket is deleted, the largest untracked bucket replaces it.

        Raises:
            StorageFullError, DeviceError: a file cannot be written.
        """
        if self._last is None:
            self._last = self._read_last()
        last = self._last
        for bucket_id in last.keys() - sizes.keys():
            with suppress(FileNotFoundError):
                self._disk.remove(self._path(bucket_id))
            del last[bucket_id]
        for bucket_id, size in sorted(sizes.items(), key=lambda each: -each[1].size_bytes):
            can_track = bucket_id in last or len(last) < BUCKET_COUNT_MAX
            if can_track and _values(size) != last.get(bucket_id, _EMPTY):
                self._append(bucket_id, size)
                last[bucket_id] = _values(size)

    def _read_last(self) -> dict[int, tuple[int, ...]]:
        last = {}
        for name in list_directory_or_empty(self._disk, self._directory, layout.BUCKET_SIZES):
            bucket_id = int(name.partition(".")[0])
            sizes = self.read(bucket_id)
            last[bucket_id] = _values(sizes[-1]) if sizes else ()
        return last

    def _append(self, bucket_id: int, size: BucketSize) -> None:
        with closing(open_for_writing(self._disk, self._directory, f"{bucket_id}.v1")) as file:
            count = file.size_bytes() // _FORMAT.size_bytes  # A torn record is overwritten.
            if count < RECORD_COUNT_MAX:
                file.write_at(count * _FORMAT.size_bytes, [_encode(size)])
                return
        retained = _downsample([*self.read(bucket_id), size], size.time_s)
        replace_small_file(self._disk, self._path(bucket_id), b"".join(map(_encode, retained)))

    def _path(self, bucket_id: int) -> str:
        return f"{self._directory}/{bucket_id}.v1"


def _values(size: BucketSize) -> tuple[int, ...]:
    return msgspec.structs.astuple(size)[1:]


def _encode(size: BucketSize) -> bytes:
    return _FORMAT.encode(msgspec.structs.astuple(size))


def _downsample(sizes: Sequence[BucketSize], now_s: int) -> list[BucketSize]:
    """Downsamples a bucket's size history, keeping the last sample in each chart interval.

    The last sample before the start of the longest time range is also kept. Samples with future
    timestamps are dropped, because they were recorded while the clock was wrong.
    """
    retained: dict[tuple[int, int], BucketSize] = {}
    for size in sizes:
        age_s = now_s - size.time_s
        if age_s >= 0:
            step_s = next((each.step_s for each in _RETAINED_RANGES if age_s <= each.span_s), 0)
            retained[step_s, size.time_s // step_s if step_s else 0] = size
    return sorted(retained.values(), key=lambda size: size.time_s)
