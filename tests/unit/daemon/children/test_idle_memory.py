"""Freed memory goes back to the kernel, but not while a process is busy."""

from __future__ import annotations

from rucket.daemon.children.idle_memory import IdleMemory


def test_memory_is_released_once_after_the_work_has_ended() -> None:
    releases: list[None] = []
    memory = IdleMemory(lambda: releases.append(None))
    counts = []

    for cpu_s, fault_count in [(2.0, 5000), (4.0, 9000), (4.05, 9010), (4.1, 9020), (4.2, 12_000)]:
        memory.observe(cpu_s, fault_count)
        counts.append(len(releases))

    assert counts == [0, 0, 1, 1, 2]
