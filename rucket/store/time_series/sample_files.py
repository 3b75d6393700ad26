"""Stores a node's request and capacity statistics in one ring file for each time range.

The offset of a sample is computed from its time, so a file never grows beyond its range and needs
no header. After the ring wraps around, an outdated record is recognized by its start time.
"""

from __future__ import annotations

from contextlib import closing
from typing import TYPE_CHECKING, Final

import msgspec

from rucket.ports.monitoring import RANGES, Sample, TimeRange, Traffic, Usage
from rucket.store.time_series.records import RecordFormat, open_for_writing

if TYPE_CHECKING:
    from collections.abc import Sequence

    from rucket.ports.disk import Disk

_USAGE_END: Final = 2 + len(Usage.__struct_fields__)
_FORMAT: Final = RecordFormat(_USAGE_END + len(Traffic().numbers()))
_SPARE_STEPS: Final = 2


class SampleFiles:
    """The ring files in `directory`. Only one process may write. All methods block."""

    def __init__(self, disk: Disk, directory: str) -> None:
        self._disk = disk
        self._directory = directory

    def add(self, time_s: int, covered_ms: int, traffic: Traffic, usage: Usage) -> None:
        """Records a measurement taken at `time_s` in the history of every time range.

        Raises:
            StorageFullError, DeviceError: a file cannot be written.
        """
        for name, time_range in RANGES.items():
            sample = Sample(time_s - time_s % time_range.step_s, covered_ms, traffic, usage)
            self._merge(name, [sample])

    def add_idle(self, start_s: int, end_s: int, usage: Usage) -> None:
        """Records a period without requests. Raises the same errors as `add`."""
        for name, time_range in RANGES.items():
            step_s, first_s = time_range.step_s, max(start_s, end_s - time_range.span_s)
            samples = [
                Sample(each, covered_s * 1000, Traffic(), usage)
                for each in range(first_s - first_s % step_s, end_s, step_s)
                if (covered_s := min(each + step_s, end_s) - max(each, first_s)) > 0
            ]
            self._merge(name, samples)

    def _merge(self, range_name: str, samples: Sequence[Sample]) -> None:
        """Adds each sample to the stored sample that has the same start."""
        time_range, name = RANGES[range_name], _file_name(range_name)
        with closing(open_for_writing(self._disk, self._directory, name)) as file:
            for sample in samples:
                step = sample.start_s // time_range.step_s
                offset = step % _step_count(time_range) * _FORMAT.size_bytes
                is_written = file.size_bytes() >= offset + _FORMAT.size_bytes
                data = file.read_at(offset, _FORMAT.size_bytes) if is_written else b""
                merged = sample
                for earlier in map(_decode, _FORMAT.decode(data)):
                    if earlier.start_s == sample.start_s:
                        total_ms = earlier.covered_ms + sample.covered_ms
                        traffic = earlier.traffic.plus(sample.traffic)
                        merged = Sample(sample.start_s, total_ms, traffic, sample.usage)
                file.write_at(offset, [_encode(merged)])

    def read(self, range_name: str) -> list[Sample]:
        """Returns the samples for a time range in chronological order."""
        path = f"{self._directory}/{_file_name(range_name)}"
        records = _FORMAT.read(self._disk, path, _step_count(RANGES[range_name]))
        return [_decode(each) for each in sorted(records)]


def _file_name(range_name: str) -> str:
    return f"{range_name}.v1"


def _step_count(time_range: TimeRange) -> int:
    return time_range.span_s // time_range.step_s + _SPARE_STEPS


def _encode(sample: Sample) -> bytes:
    usage = msgspec.structs.astuple(sample.usage)
    return _FORMAT.encode((sample.start_s, sample.covered_ms, *usage, *sample.traffic.numbers()))


def _decode(numbers: Sequence[int]) -> Sample:
    usage = Usage(*numbers[2:_USAGE_END])
    return Sample(numbers[0], numbers[1], Traffic.of(numbers[_USAGE_END:]), usage)
