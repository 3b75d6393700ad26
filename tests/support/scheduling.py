"""A pytest plugin that has the last xdist worker fill the time in which the others wait.

Tests of real servers mostly wait, for elections, syncs and timers, but more of them side by side
would miss their deadlines. So the *background worker* takes only tests whose verdict depends on no
real clock, and runs them at a lower priority. The other workers take all the rest first, and then
help with those. A file is run by one worker, as with ``--dist loadfile``.

    python -m pytest -p tests.support.scheduling -n 3 tests
"""

from __future__ import annotations

import os
from typing import TYPE_CHECKING

import pytest
from xdist.scheduler import LoadFileScheduling

if TYPE_CHECKING:
    from xdist.remote import Producer
    from xdist.workermanage import WorkerController

UNTIMED = (
    "tests/fuzz/",
    "tests/model/",
    "tests/simulation/",
    "tests/simulator/",
    "tests/storage/",
    "tests/unit/model/",
    "tests/unit/state/",
)
"""Tests that compute, or run in simulated time."""

TIMED_ALL_THE_SAME = (
    "tests/storage/bitrot/test_server.py",
    "tests/storage/test_device_classes.py",
    "tests/storage/test_devices.py",
    "tests/storage/test_one_machine.py",
    "tests/storage/test_readers_and_garbage.py",
    "tests/storage/test_swapped_disks.py",
    "tests/storage/test_traced_writes.py",
)
"""Files among those that start real servers."""

LONGEST = ("tests/storage/test_compaction_races.py", "tests/upgrade/test_archives.py")
"""Files that start first, because they would otherwise keep one worker busy after all others."""

NICENESS = 5
UNTIMED_TIMEOUT_S = 900
"""At that priority a test gets a quarter of a busy core."""


def is_untimed(node_id: str) -> bool:
    """Whether a test, or a file of them, may be slowed down at will."""
    return node_id.startswith(UNTIMED) and not node_id.startswith(TIMED_ALL_THE_SAME)


def _is_background(worker_id: str, worker_count: int) -> bool:
    return worker_count > 1 and worker_id == f"gw{worker_count - 1}"


class BackgroundScheduling(LoadFileScheduling):
    """Gives each worker the first file of its kind."""

    def __init__(self, config: pytest.Config, log: Producer) -> None:
        super().__init__(config, log)
        self._worker_count = self.numnodes

    def _assign_work_unit(self, node: WorkerController) -> None:
        is_alone = len(self.nodes) == 1  # xdist ends workers for which there is no file
        is_background = _is_background(node.gateway.id, self._worker_count) and not is_alone
        file = next((each for each in self.workqueue if is_untimed(each) == is_background), None)
        if file is not None:
            self.workqueue.move_to_end(file, last=False)
        elif is_background or not self.workqueue:
            node.shutdown()  # after the tests that it has
            return
        super()._assign_work_unit(node)


def pytest_xdist_make_scheduler(config: pytest.Config, log: Producer) -> BackgroundScheduling:
    """In place of the one that ``--dist`` names."""
    return BackgroundScheduling(config, log)


def pytest_collection_modifyitems(items: list[pytest.Item]) -> None:
    """Moves the longest files to the front, and gives more time to tests in the background."""
    items.sort(key=lambda item: not item.nodeid.startswith(LONGEST))
    for item in items:
        if is_untimed(item.nodeid):
            item.add_marker(pytest.mark.timeout(UNTIMED_TIMEOUT_S), append=False)


def pytest_collection_finish(session: pytest.Session) -> None:
    """Lowers the priority no sooner: all workers wait for the slowest collection."""
    worker = getattr(session.config, "workerinput", None)
    if worker is not None and _is_background(worker["workerid"], worker["workercount"]):
        os.nice(NICENESS)
