"""The order, the bound and the failures of queued work."""

import pytest

from rucket.model.algorithms.work_queue import BYTES_PER_STEP, WorkQueue
from rucket.model.errors import StorageFullError


def steps(done, name):
    for _ in range(2):
        done.append(name)
        yield BYTES_PER_STEP


def test_a_started_item_finishes_before_the_next_item_starts():
    queue, done = WorkQueue(), []
    queue.extend(steps(done, name) for name in "abc")
    while queue:
        queue.advance()

    assert "".join(done) == "aabbcc"


def test_after_a_failure_only_the_started_items_continue():
    queue, done = WorkQueue(), []

    def fail():
        yield 0
        queue.advance()  # Another thread starts the next item.
        raise StorageFullError("the device is full")

    queue.extend([fail(), steps(done, "a"), steps(done, "b")])
    while queue:
        queue.advance()

    assert done == ["a", "a"]
    with pytest.raises(StorageFullError):
        queue.raise_error()
    queue.raise_error()
