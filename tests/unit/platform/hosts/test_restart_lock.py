"""Nodes on hosts restart one at a time, region after region."""

from __future__ import annotations

import threading

from rucket_platform.hosts.restart_lock import RestartLock
from rucket_platform.wait import wait_until

WAIT_S_MAX = 10.0


def test_a_region_is_done_before_the_next_one_begins() -> None:
    """However the engine mixes them."""
    turns = RestartLock()
    restarted: list[str] = []
    restarting: list[str] = []

    def restart(region: str) -> None:
        with turns.acquire(("stack", region)):
            restarting.append(region)
            restarted.append(region)
            assert len(restarting) == 1
            restarting.clear()

    with turns.acquire(("stack", "eu")):
        threads = [threading.Thread(target=restart, args=(name,)) for name in ("us", "eu") * 3]
        for thread in threads:
            thread.start()
        wait_until(
            lambda: turns.waiting_count == len(threads),
            timeout_s=WAIT_S_MAX,
            description="all to wait",
        )
    for thread in threads:
        thread.join(WAIT_S_MAX)

    assert restarted == ["eu"] * 3 + ["us"] * 3
