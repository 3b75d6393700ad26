"""Stores a node's request and capacity statistics in one ring file for each time range.

The offset of a sample is computed from its time, so a file never grows beyond its range and needs
no header. After the ring wraps around, an outdated record is recognized by its start time.
"""

from __future__ import annotations

from contextlib import closing
from typing import TYPE_CHECKING, Final

import msgspec

from rucket.ports.monitoring import RANGES, Sample, TimeRange, Traffic, Usage
from rucket.store.history.records import RecordFormat, open_for_writing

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
            step = time_s // time_range.step_s
            sample = Sample(step * time_range.step_s, covered_ms, traffic, usage)
            offset = step % _step_count(time_range) * _FORMAT.size_bytes
            with closing(open_for_writing(self._disk, self._directory, _file_name(name))) as file:
                is_written = file.size_bytes() >= offset + _FORMAT.size_bytes
                data = file.read_at(offset, _FORMAT.size_bytes) if is_written else b""
                for earlier in map(_decode, _FORMAT.decode(data)):
                    if earlier.start_s == sample.start_s:
                        total_ms = earlier.covered_ms + covered_ms
                        sample = Sample(
                            sample.start_s, total_ms, earlier.traffic.plus(traffic), usage
                        )
                file.write_at(offset, [_encode(sample)])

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
