"""Remembers a few commands of the history, also after the logs have dropped those commands.

A second history begins with an election, so the first command of a term is the first command in
which two histories differ. These *landmarks* reveal a different history in a node that is too far
behind for a comparison with the write-ahead log. If that node's own log has dropped the fork too,
the *samples* reveal it (`rucket.cluster.log.command_samples`).

A voter records landmarks as it applies entries. Every node records samples before its write-ahead
log drops them. A node that catches up in any other way inherits both from its source.
"""

from __future__ import annotations

import logging
import posixpath
import threading
from bisect import bisect_right
from typing import TYPE_CHECKING, Final, NamedTuple

from rucket.cluster.consensus.messages import Tip
from rucket.cluster.log.command_samples import read_samples, sample_positions
from rucket.model.errors import CorruptionError, DeviceError, OperatingError, StorageFullError
from rucket.store.small_documents import DocumentFormat

if TYPE_CHECKING:
    from collections.abc import Iterable, Sequence

    from rucket.ports.disk import Disk
    from rucket.ports.tasks import Tasks

LANDMARKS_FILE: Final = "landmarks.json"
LANDMARKS_FORMAT_VERSION: Final = 1
LANDMARK_COUNT_MAX: Final = 2000


class _Saved(NamedTuple):
    term: int
    tips: tuple[Tip, ...]
    samples: tuple[Tip, ...]


def _encode(tips: Iterable[Tip]) -> list[list[int]]:
    return [[tip.sequence_number, tip.hlc, tip.checksum] for tip in tips]


def _decode(rows: Iterable[Iterable[int]]) -> tuple[Tip, ...]:
    return tuple(Tip(*map(int, each)) for each in rows)


_FORMAT: Final = DocumentFormat[_Saved](
    LANDMARKS_FORMAT_VERSION,
    "landmarks",
    lambda it: {"term": it.term, "commands": _encode(it.tips), "samples": _encode(it.samples)},
    lambda it: _Saved(int(it["term"]), _decode(it["commands"]), _decode(it.get("samples", ()))),
)

_logger = logging.getLogger(__name__)


class Landmarks:
    """The landmarks and samples of one node. The file is in the directory of the Raft log.

    Attributes:
        tips: The landmarks in log order.
        samples: The samples in log order.
        term: The last term in which this node has recorded a landmark.
    """

    def __init__(
        self, disk: Disk, raft_log_directory: str, log_directory: str, tasks: Tasks
    ) -> None:
        self._disk, self._tasks = disk, tasks
        self._path = posixpath.join(raft_log_directory, LANDMARKS_FILE)
        self._log_directory = log_directory
        self._lock = threading.Lock()  # Guards the samples and the file, only in blocking calls.
        self.tips: tuple[Tip, ...] = ()
        self.samples: tuple[Tip, ...] = ()
        self.term = 0

    def load(self) -> None:
        """Reads the file. This call blocks."""
        try:
            self.term, self.tips, self.samples = _FORMAT.read(self._disk, self._path)
        except FileNotFoundError:
            pass
        except CorruptionError as error:
            _logger.warning("%s. This node continues without the file", error)

    def around(self, sequence_number: int) -> tuple[Tip, ...]:
        """Returns the last landmark up to a position, and the first landmark after it."""
        place = bisect_right(self.tips, sequence_number, key=lambda tip: tip.sequence_number)
        return self.tips[max(0, place - 1) : place + 1]

    async def record(self, term: int, first: Tip) -> None:
        """Records the first command that this node applies in a term."""
        self.term = term
        await self.add([first])

    async def add(self, tips: Iterable[Tip], samples: Sequence[Tip] = ()) -> None:
        """Adds commands of the same history. If the disk fails, the next call saves them."""
        merged = _merge(self.tips, tips)[-LANDMARK_COUNT_MAX:]
        if merged != self.tips or samples:
            self.tips = merged
            await self._tasks.run_blocking(self._save, samples)

    async def replace(self, tips: tuple[Tip, ...], samples: tuple[Tip, ...]) -> None:
        """Adopts the history of a checkpoint that will replace this node's metadata.

        If the old history differed unnoticed, its commands would later accuse healthy nodes.
        """
        if (tips, samples) != (self.tips, self.samples):
            self.tips = tips
            await self._tasks.run_blocking(self._replace_samples, samples)

    def take_samples(self, numbers: range, last: int) -> None:
        """Saves the samples among `numbers` from a log that ends at `last`. This call blocks."""
        known = {tip.sequence_number for tip in self.samples}
        wanted = self._positions(max([last, *known]))
        missing = {each for each in wanted - known if each in numbers}
        if not missing:
            return
        found: list[Tip] = []
        try:
            found.extend(read_samples(self._disk, self._log_directory, missing))
        except OperatingError as error:
            _logger.warning("cannot read the commands to save in %s: %s", self._path, error)
        self._save(found, last)

    def _positions(self, last: int) -> set[int]:
        return sample_positions([tip.sequence_number for tip in self.tips], last)

    def _replace_samples(self, samples: tuple[Tip, ...]) -> None:
        with self._lock:
            self.samples = ()
        self._save(samples)

    def _save(self, added: Sequence[Tip], last: int = 0) -> None:
        """Adds samples and writes the file. With `last`, drops the samples that are obsolete."""
        with self._lock:
            samples = _merge(self.samples, added)
            if last and samples:
                wanted = self._positions(max(last, samples[-1].sequence_number))
                samples = tuple(tip for tip in samples if tip.sequence_number in wanted)
            self.samples = samples
            try:
                _FORMAT.write(self._disk, self._path, _Saved(self.term, self.tips, samples))
            except (StorageFullError, DeviceError, FileNotFoundError) as error:
                _logger.warning("cannot save %s: %s", self._path, error)


def _merge(old: Iterable[Tip], new: Iterable[Tip]) -> tuple[Tip, ...]:
    by_number = {tip.sequence_number: tip for tip in (*old, *new)}
    return tuple(by_number[number] for number in sorted(by_number))
