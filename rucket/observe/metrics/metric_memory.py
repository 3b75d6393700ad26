"""Stores the metrics of all server processes in memory that they inherit from the supervisor.

prometheus-client's multiprocess mode normally maps files. On a full copy-on-write file system, a
write to such a mapping kills the process with SIGBUS. This module therefore replaces the library's
files with tables of the same names in anonymous memory. Metrics must be constructed after
`MetricMemory.join`, and never at import time.

Memory belongs to a process slot, such as ``gateway-0``. A restarted process continues from its
predecessor's values, so counters never decrease. Only live gauges, which have a mode such as
``livesum``, are removed when a process exits.
"""

from __future__ import annotations

import logging
import mmap
import os
import struct
import threading
from typing import TYPE_CHECKING, ClassVar, Final, NamedTuple, override

from prometheus_client import multiprocess, values
from prometheus_client.registry import Collector

from rucket.model.algorithms.latency_histogram import BUCKET_COUNT
from rucket.observe.metrics.metric_factory import gauge

if TYPE_CHECKING:
    from collections.abc import Iterable, Iterator

    from prometheus_client import Metric

_REGION_BYTES: Final = 32 * 1024 * 1024
"""Enough for about 100,000 series. Pages use memory only after they are written."""

_HEADER_BYTES: Final = 16
_GENERATION, _USED_BYTES = range(2)
_ENTRY: Final = struct.Struct("ddQ")
"""A series' value, timestamp and text length. The padded text is the table's name and the key."""
_WORD_BYTES: Final = 8
_OCCUPANT: Final = struct.Struct("32pQ")
"""The role and the ID of a slot's process. The ID is 0 while the slot is empty."""

_Row = tuple[str, float, float, int]
"""A series' key, value, timestamp and index in `_Region.numbers`."""

_logger = logging.getLogger(__name__)


class ServerProcess(NamedTuple):
    """A running process of a server."""

    role: str
    slot: str
    pid: int


class _Region:
    """An append-only list of series, with one writing process and any number of readers."""

    def __init__(self, size_bytes: int) -> None:
        self._memory = mmap.mmap(-1, size_bytes)
        self._header = memoryview(self._memory)[:_HEADER_BYTES].cast("Q")
        self.numbers = memoryview(self._memory).cast("d")

    def append(self, table: str, key: str) -> int | None:
        """Adds a series, and returns the index of its value, or None if the region is full."""
        text = f"{table} {key}".encode()
        entry = _ENTRY.pack(0, 0, len(text)) + text + bytes(-len(text) % _WORD_BYTES)
        start = _HEADER_BYTES + self._header[_USED_BYTES]
        if start + len(entry) > len(self._memory):
            return None
        self._memory[start : start + len(entry)] = entry
        self._header[_USED_BYTES] += len(entry)  # This publishes the entry, so it comes last.
        return start // _WORD_BYTES

    def clear(self) -> None:
        self._header[_USED_BYTES] = 0
        self._header[_GENERATION] += 1

    def read(self) -> Iterator[tuple[str, _Row]]:
        generation = self._header[_GENERATION]
        data = self._memory[: _HEADER_BYTES + self._header[_USED_BYTES]]
        if generation != self._header[_GENERATION]:
            return  # The region was cleared during the copy.
        offset = _HEADER_BYTES
        while offset < len(data):
            value, timestamp, length = _ENTRY.unpack_from(data, offset)
            start = offset + _ENTRY.size
            table, _, key = data[start : start + length].decode().partition(" ")
            yield table, (key, value, timestamp, offset // _WORD_BYTES)
            offset = start + length + -length % _WORD_BYTES


class _Table:
    """Replaces the library's `MmapedDict` for writers. The library serializes all calls."""

    def __init__(self, region: _Region, name: str) -> None:
        self._region = region
        self._numbers = region.numbers
        self._name = name
        self._indexes = {row[0]: row[3] for table, row in region.read() if table == name}
        self._has_warned = False

    def read_value(self, key: str) -> tuple[float, float]:
        """Returns a series' value and timestamp. The library calls this before the first write."""
        index = self._indexes.get(key) or self._region.append(self._name, key)
        if index is None:
            if not self._has_warned:
                self._has_warned = True
                _logger.warning("This process has too many metric series. New ones are omitted.")
            return 0.0, 0.0
        self._indexes[key] = index
        return self._numbers[index], self._numbers[index + 1]

    def write_value(self, key: str, value: float, timestamp: float) -> None:
        if index := self._indexes.get(key):
            self._numbers[index] = value
            self._numbers[index + 1] = timestamp


class _Snapshot(dict[str, list[_Row]]):
    """Replaces the library's `MmapedDict` for the collector."""

    def read_all_values_from_file(self, name: str) -> list[_Row]:
        return self.pop(name)


class MetricMemory(Collector):
    """The metrics of a server. Create this object before forking.

    Args:
        slots: The names of the process slots.

    Attributes:
        own_latencies: This process's counters for `rucket.model.algorithms.latency_histogram`.
    """

    joined: ClassVar[MetricMemory | None] = None
    """The memory that this process writes to."""

    _merge_lock: ClassVar = threading.Lock()

    def __init__(self, slots: Iterable[str], region_bytes: int = _REGION_BYTES) -> None:
        self._lasting = {slot: _Region(region_bytes) for slot in slots}
        self._live = {slot: _Region(region_bytes) for slot in self._lasting}
        self._latencies = {slot: _new_histogram() for slot in self._lasting}
        self.own_latencies = _new_histogram()
        self._supervisor = ServerProcess("supervisor", "supervisor", os.getpid())
        self._occupants = {slot: mmap.mmap(-1, _OCCUPANT.size) for slot in self._lasting}

    def join(self, slot: str, role: str) -> None:
        """Stores all metrics that this process constructs from now on in the slot's memory.

        Args:
            role: The label under which ``rucket_process_up`` counts this process.
        """
        assert "_" not in slot, "prometheus-client splits table names at underscores"

        def open_table(name: str) -> _Table:
            regions = self._live if name.startswith("gauge_live") else self._lasting
            return _Table(regions[slot], name)

        MetricMemory.joined = self
        self._occupants[slot][:] = _OCCUPANT.pack(role.encode(), os.getpid())
        self.own_latencies = self._latencies[slot]
        os.environ["PROMETHEUS_MULTIPROC_DIR"] = ""  # The library prepends this to table names.
        vars(values)["MmapedDict"] = open_table
        values.ValueClass = values.MultiProcessValue(lambda: slot)  # type: ignore[no-untyped-call]
        running = gauge(
            "rucket_process_up",
            "Number of running server processes, by role.",
            "role",
            mode="livesum",
        )
        running.labels(role).set(1)

    def latencies(self) -> list[int]:
        """Returns the latency histogram of all slots. This is much cheaper than `collect`."""
        return [sum(counts) for counts in zip(*self._latencies.values(), strict=True)]

    def remove_live_gauges(self, slot: str) -> None:
        """Removes the live gauges of a slot whose process has exited."""
        self._live[slot].clear()
        self._occupants[slot][:] = bytes(_OCCUPANT.size)

    def processes(self) -> list[ServerProcess]:
        """Returns the process that created this object, and the process of each occupied slot."""
        found = [self._supervisor]
        for slot, memory in self._occupants.items():
            role, pid = _OCCUPANT.unpack(memory[:])
            if pid:
                found.append(ServerProcess(role.decode(), slot, pid))
        return found

    @override
    def collect(self) -> list[Metric]:
        """Aggregates the metrics of all slots."""
        snapshot = _Snapshot()
        for region in (*self._lasting.values(), *self._live.values()):
            for table, row in region.read():
                snapshot.setdefault(table, []).append(row)
        with self._merge_lock:
            vars(multiprocess)["MmapedDict"] = snapshot
            return list(multiprocess.MultiProcessCollector.merge(list(snapshot)))  # type: ignore[no-untyped-call]


def _new_histogram() -> memoryview:
    return memoryview(mmap.mmap(-1, BUCKET_COUNT * _WORD_BYTES)).cast("Q")


def process_metrics() -> MetricMemory:
    """Returns a collector for all processes of this server. It is empty outside a server."""
    return MetricMemory.joined or MetricMemory(())
