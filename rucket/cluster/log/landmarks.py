"""Remembers the first command of each Raft term, also after the logs have dropped that command.

A second history begins with an election, so the first command of a term is the first command in
which two histories differ. These *landmarks* reveal a different history in a node that is too far
behind for a comparison with the write-ahead log. A voter records them as it applies entries. A node
that catches up in any other way inherits the landmarks of its source.
"""

from __future__ import annotations

import logging
import posixpath
from bisect import bisect_right
from typing import TYPE_CHECKING, Final

from rucket.cluster.consensus.messages import Tip
from rucket.model.errors import CorruptionError, DeviceError, StorageFullError
from rucket.store.small_documents import DocumentFormat

if TYPE_CHECKING:
    from collections.abc import Iterable

    from rucket.ports.disk import Disk
    from rucket.ports.tasks import Tasks

LANDMARKS_FILE: Final = "landmarks.json"
LANDMARKS_FORMAT_VERSION: Final = 1
LANDMARK_COUNT_MAX: Final = 2000

_FORMAT: Final = DocumentFormat[tuple[int, tuple[Tip, ...]]](
    LANDMARKS_FORMAT_VERSION,
    "landmarks",
    lambda state: {
        "term": state[0],
        "commands": [[tip.sequence_number, tip.hlc, tip.checksum] for tip in state[1]],
    },
    lambda content: (
        int(content["term"]),
        tuple(Tip(*map(int, each)) for each in content["commands"]),
    ),
)

_logger = logging.getLogger(__name__)


class Landmarks:
    """The landmarks of one node. The file is in the directory of the Raft log.

    Attributes:
        tips: The landmarks in log order.
        term: The last term in which this node has recorded a landmark.
    """

    def __init__(self, disk: Disk, raft_log_directory: str, tasks: Tasks) -> None:
        self._disk, self._tasks = disk, tasks
        self._path = posixpath.join(raft_log_directory, LANDMARKS_FILE)
        self.tips: tuple[Tip, ...] = ()
        self.term = 0

    def load(self) -> None:
        """Reads the file. This call blocks."""
        try:
            self.term, self.tips = _FORMAT.read(self._disk, self._path)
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

    async def add(self, tips: Iterable[Tip]) -> None:
        """Adds landmarks of the same history. If the disk fails, the next call saves them."""
        by_number = {tip.sequence_number: tip for tip in (*self.tips, *tips)}
        merged = tuple(by_number[number] for number in sorted(by_number)[-LANDMARK_COUNT_MAX:])
        if merged == self.tips:
            return
        self.tips = merged
        try:
            await self._tasks.run_blocking(
                _FORMAT.write, self._disk, self._path, (self.term, merged)
            )
        except (StorageFullError, DeviceError, FileNotFoundError) as error:
            _logger.warning("cannot save %s: %s", self._path, error)
