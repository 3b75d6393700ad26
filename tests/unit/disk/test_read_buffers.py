"""Buffers of large reads, used again once nobody refers to them."""

from __future__ import annotations

import threading

from rucket.disk.read_buffers import ReadBuffers

SIZE_BYTES = 64 * 1024


def test_a_buffer_is_used_again_once_nobody_refers_to_it() -> None:
    """Filled once, it comes back as it was left."""
    buffers = ReadBuffers(SIZE_BYTES)
    buffers.acquire(SIZE_BYTES)[:4] = b"left"
    assert bytes(buffers.acquire(SIZE_BYTES)[:4]) == b"left"


def test_a_buffer_that_anything_refers_to_is_nobody_elses() -> None:
    """A view of a part of it is enough, as an answer that is still being sent has one."""
    buffers = ReadBuffers(SIZE_BYTES, count_max=2)
    parts = []
    for number in range(5):  # more than are kept
        taken = buffers.acquire(SIZE_BYTES)
        taken[:] = bytes([number]) * SIZE_BYTES
        parts.append(memoryview(taken)[100:200])
        del taken
    assert [bytes(part) for part in parts] == [bytes([number]) * 100 for number in range(5)]


def test_sizes_that_no_buffer_fits_are_served_all_the_same() -> None:
    """What is small, or larger than a buffer, gets memory of its own."""
    buffers = ReadBuffers(SIZE_BYTES)
    for size_bytes in (0, 1, SIZE_BYTES // 2 + 1, SIZE_BYTES, SIZE_BYTES + 1):
        assert len(buffers.acquire(size_bytes)) == size_bytes


def test_no_two_threads_get_the_same_buffer() -> None:
    """Each writes its own number into what it takes, and finds it there until it lets go."""
    buffers = ReadBuffers(SIZE_BYTES, count_max=3)
    mixed_up: list[int] = []

    def take_often(number: int) -> None:
        mark = bytes([number]) * 8
        for _ in range(3000):
            taken = buffers.acquire(SIZE_BYTES)
            taken[:8] = mark
            sum(range(50))  # time for another one
            if bytes(taken[:8]) != mark:
                mixed_up.append(number)
            del taken

    threads = [threading.Thread(target=take_often, args=(number,)) for number in range(4)]
    for thread in threads:
        thread.start()
    for thread in threads:
        thread.join()
    assert not mixed_up
